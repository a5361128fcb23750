//! The input and the output of the snapshot components.

use std::collections::VecDeque;

use raft::eraftpb::Entry;

use crate::ids::{LogIndex, ProcessId, Term, Time};
use crate::replica::log_start::LogStart;
use crate::replica::message::{PeerMessage, StateMessage};
use crate::replica::milestone::Milestone;
use crate::replica::output::{Severity, WorkItem};
use crate::types::snapshot::{
    Job, ReplayProgress, SnapshotId, SnapshotMessage, SnapshotTask, StoreTask,
};

use super::deadline::Cycle;

/// Peers refuse a message with a reason of more than 4,096 bytes.
const REASON_CHARS_MAX: usize = 1_000;

/// A read-only view of the replica.
#[derive(Clone, Copy, Debug, Default)]
pub struct View {
    pub now: Time,
    pub me: ProcessId,
    pub lineage: u64,
    pub term: Term,
    pub round_trip_ms: u64,
    /// The Raft leader, whose host may not have been told yet.
    pub leader: Option<ProcessId>,
    /// This replica is the Raft leader, and its host will be told soon.
    pub is_about_to_lead: bool,
    /// The replica that has transferred leadership to this one. Any other former leader may have
    /// executed until its end.
    pub transferred_from: Option<ProcessId>,
    /// Another replica leads, is connected, and has reported a complete database.
    pub has_leader_with_database: bool,
    /// The host must not execute on this database, and no other voter could lead instead.
    pub is_only_candidate: bool,
    /// The number of other processes in the shard.
    pub peers: usize,
    /// So many voters lack the entries after the stored candidate that the others are no majority.
    pub is_candidate_too_old: bool,
    /// A leadership transfer is in progress.
    pub is_transferring: bool,
    /// The replica is shutting down, or is not a member of the current shard.
    pub is_retired: bool,
    pub is_durable: bool,

    /// False for a learner that replicates only some partitions.
    pub has_all_partitions: bool,
    /// The last entry that Raft has applied.
    pub applied: LogIndex,
    pub applied_term: Term,
    /// A restart would know that the entries up to here are committed. With a data directory, this
    /// advances only on [`Action::SyncCommit`].
    pub synced_commit: LogIndex,
    /// The end of the Raft log.
    pub last_index: LogIndex,
    /// The entries after this index can be read locally.
    pub entries_after: LogIndex,
    /// The average size of the entries in memory.
    pub entry_bytes: u64,
    /// See [`Limits`](crate::replica::config::Limits).
    pub fetched_bytes_per_ms: u64,
    /// The last entry handed to the apply workers, if later ones wait in the backlog.
    pub cursor: Option<LogIndex>,
    /// The apply workers have delivered everything that the entries up to this one release.
    pub processed: LogIndex,
    /// Delivery has stopped because the database lacks logs.
    pub has_gap: bool,
    /// Since its start, the host's own files hold logs that come after `applied`.
    pub is_host_ahead: bool,
    /// Some accepted logs have no outcome yet.
    pub has_undecided_logs: bool,
    /// A save waits for held logs that the watermark has not passed.
    pub awaits_watermark: bool,
    /// The apply workers have delivered everything that they were given.
    pub workers_are_idle: bool,
    /// They have logs that were submitted here.
    pub workers_have_own_logs: bool,
    /// None of them has begun a later entry.
    pub reached: LogIndex,
    /// A log callback or the disk has stood still for `raft.slow_member_ms`. The replica then offers
    /// nothing to its peers and asks nothing of them.
    pub is_stuck: bool,
    /// The same, and the committed entries end within a fragmented log, where no save can begin.
    pub is_stuck_within_log: bool,
    /// The host would need too long for its backlog, whether or not a save explains that.
    pub is_host_lagging: bool,
    /// A check is being prepared or is running.
    pub is_checking: bool,
    pub check: CheckView,
    /// The log on disk is compacted up to snapshots, so the stored one must be kept.
    pub compacts_by_snapshot: bool,
    /// The host keeps its database in its own files, so a snapshot is only a temporary copy.
    pub has_host_files: bool,
    /// Those files make the stored snapshot unnecessary.
    pub is_snapshot_spare: bool,
    /// Compaction needs a snapshot with at least this index.
    pub compaction_need: Option<LogIndex>,
    /// `None` forbids pacing.
    pub cycle: Option<Cycle>,
    /// The replica takes no logs until it has compacted, or until its followers have.
    pub is_short_of_space: bool,
    /// That will soon be so.
    pub is_nearly_full: bool,
    /// Its own shortage has outlasted a routine compaction, so no peer should keep entries for it.
    pub is_space_overdue: bool,
    /// Only a log start can end that shortage.
    pub is_filled_by_log: bool,
    /// The log in memory is about to lose entries, so a replica may soon need a snapshot.
    pub will_drop_entries: bool,
}

