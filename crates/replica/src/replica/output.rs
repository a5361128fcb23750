//! What comes out of a replica: messages, writes, deliveries, events.

use std::fmt;
use std::sync::Arc;


use crate::ids::{Level, LogIndex, MemberId, PartitionId, ProcessId, Slot, Term};

use super::amount::Allowance;
use super::directive::Directive;
use super::message::PeerMessage;
use super::milestone::Milestone;
pub use crate::types::host_state::KeptState;
use super::payload::{Body, LogRun};
use crate::types::assessment::Assessment;
pub use crate::types::assessment::Survives;
use crate::types::cluster::{ClusterStatus, Heartbeat, RunningEpoch, ShardReport};
use crate::types::digest::{CheckStatus, DigestTask};
use crate::types::histogram::Durations;
use crate::types::introduction::LineageRecord;
use crate::types::lineage::history::HistoryRecord;
use crate::types::link::LinkStatus;
use crate::types::members::MemberTable;

pub use super::flow::{FlowLimit, FlowStatus};
use crate::types::read::ReadError;
use crate::types::snapshot::{SnapshotStatus, SnapshotTask, Stall};
use crate::types::status::words;
use crate::types::status::HostFormatStatus;
pub use crate::types::status::{Role, WatermarkStatus};

pub use crate::types::durable::Write;

/// Everything that one [`super::Replica::advance`] asks for. Reused between calls: the caller drains it.
#[derive(Default, Debug)]
pub struct Outputs {
    /// Send each to the process, in order per process. Lost ones are sent again by Raft.
    pub messages: Vec<(ProcessId, PeerMessage)>,
    /// Write in order; report each with [`super::Replica::persisted`]. Empty unless durable.
    pub writes: Vec<Write>,
    /// Hand each to its partition's apply worker, in order.
    pub deliveries: Vec<WorkItem>,
    /// Act on each, in order.
    pub events: Vec<Event>,
    /// Begin an inquiry at each, after the events. Report it with [`super::Replica::inquiry_ended`].
    pub inquiries: Vec<ProcessId>,
    /// Send it to the leaders of the other shards. It replaces any that has not been sent yet.
    pub cluster_report: Option<ShardReport>,
    /// Send each to the voters of the shard with that number.
    pub cluster_heartbeats: Vec<(u16, Heartbeat)>,
}

/// One item for the apply worker of a partition.
#[derive(Debug, Clone)]
pub enum WorkItem {
    /// Committed logs, to be given to a callback.
    Deliver(Delivery),
    /// Logs that this run accepted and that will never be delivered, in their order among the
    /// deliveries of this run's logs.
    Lost {
        /// Their partition.
        partition: PartitionId,
        /// How many.
        logs: u32,
    },
    /// The same for logs that may be committed, so that other replicas may deliver them.
    Unknown {
        /// Their partition.
        partition: PartitionId,
        /// How many.
        logs: u32,
    },
    /// The host saves its database here: all apply workers stop at the item with this number, together.
    Save {
        /// The job of [`SnapshotTask::Save`].
        number: u64,
        /// The apply worker's.
        partition: PartitionId,
        /// Of the last log before.
        slot: Slot,
    },
    /// The host loads the database of a partition here.
    Load {
        /// The job of [`SnapshotTask::Load`].
        number: u64,
        /// Which.
        partition: PartitionId,
        /// Of the last log in it.
        slot: Slot,
    },
    /// The host hashes its database here. All apply workers stop together, as for a save.
    Digest {
        /// The job of [`DigestTask::Start`].
        number: u64,
        /// The partition of the apply worker.
        partition: PartitionId,
    },
}

impl WorkItem {
    /// The apply worker that it is for.
    pub fn partition(&self) -> PartitionId {
        match self {
            Self::Deliver(delivery) => delivery.partition,
            Self::Digest { partition, .. } => *partition,
            Self::Lost { partition, .. } | Self::Unknown { partition, .. } | Self::Save { partition, .. } | Self::Load { partition, .. } => *partition,
        }
    }
}

