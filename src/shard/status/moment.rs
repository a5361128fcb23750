//! What a process is at one moment, as all pages tell it, and whether it is well.

use crate::config::{Configuration, Topology};
use crate::ids::ProcessId;
use crate::replica::output::{PeerView, Status, WaitsFor};
use crate::runtime::{NoAnswer, Runtime};
use crate::transport::TransportCounters;
use crate::types::assessment::Assessment;
use crate::types::status::Role;

use super::snapshot::SnapshotReport;

pub(super) struct Moment<'a> {
    pub runtime: &'a Runtime,
    pub configuration: &'a Configuration,
    pub topology: &'a Topology,
    /// Why the replica stopped itself.
    pub failure: Option<String>,
    pub replica: Result<Status, NoAnswer>,
    pub peers: Vec<PeerView>,
    pub traffic: Option<TransportCounters>,
}

impl<'a> Moment<'a> {
    pub fn now(runtime: &'a Runtime, configuration: &'a Configuration) -> Self {
        let groups = runtime.status();
        // After one unanswered request, skip the others so that the client is not kept waiting.
        let peers = groups.as_ref().ok().and_then(|_| runtime.peers().ok());
        let traffic = peers.as_ref().and_then(|_| runtime.traffic().ok());
        let replica = groups.and_then(|groups| {
            groups.into_iter().next().map(|(_, status)| status).ok_or(NoAnswer::Ended)
        });
        let (topology, failure) = (&configuration.topology, runtime.failure());
        let mut peers = peers.unwrap_or_default();
        // `raft.moved_from` may still name a process that has been removed and stopped.
        peers.retain(|peer| {
            let is_member = |status: &Status| {
                status.voters.iter().chain(&status.learners).any(|&it| it == peer.process)
            };
            let is_configured = topology.processes.iter().any(|it| it.id == peer.process);
            is_configured || peer.is_connected || replica.as_ref().is_ok_and(is_member)
        });
        // The replica remembers a peer's last report, which must not be shown as current.
        for peer in peers.iter_mut().filter(|peer| !peer.is_connected) {
            (peer.has_complete_database, peer.delivered) = (None, None);
        }
        Self { runtime, configuration, topology, failure, replica, peers, traffic }
    }

    pub fn name(&self, process: ProcessId) -> &'a str {
        self.topology.name_of(process)
    }

    pub fn is_leader(&self) -> bool {
        self.replica.as_ref().is_ok_and(|status| status.leader == Some(self.topology.me))
    }

    /// Only the leader has one.
    pub fn assessment(&self) -> Option<&Assessment> {
        self.replica.as_ref().ok()?.assessment.as_ref()
    }

    /// Its host's database has all logs; `None`: it has met no shard yet.
    pub fn has_complete_database(&self) -> Option<bool> {
        self.runtime.ports().first().and_then(|port| port.has_complete_database())
    }

    /// `None` while the event loop does not answer.
    pub fn snapshot_report(&self) -> Option<SnapshotReport<'_>> {
        self.replica.as_ref().ok().map(|status| SnapshotReport::new(status, self.topology))
    }

    /// Whether it can go on by itself, or else why not.
    pub fn lives(&self) -> Result<&Status, String> {
        if let Some(reason) = &self.failure {
            return Err(format!("stopped itself: {reason}"));
        }
        let status = self.replica.as_ref().map_err(|no_answer| match no_answer {
            NoAnswer::Ended => "shutting down".to_owned(),
            late => late.to_string(),
        })?;
        match status.waits_for {
            // A restart would not help a halted or restored process, and in memory would lose its data.
            WaitsFor::Restart if status.role_kind != Role::Superseded => Ok(status),
            _ if status.role_kind == Role::Replaced => {
                Err(status.advice.clone().unwrap_or_default())
            }
            WaitsFor::Restart | WaitsFor::Shutdown => Err(waits(status)),
            _ => Ok(status),
        }
    }

    /// Whether the shard accepts logs, as far as this process knows, or else why not.
    pub fn shard_accepts(&self) -> Result<(), String> {
        let status = self.lives()?;
        let leads = self.is_leader();
        match status.leader {
            _ if status.waits_for == WaitsFor::Restart => {
                Err(status.advice.clone().unwrap_or_default())
            }
            None => Err(format!("no leader; {}", waits(status))),
            // Only the leader knows what holds its submitters up.
            Some(_) if leads && status.waits_for != WaitsFor::Nothing => Err(waits(status)),
            Some(_) => Ok(()),
        }
    }
}

fn waits(status: &Status) -> String {
    format!("waits for {}", status.waits_for)
}
