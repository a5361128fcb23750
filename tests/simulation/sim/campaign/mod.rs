//! Judges many seeds together: how often they used each exemption, and how long they took to settle.
//!
//! - `record.rs`: what is kept of one seed
//! - `rate.rs`: the statistical test

mod rate;
mod record;

use std::fmt;

use super::checks::exemptions::{Exemption, OTHER_SEEDS};
use super::checks::settling::Phase;
use super::faults::Fault;
use super::plan::{Choice, Feature};
use super::table::Listed;
pub use rate::Rate;
pub use record::{Record, Verdict};

/// The ceilings were measured on the profiles. `--with` and `--without` can select the hardest
/// seeds of a group, so their ceilings are this many times as high.
const TUNED_FACTOR: u64 = 3;

struct Seed {
    record: Record,
    drawn: Choice,
}

impl Seed {
    fn is_in(&self, group: &str) -> bool {
        group.split_whitespace().all(|word| match word.strip_prefix('!') {
            Some(name) => !self.has(name),
            None => self.has(word),
        })
    }

    fn has(&self, name: &str) -> bool {
        match Feature::named(name) {
            Some(feature) => self.drawn.features.has(feature),
            None => self.drawn.faults.has(Fault::named(name).expect("a feature or a fault")),
        }
    }

    fn ceiling(&self, percent: u64) -> u64 {
        let request = self.record.request;
        let is_tuned = [request.with, request.without] != [Choice::default(); 2];
        percent * if is_tuned { TUNED_FACTOR } else { 1 }
    }
}

/// One rate of the report.
struct Line {
    label: String,
    rate: Rate,
    /// The command for a seed that was counted.
    example: Option<String>,
}

impl Line {
    fn new(label: String, seeds: &[&Seed], percent: u64, counts: impl Fn(&Record) -> bool) -> Self {
        let mut rate = Rate::default();
        for seed in seeds {
            rate.add(counts(&seed.record), seed.ceiling(percent));
        }
        let example = seeds.iter().find(|it| counts(&it.record));
        Self { label, rate, example: example.map(|it| it.record.request.command()) }
    }
}

#[derive(Default)]
pub struct Campaign {
    seeds: Vec<Seed>,
}

impl Campaign {
    pub fn add(&mut self, record: Record) {
        let (features, faults) = record.request.draw();
        self.seeds.push(Seed { record, drawn: Choice { features, faults } });
    }

    /// No seed has failed, and no rate exceeds its ceiling.
    pub fn has_passed(&self) -> bool {
        self.count(Verdict::Failed) == 0 && self.excesses().is_empty()
    }

    fn count(&self, verdict: Verdict) -> usize {
        self.seeds.iter().filter(|it| it.record.verdict == verdict).count()
    }

    fn excesses(&self) -> Vec<Line> {
        let exemptions = Exemption::ALL.iter().flat_map(|&it| self.exemption_rates(it));
        let times = Phase::ALL.iter().flat_map(|&it| self.settling_rates(it));
        exemptions.chain(times).filter(|it| it.rate.exceeds_ceiling()).collect()
    }

    /// Each group is judged alone, so it does not matter how often a profile draws it.
    fn exemption_rates(&self, exemption: Exemption) -> Vec<Line> {
        let mut remaining: Vec<&Seed> = self.seeds.iter().collect();
        let mut lines = Vec::new();
        for &(group, percent) in exemption.row().groups.iter().chain([&OTHER_SEEDS]) {
            let members: Vec<&Seed>;
            (members, remaining) = remaining.into_iter().partition(|it| it.is_in(group));
            let group = if group.is_empty() { "other seeds" } else { group };
            let label = format!("{} [{group}]", exemption.name());
            lines.push(Line::new(label, &members, percent, |it| it.exemptions.has(exemption)));
        }
        lines
    }

    /// The seeds that went through the phase, with the slowest first.
    fn by_time(&self, phase: Phase) -> Vec<&Seed> {
        let mut seeds: Vec<&Seed> =
            self.seeds.iter().filter(|it| it.record.settling.of(phase).is_some()).collect();
        seeds.sort_by_key(|it| std::cmp::Reverse(it.record.settling.of(phase)));
        seeds
    }

    fn settling_rates(&self, phase: Phase) -> [Line; 3] {
        let seeds = self.by_time(phase);
        phase.row().map(|(ms, percent)| {
            let label = format!("{} over {ms} ms", phase.name());
            Line::new(label, &seeds, percent, |it| it.settling.of(phase) > Some(ms))
        })
    }

    fn write_times(&self, f: &mut fmt::Formatter<'_>, phase: Phase) -> fmt::Result {
        let seeds = self.by_time(phase);
        let Some(slowest) = seeds.first() else { return Ok(()) };
        let [median, p90, longest] = [seeds.len() / 2, seeds.len() / 10, 0]
            .map(|rank| seeds[rank].record.settling.of(phase).unwrap_or(0));
        writeln!(
            f,
            "settling time, {}: median {median} ms, 90 % within {p90} ms, longest {longest} ms (seed {})",
            phase.name(),
            slowest.record.request.seed,
        )?;
        for Line { label, rate, .. } in self.settling_rates(phase) {
            writeln!(f, "  {label}: {rate}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Campaign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for &exemption in Exemption::ALL {
            for Line { label, rate, .. } in self.exemption_rates(exemption) {
                if rate.count() > 0 {
                    writeln!(f, "exemption {label}: {rate}")?;
                }
            }
        }
        for &phase in Phase::ALL {
            self.write_times(f, phase)?;
        }
        let excesses = self.excesses();
        for Line { label, rate, example } in &excesses {
            let example = example.as_deref().unwrap_or_default();
            writeln!(f, "CEILING EXCEEDED: {label}: {rate}, for example {example}")?;
        }
        write!(f, "{} seeds", self.seeds.len())?;
        for &verdict in Verdict::ALL {
            write!(f, ", {} {}", self.count(verdict), verdict.name())?;
        }
        write!(f, "; ceilings exceeded: {}", excesses.len())
    }
}
