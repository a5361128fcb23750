//! What a bulk connection carries: a series of headers, most of them followed by a segment.
//!
//! A segment is a run of bytes from the payload of one frame (`payload.rs`). Its header says where
//! it belongs, so the segments of a frame can take different connections.

use bytes::{Buf, BufMut};

use crate::types::checksum::crc32c;

/// Kind (u8), stream (u8), sequence and barrier (u64), payload length, offset and segment length
/// (u32), and a CRC32C of those, all little-endian.
pub const HEADER_BYTES: usize = 34;
/// Only the last segment of a frame is shorter. This bounds the receiver's bookkeeping.
pub const SEGMENT_BYTES_MIN: usize = 1 << 10;

const PLAIN: u8 = 1;
const COMPRESSED: u8 = 2;
const KEEP_ALIVE: u8 = 3;
const RETIRE: u8 = 4;

/// One of the two sequences of bulk frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stream {
    /// The frames of [`crate::types::link::Lane::Entries`].
    Entries = 0,
    /// The frames of [`crate::types::link::Lane::Snapshot`].
    Snapshot = 1,
}

impl Stream {
    /// In the order of their numbers.
    pub const ALL: [Self; 2] = [Self::Entries, Self::Snapshot];
}

/// What all segments of a frame have in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameId {
    /// The stream.
    pub stream: Stream,
    /// The number of frames before it in that stream.
    pub sequence: u64,
    /// The number of frames from the control connection that must be delivered first.
    pub barrier: u64,
    /// The length of the payload.
    pub length: usize,
    /// Some blocks of the payload are compressed.
    pub is_compressed: bool,
}

impl FrameId {
    /// The credit that the frame uses. The constant bounds the number of tiny frames.
    pub fn cost(&self) -> usize {
        self.length + 256
    }
}

/// The place of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Segment {
    /// The frame.
    pub frame: FrameId,
    /// Where it begins in the payload.
    pub offset: usize,
    /// Its length.
    pub length: usize,
}

/// The next item on a bulk connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Header {
    /// The bytes of this segment follow.
    Segment(Segment),
    /// Keeps an idle connection in the tables of firewalls and NAT.
    KeepAlive,
    /// The sender closes the connection because it no longer needs it.
    Retire,
}

impl Header {
    /// Lengths must be below 4 GiB, which the limit for frames ensures.
    pub fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        let (mut fields, checksum) = (&mut bytes[..], HEADER_BYTES - 4);
        match *self {
            Self::KeepAlive => fields.put_u8(KEEP_ALIVE),
            Self::Retire => fields.put_u8(RETIRE),
            Self::Segment(Segment { frame, offset, length }) => {
                fields.put_u8(if frame.is_compressed { COMPRESSED } else { PLAIN });
                fields.put_u8(frame.stream as u8);
                fields.put_u64_le(frame.sequence);
                fields.put_u64_le(frame.barrier);
                [frame.length, offset, length].iter().for_each(|&n| fields.put_u32_le(n as u32));
            }
        }
        let crc = crc32c(&bytes[..checksum]);
        bytes[checksum..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// A segment that is returned is not empty and lies within its frame.
    pub fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Self, &'static str> {
        let (mut fields, mut checksum) = bytes.split_at(HEADER_BYTES - 4);
        if crc32c(fields) != checksum.get_u32_le() {
            return Err("a segment header was corrupted in transit (checksum)");
        }
        let is_compressed = match fields.get_u8() {
            KEEP_ALIVE => return Ok(Self::KeepAlive),
            RETIRE => return Ok(Self::Retire),
            kind @ (PLAIN | COMPRESSED) => kind == COMPRESSED,
            _ => return Err("a segment header is of an unknown kind"),
        };
        let stream = Stream::ALL.get(usize::from(fields.get_u8()));
        let stream = *stream.ok_or("a segment belongs to an unknown stream")?;
        let (sequence, barrier) = (fields.get_u64_le(), fields.get_u64_le());
        let [total, offset, length] = [(); 3].map(|()| fields.get_u32_le() as usize);
        let rest = total.saturating_sub(offset);
        if length == 0 || length > rest || length < rest.min(SEGMENT_BYTES_MIN) {
            return Err("a segment does not fit its frame");
        }
        let frame = FrameId { stream, sequence, barrier, length: total, is_compressed };
        Ok(Self::Segment(Segment { frame, offset, length }))
    }
}