/// Committed logs with consecutive slots.
#[derive(Debug, Clone)]
pub struct Delivery {
    /// Their partition.
    pub partition: PartitionId,
    /// The slot of the first.
    pub first_slot: Slot,
    /// True: this run of this process executed them, so the leader callback gets them; the follower
    /// callback otherwise (contract section 5, "Which callback").
    pub executed_here: bool,
    /// A takeover has dropped the transactions above this timestamp, and some of them are in these logs.
    pub cut: Option<u64>,
    /// The logs.
    pub body: DeliveryBody,
}

/// The logs of a delivery.
#[derive(Debug, Clone)]
pub enum DeliveryBody {
    /// Whole logs, to be handed out in place.
    Logs(LogRun),
    /// One long log; the apply worker joins the fragments.
    Joined {
        /// In order; together `length` bytes.
        fragments: Vec<Body>,
        /// The log's length.
        length: usize,
        /// Its timestamp, or 0.
        timestamp: u64,
    },
}

impl DeliveryBody {
    /// The newest timestamp of the logs, or 0.
    pub fn timestamp(&self) -> u64 {
        match self {
            DeliveryBody::Logs(run) => run.timestamp(),
            DeliveryBody::Joined { timestamp, .. } => *timestamp,
        }
    }

    pub(super) fn bodies_mut(&mut self) -> &mut [Body] {
        match self {
            DeliveryBody::Logs(run) => std::slice::from_mut(run.body_mut()),
            DeliveryBody::Joined { fragments, .. } => fragments,
        }
    }

    /// The bytes that it occupies, which compression reduces.
    pub(super) fn stored_bytes(&self) -> usize {
        match self {
            DeliveryBody::Logs(run) => run.body().stored().len(),
            DeliveryBody::Joined { fragments, .. } => fragments.iter().map(|it| it.stored().len()).sum(),
        }
    }

    /// How many logs, and so how many slots.
    pub fn logs(&self) -> u32 {
        match self {
            DeliveryBody::Logs(run) => run.count(),
            DeliveryBody::Joined { .. } => 1,
        }
    }

    /// The length after decompression.
    pub fn byte_len(&self) -> usize {
        match self {
            DeliveryBody::Logs(run) => run.byte_len(),
            DeliveryBody::Joined { length, .. } => *length,
        }
    }
}

/// Whether submissions are accepted. Set it on the group's intakes before the next submission is looked at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gate {
    /// This process leads, and that was announced.
    Open,
    /// Accept and keep for a leadership to come: not leading yet, or asked for it (contract section 4).
    Queue,
    /// The same for no-ops. Any other log is refused, because the host has executed it on a database that other leaders' logs
    /// are changing.
    NoOps {
        /// Who leads.
        leader: Option<ProcessId>,
    },
    /// Accept and keep for the leadership that was announced: nobody is known to lead now.
    Suspended,
    /// Make submitters wait, neither accepting nor refusing: leadership is about to be handed over, and
    /// what was accepted before must commit first. Inside a callback, where waiting would deadlock, accept.
    /// Once the intakes are empty, say so with [`super::Replica::intakes_drained`].
    Hold {
        /// A leader may also hand over before its host has been told that it leads.
        is_announced: bool,
    },
    /// Refuse, naming the leader where it is known. Whatever is still queued is lost: drain the intakes into
    /// [`super::Replica::surrender`] before the next event is looked at, which may be a gate that lets logs of
    /// another leadership in. It comes out as [`WorkItem::Lost`].
    Closed {
        /// Who leads.
        leader: Option<ProcessId>,
    },
}

impl Gate {
    /// Submitters wait, because leadership is about to be handed over.
    pub fn holds(self) -> bool {
        matches!(self, Self::Hold { .. })
    }

    /// This process leads, and its host has been told so.
    pub fn leads(self) -> bool {
        matches!(self, Self::Open | Self::Hold { is_announced: true })
    }
}

/// A change of leadership that the host is told of (contract section 6).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// This process leads, and every log of earlier leaders has been delivered here.
    Gained {
        /// The first leadership after a fresh lineage.
        first: bool,
    },
    /// Another run leads now; this one had announced that it led.
    Lost,
}

