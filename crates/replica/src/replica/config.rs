//! What a replica is told when it starts.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::types::members::MemberTable;
use crate::ids::{GroupId, PartitionId, ProcessId, RunId, Time};
use crate::types::cluster::Place;
use crate::types::durable::OlderEntries;
use crate::types::lineage::history::HistoryRecord;
use crate::types::introduction::{BootstrapMode, LineageRecord};
use crate::types::snapshot::Spill;
pub use crate::types::durable::{NotResumed, Recovered};

use super::flow::WindowBounds;
use super::payload::Origin;

/// One append message carries at most so many payload bytes. At the measured gigabyte per second it
/// takes a millisecond, which bounds how long it delays what comes behind it.
pub(super) const MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// With smaller proposals, their overhead would cost more than a tail that waits.
const PROPOSAL_BYTES_MIN: u64 = 64 << 10;
/// Mako's highest rate for 400 ms, which is the window at a round trip of 50 ms.
pub(super) const WINDOW_BYTES_MAX: usize = 256 << 20;

/// The default of [`Limits::long_replay_ms`].
const LONG_REPLAY_MS: u64 = 10_000;

/// A process repeats its standing at this interval, in case a message was lost.
pub(super) const STANDING_MS: u64 = 500;

/// One group as this process sees it, and the limits it keeps.
pub struct ReplicaConfig {
    /// The number of the Raft group. The replica itself does not use it.
    pub group: GroupId,
    /// This process.
    pub me: ProcessId,
    /// This start of this process.
    pub run: RunId,
    /// Processes that may vote, in locale order. All of them are needed to create the shard.
    pub voters: Vec<ProcessId>,
    /// Processes that receive everything and count for nothing.
    pub learners: Vec<ProcessId>,
    /// The member table at the start. With `None`, membership changes are refused.
    pub members: Option<Arc<MemberTable>>,
    /// The group's partitions.
    pub partitions: Vec<PartitionId>,
    /// Those whose logs the host gets.
    pub own_partitions: Vec<PartitionId>,
    /// The process that Mako submits on: it forms and campaigns first.
    pub designated: Option<ProcessId>,
    /// The preferred leader at start; `None` for no preference. Usually the designated process.
    pub preferred: Option<ProcessId>,
    /// `false` is Mako's `setup2(1, ..)`: leave forming and the first campaign to others.
    pub campaign_at_start: bool,
    /// Whether outputs must be written to disk and reported by [`super::Replica::persisted`]
    /// before anything is acknowledged. `false`: the log lives in memory only.
    pub durable: bool,
    /// Reads what was written, once it has left memory; `None` when not durable.
    pub older: Option<Box<dyn OlderEntries>>,
    /// Holds the backlog of a save or a load; `None` if the log is durable or spilling is off.
    pub spill: Option<Box<dyn Spill>>,
    /// Present if the shard belongs to a cluster.
    pub cluster: Option<Place>,
    /// How this process comes to its lineage.
    pub start: StartConfig,
    /// Timing.
    pub timing: Timing,
    /// Bounds.
    pub limits: Limits,
    /// Seeds every random choice of this replica (election timeouts, lineage ids).
    pub seed: u64,
    /// The clock now.
    pub now: Time,
}

/// How a process comes to its lineage and its members.
#[derive(Clone, Debug, Default)]
pub struct StartConfig {
    /// `raft.bootstrap`.
    pub bootstrap: BootstrapMode,
    /// What follows `mako-raft init` in the command that reaches this process, with a leading space.
    pub init_arguments: String,
    /// The driver carries out inquiries. Without them, a voter that has no link counts as absent.
    pub inquires: bool,
    /// The wall clock at [`ReplicaConfig::now`]. Without it, a lineage that this process creates has no known age.
    pub unix_ms: Option<u64>,
    /// From the data directory.
    pub record: Option<LineageRecord>,
    /// From there too.
    pub history: Option<HistoryRecord>,
    /// The member table may hold a change by `raft.moved_from` that the leader has yet to commit.
    pub proposes_table: bool,
    /// `raft.preferred_leader` is `designated`.
    pub prefers_designated: bool,
    /// The shard has a name, so an empty process takes its id from the member table of that shard.
    pub is_named: bool,
    /// The files do not list this process, so its address in [`ReplicaConfig::members`] is made up.
    pub is_unlisted: bool,
    /// The process is in memory only by default, so it does not become a voter of a shard on disk.
    pub avoids_shards_on_disk: bool,
}

