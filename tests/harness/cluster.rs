//! Replica processes with their threads and sockets, several in one test process.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{mpsc, Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use mako_raft::helper::host::{CallbackRole, Callbacks, LogCall, Outcome, PartitionCallbacks};
use mako_raft::ids::{GroupId, Levels, PartitionId, ProcessId, RunId};
use mako_raft::replica::{Limits, Timing};
use mako_raft::runtime::{
    Bound, GroupConfig, Partition, Runtime, RuntimeConfig, SnapshotConfig, Storage,
};
use mako_raft::storage::disk::{Durability, FileSystem};
use mako_raft::transport::PeerAddress;

use super::address::own_address;
use super::wait::{eventually, wait_until};
use super::SOON;

/// Where process 0 listens. The next has the next.
pub const PORT: u16 = 21_001;

/// One delivered log, as a callback saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    pub role: CallbackRole,
    pub slot: u64,
    pub log: Vec<u8>,
}

/// The first ticket, how many, and what became of them.
pub type TicketsEnd = (u64, u64, Outcome);

/// What the callbacks of one process saw, per partition, and its election codes.
#[derive(Default)]
pub struct Witness {
    seen: Mutex<BTreeMap<u32, Vec<Seen>>>,
    codes: Mutex<Vec<i32>>,
    outcomes: Mutex<BTreeMap<u32, Vec<TicketsEnd>>>,
    changed: Condvar,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Witness {
    pub fn callbacks(self: &Arc<Self>, partitions: u32) -> Callbacks {
        let mut callbacks = Callbacks::default();
        for partition in 0..partitions {
            let slot = PartitionCallbacks::default();
            for role in [CallbackRole::Leader, CallbackRole::Follower] {
                let witness = self.clone();
                slot.register(role, Box::new(move |call| witness.record(role, call)));
            }
            callbacks.partitions.insert(PartitionId(partition), Arc::new(slot));
        }
        let witness = self.clone();
        callbacks.election.register(Some(Box::new(move |code| {
            locked(&witness.codes).push(code);
            witness.changed.notify_all();
        })));
        let witness = self.clone();
        callbacks.outcome.register(Some(Box::new(move |partition, first, count, outcome| {
            locked(&witness.outcomes).entry(partition).or_default().push((first, count, outcome));
        })));
        callbacks
    }

    /// What a callback does.
    fn record(&self, role: CallbackRole, mut call: LogCall<'_>) -> u32 {
        let seen = Seen { role, slot: call.slot, log: call.log.bytes().to_vec() };
        // As Mako's replay does: who is rebuilt later must not get this.
        call.log.with_nul_mut().fill(0xee);
        locked(&self.seen).entry(call.partition).or_default().push(seen);
        self.changed.notify_all();
        0
    }

    /// All that was delivered, as a database in which nothing else is.
    pub fn database(&self) -> Vec<u8> {
        let mut state = Vec::new();
        for (partition, seen) in locked(&self.seen).iter() {
            for Seen { slot, log, .. } in seen {
                for number in [u64::from(*partition), *slot, log.len() as u64] {
                    state.extend_from_slice(&number.to_le_bytes());
                }
                state.extend_from_slice(log);
            }
        }
        state
    }

    /// Has what another one's [`Witness::database`] was, and nothing else.
    pub fn take_over(&self, mut state: &[u8]) {
        let mut seen = BTreeMap::<u32, Vec<Seen>>::new();
        while !state.is_empty() {
            let number =
                |at: usize| u64::from_le_bytes(state[8 * at..8 * at + 8].try_into().unwrap());
            let (partition, slot, end) = (number(0) as u32, number(1), 24 + number(2) as usize);
            let log = state[24..end].to_vec();
            seen.entry(partition).or_default().push(Seen {
                role: CallbackRole::Follower,
                slot,
                log,
            });
            state = &state[end..];
        }
        *locked(&self.seen) = seen;
        self.changed.notify_all();
    }

    /// How often the host was told of leadership, and with what.
    pub fn codes(&self) -> Vec<i32> {
        locked(&self.codes).clone()
    }

    pub fn outcomes(&self, partition: u32) -> Vec<TicketsEnd> {
        locked(&self.outcomes).get(&partition).cloned().unwrap_or_default()
    }

    /// How many logs callbacks have seen until now.
    pub fn delivered(&self, partition: u32) -> usize {
        locked(&self.seen).get(&partition).map_or(0, Vec::len)
    }

    pub fn wait_delivered(&self, partition: u32, count: usize) -> Vec<Seen> {
        let lacks =
            |seen: &mut BTreeMap<u32, Vec<Seen>>| seen.get(&partition).map_or(0, Vec::len) < count;
        let seen = self.changed.wait_timeout_while(locked(&self.seen), SOON, lacks).unwrap().0;
        let seen = seen.get(&partition).cloned().unwrap_or_default();
        let delivered = seen.len();
        assert!(
            delivered >= count,
            "partition {partition}: {delivered} of {count} logs after {SOON:?}"
        );
        seen
    }

    pub fn wait_code(&self, count: usize) -> Vec<i32> {
        let lacks = |codes: &mut Vec<i32>| codes.len() < count;
        let codes = self.changed.wait_timeout_while(locked(&self.codes), SOON, lacks).unwrap().0;
        assert!(codes.len() >= count, "{codes:?} after {SOON:?}");
        codes.clone()
    }
}

/// A shard whose processes are started and stopped one by one. Process 0 is the designated one, and
/// preferred.
pub struct Shard {
    pub peers: Vec<PeerAddress>,
    pub partitions: u32,
    /// What the test wants otherwise than [`Shard::config`] has it.
    pub adjust: fn(&mut RuntimeConfig),
    /// Where the processes keep durable logs, each in a directory of its own.
    pub disk: Option<PathBuf>,
}

impl Shard {
    pub fn new(processes: u16, partitions: u32) -> Self {
        let host = own_address();
        let peer = |id| PeerAddress {
            id: ProcessId(id),
            host: host.clone(),
            port: PORT + id,
            name: format!("process{id}"),
        };
        Self { peers: (0..processes).map(peer).collect(), partitions, adjust: |_| (), disk: None }
    }

