//! One round of a campaign: the steps with a random target or length that the faults are made of.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::audit::now_us;
use super::links::{self, Link};
use super::shard::LoadedShard;
use crate::harness::injector::Injector;
use crate::network::Verdict;

pub struct Round<'a> {
    pub shard: &'a mut LoadedShard,
    pub injector: Injector<&'static str>,
    leader: usize,
    failover_began_us: Option<i64>,
}

impl<'a> Round<'a> {
    pub fn begin(shard: &'a mut LoadedShard, mut injector: Injector<&'static str>) -> Self {
        shard.await_leader();
        shard.load_for(Duration::from_millis(injector.between(100..=500)));
        // Leadership may have moved to the preferred leader meanwhile.
        let leader = shard.await_leader();
        Self { shard, injector, leader, failover_began_us: None }
    }

    /// Heals the links. Returns when the fault removed the leader, if it did.
    pub fn end(self) -> Option<i64> {
        self.shard.end_fault();
        self.failover_began_us
    }

    /// The leader at the start of the round.
    pub fn leader(&self) -> usize {
        self.leader
    }

    /// Starts the clock that the next election callback stops, and returns the leader.
    pub fn begin_failover(&mut self) -> usize {
        self.failover_began_us = Some(now_us());
        self.leader
    }

    pub fn await_next_leader(&mut self) {
        self.shard.await_leader_among(&self.followers());
    }

    pub fn followers(&self) -> Vec<usize> {
        self.shard.others(self.leader)
    }

    pub fn follower(&mut self) -> usize {
        self.injector.one_of(&self.followers())
    }

    pub fn all_links(&self) -> Vec<Link> {
        links::all(self.shard.setup().voters).collect()
    }

    pub fn links_of(&self, i: usize) -> Vec<Link> {
        links::all(self.shard.setup().voters).filter(|link| link.contains(&i)).collect()
    }

    pub fn duration(&mut self, ms: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.injector.between(ms))
    }

    pub fn load(&mut self, ms: RangeInclusive<u64>) {
        let duration = self.duration(ms);
        self.shard.load_for(duration);
    }

    pub fn freeze(&mut self, victims: &[usize], ms: RangeInclusive<u64>) {
        for &victim in victims {
            self.shard.set_frozen(victim, true);
        }
        self.load(ms);
        for &victim in victims {
            self.shard.set_frozen(victim, false);
        }
    }

    /// All links get the same rate.
    pub fn lose_packets(&mut self, links: &[Link], per_mille: RangeInclusive<u64>) {
        let per_mille = self.injector.between(per_mille);
        self.shard.links().filter(links, Verdict::Lose { per_mille });
    }

    /// Each link gets its own delay.
    pub fn delay(&mut self, links: &[Link], ms: RangeInclusive<u64>) {
        for &link in links {
            let delay = self.duration(ms.clone());
            self.shard.links().proxy().delay(link, delay);
        }
    }
}
