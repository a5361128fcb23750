//! Replicas in one thread, without clocks, sockets or files: the test moves time, messages, disks
//! and callbacks. Shards under faults are for the simulator (`tests/simulation`); here is what one
//! story shows best.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use mako_raft::ids::{GroupId, PartitionId, ProcessId, RunId, Time};
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::output::{Gate, Leadership};
use mako_raft::replica::{wire, Limits, ReplicaConfig, Timing};
use mako_raft::storage::OlderEntries;

mod disk;
mod host;

pub use disk::Disk;
pub use host::{Delivered, Host};

pub const P0: PartitionId = PartitionId(0);
pub const P1: PartitionId = PartitionId(1);
/// When each test begins.
pub const BEGINNING: Time = Time(1_000_000);

/// Of a shard of three voters and a learner, with two partitions, where process 0 is the designated
/// one and preferred.
pub fn config(process: u16, run: RunId) -> ReplicaConfig {
    ReplicaConfig {
        group: GroupId(0),
        me: ProcessId(process),
        run,
        voters: (0..3).map(ProcessId).collect(),
        learners: vec![ProcessId(3)],
        members: None,
        partitions: vec![P0, P1],
        own_partitions: vec![P0, P1],
        designated: Some(ProcessId(0)),
        preferred: Some(ProcessId(0)),
        campaign_at_start: true,
        cluster: None,
        start: Default::default(),
        durable: false,
        older: None,
        spill: None,
        timing: Timing::default(),
        limits: Limits::default(),
        seed: run.0,
        now: BEGINNING,
    }
}

/// A shard as [`config`] says, whose messages arrive at once where nothing is cut.
pub struct Cluster {
    pub hosts: BTreeMap<u16, Host>,
    /// Sent and not arrived: from whom, to whom, and the bytes.
    pub queue: VecDeque<(u16, u16, bytes::Bytes)>,
    /// Directions in which nothing arrives while the connections stay, as when a switch fails.
    pub cut: BTreeSet<(u16, u16)>,
    /// Of those whose log is not in memory.
    pub disks: BTreeMap<u16, Disk>,
    /// Whom the files of a process prefer, where that is not process 0.
    pub prefers: BTreeMap<u16, u16>,
    pub limits: Limits,
    pub now: Time,
    pub runs: u64,
}

impl Default for Cluster {
    fn default() -> Self {
        Self::new()
    }
}

impl Cluster {
    pub fn new() -> Self {
        Self {
            hosts: BTreeMap::new(),
            queue: VecDeque::new(),
            cut: BTreeSet::new(),
            disks: BTreeMap::new(),
            prefers: BTreeMap::new(),
            limits: Limits::default(),
            now: BEGINNING,
            runs: 0,
        }
    }

    /// Three voters, of which process 0 leads.
    pub fn formed() -> Self {
        Self::formed_within(Limits::default())
    }

    pub fn formed_within(limits: Limits) -> Self {
        let mut cluster = Self { limits, ..Self::new() };
        (0..3).for_each(|process| cluster.start(process));
        cluster.run_ms(300);
        assert_eq!(cluster.hosts[&0].gate, Gate::Open);
        assert_eq!(cluster.hosts[&0].told, [Leadership::Gained { first: true }]);
        cluster
    }

    /// A new run, with nothing but what is on the process's disk.
    pub fn start(&mut self, process: u16) {
        self.runs += 1;
        let run = RunId(self.runs);
        let disk = self.disks.get(&process).cloned();
        let preferred = self.prefers.get(&process).copied().unwrap_or(0);
        let recovered = disk.as_ref().and_then(Disk::recovered);
        let config = ReplicaConfig {
            preferred: Some(ProcessId(preferred)),
            durable: disk.is_some(),
            older: disk.map(|disk| Box::new(disk) as Box<dyn OlderEntries>),
            limits: self.limits.clone(),
            now: self.now,
            ..config(process, run)
        };
        let mut host = Host::new(config, recovered);
        for (&other, peer) in &mut self.hosts {
            host.replica.peer_up(ProcessId(other), peer.origin.run);
            peer.replica.peer_up(ProcessId(process), run);
        }
        self.hosts.insert(process, host);
    }

    pub fn kill(&mut self, process: u16) {
        self.hosts.remove(&process);
        self.queue.retain(|(from, to, _)| *from != process && *to != process);
        for host in self.hosts.values_mut() {
            host.replica.peer_down(ProcessId(process));
        }
    }

    /// Cuts lines, both ways.
    pub fn cut(&mut self, lines: &[(u16, u16)]) {
        self.cut.extend(lines.iter().flat_map(|&(a, b)| [(a, b), (b, a)]));
    }

    pub fn mend(&mut self, lines: &[(u16, u16)]) {
        lines.iter().for_each(|&(a, b)| self.cut.retain(|&way| way != (a, b) && way != (b, a)));
    }

