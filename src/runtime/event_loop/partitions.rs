//! The event loop's end of one replica's partitions.

use std::num::NonZeroUsize;
use std::sync::Arc;

use crate::ids::{Level, PartitionId, Slot};
use crate::replica::output::{Gate, WorkItem};
use crate::replica::Replica;
use crate::runtime::host::RuntimeHost;
use crate::runtime::partition::{Intake, Partition, WakeChain};
use crate::sys::descriptors;

struct Entry {
    partition: Arc<Partition>,
    /// The last delivered slot that the replica knows about.
    delivered: Slot,
    /// The same for the host's own files.
    persisted: Slot,
    /// Set by a load, because the replica forgets the slots of files that it has rejected.
    repeats_persisted: bool,
    /// The items of this turn.
    staged: Vec<WorkItem>,
}

pub struct Partitions {
    /// In ascending order.
    entries: Vec<Entry>,
    gate: Gate,
    chain: Arc<WakeChain>,
    to_wake: Vec<Arc<Partition>>,
    cores: NonZeroUsize,
}

impl Partitions {
    pub fn new(partitions: Vec<Arc<Partition>>, chain: Arc<WakeChain>) -> Self {
        let entry = |partition| Entry {
            partition,
            delivered: Slot(0),
            persisted: Slot(0),
            repeats_persisted: false,
            staged: Vec::new(),
        };
        Self {
            entries: partitions.into_iter().map(entry).collect(),
            gate: Gate::Closed { leader: None },
            chain,
            to_wake: Vec::new(),
            cores: descriptors::cores(),
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Partition> {
        self.entries.iter().map(|entry| &*entry.partition)
    }

    fn entry(&mut self, id: PartitionId) -> &mut Entry {
        let index = self.entries.binary_search_by_key(&id, |entry| entry.partition.id());
        &mut self.entries[index.unwrap_or_else(|_| panic!("an output for unknown partition {id}"))]
    }

    pub fn set_gate(&mut self, gate: Gate, replica: &mut Replica) {
        self.gate = gate;
        for partition in self.iter() {
            partition.intake().set_gate(gate);
        }
        if matches!(gate, Gate::Closed { .. }) {
            self.surrender_logs(replica);
        }
    }

    pub fn set_level(&self, level: Level) {
        for partition in self.iter() {
            partition.intake().set_level(level);
        }
    }

    /// This process leads, and that has been announced.
    pub fn is_leading(&self) -> bool {
        matches!(self.gate, Gate::Open | Gate::Hold)
    }

    pub fn has_queued_logs(&self) -> bool {
        self.iter().any(|it| it.intake().is_filled())
    }

    pub fn has_wanted_logs(&self, replica: &Replica) -> bool {
        self.iter().any(|it| it.intake().can_take() && replica.wants(it.id()))
    }

    /// Gives the replica as many queued logs as it wants. They do not wait for their compression
    /// if a result of the host or a change of leadership could overtake them meanwhile.
    pub fn submit_logs(&self, replica: &mut Replica, precedes_result: bool) {
        let may_wait = self.gate == Gate::Open && !precedes_result;
        let take = if may_wait { Intake::take } else { Intake::take_now };
        for partition in self.iter() {
            while partition.intake().is_filled() && replica.wants(partition.id()) {
                let Some(chunk) = take(partition.intake()) else { break };
                replica.submit(chunk);
            }
        }
        if self.gate == Gate::Hold && !self.has_queued_logs() {
            replica.intakes_drained();
        }
    }

    /// Gives the replica all queued logs, which it reports as lost.
    pub fn surrender_logs(&self, replica: &mut Replica) {
        for partition in self.iter() {
            while let Some(chunk) = partition.intake().take_now() {
                replica.surrender(chunk);
            }
        }
    }

    pub fn release(&mut self, partition: PartitionId, bytes: usize) {
        self.entry(partition).partition.intake().release(bytes);
    }

    pub fn stage(&mut self, item: WorkItem) {
        self.entry(item.partition()).staged.push(item);
    }

    /// Passes the staged items to the apply workers.
    pub fn deliver(&mut self) {
        for Entry { partition, staged, .. } in &mut self.entries {
            if !staged.is_empty() && partition.apply_queue().push(staged) {
                self.to_wake.push(partition.clone());
            }
        }
        self.chain.wake(&mut self.to_wake, self.cores);
    }

    pub fn has_progress(&self) -> bool {
        self.entries.iter().any(|entry| entry.partition.delivered() > entry.delivered)
    }

    pub fn report_progress(&mut self, replica: &mut Replica) {
        for Entry { partition, delivered, .. } in &mut self.entries {
            let now = partition.delivered();
            if now > *delivered {
                *delivered = now;
                replica.delivered(partition.id(), now);
            }
        }
    }

    /// Tells the replica how far the host's own files reach. Returns whether that has changed.
    pub fn report_persisted(&mut self, host: &dyn RuntimeHost, replica: &mut Replica) -> bool {
        let mut has_changed = false;
        for Entry { partition, persisted, repeats_persisted, .. } in &mut self.entries {
            let now = host.persisted(partition.id());
            let is_repeated = std::mem::take(repeats_persisted) && now > Slot(0);
            if std::mem::replace(persisted, now) != now || is_repeated {
                replica.set_persisted(partition.id(), now);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::partition::{Buffers, GroupState};
    use crate::runtime::threads::failure::Failure;
    use crate::runtime::threads::wakeup::Wakeup;
    use crate::runtime::RuntimeConfig;
    use crate::transport::CompressionWorkers;
    use crate::types::link::Compression;
    use crate::types::payload::Origin;

    /// Whether the replica is given a log whose compression never ends.
    fn is_submitted(gate: Gate, precedes_result: bool) -> bool {
        let config = RuntimeConfig { disk: None, ..crate::runtime::tests::config("".as_ref()) };
        let (layout, poll) = (&config.groups[0], mio::Poll::new().unwrap());
        let mut replica = Replica::new(config.replica(layout), None).unwrap();
        let wakeup = Arc::new(Wakeup::new(poll.registry(), mio::Token(0)).unwrap());
        let group = GroupState::new(layout.id, wakeup.clone(), Failure::new(wakeup).into()).into();
        let buffers = Buffers::new(config.fragment_bytes, &Arc::default())
            .compressing(CompressionWorkers::new(Compression::Lz4).into(), &Arc::default());
        let (id, origin) = (PartitionId(0), Origin { process: config.me, run: config.run });
        let partition =
            Arc::new(Partition::new(id, origin, config.intake(), buffers.into(), Slot(0), group));
        let mut partitions = Partitions::new(vec![partition.clone()], Arc::default());
        partitions.set_gate(gate, &mut replica);
        partitions.set_level(Level::COMPRESSION);
        partition.submit(&[1; 100_000]).unwrap();
        partitions.submit_logs(&mut replica, precedes_result);
        !partitions.has_queued_logs()
    }

    #[test]
    fn neither_a_result_nor_an_announcement_overtakes_a_log_that_is_being_compressed() {
        assert!(!is_submitted(Gate::Open, false));
        assert!(is_submitted(Gate::Open, true));
        assert!(is_submitted(Gate::Queue, false));
    }
}
