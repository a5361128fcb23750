//! One replica among peers that are what the test says. Process 1 is the liar.

use harness::replicas::{config, Host, BEGINNING, P0};
use mako_raft::ids::{MemberId, ProcessId, RunId, Time};
use mako_raft::replica::lineage::{Lineage, Member};
use mako_raft::replica::message::{PeerMessage, Standing};
use mako_raft::replica::ReplicaConfig;
use raft::eraftpb::{Entry, Message, MessageType};

pub const ME: ProcessId = ProcessId(0);
pub const LIAR: ProcessId = ProcessId(1);
pub const OTHER: ProcessId = ProcessId(2);
pub const FORMATION: u64 = 77;

pub fn run_of(process: ProcessId) -> RunId {
    RunId(100 + u64::from(process.0))
}

pub fn id(raw: u64) -> MemberId {
    MemberId::new(raw).unwrap()
}

pub fn member(process: ProcessId) -> Member {
    Member { process, run: run_of(process), id: id(1 + u64::from(process.0)) }
}

pub fn lineage() -> Lineage {
    Lineage {
        generation: 1,
        id: FORMATION,
        ancestors: Vec::new(),
        inherited: 0,
        members: vec![member(ME), member(LIAR), member(OTHER)],
    }
}

/// The replica under test; its peers are what the test says.
pub struct Bench {
    pub host: Host,
    now: Time,
    pub sent: Vec<(ProcessId, PeerMessage)>,
}

impl Bench {
    pub fn unformed(durable: bool) -> Self {
        let config = ReplicaConfig {
            learners: Vec::new(),
            partitions: vec![P0],
            own_partitions: vec![P0],
            preferred: Some(LIAR),
            durable,
            ..config(ME.0, run_of(ME))
        };
        let mut bench = Self { host: Host::new(config, None), now: BEGINNING, sent: Vec::new() };
        bench.host.replica.peer_up(LIAR, run_of(LIAR));
        bench.host.replica.peer_up(OTHER, run_of(OTHER));
        bench.pass();
        bench
    }

    /// A follower of term 1 with entries through `last`, of which all but the last are committed.
    pub fn follower(durable: bool, last: u64) -> Self {
        let mut bench = Self::unformed(durable);
        for process in [LIAR, OTHER] {
            let standing =
                Standing { member: Some((lineage(), member(process).id)), ..Standing::default() };
            bench.receive(process, PeerMessage::Standing(standing));
        }
        bench.persist();
        let entries =
            (1..=last).map(|index| Entry { index, term: 1, ..Entry::default() }).collect();
        bench.append(
            Message { term: 1, commit: last.saturating_sub(1), ..Message::default() },
            entries,
        );
        bench.persist();
        bench.forget();
        bench
    }

    /// Elected in term 2 or later by the others.
    pub fn leader(durable: bool, last: u64) -> Self {
        let mut bench = Self::follower(durable, last);
        for _ in 0..200 {
            bench.tick();
            bench.persist();
            for (to, message) in std::mem::take(&mut bench.sent) {
                let PeerMessage::Raft(_, message) = message else { continue };
                let kind = match message.get_msg_type() {
                    MessageType::MsgRequestPreVote => MessageType::MsgRequestPreVoteResponse,
                    MessageType::MsgRequestVote => MessageType::MsgRequestVoteResponse,
                    _ => continue,
                };
                bench.raft(to, kind, Message { term: message.term, ..Message::default() });
            }
            if bench.role() == "leader" {
                bench.persist();
                bench.forget();
                return bench;
            }
        }
        panic!("not elected: {:?}", bench.host.replica.status());
    }

    pub fn role(&self) -> &'static str {
        self.host.replica.status().role
    }

    pub fn term(&self) -> u64 {
        self.host.replica.status().term.0
    }

    pub fn tick(&mut self) {
        self.now = self.now.plus_millis(10);
        self.host.replica.tick(self.now);
        self.pass();
    }

    pub fn pass(&mut self) {
        self.sent.extend(self.host.turn());
    }

    pub fn persist(&mut self) {
        while !self.host.writes.is_empty() {
            self.host.persist();
            self.pass();
        }
    }

    pub fn forget(&mut self) {
        self.sent.clear();
        self.host.notices.clear();
    }

    pub fn sent_to_liar(&self, kind: MessageType) -> Option<&Message> {
        self.sent.iter().find_map(|(to, message)| match message {
            PeerMessage::Raft(_, message) if *to == LIAR && message.get_msg_type() == kind => {
                Some(&**message)
            }
            _ => None,
        })
    }

    pub fn receive(&mut self, from: ProcessId, message: PeerMessage) {
        self.host.replica.receive(from, message);
        self.pass();
    }

    pub fn raft(&mut self, from: ProcessId, kind: MessageType, message: Message) {
        let mut message =
            Message { from: member(from).id.get(), to: member(ME).id.get(), ..message };
        message.set_msg_type(kind);
        self.receive(from, PeerMessage::Raft(FORMATION, Box::new(message)));
    }

    pub fn append(&mut self, message: Message, entries: Vec<Entry>) {
        let mut message = message;
        message.set_entries(entries.into());
        self.raft(LIAR, MessageType::MsgAppend, message);
    }

    /// It was refused, with this reason for the operator, and the replica goes on.
    pub fn assert_refused(&mut self, why: &str) {
        let told = self.host.notices.iter().any(|(_, text)| text.contains(why));
        assert!(told, "no line with {why:?} among {:?}", self.host.notices);
        assert!(self.host.replica.status().refused_messages > 0, "it is counted");
        let peers = self.host.replica.peer_views();
        assert!(peers.iter().any(|peer| peer.refusal.is_some()), "the status has its cause");
        self.host.notices.clear();
        for _ in 0..5 {
            self.tick();
            self.persist();
        }
    }
}

pub fn entry(index: u64, term: u64) -> Entry {
    Entry { index, term, ..Entry::default() }
}
