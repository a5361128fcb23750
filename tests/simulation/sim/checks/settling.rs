//! How long the shards took to settle.
//!
//! The timeout of a single seed has to allow for the worst case, so it would not notice if every
//! recovery became ten times slower. A campaign therefore bounds the distribution too.

use crate::sim::table::Listed;

/// A time in milliseconds, and the percentage of seeds that may take longer.
pub type Bound = (u64, u64);

table! {
    pub enum Phase -> [Bound; 3] {
        /// From the start of lasting faults, or a change of leader under them, to the start of the
        /// first window in which the core serves.
        Core "core" => [(2_000, 20), (10_000, 10), (45_000, 2)],
        /// From a loss that the status has allowed to the next acknowledgement in every shard.
        Failover "failover" => [(1_000, 30), (2_000, 10), (3_000, 3)],
        /// From the end of the faults to the end of the upgrades and changes of members, if any.
        Procedures "procedures" => [(5_000, 25), (15_000, 10), (30_000, 3)],
        /// From then until every shard serves with all its members.
        Recovery "recovery" => [(2_000, 15), (10_000, 5), (30_000, 1)],
        /// From the recovery of the last replica until the status has no false alarm.
        Alarms "alarms" => [(1_000, 25), (5_000, 15), (15_000, 3)],
    }
}

/// The longest time of each phase in one run, in milliseconds. Keeping one time for each seed makes
/// the samples of a campaign independent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SettlingTimes([Option<u64>; Phase::ALL.len()]);

impl SettlingTimes {
    pub fn record(&mut self, phase: Phase, ms: u64) {
        self.0[phase.index()] = self.of(phase).max(Some(ms));
    }

    pub fn of(&self, phase: Phase) -> Option<u64> {
        self.0[phase.index()]
    }

    pub fn iter(&self) -> impl Iterator<Item = (Phase, u64)> + '_ {
        Phase::ALL.iter().filter_map(|&phase| Some((phase, self.of(phase)?)))
    }
}