/// What the rules for long replays need to know, as of the last tick.
#[derive(Debug, Default)]
pub struct ReplayView {
    /// `None` if they do not apply to this host or this process.
    pub long_replay_ms: Option<u64>,
    pub backlog: Option<ReplayProgress>,
    /// The backlog is too long for this replica to take over.
    pub lags: bool,
    /// No log callback is blocked, and the host has not rejected its last snapshot.
    pub can_load: bool,
    /// No other voter could take a shortcut without this replica being told.
    pub hears_all_voters: bool,
    /// This replica chooses the saver.
    pub schedules: bool,
    /// The host gets no logs during a save.
    pub saves_block: bool,
    /// The followers that are too far behind to save. Only the leader can tell.
    pub lagging: Vec<ProcessId>,
}

/// How the comparison of digests affects snapshots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckView {
    /// The database is being hashed, or is about to be.
    pub occupies_host: bool,
    /// The databases differ, or this one is in doubt, so a clean one is not necessarily right.
    pub has_difference: bool,
    /// The entry that records the open difference, if checkpoints cannot do so at the shard's level.
    pub only_record: Option<LogIndex>,
}

impl View {
    pub fn is_leader(&self) -> bool {
        self.leader == Some(self.me)
    }

    pub fn ms_since(&self, earlier: Time) -> u64 {
        self.now.millis_since(earlier)
    }
}

/// Something that the replica does for a component.
#[derive(Debug)]
pub enum Action {
    Send(ProcessId, PeerMessage),
    Task(SnapshotTask),
    Work(WorkItem),
    Log(Severity, String),
    Milestone(Milestone),
    /// A warning that is rate-limited by its subject.
    Warn(&'static str, String),
    /// Collect further entries in the backlog instead of delivering them.
    BeginBacklog,
    /// Stop delivering and discard the backlog: the database will be replaced.
    DropDatabase,
    /// The same for the snapshot at this index. The suspended apply workers discard their logs too.
    SkipTo(LogIndex),
    /// The load callbacks follow.
    ResetReplayFloor,
    /// The host has loaded the snapshot with this log start. Deliver the entries after it.
    DeliverFrom(Box<LogStart>),
    /// Make a commit index of at least this one durable.
    SyncCommit(LogIndex),
    /// Send this peer the committed entries after the index.
    SendEntries(ProcessId, LogIndex),
    /// Send this peer these entries from the gap file.
    SendGapEntries(ProcessId, Vec<Entry>),
    /// As leader, finish the open fragmented logs before starting another.
    CloseOpenLogs,
    /// As leader, log this adoption if the processes that have stored its snapshot are a majority.
    ProposeAdoption(SnapshotId, Vec<ProcessId>),
}

/// Collects actions and numbers jobs.
#[derive(Debug, Default)]
pub struct Actions {
    list: VecDeque<Action>,
    last_job: u64,
}

impl Actions {
    pub fn pop(&mut self) -> Option<Action> {
        self.list.pop_front()
    }

    pub fn new_job(&mut self) -> Job {
        self.last_job += 1;
        Job(self.last_job)
    }

    pub fn push(&mut self, action: Action) {
        self.list.push_back(action);
    }

    pub fn task(&mut self, task: SnapshotTask) {
        self.push(Action::Task(task));
    }

    pub fn store(&mut self, task: StoreTask) {
        self.task(SnapshotTask::Store(task));
    }

    /// Commits a draft unless it has to wait, and returns whether it did. A snapshot that depends on
    /// later entries replaces the stored one only once a restart could replay those entries.
    pub fn try_commit(&mut self, job: Job, start: &LogStart, view: &View) -> bool {
        let is_usable = start.complete_at <= view.synced_commit;
        if is_usable {
            self.store(StoreTask::Commit(job));
        } else if start.complete_at <= view.applied {
            self.push(Action::SyncCommit(start.complete_at));
        }
        is_usable
    }

    pub fn end_job(&mut self, job: Job, reason: &str) {
        self.store(StoreTask::End(job, reason.to_owned()));
    }

    pub fn send(&mut self, view: &View, to: ProcessId, message: SnapshotMessage) {
        self.push(Action::Send(to, PeerMessage::Snapshot(view.lineage, Box::new(message))));
    }

    /// Sends a step of the transfer with this number.
    pub fn send_step(&mut self, to: ProcessId, number: u64, mut step: StateMessage) {
        if let StateMessage::Refused(reason) | StateMessage::Over(Some(reason)) = &mut step {
            *reason = reason.chars().take(REASON_CHARS_MAX).collect();
        }
        self.push(Action::Send(to, PeerMessage::State(number, step)));
    }

    pub fn info(&mut self, text: String) {
        self.push(Action::Log(Severity::Info, text));
    }

    pub fn warn(&mut self, subject: &'static str, text: String) {
        self.push(Action::Warn(subject, text));
    }
}