    pub fn config(&self, me: u16) -> RuntimeConfig {
        static RUN: AtomicU64 = AtomicU64::new(1);
        let run = RUN.fetch_add(1, Ordering::Relaxed);
        let partitions: Vec<PartitionId> = (0..self.partitions).map(PartitionId).collect();
        let group = GroupConfig {
            id: GroupId(0),
            partitions: partitions.clone(),
            own_partitions: partitions,
            voters: self.peers.iter().map(|peer| peer.id).collect(),
            learners: Vec::new(),
            designated: Some(ProcessId(0)),
            preferred: Some(ProcessId(0)),
        };
        let address = &self.peers[usize::from(me)];
        let data = |disk: &PathBuf| (disk.join(me.to_string()), Durability::Fsync);
        let mut config = RuntimeConfig {
            me: ProcessId(me),
            run: RunId(run),
            seed: run,
            fingerprint: 7,
            levels: Levels::OURS,
            shard_name: None,
            shard_fingerprint: 7,
            addressed_fingerprint: 8,
            moved_from: None,
            listen: (address.host.clone(), address.port),
            listen_on: Vec::new(),
            is_local_only: true,
            peers: self.peers.iter().filter(|peer| peer.id != ProcessId(me)).cloned().collect(),
            groups: vec![group],
            campaign_at_start: true,
            cluster: None,
            start: Default::default(),
            timing: Timing { form_wait_ms: 20_000, ..Timing::default() },
            limits: Limits::default(),
            queue_bytes: 16 << 20,
            submit_wait: SOON,
            drain_wait: Duration::from_secs(5),
            max_log_bytes: 64 << 20,
            fragment_bytes: 256 << 10,
            disk: self.disk.as_ref().map(data),
            busy_poll: Duration::from_micros(60),
            compression: Default::default(),
            link_bytes_per_s: None,
            tls: None,
            members: None,
            memory_share: None,
            snapshots: SnapshotConfig::default(),
        };
        (self.adjust)(&mut config);
        config
    }

    pub fn start(&self, me: u16) -> Node {
        Node::start(self.config(me))
    }

    pub fn start_all(&self) -> Vec<Node> {
        (0..self.peers.len() as u16).map(|me| self.start(me)).collect()
    }
}

/// A process of a shard, and what its host saw.
pub struct Node {
    pub runtime: Runtime,
    pub witness: Arc<Witness>,
    /// Where the test may register others.
    pub callbacks: Callbacks,
}

impl Node {
    pub fn start(config: RuntimeConfig) -> Self {
        let storage = Storage::open(&config).unwrap();
        Self::start_with(storage, config)
    }