    pub fn host(&mut self, process: u16) -> &mut Host {
        self.hosts.get_mut(&process).expect("it runs")
    }

    pub fn submit(&mut self, process: u16, partition: PartitionId, logs: &[&[u8]]) {
        self.host(process).submit(partition, logs);
    }

    /// A turn of one process, whose disk and callbacks take no time.
    pub fn advance(&mut self, process: u16) {
        let disk = self.disks.get(&process);
        let host = self.hosts.get_mut(&process).expect("it runs");
        for (to, message) in host.turn() {
            let frame = wire::encode(GroupId(0), &message);
            self.queue.push_back((process, to.0, frame.joined().into()));
        }
        for write in std::mem::take(&mut host.writes) {
            let id = write.id;
            if let Some(disk) = disk {
                disk.write(write);
            }
            host.replica.persisted(id);
        }
        host.call_back();
    }

    pub fn advance_all(&mut self) {
        let processes: Vec<u16> = self.hosts.keys().copied().collect();
        processes.into_iter().for_each(|process| self.advance(process));
    }

    /// Until nobody has anything to say.
    pub fn settle(&mut self) {
        loop {
            self.advance_all();
            if self.queue.is_empty() {
                return;
            }
            while let Some((from, to, body)) = self.queue.pop_front() {
                if !self.cut.contains(&(from, to)) {
                    self.arrive(from, to, body);
                }
            }
        }
    }

    fn arrive(&mut self, from: u16, to: u16, body: bytes::Bytes) {
        let Some(host) = self.hosts.get_mut(&to) else { return };
        let (group, message) = wire::decode(body).unwrap();
        assert_eq!(group, GroupId(0));
        host.replica.receive(ProcessId(from), message);
    }

    /// The next message that is under way, once everybody has done what there is to do.
    pub fn next_message(&mut self) -> Option<(u16, u16, PeerMessage)> {
        self.advance_all();
        let (from, to, body) = self.queue.pop_front()?;
        Some((from, to, wire::decode(body).unwrap().1))
    }

    /// Ten milliseconds pass, and nothing arrives yet.
    pub fn tick_all(&mut self) {
        self.now = self.now.plus_millis(10);
        let now = self.now;
        self.hosts.values_mut().for_each(|host| host.replica.tick(now));
    }

    pub fn run_ms(&mut self, ms: u64) {
        for _ in 0..ms / 10 {
            self.tick_all();
            self.hosts.values_mut().for_each(Host::take_intake);
            self.settle();
        }
    }

    /// As [`Self::run_ms`], but each process sleeps as long as its replica allows or until a
    /// message comes. Returns how often the clock alone woke each of them.
    pub fn run_asleep_ms(&mut self, ms: u64) -> BTreeMap<u16, u64> {
        let (mut slept, mut woken): (BTreeMap<u16, u32>, BTreeMap<u16, u64>) = Default::default();
        for _ in 0..ms / 10 {
            self.now = self.now.plus_millis(10);
            for (&process, host) in &mut self.hosts {
                let slept = slept.entry(process).or_default();
                *slept += 1;
                if *slept >= host.replica.ticks_until_due() {
                    host.replica.pass_ticks(self.now, std::mem::take(slept));
                    *woken.entry(process).or_default() += 1;
                }
            }
            while let Some((from, to, message)) = self.next_message() {
                let Some(host) = self.hosts.get_mut(&to) else { continue };
                if let Some(ticks @ 1..) = slept.get_mut(&to).map(std::mem::take) {
                    host.replica.pass_ticks(self.now, ticks);
                }
                host.replica.receive(ProcessId(from), message);
            }
        }
        woken
    }

    /// What the callbacks of a process were given, with the slots.
    pub fn streams(&self, process: u16) -> BTreeMap<PartitionId, Vec<(u64, Vec<u8>)>> {
        let strip = |log: &Delivered| (log.slot, log.bytes.clone());
        let streams = self.hosts[&process].delivered.iter();
        streams.map(|(&partition, logs)| (partition, logs.iter().map(strip).collect())).collect()
    }

    /// The logs of the first partition, as text.
    pub fn texts(&self, process: u16) -> Vec<&str> {
        let logs = self.hosts[&process].delivered.get(&P0).into_iter().flatten();
        logs.map(|log| std::str::from_utf8(&log.bytes).expect("a text")).collect()
    }

    /// Which of the others leads, once 0 is out of reach.
    pub fn successor(&self) -> u16 {
        let leader = (1..3).find(|process| self.hosts[process].gate == Gate::Open);
        let gates: Vec<Gate> = self.hosts.values().map(|host| host.gate).collect();
        leader.unwrap_or_else(|| panic!("none of the others leads: {gates:?}"))
    }
}
