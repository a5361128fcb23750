//! The surroundings of one process, for the unit tests of components that read a [`View`].

use raft::eraftpb::{Entry, Message, MessageType};

use crate::ids::{GroupId, LogIndex, MemberId, ProcessId, RunId, Time};
use crate::replica::config::{Limits, ReplicaConfig, Timing};
use crate::replica::lineage::{Lineage, Member};
use crate::replica::message::Standing;
use crate::replica::node::{members, Applying, Node};
use crate::storage::memory::MemoryLog;

use super::contacts::Contacts;
use super::peers::Peers;
use super::registry::Registry;
use super::View;

/// One of three voters, of which process 0 is designated. Every incarnation has the number 1.
pub struct World {
    pub config: ReplicaConfig,
    pub peers: Peers,
    pub contacts: Contacts,
    pub registry: Registry,
    now: Time,
}

pub fn member(process: u16) -> MemberId {
    MemberId::new(u64::from(process) + 1).unwrap()
}

/// A first generation whose members are the processes below `members`.
pub fn lineage(id: u64, members: u16) -> Lineage {
    let members =
        (0..members).map(|it| Member { process: ProcessId(it), run: RunId(1), id: member(it) });
    Lineage { generation: 1, id, ancestors: Vec::new(), inherited: 0, members: members.collect() }
}

/// The standing of a member, or of a process that has no lineage.
pub fn standing(member: Option<(Lineage, MemberId)>) -> Standing {
    Standing {
        has_watermark: false,
        timestamp_limit: None,
        host_format: 0,
        member,
        blank: false,
        leaving: false,
        is_witness: false,
        log_end: Default::default(),
        details: None,
        observations: None,
    }
}

/// Runs a single voter until it is quiet, and returns the entries that it has committed.
pub fn commit(node: &mut Node) -> Vec<Entry> {
    let mut entries = Vec::new();
    while node.has_ready(Applying::Goes) {
        entries.extend(node.pass(Applying::Goes).committed);
        entries.last().into_iter().for_each(|last| node.applied(LogIndex(last.index)));
    }
    entries
}

impl World {
    pub fn new(me: u16) -> Self {
        let voters: Vec<ProcessId> = (0..3).map(ProcessId).collect();
        let peers = Peers::new(voters.iter().copied().filter(|process| process.0 != me));
        let config = ReplicaConfig {
            group: GroupId(0),
            me: ProcessId(me),
            run: RunId(1),
            voters,
            learners: Vec::new(),
            members: None,
            partitions: Vec::new(),
            own_partitions: Vec::new(),
            designated: Some(ProcessId(0)),
            preferred: None,
            campaign_at_start: true,
            durable: false,
            older: None,
            spill: None,
            cluster: None,
            start: Default::default(),
            timing: Timing::default(),
            limits: Limits::default(),
            seed: 0,
            now: Time(0),
        };
        Self {
            config,
            peers,
            contacts: Contacts::default(),
            registry: Registry::default(),
            now: Time(0),
        }
    }

    pub fn view(&self) -> View<'_> {
        View {
            config: &self.config,
            peers: &self.peers,
            contacts: &self.contacts,
            registry: &self.registry,
            now: self.now,
            election_ms: self.config.timing.election_ms,
            is_leaving: false,
            exclusion: None,
            has_database: true,
        }
    }

    pub fn connect(&mut self, process: u16, standing: Standing) {
        self.peers.up(ProcessId(process), RunId(1), self.now);
        self.peers.connected_mut(ProcessId(process)).unwrap().standing = Some(standing);
    }

    /// Time passes, and the connected processes keep repeating their standing.
    pub fn pass_ms(&mut self, ms: u64) {
        self.now = self.now.plus_millis(ms);
        for (_, peer) in self.peers.all_connected_mut() {
            (peer.heard, peer.standing_heard) = (Some(self.now), self.now);
        }
    }

    /// This process as the only voter of lineage 7, just elected.
    pub fn lone_leader(&self) -> Node {
        let mut node = self.node(lineage(7, 1));
        node.campaign();
        node
    }

    /// This process as one of the three voters of lineage 7, after a heartbeat from `leader`.
    pub fn follower_of(&self, leader: u16) -> Node {
        let (mut node, from) = (self.node(lineage(7, 3)), member(leader).get());
        let mut heartbeat = Message { from, to: node.id().get(), term: 1, ..Message::default() };
        heartbeat.set_msg_type(MessageType::MsgHeartbeat);
        node.step(heartbeat).unwrap();
        node
    }

    /// This process as a new member of `lineage`.
    pub fn node(&self, lineage: Lineage) -> Node {
        let (log, config) =
            (MemoryLog::new(members::initial_conf_state(&lineage), None), &self.config);
        Node::new(lineage, member(config.me.0), log, 0, &config.timing, &config.limits, false)
            .unwrap()
    }
}
