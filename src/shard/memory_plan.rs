//! What a shard asks of the memory budget of its process, and what it logs about that at its start.

use crate::config::settings::{Settings, LOG_MEMORY_BYTES, QUEUE_BYTES};
use crate::memory::budget::{Allowance, Demand, Share, PART, PROCESS_BUDGET};
use crate::runtime::threads::roster::host_stack_bytes;
use crate::sys::limits;

use super::usable_memory::{counts_untouched_pages, UsableMemory};

/// Below these a shard hardly moves, however little memory there is.
const LOG_BYTES_MIN: u64 = 8 << 20;
const QUEUE_BYTES_MIN: u64 = 1 << 20;

/// The limits are those of a shard that is alone in its process.
pub(super) struct MemoryPlan {
    /// `raft.log_memory_bytes`.
    pub log_bytes: u64,
    /// `raft.queue_bytes`, for each partition.
    pub queue_bytes: u64,
    demand: Demand,
    partitions: u64,
    usable: Option<UsableMemory>,
    log_is_set: bool,
    queue_is_set: bool,
}

fn mib(bytes: u64) -> u64 {
    bytes >> 20
}

/// An estimate of what a shard takes beside its log and its queues.
fn overhead_bytes(settings: &Settings, partitions: u64, counts_stacks: bool) -> u64 {
    const MIB: u64 = 1 << 20;
    // Partly filled slabs, and the buffers of the connections and the disk.
    let buffers = 16 * settings.fragment_bytes + partitions * MIB / 2 + 4 * MIB;
    // A thread for each partition and one more call the host. About six others have small stacks.
    let stacks =
        (partitions + 1) * (host_stack_bytes(limits::stack_bytes()) as u64).min(1 << 40) + 12 * MIB;
    buffers + if counts_stacks { stacks } else { 0 }
}

impl MemoryPlan {
    /// For a process with so many partitions that may use `usable`.
    pub fn new(settings: &Settings, partitions: usize, usable: Option<UsableMemory>) -> Self {
        let partitions = partitions.max(1) as u64;
        let range = |set: Option<u64>, least, most| set.unwrap_or(least)..=set.unwrap_or(most);
        let log_bytes_min = LOG_BYTES_MIN.max(settings.fragment_bytes);
        let demand = Demand {
            usable_bytes: usable.map_or(u64::MAX, |usable| usable.bytes),
            log_bytes: range(settings.log_memory_bytes, log_bytes_min, LOG_MEMORY_BYTES),
            queue_bytes: range(settings.queue_bytes, QUEUE_BYTES_MIN, QUEUE_BYTES),
            partitions,
            overhead_bytes: overhead_bytes(
                settings,
                partitions,
                usable.is_some_and(counts_untouched_pages),
            ),
        };
        let Allowance { log_bytes, queue_bytes, .. } = demand.alone();
        Self {
            log_bytes,
            queue_bytes,
            demand,
            partitions,
            usable,
            log_is_set: settings.log_memory_bytes.is_some(),
            queue_is_set: settings.queue_bytes.is_some(),
        }
    }

    /// Takes a share of the process's budget, and logs its size.
    pub fn join(&self) -> Share {
        let share = PROCESS_BUDGET.join(self.demand.clone());
        let Allowance { log_bytes, queue_bytes, shards } = share.allowance();
        if shards == 1 {
            log::info!("{}", self.line());
        } else {
            log::info!(
                "log in memory: at most {} MiB; accepted and not committed: at most {} MiB for each of \
                 {} partitions; {shards} shards share the memory of this process",
                mib(log_bytes),
                mib(queue_bytes),
                self.partitions
            );
        }
        if let Some(warning) = self.warning().or_else(|| self.crowding_warning(shards)) {
            log::warn!("{warning}");
        }
        share
    }

    fn crowding_warning(&self, shards: usize) -> Option<String> {
        let UsableMemory { bytes: usable, source } = self.usable?;
        let total = PROCESS_BUDGET.total_bytes();
        (shards > 1 && total > usable - usable / 4).then(|| {
            format!(
                "the {shards} shards of this process may need {} MiB, but it is limited to {} MiB \
                 ({source}); raise that limit, or run fewer shards in it",
                mib(total),
                mib(usable)
            )
        })
    }

