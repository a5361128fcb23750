//! The part of an entry that holds the host's bytes, and that may be compressed.
//!
//! An entry with a compressed body has the highest bit of its kind set. Its header, its timestamp
//! and the position of a fragment stay as they are, so the event loop never decompresses anything.
//!
//! ```text
//! compressed body = codec u8 | original length u32 | an LZ4 block or a Zstandard frame
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::codec::{self, Decoder, Encoder};
use super::{body_offset, is_compressed, outline, Chunk, PayloadError, KIND_COMPRESSED};
use crate::types::link::Compression;

/// The largest value of `raft.fragment_bytes`, with the framing of one log.
const ORIGINAL_BYTES_MAX: usize = (4 << 20) + 64;
const PREFIX_BYTES: usize = 5;
const DAMAGED: PayloadError = PayloadError("its compressed bytes are damaged");

/// The logs or the fragment of one entry, as they are stored.
#[derive(Clone, Debug, Default)]
pub struct Body {
    stored: Bytes,
    codec: Compression,
    length: usize,
}

impl From<Bytes> for Body {
    fn from(stored: Bytes) -> Self {
        Self { length: stored.len(), codec: Compression::Off, stored }
    }
}

impl Body {
    /// Checks the prefix. Only decompression can tell whether the rest is intact.
    pub(super) fn parse_compressed(mut stored: Bytes) -> Result<Self, PayloadError> {
        if stored.len() <= PREFIX_BYTES {
            return Err(PayloadError("its compressed bytes are missing"));
        }
        let codec = codec::from_number(stored.get_u8()).filter(|&it| it != Compression::Off);
        let codec = codec.ok_or(PayloadError("unknown compression"))?;
        let length = stored.get_u32_le() as usize;
        if length > ORIGINAL_BYTES_MAX {
            return Err(PayloadError("it would exceed the size limit after decompression"));
        }
        Ok(Self { stored, codec, length })
    }

    /// The body of an outline, which has a length but no bytes.
    pub(super) fn omitted(length: usize) -> Self {
        Self { length, ..Self::default() }
    }

    /// The length after decompression.
    pub fn len(&self) -> usize {
        self.length
    }

    /// Whether that length is 0.
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// How it is compressed.
    pub fn codec(&self) -> Compression {
        self.codec
    }

    /// The bytes that it occupies.
    pub fn stored(&self) -> &Bytes {
        &self.stored
    }

    /// For moving them to a spill file and back.
    pub fn stored_mut(&mut self) -> &mut Bytes {
        &mut self.stored
    }

    /// Appends the original bytes to `output`.
    ///
    /// # Errors
    /// The compressed bytes are damaged.
    pub fn append_to(
        &self,
        output: &mut Vec<u8>,
        decoder: &mut Decoder,
    ) -> Result<(), PayloadError> {
        if self.codec == Compression::Off {
            output.extend_from_slice(&self.stored);
            return Ok(());
        }
        let start = output.len();
        output.resize(start + self.length, 0);
        self.restore(&mut output[start..], decoder)
    }

    /// Overwrites `output`, which has the length of the original bytes, with them.
    ///
    /// # Errors
    /// As for [`Body::append_to`].
    pub fn restore(&self, output: &mut [u8], decoder: &mut Decoder) -> Result<(), PayloadError> {
        decoder.decompress(self.codec, &self.stored, output).then_some(()).ok_or(DAMAGED)
    }

    /// The original bytes of `bodies`, one after the other.
    ///
    /// # Errors
    /// As for [`Body::append_to`].
    pub fn concat(bodies: &[Body]) -> Result<Vec<u8>, PayloadError> {
        let (mut output, mut decoder) = (Vec::new(), Decoder::default());
        for body in bodies {
            body.append_to(&mut output, &mut decoder)?;
        }
        Ok(output)
    }
}

/// The length that `entry` had before it was compressed or outlined.
pub fn original_len(entry: &Bytes) -> usize {
    if let Some(length) = outline::original_len(entry) {
        return length;
    }
    let offset = body_offset(entry).filter(|_| is_compressed(entry));
    let parse = |offset| Some(offset + Body::parse_compressed(entry.slice(offset..)).ok()?.len());
    offset.and_then(parse).unwrap_or(entry.len())
}

