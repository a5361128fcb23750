//! What a backup reads from a running replica. Nothing here changes it.

use raft::eraftpb::Entry;

use super::group::Replica;
use crate::ids::LogIndex;
use crate::types::backup::{Holdings, BATCH_BYTES};

impl Replica {
    /// `None` until the replica is a member of a shard.
    pub fn holdings(&self) -> Option<Holdings> {
        let node = self.node()?;
        Some(Holdings {
            lineage: node.lineage().id,
            partitions: self.config.partitions.clone(),
            entries_after: self.entries_after(),
            // Raft's commit index may be ahead of the entries that have reached the log.
            commit: self.head().applied(),
            snapshot: self.snapshots.policy().catalog.current().map(|it| it.manifest.clone()),
        })
    }

    /// One batch of the committed entries of `lineage` that follow `after`.
    ///
    /// # Errors
    /// The next entry is not here, or cannot be read.
    pub fn committed_entries(&self, lineage: u64, after: LogIndex) -> Result<Vec<Entry>, String> {
        let node = self.node().filter(|node| node.lineage().id == lineage);
        let node = node.ok_or("the replica has left the shard of which the backup was begun")?;
        if !(self.entries_after()..self.head().applied()).contains(&after) {
            return Err(format!(
                "the entries after {after} have been compacted meanwhile; try again"
            ));
        }
        let entries = self.backlog.read(node.log(), (after, self.head().applied()), BATCH_BYTES);
        entries.map_err(|error| format!("cannot read the entries after {after}: {error}"))
    }
}