/// How loudly an event is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// Expected and worth a line.
    Info,
    /// An operator may have to act.
    Warning,
    /// A promise can't be kept.
    Error,
}

/// What happened, as a value; `Display` is the operator's line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// Set the intakes' gate.
    Gate(Gate),
    /// The host has been announced as leader, or has stepped down. It learns of that through [`Event::Direct`].
    Leadership(Leadership),
    /// Pass this to the notifier, and report its results with [`super::Replica::host_reported`].
    Direct(Directive),
    /// The epoch of the cluster in which the host is about to be started, or `None` once that has ended.
    Epoch(Option<Arc<RunningEpoch>>),
    /// The known leader changed.
    Leader {
        /// In this term
        term: Term,
        /// this process leads, or nobody known.
        leader: Option<ProcessId>,
    },
    /// Bytes of this run's logs left the queue bound: committed, lost, or counted as part of the Raft log.
    Released {
        /// From this partition's bound.
        partition: PartitionId,
        /// As [`super::payload::Chunk::queued_bytes`] counted them.
        bytes: usize,
    },
    /// Pass this to the intake of the partition.
    Allowance(PartitionId, Allowance),
    /// This process became a member.
    Joined {
        /// Of this lineage
        lineage: u64,
        /// under this id.
        member: MemberId,
    },
    /// Snapshot work for the store or the host. Report the result with [`super::Replica::snapshot_event`].
    Snapshot(SnapshotTask),
    /// Work for the digest callbacks. Report the result with [`super::Replica::digest_finished`].
    Digest(DigestTask),
    /// The members of the shard speak this level, from now on each that connects must.
    Level(Level),
    /// Another member table is in effect: connect to these processes and no others, or to none if
    /// [`super::Replica::is_fenced`].
    Members(Arc<MemberTable>),
    /// This empty process is that member of that table's shard, whatever its files say. End all
    /// connections; [`Event::Members`] follows.
    Renumbered(Arc<MemberTable>, ProcessId),
    /// This table belongs to the replica's lineage: store it.
    SaveMembers(Arc<MemberTable>),
    /// Store this in the data directory.
    SaveLineage(LineageRecord),
    /// And this.
    SaveHistory(HistoryRecord),
    /// The link leads to a machine that has been replaced: send what is queued, and close it.
    Disconnect(ProcessId),
    /// The read barrier with this number has ended.
    Read(u64, Result<(), ReadError>),
    /// For tests. The operator learns of it through [`Event::Notice`].
    Milestone(Milestone),
    /// A line for the operator.
    Notice(Severity, String),
    /// The replica can't keep its promises and must be stopped; it does nothing from now on.
    Fatal(String),
}

/// What has to come from elsewhere before a replica can go on. `Display` is the status endpoint's word.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitsFor {
    /// It goes on.
    #[default]
    Nothing,
    /// Only release 0.7.0 reports this, which creates a shard with a majority of the voters.
    MajorityToForm,
    /// Unformed: all voters must be connected and empty, and agree.
    AllVoters,
    /// Unformed: the leader of an existing lineage, or `mako-raft init`.
    Admission,
    /// No leader, and no majority of the members in reach.
    Majority,
    /// No leader, although a majority of the members is in reach.
    Election,
    /// No leader, and this member still replays its own log.
    Replay,
    /// Leading, until leadership is handed over: submitters are held.
    HandOver,
    /// Its disk is short of space or has stalled. A stall counts if a majority has stored the entries that this replica
    /// lacks, or if there is no leader and this replica cannot campaign.
    Disk,
    /// Its callbacks are behind the committed logs.
    Callbacks,
    /// Leading, with the log at its bound, which another member has not delivered; for `slow_member_ms` at most.
    /// The status also says this while the followers apply so slowly that they set the pace.
    SlowMember,
    /// The same, and no other database beside the leader's is complete: it is waited for as long as it takes.
    /// Or too few followers have disk space.
    NeededMember,
    /// A member that may vote, and has not caught up yet.
    Promotion,
    /// Leading for Raft only: a member whose database misses nothing.
    Database,
    /// Its host loads the database of another.
    HostState,
    /// Another lineage has precedence.
    Restart,
    /// This process has been removed from the shard, or replaced.
    Shutdown,
}