/// All members, in the order of their ids.
pub fn processes(voters: &[ProcessId], learners: &[ProcessId]) -> Vec<ProcessId> {
    BTreeSet::from_iter(voters.iter().chain(learners).copied()).into_iter().collect()
}

impl ReplicaConfig {
    /// This incarnation, as its entries name it.
    pub(super) fn origin(&self) -> Origin {
        Origin { process: self.me, run: self.run }
    }

    /// False for a learner that replicates only some partitions.
    pub(super) fn has_all_partitions(&self) -> bool {
        self.own_partitions.len() == self.partitions.len()
    }

    /// The member table replaces the members from the files.
    pub(super) fn set_members(&mut self, table: &MemberTable) {
        let ids = |votes: bool| table.members.iter().filter(|it| it.is_voter() == votes).map(|it| it.id).collect();
        (self.voters, self.learners) = (ids(true), ids(false));
        if self.designated.is_some_and(|process| table.get(process).is_none()) {
            self.designated = self.voters.first().copied();
        }
        self.designated = table.substitute_designated().or(self.designated);
    }

    /// This process becomes `me` of `table`, which numbers the processes differently than `before`.
    pub(super) fn renumber(&mut self, before: Option<&MemberTable>, table: &MemberTable, me: ProcessId) {
        (self.me, self.designated) = (me, table.members.iter().find(|it| it.is_voter()).map(|it| it.id));
        self.set_members(table);
        let same = |process| Some(table.named(&before?.get(process)?.name)?.id);
        self.preferred = if self.start.prefers_designated { self.designated } else { self.preferred.and_then(same) };
    }

    /// The number of voters that the first election needs.
    pub(super) fn founding_quorum(&self) -> usize {
        majority_of(self.voters.len())
    }

    pub(super) fn belongs(&self, process: ProcessId) -> bool {
        self.voters.contains(&process) || self.learners.contains(&process)
    }
}

pub(super) fn majority_of(voters: usize) -> usize {
    voters / 2 + 1
}

/// Times in milliseconds (contract section 8).
#[derive(Clone, Debug)]
pub struct Timing {
    /// How often `tick` is called.
    pub tick_ms: u64,
    /// Heartbeat interval of a leader.
    pub heartbeat_ms: u64,
    /// Shortest election timeout; randomised up to twice that.
    pub election_ms: u64,
    /// The election timeout grows to ten round trips, and not only to three.
    pub adapts_election: bool,
    /// [`super::Replica::peer_gone`] for the leader starts an election at once.
    pub fast_failover: bool,
    /// How long the others leave the first move to the designated process.
    pub form_wait_ms: u64,
    /// A member not heard for so long is said to be missing, and the log is not kept for it.
    pub absent_ms: u64,
    /// With the log at its bound submitters wait for so long for a member that is silent or slow.
    pub slow_member_ms: u64,
    /// In microseconds: while logs come closer than this to each other, a commit index waits for the next entries, and no
    /// longer than this after the last log (`pace.rs`). 0: it is sent at once.
    pub commit_wait_us: u64,
    /// A pause callback that takes longer cancels the leadership transfer or the save.
    pub pause_timeout_ms: u64,
    /// The time between two checks of the followers' databases, or 0 for none.
    pub check_interval_ms: u64,
    /// With back-pressure, a leader proposes as many logs as can be applied in this time. 0: no such limit.
    pub apply_backlog_ms: u64,
}

