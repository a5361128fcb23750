//! What a runtime is started with, and the configurations of its parts.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use super::host::Cluster;
use super::members::MembersConfig;
use super::partition::IntakeLimits;
use super::tls_threads::TlsConfig;
use crate::ids::{GroupId, Levels, PartitionId, ProcessId, RunId, Time};
use crate::memory::budget::Share;
use crate::replica::{Limits, ReplicaConfig, StartConfig, Timing};
use crate::storage::disk::Durability;
use crate::transport::{ClusterPeers, PeerAddress, TransportConfig, TransportLimits};
use crate::types::link::Compression;
use crate::types::members::ShardName;
use crate::types::snapshot::OnStepDown;

/// One Raft group of this process.
#[derive(Clone, Debug)]
pub struct GroupConfig {
    /// The same in every process.
    pub id: GroupId,
    /// The group's partitions.
    pub partitions: Vec<PartitionId>,
    /// Those that are delivered here. Only a learner can have fewer than all.
    pub own_partitions: Vec<PartitionId>,
    /// The processes that may vote, in locale order.
    pub voters: Vec<ProcessId>,
    /// The processes that only receive.
    pub learners: Vec<ProcessId>,
    /// The process that queues logs before the first election.
    pub designated: Option<ProcessId>,
    /// The preferred leader at the start.
    pub preferred: Option<ProcessId>,
}

/// The snapshot settings of a process. The default turns spilling off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotConfig {
    /// Applies unless the host declares something else.
    pub on_step_down: OnStepDown,
    /// The directory for temporary files, or `None` to choose one. Unused with a data directory.
    pub spill_dir: Option<PathBuf>,
    /// The limit for spilled entries. 0 turns spilling off.
    pub spill_bytes: u64,
}

/// What a runtime is started with.
#[derive(Clone, Debug)]
pub struct RuntimeConfig {
    /// This process.
    pub me: ProcessId,
    /// This incarnation of it.
    pub run: RunId,
    /// Seeds every random choice.
    pub seed: u64,
    /// Identifies the shard in the handshake.
    pub fingerprint: u64,
    /// The same, if the shard has a name.
    pub shard_name: Option<ShardName>,
    /// The levels that this process supports.
    pub levels: Levels,
    /// Identifies the topology, without its addresses, in a data directory.
    pub shard_fingerprint: u64,
    /// The same with the addresses, which tells shards with equal names apart.
    pub addressed_fingerprint: u64,
    /// What those two were when the data directory was last used.
    pub moved_from: Option<u64>,
    /// The host and port at which the others find this process.
    pub listen: (String, u16),
    /// See [`TransportConfig::listen_on`].
    pub listen_on: Vec<(String, u16)>,
    /// See [`TransportConfig::is_local_only`].
    pub is_local_only: bool,
    /// All other processes.
    pub peers: Vec<PeerAddress>,
    /// The groups that this process belongs to.
    pub groups: Vec<GroupConfig>,
    /// With `false`, it leaves the bootstrap and the first campaign to the others.
    pub campaign_at_start: bool,
    /// The runtime adds the inquiries and the wall clock.
    pub start: StartConfig,
    /// Ticks and timeouts.
    pub timing: Timing,
    /// The limits of each replica.
    pub limits: Limits,
    /// The limit for a partition's logs that are accepted and not committed.
    pub queue_bytes: usize,
    /// Reduces `queue_bytes` and `limits.log_memory_bytes` while the process has other shards.
    pub memory_share: Option<Arc<Share>>,
    /// How long a submitter waits at a full queue.
    pub submit_wait: Duration,
    /// How long a drain may take.
    pub drain_wait: Duration,
    /// The longest log that is accepted.
    pub max_log_bytes: usize,
    /// Longer logs are split into fragments of this size.
    pub fragment_bytes: usize,
    /// The data directory, or `None` to keep the Raft log only in memory.
    pub disk: Option<(PathBuf, Durability)>,
    /// How long the event loop may poll before it sleeps.
    pub busy_poll: Duration,
    /// The snapshot settings.
    pub snapshots: SnapshotConfig,
    /// How entries and snapshots are compressed.
    pub compression: Compression,
    /// The highest rate of entries and snapshots to one peer.
    pub link_bytes_per_s: Option<u64>,
    /// `None` without certificates.
    pub tls: Option<TlsConfig>,
    /// With `None`, membership changes are refused. It needs a shard of one group.
    pub members: Option<MembersConfig>,
    /// `None` for a single shard.
    pub cluster: Option<(Cluster, ClusterPeers)>,
}

impl RuntimeConfig {
    /// The present limit for each group's Raft log in memory.
    pub(super) fn log_memory_bytes(&self) -> usize {
        match &self.memory_share {
            Some(share) => share.allowance().log_bytes as usize / self.groups.len().max(1),
            None => self.limits.log_memory_bytes,
        }
    }

    pub(super) fn transport(&self) -> TransportConfig {
        // A window may be exceeded by a message or two, and a dropped message costs a second or
        // more. Queued messages share the memory of the Raft log, so the margin is free.
        let mut limits = TransportLimits {
            link_bytes_per_s: self.link_bytes_per_s,
            ..TransportLimits::default()
        };
        limits.bulk_queue_bytes_max =
            limits.bulk_queue_bytes_max.max(self.limits.window_max().saturating_mul(2));
        TransportConfig {
            me: self.me,
            run: self.run,
            fingerprint: self.fingerprint,
            levels: self.levels,
            listen: self.listen.clone(),
            listen_on: self.listen_on.clone(),
            is_local_only: self.is_local_only,
            peers: self.peers.clone(),
            limits,
            seed: self.seed,
        }
    }

    pub(super) fn intake(&self) -> IntakeLimits {
        let Self { queue_bytes, submit_wait, max_log_bytes, fragment_bytes, .. } = *self;
        IntakeLimits { queue_bytes, submit_wait, max_log_bytes, fragment_bytes, receipt_bytes: 0 }
    }

    /// The caller adds the storage.
    pub(super) fn replica(&self, group: &GroupConfig) -> ReplicaConfig {
        ReplicaConfig {
            group: group.id,
            me: self.me,
            run: self.run,
            voters: group.voters.clone(),
            learners: group.learners.clone(),
            members: self.members.as_ref().map(|members| members.table.clone()),
            partitions: group.partitions.clone(),
            own_partitions: group.own_partitions.clone(),
            designated: group.designated,
            preferred: group.preferred,
            campaign_at_start: self.campaign_at_start,
            cluster: self.cluster.as_ref().map(|(_, peers)| peers.place.clone()),
            start: StartConfig {
                inquires: true,
                is_named: self.shard_name.is_some(),
                unix_ms: UNIX_EPOCH.elapsed().ok().map(|time| time.as_millis() as u64),
                ..self.start.clone()
            },
            durable: self.disk.is_some(),
            older: None,
            spill: None,
            timing: self.timing.clone(),
            limits: self.limits.clone(),
            // The groups of one process must not always choose the same timeouts.
            seed: self.seed ^ (u64::from(group.id.0) << 48),
            now: Time(0),
        }
    }
}
