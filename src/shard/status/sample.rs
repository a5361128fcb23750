//! The raw data of one status. Every page is made from one sample, and asks the runtime nothing.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::config::Topology;
use crate::ids::{GroupId, ProcessId};
use crate::replica::output::{PeerView, Status};
use crate::replica::Replica;
use crate::runtime::{self, LoopReport, NoAnswer, Runtime};
use crate::shard::report::{DiskLeft, MixedDurability, Partition};
use crate::transport::TransportCounters;
use crate::types::histogram::Durations;
use crate::types::link::LinkError;
use crate::types::tls::CertificateStatus;

/// The log messages that standard error or the host's sink had no room for. All shards of a program
/// share one logger.
static MESSAGES_DROPPED: AtomicU64 = AtomicU64::new(0);

pub(crate) fn count_dropped_message() {
    MESSAGES_DROPPED.fetch_add(1, Ordering::Relaxed);
}

pub(crate) fn dropped_messages() -> u64 {
    MESSAGES_DROPPED.load(Ordering::Relaxed)
}

pub(crate) struct Sample<'a> {
    pub topology: &'a Topology,
    /// Why the replica stopped itself.
    pub failure: Option<String>,
    pub groups: Result<Vec<GroupSample>, NoAnswer>,
    pub peers: Vec<PeerView>,
    pub traffic: Option<TransportCounters>,
    pub link_errors: Vec<LinkError>,
    /// The processes of other shards that this one refuses, or that refuse it.
    pub refusals: Vec<String>,
    /// This field and the following ones do not depend on the event loop.
    pub partitions: Vec<PartitionSample>,
    pub disk: Option<DiskSample>,
    pub certificates: Option<CertificateStatus>,
}

pub(crate) struct GroupSample {
    pub id: GroupId,
    pub status: Status,
}

pub(crate) struct PartitionSample {
    pub counters: Partition,
    pub group: GroupId,
    pub leader: Option<ProcessId>,
    pub has_complete_database: Option<bool>,
    pub delivered_logs: u64,
    pub unreplayed_logs: u64,
    pub delivery_times: Durations,
}

pub(crate) struct DiskSample {
    pub left: DiskLeft,
    pub log_bytes: u64,
    pub is_compacted: bool,
    pub sync_times: Durations,
}

impl<'a> Sample<'a> {
    pub fn take(runtime: &Runtime, topology: &'a Topology) -> Self {
        let group = |(id, status)| GroupSample { id, status };
        let (groups, peers, traffic, (link_errors, refusals)) = match runtime.report() {
            Ok(LoopReport { groups, peers, traffic, link_errors, refusals }) => (
                Ok(groups.into_iter().map(group).collect()),
                peers,
                Some(traffic),
                (link_errors, refusals),
            ),
            Err(no_answer) => (Err(no_answer), Vec::new(), None, Default::default()),
        };
        let mut sample = Self {
            topology,
            failure: runtime.failure(),
            groups,
            peers: Vec::new(),
            traffic,
            link_errors,
            refusals,
            partitions: runtime.partitions().iter().map(|live| partition(live)).collect(),
            disk: runtime.room_left().map(|disk| DiskSample {
                left: DiskLeft { bytes: disk.bytes(), seconds: disk.seconds() },
                log_bytes: disk.log_bytes(),
                is_compacted: disk.is_cut(),
                sync_times: runtime.sync_times().unwrap_or_default(),
            }),
            certificates: runtime.certificates.as_ref().map(|it| it.status()),
        };
        sample.peers = sample.current(peers);
        sample
    }

    /// The same without a runtime.
    pub fn of_replica(replica: &Replica, topology: &'a Topology) -> Self {
        let (id, status) = (GroupId(0), replica.status());
        let partition = PartitionSample {
            counters: Partition::default(),
            group: id,
            leader: status.leader,
            has_complete_database: replica.has_all_logs(),
            delivered_logs: 0,
            unreplayed_logs: 0,
            delivery_times: Durations::default(),
        };
        let mut sample = Self {
            topology,
            failure: None,
            groups: Ok(vec![GroupSample { id, status }]),
            peers: Vec::new(),
            traffic: None,
            link_errors: Vec::new(),
            refusals: Vec::new(),
            partitions: vec![partition],
            disk: None,
            certificates: None,
        };
        sample.peers = sample.current(replica.peer_views());
        sample
    }

    /// Removes what is out of date.
    fn current(&self, mut peers: Vec<PeerView>) -> Vec<PeerView> {
        // A process that has been removed and stopped is left out.
        peers.retain(|peer| {
            let is_member = |status: &Status| {
                status.voters.iter().chain(&status.learners).any(|&it| it == peer.process)
            };
            let is_configured = self.topology.processes.iter().any(|it| it.id == peer.process);
            is_configured || peer.is_connected || self.replica().is_ok_and(is_member)
        });
        // The replica remembers a peer's last report, which must not be shown as current.
        for peer in peers.iter_mut().filter(|peer| !peer.is_connected) {
            (peer.has_complete_database, peer.delivered) = (None, None);
        }
        peers
    }

    pub fn name(&self, process: ProcessId) -> &'a str {
        self.topology.name_of(process)
    }

    /// The first group. Only a learner can have several.
    pub fn replica(&self) -> Result<&Status, NoAnswer> {
        let groups = self.groups.as_ref().map_err(|no_answer| *no_answer)?;
        groups.first().map(|group| &group.status).ok_or(NoAnswer::Ended)
    }

    pub fn is_leader(&self) -> bool {
        self.replica().is_ok_and(|status| status.leader == Some(self.topology.me))
    }

    /// `None` until the process belongs to a shard.
    pub fn has_complete_database(&self) -> Option<bool> {
        self.partitions.first()?.has_complete_database
    }

    pub fn mixed_durability(&self) -> Option<MixedDurability> {
        let voters = self.replica().ok()?.voters_on_disk.iter();
        MixedDurability::of(&Vec::from_iter(
            voters.map(|&(it, has_disk)| (self.name(it), has_disk)),
        ))
    }

    /// The status of a running replica, or the reason why it does not run.
    pub fn running(&self) -> Result<&Status, String> {
        if let Some(reason) = &self.failure {
            return Err(format!("stopped itself: {reason}"));
        }
        self.replica().map_err(|no_answer| match no_answer {
            NoAnswer::Ended => "shutting down".to_owned(),
            late => late.to_string(),
        })
    }
}

fn partition(live: &runtime::Partition) -> PartitionSample {
    let counters = live.counters();
    PartitionSample {
        counters: Partition {
            partition: live.id().0,
            committed_slot: live.committed().0,
            delivered_slot: live.delivered().0,
            submitted: counters.submitted,
            refused: counters.refused,
            lost: counters.lost,
            delivered_bytes: live.delivered_bytes(),
            outstanding: counters.outstanding,
            queued_bytes: counters.queued_bytes,
            waiting_submitters: live.waiting_submitters(),
            callback_in_slot: live.calling().map(|slot| slot.0),
        },
        group: live.group(),
        leader: live.leader(),
        has_complete_database: live.has_complete_database(),
        delivered_logs: counters.delivered_own + counters.delivered_replayed,
        unreplayed_logs: counters.unreplayed,
        delivery_times: live.delivery_times(),
    }
}
