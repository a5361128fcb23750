//! One incarnation: the real replica, and a host that submits and receives logs.

use std::sync::Arc;

use mako_raft::ids::{Levels, PartitionId, ProcessId, RunId, Slot};
use mako_raft::replica::notifier::HostReport;
use mako_raft::replica::output::{DeliveryBody, Event, Gate, Leadership, Status, WorkItem};
use mako_raft::replica::payload::{ChunkWriter, Origin};
use mako_raft::replica::{Recovered, Replica, ReplicaConfig};
use mako_raft::types::lineage::introduction::Mandate;
use mako_raft::types::members::MemberTable;

use super::machine::{machine_of, MachineId};
use super::templates::ShardName;

pub const PARTITION: PartitionId = PartitionId(0);

pub struct Process {
    pub replica: Replica,
    pub id: ProcessId,
    pub run: RunId,
    pub levels: Levels,
    pub shard_name: Option<ShardName>,
    pub started: u64,
    /// The offset of the machine's wall clock at the start.
    pub clock_offset_ms: u64,
    pub is_frozen: bool,
    /// It has proposed a bootstrap, or supported the proposal of another process.
    pub has_backed_bootstrap: bool,
    pub table_changed_at: Option<u64>,
    /// It has asked the voters to accept a lineage.
    pub has_proposed_lineage: bool,
    pub first_table: Arc<MemberTable>,
    /// The table in effect.
    pub table: Arc<MemberTable>,
    pub table_since: u64,
    /// As of the last [`Process::observe`].
    pub status: Status,
    pub lineage: Option<u64>,
    /// When this incarnation became a member of that lineage.
    pub joined: u64,
    pub voter_since: Option<u64>,
    /// Since when it has been a voter that has a leader.
    pub serving_since: Option<u64>,
    pub leader_since: Option<u64>,
    /// The number of logs that the host has received.
    pub received: usize,
    gate: Gate,
}

impl Process {
    pub fn new(
        config: ReplicaConfig,
        recovered: Option<Recovered>,
        shard_name: Option<ShardName>,
        clock_offset_ms: u64,
    ) -> Result<Self, String> {
        let table = config.members.clone().expect("every process has a table");
        Ok(Self {
            id: config.me,
            run: config.run,
            levels: config.levels,
            shard_name,
            started: config.now.0 / 1_000,
            clock_offset_ms,
            is_frozen: false,
            has_backed_bootstrap: false,
            table_changed_at: None,
            has_proposed_lineage: false,
            first_table: table.clone(),
            table,
            table_since: 0,
            status: Status::default(),
            lineage: None,
            joined: 0,
            voter_since: None,
            serving_since: None,
            leader_since: None,
            received: 0,
            gate: Gate::Closed { leader: None },
            replica: Replica::new(config, recovered).map_err(|error| format!("{error:?}"))?,
        })
    }

    pub fn is_earlier_release(&self) -> bool {
        self.levels != Levels::OURS
    }

    /// An earlier release does not say.
    pub fn may_have_lineage(&self) -> bool {
        self.is_earlier_release() || self.replica.has_lineage()
    }

    /// The incarnations with which its lineage began.
    pub fn founders(&self) -> Vec<RunId> {
        let (lineage, _) = self.replica.introduction().standing.member.expect("it has a seat");
        lineage.members.iter().map(|member| member.run).collect()
    }

    /// It knows when and how its lineage was created.
    pub fn knows_creation(&self) -> bool {
        self.replica.introduction().standing.details.is_some_and(|it| it.creation.is_some())
    }

    /// It claims that a command has created its lineage.
    pub fn claims_command(&self) -> bool {
        let creation = self.replica.introduction().standing.details.and_then(|it| it.creation);
        creation.is_some_and(|creation| creation.mandate == Mandate::Commanded)
    }

    pub fn accepts_logs(&self) -> bool {
        self.gate == Gate::Open
    }

    /// The machine at which its transport expects `peer`, or `None` if it refuses that peer.
    pub fn peer_machine(&self, peer: ProcessId) -> Option<MachineId> {
        machine_of(&self.table, peer).filter(|_| !self.replica.is_fenced())
    }

    /// Refreshes the status, and what follows from it.
    pub fn observe(&mut self, now: u64) {
        let status = self.replica.status();
        let is_active = matches!(status.role, "follower" | "candidate" | "leader" | "suspended");
        let has_vote = status.member.is_some_and(|id| status.voter_members.contains(&id));
        let votes = is_active && has_vote && status.commit.0 > 0;
        let leads = self.accepts_logs() && !self.is_frozen && status.term == self.status.term;
        let serves = votes && status.leader.is_some() && !self.is_frozen;
        self.serving_since = serves.then(|| self.serving_since.unwrap_or(now));
        self.voter_since = votes.then(|| self.voter_since.unwrap_or(now));
        self.leader_since = leads.then(|| self.leader_since.unwrap_or(now));
        self.lineage = status.lineage.map(|(_, id)| id);
        self.status = status;
    }

    pub fn submit(&mut self, log: &[u8]) {
        let mut writer =
            ChunkWriter::new(Origin { process: self.id, run: self.run }, PARTITION, 64);
        writer.push(log);
        self.replica.submit(writer.seal());
    }

    /// Runs the host's callbacks, and returns the logs that they were given.
    pub fn deliver(&mut self, item: WorkItem) -> Vec<Vec<u8>> {
        let WorkItem::Deliver(delivery) = item else { return Vec::new() };
        let DeliveryBody::Logs(logs) = delivery.body else { panic!("no log is fragmented") };
        self.replica
            .delivered(PARTITION, Slot(delivery.first_slot.0 + u64::from(logs.count()) - 1));
        self.received += logs.count() as usize;
        logs.iter().map(|log| log.expect("a valid log").bytes().to_vec()).collect()
    }

    pub fn handle(&mut self, event: &Event, now: u64) {
        match event {
            Event::Gate(gate) => {
                self.gate = *gate;
                if *gate == Gate::Hold {
                    self.replica.intakes_drained();
                }
            }
            Event::Leadership(Leadership::Lost) => {
                self.replica.host_reported(HostReport::SteppedDown);
            }
            Event::Joined { lineage, .. } => {
                (self.lineage, self.joined, self.voter_since) = (Some(*lineage), now, None);
            }
            Event::Renumbered(table, id) => {
                (self.id, self.first_table, self.table) = (*id, table.clone(), table.clone());
                self.lineage = None;
            }
            Event::Members(table) => (self.table, self.table_since) = (table.clone(), now),
            _ => {}
        }
    }
}
