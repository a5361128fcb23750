//! The form in which a frame crosses bulk connections: a table of blocks, and then the blocks.
//!
//! Each part of the frame is one block, so that an entry is checksummed and compressed once for all
//! followers. The table is the number of blocks (u32), and for each its codec (u8), its stored and
//! original lengths (u32) and the XXH3 of its stored bytes (u64), all little-endian.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::types::checksum::xxh3;
use crate::types::link::Compression;
use crate::types::payload::codec::{self, Decoder, Encoder};
use crate::types::wire::Part;

const COUNT_BYTES: usize = 4;
const ROW_BYTES: usize = 17;
const MALFORMED: &str = "the block table of a frame is malformed";

/// One part of a frame, as it is sent.
#[derive(Debug, Clone)]
pub struct Block {
    codec: Compression,
    stored: Bytes,
    original_bytes: usize,
    checksum: u64,
}

impl Block {
    /// The part without compression.
    pub fn plain(part: &Part) -> Self {
        Self {
            codec: Compression::Off,
            stored: part.bytes.clone(),
            original_bytes: part.bytes.len(),
            checksum: part.checksum.unwrap_or_else(|| xxh3(&part.bytes)),
        }
    }

    /// Whether the receiver has to decompress it.
    pub fn is_compressed(&self) -> bool {
        self.codec != Compression::Off
    }
}

/// Compresses blocks, on one thread.
pub struct Packer(Encoder);

impl Packer {
    /// For this codec.
    pub fn new(codec: Compression) -> Self {
        Self(Encoder::new(codec))
    }

    pub(super) fn encoder(&mut self) -> &mut Encoder {
        &mut self.0
    }

    /// The compressed part, or the plain one if compression saves too little.
    pub fn pack(&mut self, part: &Part) -> Block {
        let (codec, original_bytes) = (self.0.codec(), part.bytes.len());
        match self.0.compress(&part.bytes).map(Bytes::copy_from_slice) {
            Some(stored) => Block { codec, checksum: xxh3(&stored), stored, original_bytes },
            None => Block::plain(part),
        }
    }
}

/// The payload as a series of buffers. The blocks are shared, not copied.
pub fn encode(blocks: Vec<Block>) -> impl Iterator<Item = Bytes> {
    let mut table = Vec::with_capacity(COUNT_BYTES + blocks.len() * ROW_BYTES);
    table.put_u32_le(blocks.len() as u32);
    for block in &blocks {
        table.put_u8(block.codec as u8);
        table.put_u32_le(block.stored.len() as u32);
        table.put_u32_le(block.original_bytes as u32);
        table.put_u64_le(block.checksum);
    }
    std::iter::once(table.into()).chain(blocks.into_iter().map(|block| block.stored))
}

/// The longest payload of a frame of up to `frame_bytes`, whose parts are rarely tiny.
pub fn bytes_max(frame_bytes: usize) -> usize {
    frame_bytes + frame_bytes / 16 + 1_024
}

/// What shows that a payload has arrived unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Integrity {
    Checksums,
    /// The checksums are not verified. They are still sent, because earlier releases verify them.
    Tls,
}

/// A received payload whose table is valid. Its blocks have not been read yet.
#[derive(Debug)]
pub(super) struct Payload {
    blocks: Vec<Block>,
    stored: Bytes,
    integrity: Integrity,
}

impl Payload {
    /// Refuses a payload whose body would be longer than `limit`.
    pub fn parse(bytes: Bytes, limit: usize, integrity: Integrity) -> Result<Self, &'static str> {
        let (blocks, stored) = read_table(bytes)?;
        let payload = Self { blocks, stored, integrity };
        if payload.body_bytes() > limit {
            return Err("a frame would exceed the size limit after decompression");
        }
        Ok(payload)
    }

    pub fn body_bytes(&self) -> usize {
        self.blocks.iter().map(|block| block.original_bytes).sum()
    }

    pub fn is_compressed(&self) -> bool {
        self.blocks.iter().any(Block::is_compressed)
    }
}

/// Verifies payloads and restores their frames.
#[derive(Default)]
pub struct Unpacker(Decoder);

impl Unpacker {
    /// Returns the body of the frame, which is at most `limit` bytes long. A payload without
    /// compressed blocks is not copied. For any other, `allocate` provides an empty buffer.
    pub fn unpack(
        &mut self,
        payload: Bytes,
        limit: usize,
        allocate: impl FnOnce(usize) -> BytesMut,
    ) -> Result<Bytes, &'static str> {
        self.body(&Payload::parse(payload, limit, Integrity::Checksums)?, allocate)
    }

    /// The part of [`Self::unpack`] that reads the blocks.
    pub(super) fn body(
        &mut self,
        payload: &Payload,
        allocate: impl FnOnce(usize) -> BytesMut,
    ) -> Result<Bytes, &'static str> {
        let is_damaged = |block: &Block| xxh3(&block.stored) != block.checksum;
        if payload.integrity == Integrity::Checksums && payload.blocks.iter().any(is_damaged) {
            return Err("a frame was corrupted in transit (checksum)");
        }
        if !payload.is_compressed() {
            return Ok(payload.stored.clone());
        }
        let mut body = allocate(payload.body_bytes());
        for block in &payload.blocks {
            let start = body.len();
            body.resize(start + block.original_bytes, 0);
            if !self.0.decompress(block.codec, &block.stored, &mut body[start..]) {
                return Err("a frame cannot be decompressed");
            }
        }
        Ok(body.freeze())
    }
}

/// The blocks, and their stored bytes as one buffer.
fn read_table(mut payload: Bytes) -> Result<(Vec<Block>, Bytes), &'static str> {
    let count = payload.try_get_u32_le().map_err(|_| MALFORMED)? as usize;
    if count > payload.len() / ROW_BYTES {
        return Err(MALFORMED);
    }
    let mut table = payload.split_to(count * ROW_BYTES);
    let mut rest = payload.clone();
    let mut read_row = || {
        let codec = codec::from_number(table.get_u8())?;
        let [stored_bytes, original_bytes] = [(); 2].map(|()| table.get_u32_le() as usize);
        let is_consistent = codec != Compression::Off || stored_bytes == original_bytes;
        (is_consistent && stored_bytes <= rest.len()).then(|| Block {
            codec,
            stored: rest.split_to(stored_bytes),
            original_bytes,
            checksum: table.get_u64_le(),
        })
    };
    let blocks: Option<Vec<Block>> = (0..count).map(|_| read_row()).collect();
    Ok((blocks.filter(|_| rest.is_empty()).ok_or(MALFORMED)?, payload))
}
