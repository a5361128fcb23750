//! Notices when the host's profile has changed.

use super::interface::{ProfileContext, RuntimeHost};
use crate::ids::PartitionId;
use crate::types::snapshot::{HostProfile, SaveMode};

/// The profile for one group.
pub struct ProfileSource {
    context: ProfileContext,
    /// The version that the replica knows.
    version: Option<u64>,
    snapshot_partitions: Vec<PartitionId>,
    save_mode: SaveMode,
    /// Why there is no spill directory. Logged once the host turns out to have snapshots.
    spill_problem: Option<String>,
}

impl ProfileSource {
    pub fn new(context: ProfileContext, spill_problem: Option<String>) -> Self {
        Self {
            context,
            version: None,
            snapshot_partitions: Vec::new(),
            save_mode: SaveMode::default(),
            spill_problem,
        }
    }

    pub fn set_has_other_voters(&mut self, has_other_voters: bool) {
        if self.context.has_other_voters != has_other_voters {
            self.context.has_other_voters = has_other_voters;
            self.version = None;
        }
    }

    /// The partitions that the host can save and load, as the replica knows them.
    pub fn snapshot_partitions(&self) -> &[PartitionId] {
        &self.snapshot_partitions
    }

    pub fn save_mode(&self) -> SaveMode {
        self.save_mode
    }

    /// The profile, on the first call and whenever it may have changed.
    pub fn take_change(&mut self, host: &dyn RuntimeHost) -> Option<HostProfile> {
        let version = host.profile_version();
        if self.version.replace(version) == Some(version) {
            return None;
        }
        let profile = host.profile(&self.context);
        self.snapshot_partitions.clone_from(&profile.partitions);
        self.save_mode = profile.save_mode;
        if let Some(problem) = self.spill_problem.take_if(|_| !profile.partitions.is_empty()) {
            log::warn!(
                "snapshots are kept in memory, and the backlog of a save or a load must fit in \
                 raft.log_memory_bytes: {problem}"
            );
        }
        Some(profile)
    }
}
