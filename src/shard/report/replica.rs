//! The Raft state of a replica, and the counters of its partitions.

use serde::{Deserialize, Serialize};

use crate::replica::output::WaitsFor;
use crate::types::disk::DiskState;
use crate::types::status::{words, Role, Word};

/// The state of a process in its Raft group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Replica {
    /// What it does in the shard.
    pub role: Word<Role>,
    /// The current Raft term.
    pub term: u64,
    /// The name of the leader, if it is known.
    pub leader: Option<String>,
    /// The election timeout in effect.
    pub election_timeout_seconds: f64,
    /// The leaders that it has seen after the first.
    pub leader_changes: u64,
    /// What keeps it from serving.
    pub waits_for: Word<WaitsFor>,
    /// `None` until it belongs to a shard.
    pub lineage: Option<Lineage>,
    /// The last entry that is known to be committed.
    pub commit_index: u64,
    /// The last entry of its Raft log.
    pub last_index: u64,
    /// The last entry whose logs have all been applied here.
    pub delivered_index: u64,
    /// The first entry that is still in memory.
    pub first_in_memory: u64,
    /// The size of the Raft log in memory.
    pub log_memory_bytes: usize,
    /// The processes that vote.
    pub voters: Vec<String>,
    /// The processes that receive the log without voting.
    pub learners: Vec<String>,
    /// The processes that it has a link to.
    pub connected: Vec<String>,
    /// How many of those belong to another lineage.
    pub foreign_peers: usize,
    /// The most important snapshot operation, for the operator, or `idle`.
    pub host_state: String,
    /// `None` without a data directory.
    pub disk_left: Option<DiskLeft>,
    /// The judgement of its disk. `None` without a data directory, and from an earlier release.
    pub disk: Option<Disk>,
    /// On the leader: how many more processes may fail.
    pub survives: Option<Survives>,
    /// With a data directory: whether that alone can rebuild the database.
    pub recoverable: Option<bool>,
    /// Whether it has announced its shutdown.
    pub shutting_down: bool,
    /// If it takes no part in the shard, or knows of a contradiction: what the operator can do.
    pub advice: Option<String>,
    /// The id of another live lineage that it can reach.
    pub rival: Option<String>,
    /// What it knows of another history of its lineage.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub contradiction: Option<Contradiction>,
    /// The level of the shard. `None` until it belongs to one, and from an earlier release.
    pub level: Option<u16>,
    /// The process that should lead. A cluster has none.
    pub preferred_leader: Option<String>,
    /// Whether `mako-raft drain` keeps leadership away from it.
    pub drained: bool,
    /// The voters to which leadership does not return by itself, because it has failed there.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub avoided: Vec<Avoided>,
}

/// Committed entries of one lineage differ between replicas.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Contradiction {
    /// The first entry that is known to differ.
    pub index: u64,
    /// The processes that are known to have another history than this replica.
    pub processes: Vec<String>,
    /// Whether this replica has yielded, and takes no part in the shard until it is resumed.
    pub excluded: bool,
}

/// A voter that has repeatedly lost leadership soon after it was given it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Avoided {
    /// Its name.
    pub process: String,
    /// For how much longer it is avoided.
    pub seconds: u64,
}

/// The bootstrap of the shard that a replica descends from.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Lineage {
    /// 16 hexadecimal digits.
    pub id: String,
    /// 1 after the bootstrap, and one more after each `force-new-cluster`.
    pub generation: u32,
}

/// The judgement of the disk that holds the data directory.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Disk {
    /// What is wrong with it, if anything.
    pub state: Word<DiskState>,
    /// How long a small write and its sync take. `None` if commits do not wait for a sync.
    pub sync_seconds: Option<f64>,
    /// The replica takes no logs while less than this is free.
    pub reserve_bytes: u64,
}

/// The free space for the data directory.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DiskLeft {
    /// `None` if it has not been measured.
    pub bytes: Option<u64>,
    /// How long it lasts at the shard's write rate, if the Raft log is never compacted.
    pub seconds: Option<u64>,
}

/// How many more processes may fail.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Survives {
    /// After this many failures, the shard still commits.
    pub log: usize,
    /// After this many failures, a voter that counts remains.
    pub databases: usize,
}

/// The progress of one partition, and its counters since the start of the replica.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Partition {
    /// Its number.
    pub partition: u32,
    /// The last committed slot.
    pub committed_slot: u64,
    /// The last slot that the host has applied.
    pub delivered_slot: u64,
    /// The logs that the host has submitted.
    pub submitted: u64,
    /// The logs that were not accepted.
    pub refused: u64,
    /// The accepted logs that will never be delivered here.
    pub lost: u64,
    /// The size of the delivered logs.
    pub delivered_bytes: u64,
    /// The accepted logs that are neither delivered nor lost.
    pub outstanding: u64,
    /// The bytes that count against `raft.queue_bytes`.
    pub queued_bytes: u64,
    /// The submitters that wait for space in the queue, or for a leadership transfer.
    pub waiting_submitters: usize,
    /// The slot that the host is applying.
    pub callback_in_slot: Option<u64>,
}

/// The watermark, and the committed logs that wait for it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Watermark {
    /// The lowest, over all partitions, of the newest committed timestamp.
    pub timestamp: u64,
    /// The highest timestamp that this replica has seen.
    pub highest_timestamp: u64,
    /// The partition that holds the watermark back, unless all are equal.
    pub slowest_partition: Option<u32>,
    /// The committed logs that the host has not been given yet.
    pub held_logs: u64,
    /// The memory that they take.
    pub held_bytes: usize,
    /// Their further size on disk.
    pub spilled_bytes: u64,
    /// How long no held log has been released.
    pub waited_seconds: f64,
    /// For the operator, if that has lasted too long or the timestamps have run out.
    pub problem: Option<String>,
    /// The highest timestamp that every member's host is known to handle, if they have a limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timestamp_limit: Option<u64>,
    /// For the operator, once half of those are used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The format of the host's own logs and snapshots.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HostFormat {
    /// The newest that this host can read.
    pub declared: u32,
    /// The newest that it may write.
    pub writable: u32,
    /// For the operator, if the two differ: what holds the declared format back.
    pub note: Option<String>,
}

/// Whether a database has all logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Completeness {
    /// The process belongs to no shard yet, or is not connected.
    Unknown,
    /// It lacks logs.
    Missing,
    /// It has all logs.
    Complete,
}

words!(Completeness {
    Unknown => "unknown",
    Missing => "missing",
    Complete => "complete",
});

impl Completeness {
    pub(crate) fn of(is_complete: Option<bool>) -> Self {
        match is_complete {
            None => Self::Unknown,
            Some(false) => Self::Missing,
            Some(true) => Self::Complete,
        }
    }
}
