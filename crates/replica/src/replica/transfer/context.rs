//! What the transfer component reads, and what it asks the replica to do.

use crate::ids::{LogIndex, MemberId, ProcessId, Term, Time};
use crate::replica::output::Severity;
use crate::types::message::Report;

/// The state of the leader at the time of an event.
#[derive(Clone, Debug)]
pub struct View {
    pub now: Time,
    pub election_ms: u64,
    pub me: ProcessId,
    pub preferred: Option<ProcessId>,
    pub term: Term,
    /// The log begins after this entry.
    pub log_start: LogIndex,
    /// By the same measure as in a follower's report.
    pub delivered: LogIndex,
    pub commit: LogIndex,
    pub last_index: LogIndex,
    /// No entry has been appended recently.
    pub is_idle: bool,
    /// The host has been told that it leads.
    pub is_announced: bool,
    /// The shard is between two epochs of its cluster.
    pub is_sealed: bool,
    /// Why this process cannot serve as the leader at all.
    pub reason_to_resign: Option<&'static str>,
    /// Why a fit follower should take its place.
    pub reason_to_yield: Option<&'static str>,
    /// That reason keeps it from serving, so even a drained follower will do.
    pub cannot_serve: bool,
    /// That reason is its disk.
    pub yields_for_disk: bool,
    /// A transfer would commit more queued logs than the hosts can apply in a second.
    pub has_long_queue: bool,
    pub is_shutting_down: bool,
    pub is_being_removed: bool,
    /// The database has all logs, apart from those on their way to it.
    pub has_database: bool,
    pub has_snapshots: bool,
    /// The log callbacks keep this replica from serving: one does not return, or they are so far
    /// behind that the host has not been announced for `raft.slow_member_ms`.
    pub is_held_up_by_host: bool,
    /// The voters on which leadership keeps failing, if this leader's host executes although its
    /// database is not clean, and the operator has not asked it to leave. If it yields only because
    /// of its disk: those whose disks are no better.
    pub avoided: Vec<ProcessId>,
    /// A callback does not return, and the Raft log has also used the reserve for a transfer.
    pub is_stuck_without_memory: bool,
    /// The first entry of the term.
    pub first_index: LogIndex,
    /// The hosts use a watermark, so a takeover follows that entry.
    pub has_takeovers: bool,
    /// Every proposed log has been committed or lost.
    pub is_settled: bool,
    /// Every log that was accepted here has been committed or lost.
    pub is_drained: bool,
    /// The other members that are connected.
    pub followers: Vec<Follower>,
}

impl View {
    pub(super) fn follower(&self, member: MemberId) -> Option<&Follower> {
        self.followers.iter().find(|follower| follower.member == member)
    }
}

/// A connected member, as its leader sees it.
#[derive(Clone, Copy, Debug)]
pub struct Follower {
    pub process: ProcessId,
    pub member: MemberId,
    pub is_voter: bool,
    /// When its last message arrived.
    pub heard: Option<Time>,
    pub is_shutting_down: bool,
    pub is_being_removed: bool,
    /// The operator is about to stop it.
    pub is_drained: bool,
    /// Its entries would not reach a majority without this leader.
    pub has_stalled_links: bool,
    /// Its disk is neither hung nor short of space.
    pub takes_logs: bool,
    /// It was one of those, or slow, in the last minute.
    pub had_disk_fault: bool,
    /// The last entry that it has acknowledged. `None` if it is not in the Raft configuration.
    pub matched: Option<LogIndex>,
    /// It needs entries from before the start of the leader's log.
    pub is_outrun: bool,
    /// This leader has recently stopped waiting for it, although it was connected.
    pub was_abandoned: bool,
    /// Its last report to this leader.
    pub report: Option<Report>,
    /// It has delivered what was committed a moment ago.
    pub keeps_delivering: bool,
    /// The same for its Raft log. Its link may drop large entries while it is only a few behind.
    pub keeps_appending: bool,
    /// Its delivery is behind because of a save or a load.
    pub has_backlog: bool,
    /// It has said that its host has a watermark.
    pub has_watermark: bool,
    /// The leader's host has been paused for a transfer to this follower.
    pub is_paused_for: bool,
}

/// The member that is to lead next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target {
    pub process: ProcessId,
    pub member: MemberId,
}

/// What the replica must do, in order.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Let the snapshot components prepare for a transfer to this target, or for none. When they
    /// are ready, call `Transfer::prepared`.
    Prepare(Option<Target>),
    /// Tell this member to campaign.
    Transfer(MemberId),
    /// Let raft-rs accept proposals again.
    Abort,
    /// Campaign for the next term, in which a late campaign by the target has no effect.
    Reelect,
    StepDown,
    Log(Severity, String),
    /// A warning about a lasting condition, to be rate-limited by its subject.
    Warn(&'static str, String),
}
