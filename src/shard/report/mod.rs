//! The full status of a replica, as [`Shard::report`](crate::Shard::report) returns it and as
//! `/status` serves it. Begin with [`Report`].
//!
//! The fields are the keys of the JSON, in the same order. Later releases may add fields and words,
//! but never change their meaning. The JSON of any release can be deserialized: unknown keys are
//! ignored, missing ones get their default, and [`Word`] keeps an unknown word.

mod assessment;
mod check;
mod cluster;
mod durability;
mod network;
mod replica;
mod snapshot;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::types::status::words;

#[doc(inline)]
pub use crate::replica::output::{FlowLimit, WaitsFor};
#[doc(inline)]
pub use crate::types::cluster::ClusterState;
#[doc(inline)]
pub use crate::types::digest::CheckVerdict;
#[doc(inline)]
pub use crate::types::disk::DiskState;
#[doc(inline)]
pub use crate::types::introduction::BootstrapMode;
#[doc(inline)]
pub use crate::types::snapshot::{Activity, DatabaseState};
#[doc(inline)]
pub use crate::types::status::{Role, Word};
#[doc(inline)]
pub use crate::types::tls::TlsMode;
pub use assessment::{Assessment, MissingLink, Stall, Voter, VoterProblem};
pub use check::{Checks, Compared, Comparison};
pub use cluster::ClusterReport;
pub use durability::MixedDurability;
pub use network::{Link, LinkError, Network, Peer, Tls};
pub use replica::{
    Avoided, Completeness, Contradiction, Disk, DiskLeft, HostFormat, Lineage, Partition, Replica,
    Survives, Watermark,
};
pub use snapshot::{Operation, Replay, Request, RequestPhase, Snapshot, SnapshotTotals, Stored};

/// What one process knows about itself and its shard.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Report {
    /// The name of the process.
    pub process: String,
    /// The fingerprint of the shard, as 16 hexadecimal digits.
    pub shard: String,
    /// `raft.shard_name`, if it is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard_name: Option<String>,
    /// The version of the library.
    pub version: String,
    /// Whether this process can continue by itself, as `/live` says.
    pub live: bool,
    /// Whether the shard accepts logs as far as this process knows, as `/health` says.
    pub shard_accepts_logs: bool,
    /// On the leader: how long its host has been paused, or logs have waited while it applied none, if
    /// only that keeps it from accepting logs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stalled_seconds: Option<u64>,
    /// Whether this replica would count, as `/ready` says. `None` from an earlier release.
    pub ready: Option<bool>,
    /// Why the process is not live, or else why the shard accepts no logs.
    pub reason: Option<String>,
    /// The overall judgement.
    pub health: Word<Health>,
    /// Sentences for the operator, whose wording may change.
    pub problems: Vec<String>,
    /// On the leader: which voters the shard can count on.
    pub assessment: Option<Assessment>,
    /// Whether the host's database has all logs.
    pub database: Word<Completeness>,
    /// The first Raft group of the process. `None` while the event loop does not answer.
    pub replica: Option<Replica>,
    /// The other processes.
    pub processes: Vec<Peer>,
    /// The counters of each partition. They are present even if the event loop does not answer.
    pub partitions: Vec<Partition>,
    /// The traffic with all peers.
    pub network: Option<Network>,
    /// The processes, in this shard or another, to which it could not open a link.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub link_errors: Vec<LinkError>,
    /// The state of the host's database.
    pub database_state: Word<DatabaseState>,
    /// The stored snapshot, and the operations on snapshots.
    pub snapshot: Option<Snapshot>,
    /// Present if the host uses the watermark.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watermark: Option<Watermark>,
    /// Present if the host has declared a format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host_format: Option<HostFormat>,
    /// What this process and the members that are connected to it have published, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub published: BTreeMap<String, String>,
    /// `None` without certificates.
    pub tls: Option<Tls>,
    /// On a leader whose commits have stalled: the causes.
    pub stalls: Option<Vec<Stall>>,
    /// `None` before the first membership change, unless the shard has a name.
    pub membership: Option<Membership>,
    /// The setting `raft.bootstrap`, or its default for this process.
    pub bootstrap: Word<BootstrapMode>,
    /// The time since a backup was last taken from this replica.
    pub last_backup_age_seconds: Option<u64>,
    /// Why the replica has no control socket, although that is not turned off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub control_socket_error: Option<String>,
    /// The log messages of this program that were dropped, because nothing read them in time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dropped_log_messages: Option<u64>,
    /// `None`, and absent from the JSON, for a host without digests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checks: Option<Checks>,
    /// Present if the shard belongs to a cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterReport>,
    /// Present if some voters have a data directory and others do not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mixed_durability: Option<MixedDurability>,
}

impl Report {
    /// `None` if the event loop has not answered, or if a later release has added the role.
    pub fn role(&self) -> Option<Role> {
        self.replica.as_ref()?.role.known()
    }

    /// The name of the leader, if this process knows one.
    pub fn leader(&self) -> Option<&str> {
        self.replica.as_ref()?.leader.as_deref()
    }

    /// Whether this process is the leader that it knows.
    pub fn is_leader(&self) -> bool {
        self.leader() == Some(&self.process)
    }

    /// `None` if the process belongs to no shard, or if the event loop has not answered.
    pub fn lineage(&self) -> Option<&Lineage> {
        self.replica.as_ref()?.lineage.as_ref()
    }

    /// The other process with this name.
    pub fn peer(&self, name: &str) -> Option<&Peer> {
        self.processes.iter().find(|peer| peer.process == name)
    }
}

/// The health of the shard, as one replica sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Health {
    /// The shard accepts logs, and there are no problems.
    Healthy,
    /// The shard accepts logs, but there are problems.
    Degraded,
    /// The shard accepts no logs, or this replica cannot tell.
    Unavailable,
}

words!(Health {
    Healthy => "healthy",
    Degraded => "degraded",
    Unavailable => "unavailable",
});

/// The newest member table that a process knows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Membership {
    /// The version of the table.
    pub version: String,
    /// The table, for [`MemberTable::from_text`](crate::shard::MemberTable::from_text).
    pub table: String,
}

/// Replaces control characters, because names come from files and a terminal must not obey them.
#[doc(hidden)]
pub fn printable(text: &str) -> String {
    text.chars().map(|letter| if letter.is_control() { '\u{fffd}' } else { letter }).collect()
}
