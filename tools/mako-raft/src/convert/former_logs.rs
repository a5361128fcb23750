//! The log of one former group, opened and locked.

use std::sync::Arc;

use mako_raft::ids::{GroupId, PartitionId};
use mako_raft::replica::Recovered;
use mako_raft::storage::disk::{self, DiskLog, RealFiles};

use super::replica::Replica;

/// Nothing is appended to it.
pub struct FormerLog {
    /// Its number in the version that wrote it.
    pub group: GroupId,
    /// What a replica would start from; `None` where nothing was ever logged.
    pub recovered: Option<Recovered>,
    /// Holds the lock, and reads.
    pub log: DiskLog,
}

impl FormerLog {
    /// Opens it as a replica does: what a crash left at its end is settled, and no log changes.
    pub fn open(
        replica: &Replica,
        (group, partitions): (GroupId, Vec<PartitionId>),
    ) -> Result<Self, String> {
        let directory = disk::group_directory(&replica.data_dir, group);
        let opened =
            DiskLog::open(&directory, replica.options(group, partitions), Arc::new(RealFiles));
        let (recovered, log) = opened.map_err(|error| error.to_string())?;
        if recovered.as_ref().is_some_and(|recovered| recovered.start.is_some()) {
            return Err(format!(
                "{}: the beginning of the Raft log is missing",
                directory.display()
            ));
        }
        Ok(Self { group, recovered, log })
    }

    /// Term and index of its last entry; its lineage, and those that this one continues.
    pub fn end(&self) -> (u64, u64, Vec<u64>) {
        let Some(recovered) = &self.recovered else { return (0, 0, Vec::new()) };
        let lineage = &recovered.lineage;
        let lineage = std::iter::once(lineage.id).chain(lineage.ancestors.iter().copied());
        let term = recovered.tail.last().map_or(0, |entry| entry.term);
        (term, recovered.last_index, lineage.collect())
    }
}
