//! Whether a count is too high for its ceiling, given the number of seeds.

use std::fmt;

/// The chance that a rate fails although its true value is at the ceiling. A soak judges
/// thousands of rates, most of them far below their ceilings.
const SIGNIFICANCE: f64 = 1e-5;

#[derive(Clone, Copy, Debug, Default)]
pub struct Rate {
    count: u64,
    seeds: u64,
    /// The sum of the seeds' ceilings, in percent.
    ceilings: u64,
}

impl Rate {
    pub fn add(&mut self, is_counted: bool, ceiling_percent: u64) {
        self.count += u64::from(is_counted);
        self.seeds += 1;
        self.ceilings += ceiling_percent.min(100);
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    /// A one-sided binomial test. If the seeds' ceilings differ, using their mean overestimates
    /// the tail, so the test stays on the safe side.
    pub fn exceeds_ceiling(&self) -> bool {
        100 * self.count > self.ceilings && self.tail() < SIGNIFICANCE
    }

    /// The chance of at least this count. Logarithms avoid an underflow in long campaigns.
    fn tail(&self) -> f64 {
        let seeds = self.seeds as f64;
        let chance = self.ceilings as f64 / 100.0 / seeds;
        let mut log_term = seeds * (1.0 - chance).ln();
        let mut tail = 0.0;
        for count in 1..=self.seeds {
            let ways = (self.seeds - count + 1) as f64 / count as f64;
            log_term += (ways * chance / (1.0 - chance)).ln();
            if count >= self.count {
                tail += log_term.exp();
            }
        }
        tail
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { count, seeds, ceilings } = *self;
        let percent = 100.0 * count as f64 / seeds.max(1) as f64;
        write!(f, "{count} of {seeds} ({percent:.1} %, ceiling {} %)", ceilings / seeds.max(1))
    }
}