impl WaitsFor {
    /// What the operator is shown: an obstacle, or else the cause of a backlog.
    #[doc(hidden)]
    pub fn or_backlog(self, cause: Option<Self>) -> Self {
        cause.filter(|_| self == Self::Nothing).unwrap_or(self)
    }
}

words!(WaitsFor {
    Nothing => "nothing",
    MajorityToForm => "a majority to form",
    AllVoters => "all voters",
    Admission => "admission",
    Majority => "a majority of the members",
    Election => "an election",
    Replay => "the replay of its log",
    HandOver => "the hand-over",
    Disk => "its disk",
    Callbacks => "its callbacks",
    SlowMember => "a slow member",
    NeededMember => "a member that a majority needs",
    Promotion => "promotion",
    Database => "a complete database",
    HostState => "its host, which loads a database",
    Restart => "a restart",
    Shutdown => "its shutdown",
});

/// Another process, as far as this one knows.
#[derive(Debug, Clone)]
pub struct PeerView {
    /// Which.
    pub process: ProcessId,
    /// A connection to it is up.
    pub is_connected: bool,
    /// Its host's database has all logs, as it said last.
    pub has_complete_database: Option<bool>,
    /// Of who follows this leader: the log through here is acknowledged.
    pub acknowledged: Option<LogIndex>,
    /// Its apply workers have delivered through here, as it reported to this leader.
    pub delivered: Option<LogIndex>,
    /// How long its answers took.
    pub round_trips: Durations,
    /// What the transport has measured.
    pub link: LinkStatus,
    /// What is on its way to it.
    pub flow: FlowStatus,
    /// Of a member that follows this leader: the entries that it has not acknowledged.
    pub lag_entries: Option<u64>,
    /// Why one of its messages has recently been refused.
    pub refusal: Option<String>,
}

/// Committed entries of one lineage differ between replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contradiction {
    /// The first entry that is known to differ.
    pub index: LogIndex,
    /// The names of the processes with another history. The member table need not list them.
    pub others: Vec<String>,
    /// This replica has yielded to a leader with another history.
    pub is_excluded: bool,
}

