//! One replica, and what its process has seen of it.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Deref, DerefMut};

use mako_raft::ids::{PartitionId, ProcessId, Slot};
use mako_raft::replica::driver::{Driver, Ports, Results};
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::notifier::{Directive, HostReport};
use mako_raft::replica::output::{
    Delivery, DeliveryBody, Event, Gate, Leadership, Outputs, Severity, WorkItem, Write,
};
use mako_raft::replica::payload::{fragments, Body, Chunk, ChunkWriter, Origin};
use mako_raft::replica::{Recovered, Replica, ReplicaConfig};
use mako_raft::types::snapshot::{Manifest, Part, SnapshotEvent, SnapshotTask, StoreTask};

use super::P0;

/// A log that a callback was given.
#[derive(Debug, PartialEq, Eq, Clone)]
pub struct Delivered {
    pub slot: u64,
    pub bytes: Vec<u8>,
    /// So it went to the leader callback.
    pub executed_here: bool,
}

/// One replica, and what its process has seen of it.
pub struct Host {
    pub replica: Replica,
    driver: Driver,
    pub process: Process,
}

impl Deref for Host {
    type Target = Process;

    fn deref(&self) -> &Process {
        &self.process
    }
}

impl DerefMut for Host {
    fn deref_mut(&mut self) -> &mut Process {
        &mut self.process
    }
}

/// Everything around the replica. The test runs its disk and its callbacks.
pub struct Process {
    pub origin: Origin,
    pub gate: Gate,
    /// Accepted, and not taken by the replica yet.
    pub intake: VecDeque<Chunk>,
    /// What the election callback was told.
    pub told: Vec<Leadership>,
    pub notices: Vec<(Severity, String)>,
    /// Not on disk yet.
    pub writes: Vec<Write>,
    /// Handed over, and not taken by the callbacks yet.
    pub worker: VecDeque<Delivery>,
    pub delivered: BTreeMap<PartitionId, Vec<Delivered>>,
    /// Whose logs were delivered, one after the other.
    pub order: Vec<PartitionId>,
    pub lost: u32,
    /// For the next turn.
    pub results: Results,
    draft: Option<Manifest>,
    messages: Vec<(ProcessId, PeerMessage)>,
}

impl Process {
    /// Saves an empty snapshot at once, which is enough to show that the host can save.
    fn save(&mut self, task: SnapshotTask) -> Option<SnapshotEvent> {
        match task {
            SnapshotTask::Save(job, draft) => {
                let empty = |&partition| Part { partition, length: 0, checksum: 0 };
                let parts = draft.partitions.iter().map(empty).collect();
                self.draft = Some(Manifest { lineage: draft.lineage, start: draft.start, parts });
                Some(SnapshotEvent::Returned(job))
            }
            SnapshotTask::Store(StoreTask::Commit(job)) => {
                Some(SnapshotEvent::Stored(job, Box::new(self.draft.take().unwrap())))
            }
            _ => None,
        }
    }
}

/// Callbacks return at once, and the test tells the replica about deliveries and writes itself.
impl Ports for Process {
    fn take_results(&mut self) -> Results {
        std::mem::take(&mut self.results)
    }

    fn report_deliveries(&mut self, _: &mut Replica) {}

    fn poll_host(&mut self, _: &mut Replica) {}

    fn report_disk(&mut self, _: &mut Replica) {}

    fn report_refusals(&mut self, _: &mut Replica) {}

    fn intakes(&self) -> usize {
        1
    }

    fn filled(&self, _: usize) -> Option<PartitionId> {
        self.intake.front().map(|chunk| chunk.partition)
    }

    /// An accepted log behaves like one that is being compressed, until [`Host::take_intake`].
    fn take_chunk(&mut self, _: usize, may_wait: bool) -> Option<Chunk> {
        (!may_wait).then(|| self.intake.pop_front()).flatten()
    }

    fn write(&mut self, writes: &mut Vec<Write>, _: u64) {
        self.writes.append(writes);
    }

    fn send(&mut self, _: &mut Replica, messages: &mut Vec<(ProcessId, PeerMessage)>) {
        self.messages.append(messages);
    }

    fn stage(&mut self, item: WorkItem) {
        match item {
            WorkItem::Lost { logs, .. } | WorkItem::Unknown { logs, .. } => self.lost += logs,
            WorkItem::Deliver(delivery) => self.worker.push_back(delivery),
            WorkItem::Save { .. } => {}
            WorkItem::Load { .. } | WorkItem::Digest { .. } => {
                panic!("this host has no callbacks for that")
            }
        }
    }

