//! Combines the settings and the host's registrations into the profile that the core acts on.

use std::path::PathBuf;
use std::sync::Arc;

use crate::ids::PartitionId;
use crate::runtime::host::callbacks::PartitionCallbacks;
use crate::runtime::host::step_down::StepDownSlot;
use crate::types::snapshot::{HostProfile, OnStepDown};

/// The snapshot settings of a process. The default turns spilling off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotConfig {
    /// Applies unless the host declares something else by a call.
    pub on_step_down: OnStepDown,
    /// The directory for temporary files, or `None` to choose one. Unused with a data directory.
    pub spill_dir: Option<PathBuf>,
    /// The limit for spilled entries. 0 turns spilling off.
    pub spill_bytes: u64,
}

/// Watches the registrations of one group.
pub(in crate::runtime) struct ProfileSource {
    callbacks: Vec<(PartitionId, Arc<PartitionCallbacks>)>,
    step_down: Arc<StepDownSlot>,
    configured: OnStepDown,
    /// The host is not told when the process loses leadership.
    steps_down_silently: bool,
    /// Without other voters, the process never loses leadership.
    has_other_voters: bool,
    /// Why there is no spill directory. Logged once the host turns out to have snapshots.
    spill_problem: Option<String>,
    /// The number of registrations that `profile` reflects.
    version: Option<u64>,
    profile: HostProfile,
    has_warned: bool,
}

impl ProfileSource {
    pub(in crate::runtime) fn new(
        mut callbacks: Vec<(PartitionId, Arc<PartitionCallbacks>)>,
        step_down: Arc<StepDownSlot>,
        configured: OnStepDown,
        steps_down_silently: bool,
        spill_problem: Option<String>,
    ) -> Self {
        callbacks.sort_by_key(|(partition, _)| *partition);
        Self {
            callbacks,
            step_down,
            configured,
            steps_down_silently,
            has_other_voters: true,
            spill_problem,
            version: None,
            profile: HostProfile::default(),
            has_warned: false,
        }
    }

    pub(in crate::runtime) fn set_has_other_voters(&mut self, has_other_voters: bool) {
        if std::mem::replace(&mut self.has_other_voters, has_other_voters) != has_other_voters {
            self.version = None;
        }
    }

    /// The partitions with snapshot callbacks, as the core knows them.
    pub(in crate::runtime) fn partitions(&self) -> &[PartitionId] {
        &self.profile.partitions
    }

    /// The profile, on the first call and after each registration.
    pub(in crate::runtime) fn take_change(&mut self) -> Option<HostProfile> {
        let databases: u64 = self.callbacks.iter().map(|(_, slot)| slot.databases()).sum();
        let version = databases + self.step_down.version();
        if self.version.replace(version) == Some(version) {
            return None;
        }
        self.profile = self.declared();
        if self.steps_down_silently && self.has_other_voters {
            self.withdraw_reload();
        }
        if let Some(problem) = self.spill_problem.take_if(|_| !self.profile.partitions.is_empty()) {
            log::warn!(
                "snapshots are kept in memory, and the backlog of a save or a load must fit in \
                 raft.log_memory_bytes: {problem}"
            );
        }
        Some(self.profile.clone())
    }

    fn declared(&self) -> HostProfile {
        let (mut partitions, mut saves_as_leader) = (Vec::new(), true);
        for (partition, callbacks) in &self.callbacks {
            if let Some(database) = callbacks.database() {
                partitions.push(*partition);
                saves_as_leader &= database.saves_as_leader();
            }
        }
        let on_step_down = if saves_as_leader && !partitions.is_empty() {
            OnStepDown::SavesAsLeader
        } else {
            self.step_down.declaration().unwrap_or(self.configured)
        };
        let (can_pause, applies_after_commit) =
            (self.step_down.can_pause(), self.step_down.applies_after_commit);
        let is_of_shard = self.step_down.is_of_shard;
        // This outlasts the withdrawal of `reload`, which says nothing about when the host executes.
        let has_declared = is_of_shard || can_pause || on_step_down != OnStepDown::Unknown;
        HostProfile {
            partitions,
            on_step_down,
            can_pause,
            applies_after_commit,
            has_declared,
            follows_at_once: is_of_shard,
        }
    }

    /// A host that is not told of a step-down cannot have stopped its workers for a reload.
    fn withdraw_reload(&mut self) {
        let HostProfile { on_step_down, can_pause, .. } = &mut self.profile;
        if !matches!(
            (*on_step_down, *can_pause),
            (OnStepDown::Reload, _) | (OnStepDown::Unknown, true)
        ) {
            return;
        }
        (*on_step_down, *can_pause) = (OnStepDown::Unknown, false);
        if !std::mem::replace(&mut self.has_warned, true) {
            log::warn!(
                "ignoring on_step_down: reload and any pause callback, because the host is not \
                 told when it steps down; set `lost` in raft.election_codes"
            );
        }
    }
}
