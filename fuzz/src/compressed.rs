//! Entries with a compressed body: arbitrary ones, and our own with and without damage.

use bytes::{Bytes, BytesMut};
use mako_raft::ids::{PartitionId, ProcessId, RunId};
use mako_raft::replica::payload::codec::Encoder;
use mako_raft::replica::payload::{
    compress, original_len, timed_fragments, Body, ChunkWriter, Origin, Payload, PayloadError,
};
use mako_raft::types::link::Compression;

const ORIGIN: Origin = Origin { process: ProcessId(3), run: RunId(5) };
const PARTITION: PartitionId = PartitionId(7);
/// No entry may make its reader allocate more.
const BYTES_MAX: usize = (4 << 20) + 1_024;

/// The first byte chooses the codec and the kind of entry, and the next two a byte to damage.
pub fn run(bytes: &[u8]) {
    let Some((&[mode, position, mask], rest)) = bytes.split_first_chunk() else { return };
    if mode & 8 != 0 {
        let mut entry = rest.to_vec();
        if let Some(kind) = entry.first_mut() {
            *kind |= 0x80;
        }
        return drop(contents(&entry.into()));
    }
    let codec = if mode & 1 == 0 { Compression::Lz4 } else { Compression::Zstd };
    let (timestamp, log) = (u64::from(mode & 2), rest.repeat(3));
    let plain = if mode & 4 == 0 {
        let mut writer =
            ChunkWriter::for_log(ORIGIN, PARTITION, &log, timestamp, BytesMut::with_capacity);
        for log in log.split(|&byte| byte == 0xff) {
            writer.push_timed(log, timestamp);
        }
        writer.seal()
    } else {
        let mut fragments =
            timed_fragments(ORIGIN, PARTITION, &log, timestamp, 1 << 20, BytesMut::with_capacity);
        fragments.next().expect("a log has a fragment")
    };
    let Some(small) = compress(&plain, &mut Encoder::new(codec), BytesMut::with_capacity) else {
        return;
    };
    assert!(small.bytes.len() < plain.bytes.len());
    assert_eq!(original_len(&small.bytes), plain.bytes.len());
    assert_eq!(contents(&small.bytes), Ok(contents(&plain.bytes).expect("it is our own")));

    let mut damaged = small.bytes.to_vec();
    damaged[usize::from(position) % small.bytes.len()] ^= mask;
    drop(contents(&damaged.into()));
}

/// The logs or the fragment of an entry, read as an apply worker does.
fn contents(entry: &Bytes) -> Result<Vec<Vec<u8>>, PayloadError> {
    assert!(original_len(entry) <= BYTES_MAX.max(entry.len()));
    match Payload::parse(entry)? {
        Payload::Logs { logs, .. } => {
            let mut copy = Body::concat(std::slice::from_ref(logs.body()))?;
            assert_eq!(copy.len(), logs.byte_len());
            let split: Result<Vec<_>, _> =
                logs.split(&mut copy).map(|log| Ok(log?.0.to_vec())).collect();
            let plain = logs.decompressed()?;
            assert_eq!(split, plain.iter().map(|log| Ok(log?.with_nul().to_vec())).collect());
            split
        }
        Payload::Fragment { fragment, .. } => {
            let bytes = Body::concat(&[fragment.bytes])?;
            assert!(fragment.offset + bytes.len() as u64 <= fragment.total);
            Ok(vec![bytes])
        }
        Payload::Control(_) | Payload::Promise { .. } => Ok(Vec::new()),
    }
}