    fn publish(&mut self, _: &Replica, _: &mut Outputs) {}

    fn handle(&mut self, replica: &mut Replica, event: Event) {
        match event {
            Event::Gate(gate) => self.gate = gate,
            Event::Leadership(change) => {
                self.told.push(change);
                if change == Leadership::Lost {
                    replica.host_reported(HostReport::SteppedDown);
                }
            }
            Event::Notice(severity, text) => self.notices.push((severity, text)),
            Event::Snapshot(task) => {
                if let Some(event) = self.save(task) {
                    replica.snapshot_event(event);
                }
            }
            Event::Fatal(reason) => panic!("{}: {reason}", self.origin.process),
            _ => {}
        }
    }

    fn end_events(&mut self, _: &Replica, _: &mut Vec<ProcessId>, _: bool) {}

    fn direct(&mut self, _: Directive) {}
}

impl Host {
    pub fn new(config: ReplicaConfig, recovered: Option<Recovered>) -> Self {
        let process = Process {
            origin: Origin { process: config.me, run: config.run },
            gate: Gate::Closed { leader: None },
            intake: VecDeque::new(),
            told: Vec::new(),
            notices: Vec::new(),
            writes: Vec::new(),
            worker: VecDeque::new(),
            delivered: BTreeMap::new(),
            order: Vec::new(),
            lost: 0,
            results: Results::default(),
            draft: None,
            messages: Vec::new(),
        };
        let replica = Replica::new(config, recovered).unwrap();
        Self { replica, driver: Driver::default(), process }
    }

    /// One turn; the messages that it sends.
    pub fn turn(&mut self) -> Vec<(ProcessId, PeerMessage)> {
        self.driver.run(&mut self.replica, &mut self.process, &mut Outputs::default());
        std::mem::take(&mut self.messages)
    }

    /// What was to be written is on disk.
    pub fn persist(&mut self) {
        if let Some(last) = self.process.writes.drain(..).last() {
            self.replica.persisted(last.id);
        }
    }

    /// The callbacks take what waits for them.
    pub fn call_back(&mut self) {
        while let Some(delivery) = self.worker.pop_front() {
            let partition = delivery.partition;
            let logs: Vec<Vec<u8>> = match &delivery.body {
                DeliveryBody::Logs(run) => {
                    let run = run.decompressed().unwrap();
                    run.iter().map(|log| log.unwrap().bytes().to_vec()).collect()
                }
                DeliveryBody::Joined { fragments, .. } => vec![Body::concat(fragments).unwrap()],
            };
            for (bytes, slot) in logs.into_iter().zip(delivery.first_slot.0..) {
                let log = Delivered { slot, bytes, executed_here: delivery.executed_here };
                self.delivered.entry(partition).or_default().push(log);
                self.order.push(partition);
                self.replica.delivered(partition, Slot(slot));
            }
        }
    }

    /// Accepts logs that the replica has not taken yet.
    pub fn accept(&mut self, partition: PartitionId, logs: &[&[u8]]) {
        let mut writer = ChunkWriter::new(self.origin, partition, 64);
        logs.iter().for_each(|log| writer.push(log));
        self.intake.push_back(writer.seal());
    }

    pub fn submit(&mut self, partition: PartitionId, logs: &[&[u8]]) {
        self.accept(partition, logs);
        self.take_intake();
    }

    /// A log that is cut into fragments.
    pub fn submit_long(&mut self, partition: PartitionId, log: &[u8]) {
        let chunks = fragments(self.origin, partition, log, 512 << 10);
        chunks.for_each(|chunk| self.replica.submit(chunk));
    }

    pub fn take_intake(&mut self) {
        self.process.intake.drain(..).for_each(|chunk| self.replica.submit(chunk));
    }

    /// How many logs of the first partition callbacks were given.
    pub fn count(&self) -> usize {
        self.delivered.get(&P0).map_or(0, Vec::len)
    }

    /// How many warnings have `part` in them.
    pub fn warned(&self, part: &str) -> usize {
        let warns = |(severity, text): &&(Severity, String)| {
            *severity == Severity::Warning && text.contains(part)
        };
        self.notices.iter().filter(warns).count()
    }
}
