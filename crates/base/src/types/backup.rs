//! What a replica offers to a backup, and the bytes of the entries in it.

use bytes::{BufMut as _, Bytes};
use raft::eraftpb::{Entry, EntryType};

use super::ids::{LogIndex, PartitionId};
use super::reader::{Malformed, Reader};
use super::snapshot::Manifest;

/// The size of one batch of entries. It is read in one turn of the event loop.
pub const BATCH_BYTES: u64 = 1 << 20;

/// What a replica has at one moment.
#[derive(Clone, Debug, PartialEq)]
pub struct Holdings {
    /// The id of its lineage.
    pub lineage: u64,
    /// The partitions in its log.
    pub partitions: Vec<PartitionId>,
    /// It can read the entries after this one...
    pub entries_after: LogIndex,
    /// ...up to and including this one.
    pub commit: LogIndex,
    /// Its stored snapshot.
    pub snapshot: Option<Manifest>,
}

impl Holdings {
    /// The last entry that the snapshot includes, or 0 without one. A backup needs those after it.
    pub fn snapshot_index(&self) -> LogIndex {
        self.snapshot.as_ref().map_or(LogIndex(0), |manifest| manifest.start.index)
    }

    /// Its entries continue neither a snapshot nor an empty database.
    pub fn lacks_snapshot(&self) -> bool {
        self.snapshot_index() < self.entries_after
    }

    /// The snapshot is usable only together with the entries up to this one. 0 if it needs none.
    pub fn complete_at(&self) -> LogIndex {
        self.snapshot.as_ref().map_or(LogIndex(0), |manifest| manifest.start.complete_at)
    }

    /// `lineage u64 | entries after u64 | commit u64 | count u32 | count x partition u32`, and then
    /// the manifest if there is one.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        [self.lineage, self.entries_after.0, self.commit.0].iter().for_each(|n| out.put_u64_le(*n));
        out.put_u32_le(self.partitions.len() as u32);
        self.partitions.iter().for_each(|partition| out.put_u32_le(partition.0));
        self.snapshot.iter().for_each(|manifest| out.put_slice(&manifest.encode()));
        out
    }

    /// The reverse of [`Holdings::encode`].
    pub fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let mut rest = Reader::new(bytes);
        let (lineage, entries_after) = (rest.u64()?, LogIndex(rest.u64()?));
        let commit = LogIndex(rest.u64()?);
        let partitions = rest.list(4, |rest| rest.u32().map(PartitionId))?;
        let manifest = rest.bytes(rest.rest().len())?;
        let snapshot = (!manifest.is_empty()).then(|| Manifest::decode(manifest)).transpose()?;
        Ok(Self { lineage, partitions, entries_after, commit, snapshot })
    }
}

/// For each entry `index u64 | term u64 | length u32 | data`. A membership change becomes an empty
/// entry, because a restored shard has members of its own.
pub fn encode_entries(entries: &[Entry]) -> Vec<u8> {
    let mut out = Vec::with_capacity(entries.iter().map(|entry| 20 + entry.data.len()).sum());
    for entry in entries {
        let data = if entry.entry_type == EntryType::EntryNormal { &entry.data[..] } else { &[] };
        out.put_u64_le(entry.index);
        out.put_u64_le(entry.term);
        out.put_u32_le(data.len() as u32);
        out.put_slice(data);
    }
    out
}

/// The reverse of [`encode_entries`].
pub fn decode_entries(bytes: Bytes) -> Result<Vec<Entry>, Malformed> {
    let (mut rest, mut entries) = (Reader::new(bytes), Vec::new());
    while !rest.rest().is_empty() {
        let (index, term, length) = (rest.u64()?, rest.u64()?, rest.u32()?);
        entries.push(Entry { index, term, data: rest.bytes(length as usize)?, ..Entry::default() });
    }
    Ok(entries)
}
