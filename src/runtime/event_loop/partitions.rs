//! The event loop's end of one replica's partitions.

use std::num::NonZeroUsize;
use std::sync::Arc;

use crate::ids::{PartitionId, Slot};
use crate::replica::output::{Gate, WorkItem};
use crate::replica::{Allowance, Replica};
use crate::runtime::host::RuntimeHost;
use crate::runtime::partition::{Partition, WakeChain};
use crate::sys::descriptors;
use crate::types::snapshot::{Job, SnapshotEvent};

struct Entry {
    partition: Arc<Partition>,
    /// The last delivered slot that the replica knows about.
    delivered: Slot,
    /// The same for the host's own files, and whether the host had only claimed that at its start.
    persisted: (Slot, bool),
    /// Set by a load, because the replica forgets the slots of files that it has rejected.
    repeats_persisted: bool,
    /// The items of this turn.
    staged: Vec<WorkItem>,
    is_busy: bool,
}

pub struct Partitions {
    /// In ascending order.
    entries: Vec<Entry>,
    /// The positions of those whose apply worker has items, so that the others cost a turn nothing.
    busy: Vec<usize>,
    chain: Arc<WakeChain>,
    to_wake: Vec<Arc<Partition>>,
    cores: NonZeroUsize,
    /// The suspension that has not been answered yet.
    suspension: Option<Job>,
}

impl Partitions {
    pub fn new(partitions: Vec<Arc<Partition>>, chain: Arc<WakeChain>) -> Self {
        let entry = |partition| Entry {
            partition,
            delivered: Slot(0),
            persisted: (Slot(0), false),
            repeats_persisted: false,
            staged: Vec::new(),
            is_busy: false,
        };
        Self {
            entries: partitions.into_iter().map(entry).collect(),
            busy: Vec::new(),
            chain,
            to_wake: Vec::new(),
            cores: descriptors::cores(),
            suspension: None,
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Partition> {
        self.entries.iter().map(|entry| &*entry.partition)
    }

    pub fn count(&self) -> usize {
        self.entries.len()
    }

    pub fn at(&self, index: usize) -> &Partition {
        &self.entries[index].partition
    }

    fn position(&self, id: PartitionId) -> usize {
        let index = self.entries.binary_search_by_key(&id, |entry| entry.partition.id());
        index.unwrap_or_else(|_| panic!("an output for unknown partition {id}"))
    }

    pub fn set_gate(&self, gate: Gate) {
        for partition in self.iter() {
            partition.intake().set_gate(gate);
        }
    }

    pub fn set_allowance(&self, partition: PartitionId, allowance: Allowance) {
        self.at(self.position(partition)).intake().set_allowance(allowance);
    }

    pub fn has_queued_logs(&self) -> bool {
        self.iter().any(|it| it.intake().is_filled())
    }

    pub fn has_wanted_logs(&self, replica: &Replica) -> bool {
        self.iter().any(|it| it.intake().can_take() && replica.wants(it.id()))
    }

    pub fn release(&self, partition: PartitionId, bytes: usize) {
        self.at(self.position(partition)).intake().release(bytes);
    }

    pub fn stage(&mut self, item: WorkItem) {
        let position = self.position(item.partition());
        let entry = &mut self.entries[position];
        entry.staged.push(item);
        if !std::mem::replace(&mut entry.is_busy, true) {
            self.busy.push(position);
        }
    }

    /// Passes the staged items to the apply workers.
    pub fn deliver(&mut self) {
        for &position in &self.busy {
            let Entry { partition, staged, .. } = &mut self.entries[position];
            if !staged.is_empty() && partition.apply_queue().push(staged) {
                self.to_wake.push(partition.clone());
            }
        }
        self.chain.wake(&mut self.to_wake, self.cores);
    }

    /// Suspends the apply workers for this job, or resumes them.
    pub fn set_suspension(&mut self, job: Option<Job>) {
        self.suspension = job;
        for partition in self.iter() {
            partition.apply_queue().set_suspended(job.is_some());
        }
    }

    /// The answer to a suspension, once it is complete. The next tick asks again.
    pub fn take_suspension(&mut self) -> Option<SnapshotEvent> {
        let is_at_rest = |entry: &Entry| entry.partition.apply_queue().is_at_rest();
        self.suspension
            .take_if(|_| self.entries.iter().all(is_at_rest))
            .map(SnapshotEvent::Suspended)
    }

    pub fn discard_logs(&mut self) {
        for Entry { partition, staged, .. } in &mut self.entries {
            staged.retain(|item| !matches!(item, WorkItem::Deliver(_)));
            partition.apply_queue().discard_logs();
        }
    }

    pub fn has_progress(&self) -> bool {
        let mut busy = self.busy.iter().map(|&position| &self.entries[position]);
        busy.any(|entry| entry.partition.delivered() > entry.delivered)
    }

    pub fn report_progress(&mut self, replica: &mut Replica) {
        self.busy.retain(|&position| {
            let Entry { partition, delivered, staged, is_busy, .. } = &mut self.entries[position];
            // The slot is final if the worker was idle before it is read.
            *is_busy = !staged.is_empty() || !partition.apply_queue().is_idle();
            let now = partition.delivered();
            if now > *delivered {
                *delivered = now;
                replica.delivered(partition.id(), now);
            }
            *is_busy
        });
    }

    /// Tells the replica how far the host's own files reach. Returns whether that has changed.
    pub fn report_persisted(&mut self, host: &dyn RuntimeHost, replica: &mut Replica) -> bool {
        let mut has_changed = false;
        for Entry { partition, persisted, repeats_persisted, .. } in &mut self.entries {
            let (is_claim, now) =
                (host.is_only_claimed(partition.id()), host.persisted(partition.id()));
            let state = (now, is_claim && now > Slot(0));
            let is_repeated = std::mem::take(repeats_persisted) && now > Slot(0);
            if std::mem::replace(persisted, state) != state || is_repeated {
                if !is_claim {
                    replica.set_persisted(partition.id(), now);
                }
                has_changed = true;
            }
        }
        has_changed
    }

    /// The host has loaded a snapshot with these last slots. Other partitions have no log in it.
    pub fn continue_after(&mut self, slots: &[(PartitionId, Slot)]) {
        for Entry { partition, delivered, repeats_persisted, .. } in &mut self.entries {
            *repeats_persisted = true;
            let slot = slots.iter().find(|(id, _)| *id == partition.id());
            *delivered = slot.map_or(Slot(0), |&(_, slot)| slot);
            partition.apply_queue().continue_after(*delivered);
        }
    }
}
