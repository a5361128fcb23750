//! The tests that need the emulated network. Its links start without delay or loss.
//!
//! The tests print the times that they measure. Their bounds are wide enough for a busy machine,
//! and only rule out waiting for one of the library's long timeouts.

use super::snapshots::Case;
use crate::network::Network;
use crate::shard::Shard;

mod backups;
mod faults;
mod large_packets;
mod lineages;
mod long_links;
mod machines;
pub mod slow_scan;

pub fn all() -> impl Iterator<Item = &'static Case> {
    [
        backups::CASES,
        faults::CASES,
        large_packets::CASES,
        lineages::CASES,
        long_links::CASES,
        machines::CASES,
        slow_scan::CASES,
    ]
    .into_iter()
    .flatten()
}

fn network() -> Network {
    Network::start()
}

/// Watches a leader from before a fault until after it.
struct LeaderWatch {
    leader: usize,
    step_downs: u64,
    lost: u64,
}

impl LeaderWatch {
    fn begin(shard: &Shard) -> Self {
        let leader = shard.leader();
        shard[leader].tell("reset_gap=1");
        Self { leader, step_downs: shard[leader].get("step_downs"), lost: shard.total("lost") }
    }

    /// Checks that the leader's host never had to step down, and that no accepted log was lost.
    /// Returns the longest time without a commit, in milliseconds.
    #[track_caller]
    fn end(self, shard: &Shard) -> u64 {
        let leader = &shard[self.leader];
        let gap = leader.get("longest_gap_ms");
        let step_downs = leader.get("step_downs") - self.step_downs;
        let lost = shard.total("lost") - self.lost;
        shard.say(&format!("longest gap {gap} ms, {step_downs} step-downs, {lost} logs lost"));
        assert_eq!(step_downs, 0, "{} was deposed", leader.name());
        assert_eq!(lost, 0, "accepted logs were lost");
        gap
    }
}
