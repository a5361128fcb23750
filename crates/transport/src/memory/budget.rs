//! One memory budget for all shards of a process.
//!
//! The logs together get an eighth of the usable memory, and so do the queues. With several shards,
//! everything that they take must also fit into half of it, which leaves the rest to the host. Each
//! shard reads its share regularly, so shares shrink and grow as other shards start and stop.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use parking_lot::Mutex;

/// The logs may take this part of the usable memory, and the queues as much again.
pub const PART: u64 = 8;

/// What one shard asks for. The range of an explicit setting has only that value.
#[derive(Clone, Debug)]
pub struct Demand {
    /// The memory that the process may use.
    pub usable_bytes: u64,
    /// The limit for the Raft log in memory.
    pub log_bytes: RangeInclusive<u64>,
    /// The limit for each queue.
    pub queue_bytes: RangeInclusive<u64>,
    /// The number of queues.
    pub partitions: u64,
    /// What it takes whatever its limits are: stacks, buffers and partly filled slabs.
    pub overhead_bytes: u64,
}

/// What one shard may use at present.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Allowance {
    /// The limit for the Raft log in memory.
    pub log_bytes: u64,
    /// The limit for each queue.
    pub queue_bytes: u64,
    /// The number of shards in the process.
    pub shards: usize,
}

impl Allowance {
    /// The limit for the empty slabs of one pool, whether they are prefaulted or wait for reuse.
    pub fn idle_slab_bytes(&self) -> Option<usize> {
        (self.shards > 1).then_some(self.log_bytes as usize / 4)
    }
}

impl Demand {
    /// Its allowance if it is the only shard, which is the most that it ever gets.
    pub fn alone(&self) -> Allowance {
        self.within(self.usable_bytes / PART, self.usable_bytes / PART / self.partitions, 1)
    }

    fn within(&self, log_bytes: u64, queue_bytes: u64, shards: usize) -> Allowance {
        let clamp =
            |bytes: u64, range: &RangeInclusive<u64>| bytes.clamp(*range.start(), *range.end());
        let log_bytes = clamp(log_bytes, &self.log_bytes);
        Allowance { log_bytes, queue_bytes: clamp(queue_bytes, &self.queue_bytes), shards }
    }

    /// A log comes with up to half as much again in empty slabs.
    fn total(&self, log_bytes: u64, queue_bytes: u64) -> u64 {
        self.overhead_bytes + log_bytes + log_bytes / 2 + queue_bytes * self.partitions
    }
}

/// The shards that divide one budget.
#[derive(Debug)]
pub struct Budget(Mutex<Shards>);

#[derive(Debug)]
struct Shards {
    by_id: BTreeMap<u64, (Demand, Allowance)>,
    next_id: u64,
}

/// The budget of this process.
pub static PROCESS_BUDGET: Budget = Budget::new();

impl Budget {
    const fn new() -> Self {
        Self(Mutex::new(Shards { by_id: BTreeMap::new(), next_id: 0 }))
    }

    /// Adds a shard, which reduces the shares of the others.
    pub fn join(&'static self, demand: Demand) -> Share {
        let mut shards = self.0.lock();
        let id = shards.next_id;
        shards.next_id += 1;
        shards.by_id.insert(id, (demand, Allowance::default()));
        shards.divide();
        Share { budget: self, id, first: shards.by_id[&id].1 }
    }

    /// The most that all shards may take. Explicit settings and minimums can exceed the budget.
    pub fn total_bytes(&self) -> u64 {
        let shards = self.0.lock();
        shards.by_id.values().map(|(demand, it)| demand.total(it.log_bytes, it.queue_bytes)).sum()
    }
}

impl Shards {
    fn divide(&mut self) {
        let explicit =
            |range: &RangeInclusive<u64>| Some(*range.end()).filter(|it| it == range.start());
        let (mut fixed_bytes, mut logs, mut queues) = (0, 0, 0);
        for (demand, _) in self.by_id.values() {
            let (log, queue) = (explicit(&demand.log_bytes), explicit(&demand.queue_bytes));
            fixed_bytes += demand.total(log.unwrap_or(0), queue.unwrap_or(0));
            logs += u64::from(log.is_none());
            queues += u64::from(queue.is_none()) * demand.partitions;
        }
        let shards = self.by_id.len();
        for (demand, allowance) in self.by_id.values_mut() {
            // Two fifths each go to the logs and the queues, and one to the empty slabs.
            let left = (demand.usable_bytes / 2).saturating_sub(fixed_bytes);
            let part = (left / 5 * 2).min(demand.usable_bytes / PART);
            *allowance = match shards {
                1 => demand.alone(),
                _ => demand.within(part / logs.max(1), part / queues.max(1), shards),
            };
        }
    }
}

/// One shard's part of a budget. Dropping it releases it.
#[derive(Debug)]
pub struct Share {
    budget: &'static Budget,
    id: u64,
    first: Allowance,
}

impl Share {
    /// The present allowance, or the first one after the release.
    pub fn allowance(&self) -> Allowance {
        self.budget.0.lock().by_id.get(&self.id).map_or(self.first, |(_, allowance)| *allowance)
    }

    /// Returns it to the other shards. The handle of a shard may outlive its shutdown.
    pub fn release(&self) {
        let mut shards = self.budget.0.lock();
        shards.by_id.remove(&self.id);
        shards.divide();
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn demand(overhead_bytes: u64) -> Demand {
        let (log_bytes, queue_bytes) = (8..=1024, 1..=512);
        Demand { usable_bytes: 8000, log_bytes, queue_bytes, partitions: 2, overhead_bytes }
    }

    fn limits(share: &Share) -> (u64, u64) {
        (share.allowance().log_bytes, share.allowance().queue_bytes)
    }

    #[test]
    fn a_share_shrinks_when_others_join_and_grows_when_they_leave() {
        static BUDGET: Budget = Budget::new();
        let first = BUDGET.join(demand(10));
        assert_eq!(limits(&first), (1000, 500));
        let others = [(); 4].map(|()| BUDGET.join(demand(10)));
        assert_eq!([&first, &others[3]].map(limits), [(200, 100); 2]);
        others[0].release();
        assert_eq!(limits(&first), (250, 125));
        drop(others);
        assert_eq!(first.allowance(), demand(10).alone());
    }

    #[test]
    fn explicit_settings_and_overhead_reduce_only_the_defaults() {
        static BUDGET: Budget = Budget::new();
        let usual = BUDGET.join(demand(400));
        let set =
            BUDGET.join(Demand { log_bytes: 1600..=1600, queue_bytes: 150..=150, ..demand(400) });
        assert_eq!([&usual, &set].map(limits), [(200, 100), (1600, 150)]);
        assert_eq!(BUDGET.total_bytes(), 4000);
        let heavy = BUDGET.join(demand(9000));
        assert_eq!([&usual, &set].map(limits), [(8, 1), (1600, 150)]);
        drop((usual, set));
        assert_eq!(limits(&heavy), (1000, 500), "a single shard keeps its defaults");
    }
}
