//! Prepares each run of a cell, and shares baselines between cells.

use std::fs;
use std::path::Path;

use crate::scratch::Scratch;

use super::baseline;
use super::cells::{Cell, Load, Ratio, Reference};
use super::files;
use super::metric::{Metric, Run};
use super::network::Links;
use super::options::WanOptions;
use super::recorder::Recorder;
use super::scenario::{self, Parameters};
use super::shard::{Shard, PROCESSES};

const LOG_LINES_AFTER_FAILURE: usize = 6;

struct Baseline {
    reference: Reference,
    links: Links,
    round: usize,
    run: Run,
}

pub struct Runner<'a> {
    options: &'a WanOptions,
    directory: &'a Path,
    round: usize,
    baselines: Vec<Baseline>,
}

impl<'a> Runner<'a> {
    pub fn new(options: &'a WanOptions, directory: &'a Path) -> Self {
        Self { options, directory, round: 0, baselines: Vec::new() }
    }

    pub fn start_round(&mut self) {
        self.round += 1;
    }

    pub fn run(&mut self, cell: &Cell) -> Result<Run, String> {
        let reference = cell.reference(self.options.rate.is_some());
        let baseline =
            reference.map(|reference| self.baseline_rate(reference, cell)).transpose()?;
        let mut run = self.measure(cell, baseline)?;
        if let Some(Ratio { metric, figure, against }) = cell.ratio {
            let other = self.baseline(Reference::Cell(against), cell)?;
            run.set(metric, run.ratio(figure, &other));
        }
        if run.problems().is_empty() {
            self.remember(Reference::Cell(cell.name), cell.links, &run);
        }
        Ok(run)
    }

    /// For two builds. Only a baseline that sets the rate is measured, and only for the first run.
    pub fn run_at_same_rate(
        &mut self,
        cell: &Cell,
        baseline: &mut Option<f64>,
    ) -> Result<Run, String> {
        if let (Load::Share { .. }, Some(reference), None) =
            (cell.load, cell.reference(false), *baseline)
        {
            *baseline = Some(self.baseline_rate(reference, cell)?);
        }
        self.measure(cell, *baseline)
    }

    fn baseline_rate(&mut self, reference: Reference, cell: &Cell) -> Result<f64, String> {
        Ok(self.baseline(reference, cell)?.get(Metric::Throughput))
    }

    /// A baseline for a comparison is measured in every round. One that only sets the rate is measured once.
    fn baseline(&mut self, reference: Reference, cell: &Cell) -> Result<Run, String> {
        let known = self.baselines.iter().find(|known| {
            (known.reference, known.links) == (reference, cell.links)
                && (known.round == self.round || matches!(cell.load, Load::Share { .. }))
        });
        if let Some(known) = known {
            return Ok(known.run.clone());
        }
        let WanOptions { programs, seconds, .. } = self.options;
        let run = match reference {
            Reference::Iperf => {
                let rate = baseline::link_rate(programs, self.directory, cell.links, *seconds)?;
                let mut run = Run::default();
                run.set(Metric::Throughput, rate);
                run
            }
            Reference::Cell(name) => {
                let run = self.measure(Cell::named(name), None).unwrap_or_else(Run::failed);
                if let Some(problem) = run.problems().first() {
                    return Err(format!("in the baseline {name}, {problem}"));
                }
                run
            }
        };
        self.remember(reference, cell.links, &run);
        Ok(run)
    }

    fn remember(&mut self, reference: Reference, links: Links, run: &Run) {
        self.baselines.push(Baseline { reference, links, round: self.round, run: run.clone() });
    }

    fn keep(&self, cell: &Cell, file: &str, text: &str) -> Result<(), String> {
        let Some(keep) = &self.options.keep else { return Ok(()) };
        files::save(&keep.join(format!("{}.{}/{file}", cell.name, self.round)), text)
    }

    fn measure(&self, cell: &Cell, baseline: Option<f64>) -> Result<Run, String> {
        let options = self.options;
        let parameters = Parameters {
            seconds: options.seconds.into(),
            rate: offered_rate(cell.load, options.rate, baseline),
            outstanding_mb: options.outstanding_mb.unwrap_or(cell.outstanding_mb),
            baseline,
        };
        let mut setup = cell.setup;
        if setup.snapshot_mb > 0 {
            setup.snapshot_mb = options.snapshot_mb.unwrap_or(setup.snapshot_mb);
        }
        let scratch = Scratch::new(Some(self.directory))?;
        if setup.durable {
            // The file system may still be freeing the gigabytes of the previous run.
            let synced = fs::File::open(scratch.path()).and_then(|directory| directory.sync_all());
            synced.map_err(|error| format!("{}: {error}", scratch.path().display()))?;
        }
        let result =
            Shard::start(&options.programs, scratch.path(), cell.links, setup).and_then(|shard| {
                let mut recorder = Recorder::new(shard, options.timeline)?;
                let result = scenario::run(cell, parameters, &mut recorder);
                self.keep(cell, "timeline.txt", &recorder.into_timeline())?;
                result
            });
        for name in PROCESSES {
            let Ok(log) = fs::read_to_string(scratch.path().join(format!("{name}.log"))) else {
                continue;
            };
            if !result.as_ref().is_ok_and(|run| run.problems().is_empty()) {
                let earlier = log.lines().count().saturating_sub(LOG_LINES_AFTER_FAILURE);
                for line in log.lines().skip(earlier) {
                    eprintln!("{name}: {line}");
                }
            }
            self.keep(cell, &format!("{name}.log"), &log)?;
        }
        result
    }
}

/// In MB/s, or `None` for a saturating load.
fn offered_rate(load: Load, given: Option<u32>, baseline: Option<f64>) -> Option<f64> {
    match (load, given) {
        (Load::Saturated, _) => None,
        (_, Some(rate)) => Some(rate.into()),
        (Load::MbPerS(rate), None) => Some(rate),
        (Load::Share { fraction, limit }, None) => baseline.map(|rate| limit.min(fraction * rate)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_given_rate_replaces_every_load_but_a_saturating_one() {
        let share = Load::Share { fraction: 0.6, limit: 240.0 };
        assert_eq!(offered_rate(share, None, Some(100.0)), Some(60.0));
        assert_eq!(offered_rate(share, None, Some(500.0)), Some(240.0));
        assert_eq!(offered_rate(share, Some(300), None), Some(300.0));
        assert_eq!(offered_rate(Load::MbPerS(240.0), Some(180), None), Some(180.0));
        assert_eq!(offered_rate(Load::Saturated, Some(180), Some(500.0)), None);
    }
}
