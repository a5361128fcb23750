//! The description of a stored snapshot, against which its contents are verified.

use bytes::{BufMut as _, Bytes, BytesMut};

use crate::types::checksum::xxh3;
use crate::types::ids::{LogIndex, PartitionId};
use crate::types::log_start::LogStart;
use crate::types::reader::{Malformed, Reader};

use super::{Epoch, Provenance};

const PART_BYTES: usize = 4 + 8 + 8;

/// Identifies a snapshot's contents on every replica that holds it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    /// The last entry that the snapshot includes.
    pub index: LogIndex,
    /// XXH3 of the encoded manifest.
    pub digest: u64,
}

/// The output of one partition's save callback.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    /// The partition whose callback wrote it.
    pub partition: PartitionId,
    /// The number of bytes that the host wrote.
    pub length: u64,
    /// XXH3 of those bytes.
    pub checksum: u64,
}

/// Describes a complete snapshot.
#[derive(Clone, Debug, PartialEq)]
pub struct Manifest {
    /// The lineage in which it was saved.
    pub lineage: u64,
    /// The index, term and slots at which it was saved.
    pub start: LogStart,
    /// In ascending order of partition.
    pub parts: Vec<Part>,
}

impl Manifest {
    /// The identity of the snapshot.
    pub fn id(&self) -> SnapshotId {
        SnapshotId { index: self.start.index, digest: xxh3(&self.encode()) }
    }

    /// Whether a database may be restored from it, if the Raft log is in `epoch`.
    pub fn is_valid_in(&self, epoch: Epoch) -> bool {
        match self.start.provenance {
            Provenance::Candidate => epoch.adopted == Some(self.id()),
            Provenance::Clean | Provenance::Speculative => epoch.includes(self.id()),
        }
    }

    /// The total length of the parts.
    pub fn bytes(&self) -> u64 {
        self.parts.iter().fold(0, |sum, part| sum.saturating_add(part.length))
    }

    /// The partitions that have a part.
    pub fn partitions(&self) -> Vec<PartitionId> {
        self.parts.iter().map(|part| part.partition).collect()
    }

    /// `lineage u64 | count u32 | count x (partition u32, length u64, checksum u64) | log start`,
    /// little-endian.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u64_le(self.lineage);
        out.put_u32_le(self.parts.len() as u32);
        for part in &self.parts {
            out.put_u32_le(part.partition.0);
            out.put_u64_le(part.length);
            out.put_u64_le(part.checksum);
        }
        out.put_slice(&self.start.encode());
        out.freeze()
    }

    /// The reverse of [`Manifest::encode`].
    pub fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let mut rest = Reader::new(bytes);
        let lineage = rest.u64()?;
        let parts = rest.list(PART_BYTES, |rest| {
            let partition = PartitionId(rest.u32()?);
            Ok(Part { partition, length: rest.u64()?, checksum: rest.u64()? })
        })?;
        if !parts.is_sorted_by(|a, b| a.partition < b.partition) {
            return Err("a manifest whose parts are out of order");
        }
        let start = LogStart::decode(rest.bytes(rest.rest().len())?)?;
        Ok(Self { lineage, start, parts })
    }
}
