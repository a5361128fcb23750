//! Divides a chunk of whole logs into two entries.

use bytes::{BufMut, BytesMut};

use super::{is_timed, Chunk, Payload, HEADER_BYTES, KIND_LOGS, PER_LOG_BYTES};

impl Chunk {
    /// Keeps the first logs, until either limit is reached, and returns the others. At least one log
    /// stays. Neither part is compressed. A chunk with timestamps is never divided.
    pub fn split_off(&mut self, logs_max: u64, bytes_max: u64) -> Option<Chunk> {
        if self.logs < 2 || is_timed(&self.bytes) {
            return None;
        }
        let Ok(Payload::Logs { logs, .. }) = Payload::parse(&self.bytes) else { return None };
        let logs = logs.decompressed().ok()?;
        let (mut count, mut bytes) = (0, 0);
        for log in logs.iter() {
            (count, bytes) = (count + 1, bytes + log.ok()?.bytes().len() + PER_LOG_BYTES);
            if u64::from(count) >= logs_max || bytes as u64 >= bytes_max {
                break;
            }
        }
        if count == self.logs {
            return None;
        }
        let (first, others) = logs.body().stored().split_at(bytes);
        let rest = self.with_logs(self.logs - count, others);
        *self = self.with_logs(count, first);
        Some(rest)
    }

    fn with_logs(&self, count: u32, body: &[u8]) -> Chunk {
        let mut bytes = BytesMut::with_capacity(HEADER_BYTES + body.len());
        bytes.put_u8(KIND_LOGS);
        bytes.put_slice(&self.bytes[1..HEADER_BYTES - size_of::<u32>()]);
        bytes.put_u32_le(count);
        bytes.put_slice(body);
        let (bytes, queued_bytes) = (bytes.freeze(), body.len());
        Chunk { bytes, logs: count, queued_bytes, checksum: None, ..*self }
    }
}

#[cfg(test)]
mod tests {
    use super::super::codec::Encoder;
    use super::super::{compress, ChunkWriter, Origin};
    use super::*;
    use crate::types::ids::{PartitionId, ProcessId, RunId};
    use crate::types::link::Compression;

    fn chunk(logs: std::ops::Range<u8>) -> Chunk {
        let origin = Origin { process: ProcessId(2), run: RunId(9) };
        let mut writer = ChunkWriter::new(origin, PartitionId(7), 0);
        for number in logs {
            writer.push(&[number; 95]);
        }
        writer.seal()
    }

    #[test]
    fn the_parts_equal_chunks_that_were_written_apart() {
        let whole = chunk(0..10).with_checksum();
        let encoder = &mut Encoder::new(Compression::Lz4);
        let compressed = compress(&whole, encoder, BytesMut::with_capacity).unwrap();
        for original in [whole, compressed] {
            for (logs, bytes, kept) in [(3, 1_000, 3), (10, 401, 5), (0, 0, 1), (9, 900, 9)] {
                let mut first = original.clone();
                let rest = first.split_off(logs, bytes).unwrap();
                let expected = (chunk(0..kept), chunk(kept..10));
                assert_eq!(format!("{:?}", (first, rest)), format!("{expected:?}"));
            }
        }
    }

    #[test]
    fn a_chunk_that_reaches_a_limit_with_its_last_log_stays_whole() {
        assert!(chunk(0..10).split_off(10, 901).is_none());
        assert!(chunk(0..1).split_off(0, 0).is_none());
    }
}