    /// On a disk of the test's own, with segments so long.
    pub fn start_on(
        files: impl FileSystem + 'static,
        segment_bytes: u64,
        config: RuntimeConfig,
    ) -> Self {
        let files = Arc::new(files) as Arc<dyn FileSystem>;
        let storage = Storage::open_on(&config, segment_bytes, &files).unwrap();
        Self::start_with(storage, config)
    }

    fn start_with(storage: Storage, config: RuntimeConfig) -> Self {
        Self::start_prepared(storage, config, |_, _| ())
    }

    /// `prepare` may register more, before anything happens.
    pub fn start_prepared(
        storage: Storage,
        config: RuntimeConfig,
        prepare: impl FnOnce(&Arc<Witness>, &Callbacks),
    ) -> Self {
        let witness = Arc::new(Witness::default());
        let callbacks = witness.callbacks(config.groups[0].partitions.len() as u32);
        prepare(&witness, &callbacks);
        let runtime = Bound::new(config, storage, &callbacks).unwrap().start().unwrap();
        Self { runtime, witness, callbacks }
    }

    pub fn port(&self, partition: u32) -> &Partition {
        self.runtime.partition(PartitionId(partition)).expect("of this process")
    }

    pub fn submit(&self, partition: u32, log: &[u8]) -> u64 {
        let accepted = self.port(partition).submit(log);
        accepted.unwrap_or_else(|refusal| panic!("partition {partition}: {refusal:?}"))
    }

    pub fn wait_gained(&self) {
        assert_eq!(self.witness.wait_code(1)[0], 1);
    }

    /// Leads, and so many processes vote: one that was slow to start is admitted first, and without its vote the others can't elect
    /// anyone.
    pub fn wait_gained_with(&self, voters: usize) {
        self.wait_gained();
        wait_until(|| self.runtime.status().expect("an answer")[0].1.voters.len() >= voters);
    }

    /// Registers a callback that reports its first call, and returns from it when told to.
    pub fn block(&self, partition: u32) -> (mpsc::Receiver<()>, mpsc::Sender<()>) {
        let (entered, enters) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let witness = self.witness.clone();
        let mut blocking = true;
        let block = move |call: LogCall<'_>| {
            if std::mem::take(&mut blocking) {
                entered.send(()).expect("the test listens");
                // An error means that the test let go.
                let _ = released.recv_timeout(SOON * 2);
            }
            witness.record(CallbackRole::Leader, call)
        };
        let slot = &self.callbacks.partitions[&PartitionId(partition)];
        slot.register(CallbackRole::Leader, Box::new(block));
        (enters, release)
    }

    /// Without a goodbye or a drain, as when the process is killed.
    pub fn kill(&self) {
        self.runtime.shutdown().expect("nothing is left running");
    }

    pub fn end(self) {
        self.runtime.drain();
        self.kill();
        assert_eq!(self.runtime.failure(), None);
    }
}

/// A process whose callbacks are the test's own.
pub fn run(config: RuntimeConfig, callbacks: &Callbacks) -> Runtime {
    let storage = Storage::open(&config).unwrap();
    Bound::new(config, storage, callbacks).unwrap().start().unwrap()
}

/// Ends every process; the followers first, as Mako's do.
pub fn end_all(nodes: Vec<Node>) {
    nodes.into_iter().rev().for_each(Node::end);
}

/// A log of a length of its own.
pub fn numbered(partition: u32, number: u32) -> Vec<u8> {
    let mut log = format!("{partition}:{number}:").into_bytes();
    log.resize(log.len() + (number as usize * 37) % 900, b'x');
    log
}

/// Every process saw the same slots with the same bytes, without a gap.
pub fn assert_same_streams(nodes: &[Node], partitions: u32, logs: usize) {
    for partition in 0..partitions {
        let streams: Vec<Vec<Seen>> =
            nodes.iter().map(|node| node.witness.wait_delivered(partition, logs)).collect();
        for stream in &streams {
            let in_order = stream.iter().zip(1..).all(|(seen, slot)| seen.slot == slot);
            assert!(in_order, "slots have a gap");
            let same = stream.iter().zip(&streams[0]).all(|(a, b)| a.log == b.log);
            assert!(same, "partition {partition} differs between processes");
        }
    }
}

/// Which of `nodes`, none of which has led, is told of its leadership.
pub fn wait_for_a_leader(nodes: &[Node]) -> usize {
    let has_led = |node: &Node| !node.witness.codes().is_empty();
    eventually(|| nodes.iter().position(has_led).ok_or("no node leads"))
}
