//! Joins the segments from all bulk connections into frames, and delivers those in order.
//!
//! The first segment of a frame allocates its whole payload. Each connection then borrows the range
//! of its segment and receives straight into it, so reordering copies nothing.

use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::feedback::Position;
use super::payload::{self, Unpacker};
use super::segment::{FrameId, Segment, Stream};
use crate::memory::Slabs;
use crate::transport::frame::SMALL_BODY_MAX;

/// A frame that has not been delivered.
struct Partial {
    id: FrameId,
    /// The ranges of the payload by their offset: those that no segment has claimed, and those
    /// that have been received.
    unclaimed: BTreeMap<usize, BytesMut>,
    received: BTreeMap<usize, BytesMut>,
    received_bytes: usize,
}

#[derive(Default)]
struct Sequence {
    delivered: u64,
    frames: BTreeMap<u64, Partial>,
    used_credit: usize,
}

/// The receiving half of a link, without its sockets.
pub struct Reassembly {
    sequences: [Sequence; 2],
    frame_bytes_max: usize,
    credit: usize,
    slabs: Option<Arc<Slabs>>,
    unpacker: Unpacker,
}

impl Reassembly {
    /// Each stream holds at most `credit` bytes and one frame. Entries are placed in `slabs`.
    pub fn new(frame_bytes_max: usize, credit: usize, slabs: Option<Arc<Slabs>>) -> Self {
        let (sequences, unpacker) = Default::default();
        Self { sequences, frame_bytes_max, credit, slabs, unpacker }
    }

    /// The empty buffer for a segment. Fill it and pass it to [`Self::complete`].
    pub fn claim(&mut self, segment: &Segment) -> Result<BytesMut, &'static str> {
        let Segment { frame: id, offset, length } = *segment;
        let sequence = &mut self.sequences[id.stream as usize];
        let payload_max = payload::bytes_max(self.frame_bytes_max);
        let frame = match sequence.frames.entry(id.sequence) {
            Entry::Occupied(frame) => frame.into_mut(),
            _ if id.sequence < sequence.delivered => return Err("a frame was sent twice"),
            _ if id.length > payload_max => return Err("a frame exceeds the size limit"),
            _ if sequence.used_credit + id.length > self.credit + payload_max => {
                return Err("it sent more bulk data than its credit allows");
            }
            Entry::Vacant(place) => {
                sequence.used_credit += id.cost();
                let slabs = self.slabs.as_deref().filter(|_| !id.is_compressed);
                let unclaimed = BTreeMap::from([(0, allocate(slabs, id.stream, id.length))]);
                let received = BTreeMap::new();
                place.insert(Partial { id, unclaimed, received, received_bytes: 0 })
            }
        };
        let range = frame.unclaimed.range_mut(..=offset).next_back();
        let fits = |(start, range): &(&usize, &mut BytesMut)| {
            frame.id == id && offset + length <= **start + range.capacity()
        };
        let (start, before) = range.filter(fits).ok_or("two segments contradict each other")?;
        let mut claimed = before.split_off(offset - start);
        let after = claimed.split_off(length);
        if after.capacity() > 0 {
            frame.unclaimed.insert(offset + length, after);
        }
        Ok(claimed)
    }

    /// Takes back the filled buffer of a segment.
    pub fn complete(&mut self, segment: &Segment, bytes: BytesMut) {
        debug_assert_eq!(bytes.len(), segment.length);
        let frames = &mut self.sequences[segment.frame.stream as usize].frames;
        if let Some(frame) = frames.get_mut(&segment.frame.sequence) {
            frame.received_bytes += bytes.len();
            frame.received.insert(segment.offset, bytes);
        }
    }

    /// The body of the next complete frame, if the control frames before it are among the
    /// `control_frames` that have been delivered.
    pub fn deliver(&mut self, control_frames: u64) -> Result<Option<Bytes>, &'static str> {
        for sequence in &mut self.sequences {
            let Entry::Occupied(next) = sequence.frames.entry(sequence.delivered) else { continue };
            let id = next.get().id;
            if next.get().received_bytes < id.length || id.barrier > control_frames {
                continue;
            }
            sequence.delivered += 1;
            sequence.used_credit -= id.cost();
            let mut payload = BytesMut::new();
            next.remove().received.into_values().for_each(|range| payload.unsplit(range));
            let allocate = |bytes| allocate(self.slabs.as_deref(), id.stream, bytes);
            return self
                .unpacker
                .unpack(payload.freeze(), self.frame_bytes_max, allocate)
                .map(Some);
        }
        Ok(None)
    }

    /// The next frame of a stream has arrived completely.
    pub fn has_complete_frame(&self) -> bool {
        let mut next = self.sequences.iter().filter_map(|it| it.frames.get(&it.delivered));
        next.any(|frame| frame.received_bytes == frame.id.length)
    }

    /// What the sender is told: the delivered frames, and how much of the next one is here.
    pub fn received(&self) -> [Position; 2] {
        self.sequences.each_ref().map(|sequence| {
            let next = sequence.frames.get(&sequence.delivered);
            let bytes = next.map_or(0, |frame| frame.received_bytes as u64);
            Position { frames: sequence.delivered, bytes }
        })
    }
}

/// Only what the log retains comes from slabs: one retained piece keeps its whole slab in memory.
fn allocate(slabs: Option<&Slabs>, stream: Stream, bytes: usize) -> BytesMut {
    match slabs {
        Some(slabs) if stream == Stream::Entries && bytes > SMALL_BODY_MAX => slabs.piece(bytes),
        _ => BytesMut::with_capacity(bytes),
    }
}