    /// What the start says.
    fn line(&self) -> String {
        let why = match self.usable {
            _ if self.log_is_set => " (raft.log_memory_bytes)".to_owned(),
            Some(UsableMemory { bytes, source }) if self.log_bytes == bytes / PART => {
                format!(
                    ", an eighth of the {} MiB that this process may use ({source})",
                    mib(bytes)
                )
            }
            _ => String::new(),
        };
        let queue_why = if self.queue_is_set { " (raft.queue_bytes)" } else { "" };
        format!(
            "log in memory: at most {} MiB{why}; accepted and not committed: at most {} MiB for each of {} partitions{queue_why}",
            mib(self.log_bytes),
            mib(self.queue_bytes),
            self.partitions,
        )
    }

    /// Where what is set leaves next to nothing for the host.
    fn warning(&self) -> Option<String> {
        let UsableMemory { bytes: usable, source } = self.usable?;
        let allowed =
            self.log_bytes.saturating_add(self.queue_bytes.saturating_mul(self.partitions));
        let too_much = (self.log_is_set || self.queue_is_set) && allowed > usable - usable / 4;
        too_much.then(|| {
            format!(
                "raft.log_memory_bytes ({} MiB) and raft.queue_bytes ({} MiB for each of {} \
                 partitions) may need {} MiB, but this process is limited to {} MiB ({source}): \
                 the system may kill it; lower these settings or remove them",
                mib(self.log_bytes),
                mib(self.queue_bytes),
                self.partitions,
                mib(allowed),
                mib(usable),
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(settings: &Settings, usable_mib: u64) -> MemoryPlan {
        let usable = UsableMemory { bytes: usable_mib << 20, source: "its cgroup's limit" };
        MemoryPlan::new(settings, 6, Some(usable))
    }

    #[test]
    fn a_small_process_gives_an_eighth_to_the_log_and_one_to_the_queues() {
        let plan = plan(&Settings::default(), 500);
        assert_eq!((plan.log_bytes, plan.queue_bytes), (500 << 17, (500 << 17) / 6));
        assert_eq!(
            plan.line(),
            "log in memory: at most 62 MiB, an eighth of the 500 MiB that this process may use (its cgroup's limit); accepted \
             and not committed: at most 10 MiB for each of 6 partitions"
        );
        assert_eq!(plan.warning(), None);
    }

    #[test]
    fn a_large_process_has_the_usual_sizes_and_a_tiny_one_enough_to_move() {
        let sizes = |usable_mib| {
            let plan = plan(&Settings::default(), usable_mib);
            (mib(plan.log_bytes), mib(plan.queue_bytes))
        };
        assert_eq!((sizes(24 << 10), sizes(8 << 10), sizes(10)), ((1024, 64), (1024, 64), (8, 1)));
        let unknown = MemoryPlan::new(&Settings::default(), 0, None);
        assert_eq!((unknown.log_bytes, unknown.queue_bytes), (LOG_MEMORY_BYTES, QUEUE_BYTES));
        assert!(
            unknown.line().starts_with("log in memory: at most 1024 MiB; "),
            "{}",
            unknown.line()
        );
    }

    #[test]
    fn what_is_set_is_taken_and_warned_about_where_it_can_not_fit() {
        let set = Settings {
            log_memory_bytes: Some(1 << 30),
            queue_bytes: Some(1 << 20),
            ..Settings::default()
        };
        let small = plan(&set, 500);
        assert_eq!((small.log_bytes, small.queue_bytes), (1 << 30, 1 << 20));
        assert!(
            small.line().starts_with("log in memory: at most 1024 MiB (raft.log_memory_bytes); "),
            "{}",
            small.line()
        );
        let warning = small.warning().expect("it is more than there is");
        assert!(
            warning.contains(
                "may need 1030 MiB, but this process is limited to 500 MiB (its cgroup's limit)"
            ),
            "{warning}"
        );
        assert_eq!(plan(&set, 4096).warning(), None);
    }
}