/// The chunk with a compressed body, in a buffer from `allocate`. `None` if that would save too
/// little, or if the chunk has no logs.
pub fn compress(
    chunk: &Chunk,
    encoder: &mut Encoder,
    allocate: impl FnOnce(usize) -> BytesMut,
) -> Option<Chunk> {
    let offset = body_offset(&chunk.bytes).filter(|_| !is_compressed(&chunk.bytes))?;
    let ((head, body), codec) = (chunk.bytes.split_at(offset), encoder.codec());
    if body.len() > ORIGINAL_BYTES_MAX {
        return None;
    }
    let stored = encoder.compress(body).filter(|it| PREFIX_BYTES + it.len() < body.len())?;
    let mut entry = allocate(head.len() + PREFIX_BYTES + stored.len());
    entry.put_slice(head);
    entry[0] |= KIND_COMPRESSED;
    entry.put_u8(codec as u8);
    entry.put_u32_le(body.len() as u32);
    entry.put_slice(stored);
    Some(Chunk { bytes: entry.freeze(), checksum: None, ..*chunk })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{Level, PartitionId, ProcessId, RunId};
    use crate::types::payload::{implied_level, timed_fragments, ChunkWriter, Origin, Payload};

    const ORIGIN: Origin = Origin { process: ProcessId(3), run: RunId(7) };
    const PARTITION: PartitionId = PartitionId(2);
    const CODECS: [Compression; 2] = [Compression::Lz4, Compression::Zstd];

    fn chunk(logs: &[(&[u8], u64)]) -> Chunk {
        let (first, timestamp) = logs[0];
        let mut writer =
            ChunkWriter::for_log(ORIGIN, PARTITION, first, timestamp, BytesMut::with_capacity);
        for (log, timestamp) in logs {
            writer.push_timed(log, *timestamp);
        }
        writer.seal()
    }

    fn compressed(chunk: &Chunk, codec: Compression) -> Option<Chunk> {
        compress(chunk, &mut Encoder::new(codec), BytesMut::with_capacity)
    }

    fn logs_of(entry: &Bytes) -> Result<Vec<(Vec<u8>, u64)>, PayloadError> {
        let Payload::Logs { logs, .. } = Payload::parse(entry)? else { panic!("no logs") };
        let logs = logs.decompressed()?;
        logs.iter().map(|log| log.map(|log| (log.bytes().to_vec(), log.timestamp()))).collect()
    }

    #[test]
    fn compression_keeps_the_logs_and_leaves_the_header_and_the_timestamp_readable() {
        for (codec, timestamp) in CODECS.into_iter().flat_map(|codec| [(codec, 0), (codec, 9)]) {
            let plain = chunk(&[(&[1; 3_000], timestamp), (b"", timestamp), (b"end", timestamp)]);
            let small = compressed(&plain, codec).unwrap();
            assert!(small.bytes.len() < 200, "{codec:?}");
            assert_eq!(small.bytes[1..20], plain.bytes[1..20]);
            assert_eq!(
                (small.timestamp(), small.queued_bytes),
                (plain.timestamp(), plain.queued_bytes)
            );
            assert_eq!(logs_of(&small.bytes), logs_of(&plain.bytes));
            assert_eq!(original_len(&small.bytes), plain.bytes.len());
            assert_eq!(implied_level(&small.bytes), Level::COMPRESSION);
            assert!(compressed(&small, codec).is_none());
        }
    }

    #[test]
    fn a_long_log_may_mix_compressed_and_plain_fragments() {
        let log = b"abcdefgh".repeat(400);
        let chunks = timed_fragments(ORIGIN, PARTITION, &log, 5, 1_000, BytesMut::with_capacity);
        let codecs = [Compression::Lz4, Compression::Off, Compression::Zstd, Compression::Lz4];
        let body = |(chunk, codec)| {
            let chunk = compressed(&chunk, codec).unwrap_or(chunk);
            let Ok(Payload::Fragment { fragment, .. }) = Payload::parse(&chunk.bytes) else {
                panic!()
            };
            assert_eq!((fragment.bytes.codec(), fragment.timestamp), (codec, 5));
            fragment.bytes
        };
        assert_eq!(Body::concat(&chunks.zip(codecs).map(body).collect::<Vec<_>>()), Ok(log));
    }

    #[test]
    fn promises_and_bytes_that_do_not_shrink_stay_as_they_are() {
        let noise: Vec<u8> = (0..1_000_u64)
            .flat_map(|it| crate::types::checksum::xxh3(&it.to_le_bytes()).to_le_bytes())
            .collect();
        for codec in CODECS {
            assert!(compressed(&chunk(&[(&noise, 0)]), codec).is_none());
            assert!(compressed(&Chunk::promise(ORIGIN, PARTITION, 1), codec).is_none());
        }
    }

    #[test]
    fn a_truncated_entry_or_a_wrong_length_or_codec_is_an_error() {
        for codec in CODECS {
            let entry = compressed(&chunk(&[(&[1; 3_000], 0)]), codec).unwrap().bytes;
            for end in 0..entry.len() {
                assert!(logs_of(&entry.slice(..end)).is_err(), "{codec:?}, {end} bytes");
            }
            let error_with = |at: usize, bytes: &[u8]| {
                let mut entry = entry.to_vec();
                entry[at..at + bytes.len()].copy_from_slice(bytes);
                logs_of(&entry.into()).unwrap_err()
            };
            for length in [3_004_u32, 3_006] {
                assert_eq!(error_with(21, &length.to_le_bytes()), DAMAGED);
            }
            assert!(error_with(21, &[0xff; 4]).0.contains("size limit"));
            assert_eq!(error_with(20, &[0]).0, "unknown compression");
            assert_eq!(error_with(0, &[0x83]).0, "unknown kind");
        }
    }

    #[test]
    fn compressed_fragments_cannot_announce_more_than_the_largest_log() {
        let mut chunks =
            timed_fragments(ORIGIN, PARTITION, &[0; 2_000], 0, 1_000, BytesMut::with_capacity);
        let mut entry =
            compressed(&chunks.next().unwrap(), Compression::Lz4).unwrap().bytes.to_vec();
        entry[20..28].copy_from_slice(&((1_u64 << 30) + 1).to_le_bytes());
        assert!(Payload::parse(&entry.into()).unwrap_err().0.contains("size limit"));
    }
}