/// A moment's view, for counters and the status line.
#[derive(Debug, Clone, Default)]
pub struct Status {
    /// What the replica does in its shard.
    pub role_kind: Role,
    /// The word for `role_kind`.
    pub role: &'static str,
    /// Current term.
    pub term: Term,
    /// The election timeout in effect.
    pub election_ms: u64,
    /// Known leader.
    pub leader: Option<ProcessId>,
    /// Commit index.
    pub commit: LogIndex,
    /// Last index.
    pub last: LogIndex,
    /// Index through which all apply workers have delivered.
    pub delivered: LogIndex,
    /// The log through here may go from memory when that is short.
    pub droppable: LogIndex,
    /// First index still in memory.
    pub first_in_memory: LogIndex,
    /// Bytes of the log in memory.
    pub log_bytes: usize,
    /// Voters of the current configuration.
    pub voters: Vec<ProcessId>,
    /// Learners of the current configuration.
    pub learners: Vec<ProcessId>,
    /// This process's Raft id.
    pub member: Option<MemberId>,
    /// Raft ids of the voters.
    pub voter_members: Vec<MemberId>,
    /// A membership change is under way, by what this member has applied or, on a leader, proposed: until
    /// it is over the shard may need a majority of the old members as well.
    pub changing_members: bool,
    /// This run lost a log that it had accepted, and has not loaded a snapshot since.
    pub lost_accepted: bool,
    /// What has to come from elsewhere before this replica can go on.
    pub waits_for: WaitsFor,
    /// See [`super::Replica::backlog_cause`].
    pub backlog_cause: Option<WaitsFor>,
    /// It keeps the log, and its host's database misses some of it: the host gets no logs, and never leads.
    pub is_witness: bool,
    /// What the shard survives, as its leader sees it.
    pub survives: Option<Survives>,
    /// On the leader: the judgement of each voter, from which `survives` follows.
    pub assessment: Option<Assessment>,
    /// Why this replica would not count, by its own judgement.
    pub own_shortfall: Option<crate::types::assessment::Shortfall>,
    /// The leader's host can submit logs, as far as this replica knows.
    pub leader_accepts_logs: bool,
    /// On the leader: how long its host has been paused, or logs have waited while it applied nothing,
    /// once that is several seconds.
    pub standstill_ms: Option<u64>,
    /// The host has been told that it leads, and has not stepped down since.
    pub is_announced: bool,
    /// On the leader: why its host does not execute, and what the operator can do.
    pub obstacle: Option<&'static str>,
    /// The operator is about to stop it, so it avoids leadership.
    pub is_drained: bool,
    /// The level of the shard.
    pub level: Option<Level>,
    /// The preferred leader, even if it cannot lead now. A cluster has none.
    pub preferred: Option<ProcessId>,
    /// The voters to which leadership does not return by itself, with the milliseconds for which that still holds.
    pub avoided: Vec<(ProcessId, u64)>,
    /// With a data directory: whether that alone rebuilds the database.
    pub is_recoverable: Option<bool>,
    /// `None` without a data directory.
    pub disk: Option<crate::types::disk::DiskStatus>,
    /// See [`super::Replica::voters_on_disk`].
    pub voters_on_disk: Vec<(ProcessId, Option<bool>)>,
    /// The host's database on its way.
    pub transfer: StateTransfer,
    /// The state of the host's database, and this replica's snapshots.
    pub snapshot: SnapshotStatus,
    /// For a host with digests: what is known about the checks.
    pub check: Option<CheckStatus>,
    /// `None` unless the host uses the watermark.
    pub watermark: Option<WatermarkStatus>,
    /// `None` unless the host has declared a format.
    pub host_format: Option<HostFormatStatus>,
    /// `None` for a single shard.
    pub cluster: Option<ClusterStatus>,
    /// On a leader whose commits have stalled: the replicas that cause it.
    pub stalls: Vec<Stall>,
    /// It has said goodbye: what it accepted is drained, or was.
    pub leaving: bool,
    /// This run began the next generation by an operator's act.
    pub restored: bool,
    /// Messages of peers that no peer of ours sends.
    pub refused_messages: u64,
    /// Leaders that this process has known, but the first.
    pub leader_changes: u64,
    /// The processes that are connected.
    pub connected: Vec<ProcessId>,
    /// Members that this one, leading, has not heard for `absent_ms`.
    pub absent: Vec<MemberId>,
    /// How many of the connected processes belong to another lineage.
    pub foreign: usize,
    /// Another lineage that this member can reach, and that has a leader or can elect one.
    pub rival: Option<u64>,
    /// What it knows of another history of its lineage.
    pub contradiction: Option<Contradiction>,
    /// If this process is outside the serving shard, or knows of a contradiction: what it waits for, and what the operator can do.
    pub advice: Option<String>,
    /// Generation and id of the lineage.
    pub lineage: Option<(u32, u64)>,
}

/// The most important snapshot operation, with the bytes done so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StateTransfer {
    /// There is none.
    #[default]
    Idle,
    /// A snapshot is being saved for this process, or sent to it.
    Saving(ProcessId, u64),
    /// A snapshot from this process is being fetched or loaded for the host.
    Loading(ProcessId, u64),
    /// A snapshot from this process is being stored, so that the log can be compacted.
    Keeping(ProcessId, u64),
}

impl fmt::Display for StateTransfer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Idle => f.write_str("idle"),
            Self::Saving(process, bytes) => write!(f, "saving for {}, {bytes} B", process.name()),
            Self::Loading(process, bytes) => {
                write!(f, "loading from {}, {bytes} B", process.name())
            }
            Self::Keeping(process, bytes) => {
                write!(f, "keeping that of {}, {bytes} B", process.name())
            }
        }
    }
}
