//! The source of random faults for every long run: which fault comes next, which process it hits,
//! and when. A run lists its faults, and applies them through the protocol of its host.
//!
//! The seed fixes these choices, but not the scheduling of threads and packets.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::time::Duration;

use rand::distributions::uniform::SampleUniform;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};

pub struct Injector<F> {
    random: SmallRng,
    counts: BTreeMap<F, usize>,
}

impl<F: Copy + Ord + Debug> Injector<F> {
    pub fn new(seed: u64) -> Self {
        Self { random: SmallRng::seed_from_u64(seed), counts: BTreeMap::new() }
    }

    /// Picks the next fault, with a probability in proportion to its weight.
    pub fn pick(&mut self, faults: &[(F, usize)]) -> F {
        let lots = faults.iter().flat_map(|&(fault, weight)| std::iter::repeat_n(fault, weight));
        let fault = self.one_of(&lots.collect::<Vec<_>>());
        self.count(fault);
        fault
    }

    /// Picks all faults in a random order, for a run that must meet each even if it is short.
    pub fn each_once(&mut self, faults: &[F]) -> Vec<F> {
        for &fault in faults {
            self.count(fault);
        }
        self.shuffled(faults.to_vec())
    }

    pub fn between<T: SampleUniform + PartialOrd>(&mut self, range: RangeInclusive<T>) -> T {
        self.random.gen_range(range)
    }

    /// True in `times` out of `of` calls, on average.
    pub fn chance(&mut self, times: u32, of: u32) -> bool {
        self.random.gen_ratio(times, of)
    }

    #[track_caller]
    pub fn one_of<T: Copy>(&mut self, candidates: &[T]) -> T {
        *candidates.choose(&mut self.random).expect("there is a candidate")
    }

    pub fn shuffled<T>(&mut self, mut items: Vec<T>) -> Vec<T> {
        items.shuffle(&mut self.random);
        items
    }

    /// Lets the next step fall at a random point of the shard's elections, saves and loads.
    pub fn idle(&mut self, longest_ms: u64) {
        std::thread::sleep(Duration::from_millis(self.between(0..=longest_ms)));
    }

    /// How often each fault was picked.
    pub fn summary(&self) -> String {
        format!("{} faults {:?}", self.counts.values().sum::<usize>(), self.counts)
    }

    fn count(&mut self, fault: F) {
        *self.counts.entry(fault).or_default() += 1;
    }
}