/// Bounds in bytes.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The Raft log in memory; beyond it the part that all live members have delivered is dropped.
    pub log_memory_bytes: usize,
    /// This much of it stays in memory even if nobody needs it (`logs/trimming.rs`).
    pub log_tail_bytes: usize,
    /// The smallest window of a peer (`flow/`), which is all that a local network needs.
    pub window_min_bytes: usize,
    /// One append message carries at most so much payload, and always at least one entry.
    pub message_bytes: u64,
    /// Messages for followers whose entries are read from disk in one turn of the loop. raft-rs would read a window of them
    /// at once, during which no heartbeat leaves.
    pub reads_per_turn: u32,
    /// Committed entries handed out per pass, at least one: after a restart each pass reads so much from disk.
    pub committed_bytes: u64,
    /// The highest rate at which a snapshot is sent to one peer.
    pub state_bytes_per_s: u64,
    /// The lowest rate to which a routine save or transfer is slowed. `None`: nothing is paced.
    pub paced_bytes_per_s_min: Option<u64>,
    /// The rate at which entries are assumed to arrive from a peer in another region.
    pub fetched_bytes_per_ms: u64,
    /// Once the log on disk is so much longer than the host's database there, another one is saved and the log is cut.
    pub log_disk_bytes: u64,
    /// A restart that could replay the Raft log loads the stored snapshot instead if that saves so many bytes. `None`: never.
    pub restart_savings_bytes: Option<u64>,
    /// A replay of this many milliseconds justifies a snapshot, if that is much quicker (`snapshot/policy/replay.rs`). `None`: never.
    pub long_replay_ms: Option<u64>,
    /// Waiting in the outbox of one partition before [`super::Replica::wants`] says no.
    pub outbox_bytes: usize,
    /// The limit that the runtime puts on the undecided logs of one partition.
    pub queue_bytes: usize,
}

impl Limits {
    /// The largest window of a peer. Entries in flight are part of the log in memory.
    pub fn window_max(&self) -> usize {
        (self.log_memory_bytes / 2).min(WINDOW_BYTES_MAX).max(self.window_min_bytes)
    }

    /// The size of one proposal. One that exceeded a message would leave its tail waiting for a round trip.
    /// The memory is checked only between proposals, and tiny entries take several times their size in it.
    pub(super) fn proposal_bytes(&self) -> usize {
        let of_message = self.message_bytes.clamp(PROPOSAL_BYTES_MIN, MESSAGE_BYTES_MAX) as usize / 2;
        of_message.min(self.log_memory_bytes / 8)
    }

    /// The cost of a log is measured over this much time in callbacks.
    pub(super) fn replay_window_ms(&self) -> u64 {
        self.long_replay_ms.unwrap_or(LONG_REPLAY_MS).div_ceil(10)
    }

    pub(super) fn window_bounds(&self) -> WindowBounds {
        WindowBounds { min: self.window_min_bytes, max: self.window_max() }
    }
}

/// A shorter wait for a callback is never a reason to act, whatever the settings are.
const STALL_MS_MIN: u64 = 1_000;

impl Timing {
    /// A callback or a disk write that has not returned for this long is stuck.
    pub(super) fn stuck_ms(&self) -> u64 {
        self.slow_member_ms.max(STALL_MS_MIN)
    }

    /// The same for the callbacks of a leader that is not announced yet, and so serves nobody.
    pub(super) fn unannounced_stuck_ms(&self, election_ms: u64) -> u64 {
        STALL_MS_MIN.max(2 * election_ms)
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self { tick_ms: 10, heartbeat_ms: 50, election_ms: 300, adapts_election: true, fast_failover: true, form_wait_ms: 5_000, absent_ms: 30_000, slow_member_ms: 5_000, commit_wait_us: 1_000, pause_timeout_ms: 5_000, check_interval_ms: 0, apply_backlog_ms: 1_000 }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            log_memory_bytes: 1 << 30,
            log_tail_bytes: 16 << 20,
            window_min_bytes: 8 << 20,
            message_bytes: MESSAGE_BYTES_MAX,
            reads_per_turn: 2,
            committed_bytes: 2 << 20,
            state_bytes_per_s: 256 << 20,
            paced_bytes_per_s_min: Some(16 << 20),
            fetched_bytes_per_ms: 64_000,
            log_disk_bytes: 4 << 30,
            restart_savings_bytes: Some(1 << 20),
            long_replay_ms: Some(LONG_REPLAY_MS),
            outbox_bytes: 1 << 20,
            queue_bytes: 64 << 20,
        }
    }
}

