//! One replica, and what its process has seen of it.

use std::collections::{BTreeMap, VecDeque};

use mako_raft::ids::{PartitionId, ProcessId, Slot};
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::notifier::HostReport;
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
    pub origin: Origin,
    pub gate: Gate,
    /// Accepted, and not taken by the replica yet.
    pub intake: Vec<Chunk>,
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
    draft: Option<Manifest>,
}

impl Host {
    pub fn new(config: ReplicaConfig, recovered: Option<Recovered>) -> Self {
        let origin = Origin { process: config.me, run: config.run };
        Self {
            replica: Replica::new(config, recovered).unwrap(),
            origin,
            gate: Gate::Closed { leader: None },
            intake: Vec::new(),
            told: Vec::new(),
            notices: Vec::new(),
            writes: Vec::new(),
            worker: VecDeque::new(),
            delivered: BTreeMap::new(),
            order: Vec::new(),
            lost: 0,
            draft: None,
        }
    }

    /// One turn; the messages that it sends.
    pub fn turn(&mut self) -> Vec<(ProcessId, PeerMessage)> {
        let mut out = Outputs::default();
        self.replica.advance(&mut out);
        self.writes.append(&mut out.writes);
        for item in out.deliveries {
            match item {
                WorkItem::Lost { logs, .. } | WorkItem::Unknown { logs, .. } => self.lost += logs,
                WorkItem::Deliver(delivery) => self.worker.push_back(delivery),
                WorkItem::Save { .. } => {}
                WorkItem::Load { .. } | WorkItem::Digest { .. } => {
                    panic!("this host has no callbacks for that")
                }
            }
        }
        for event in out.events {
            match event {
                Event::Gate(gate) => self.pass(gate),
                Event::Leadership(change) => {
                    self.told.push(change);
                    if change == Leadership::Lost {
                        self.replica.host_reported(HostReport::SteppedDown);
                    }
                }
                Event::Notice(severity, text) => self.notices.push((severity, text)),
                Event::Snapshot(task) => self.save(task),
                Event::Fatal(reason) => panic!("{}: {reason}", self.origin.process),
                _ => {}
            }
        }
        out.messages
    }

    /// Saves an empty snapshot at once, which is enough to show that the host can save.
    fn save(&mut self, task: SnapshotTask) {
        let event = match task {
            SnapshotTask::Save(job, draft) => {
                let empty = |&partition| Part { partition, length: 0, checksum: 0 };
                let parts = draft.partitions.iter().map(empty).collect();
                self.draft = Some(Manifest { lineage: draft.lineage, start: draft.start, parts });
                SnapshotEvent::Returned(job)
            }
            SnapshotTask::Store(StoreTask::Commit(job)) => {
                SnapshotEvent::Stored(job, Box::new(self.draft.take().unwrap()))
            }
            _ => return,
        };
        self.replica.snapshot_event(event);
    }

    fn pass(&mut self, gate: Gate) {
        self.gate = gate;
        if matches!(gate, Gate::Closed { .. }) {
            self.intake.drain(..).for_each(|chunk| self.replica.surrender(chunk));
        }
    }

    /// What was to be written is on disk.
    pub fn persist(&mut self) {
        if let Some(last) = self.writes.drain(..).last() {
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
        self.intake.push(writer.seal());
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
        self.intake.drain(..).for_each(|chunk| self.replica.submit(chunk));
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
