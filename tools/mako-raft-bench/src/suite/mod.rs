//! The standard set: every cell next to its floor, the whole set repeated, so that a busy minute falls on
//! all of them alike.

pub mod plan;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;

use crate::arguments;
use crate::faults::failover;
use crate::figures::{text, Figures, Summary};
use crate::floor::Memory;
use crate::progress::Progress;
use crate::report::{self, machine, Failure, Record, Results, Series, Setting};
use crate::{floor, run};

use plan::{Durations, Item, Subject};

/// A floor is steady sooner than a cluster.
const FLOOR_SECONDS: f64 = 1.0;
/// The paced floor makes 191 round trips in a second, and a p99 needs some hundred.
const PACED_FLOOR_SECONDS: f64 = 2.0;
/// A hypervisor that reclaims freed memory stops all cores for tens of milliseconds at a time, for
/// several seconds. Until it is done, fresh memory is also cheaper. The guest sees no event at the end.
const RECLAIM_PAUSE: Duration = Duration::from_secs(10);

/// What `suite` is asked for.
#[derive(Clone, Debug, Args)]
pub struct SuiteOptions {
    /// The number of runs of the whole suite
    #[arg(long, value_name = "N", default_value = "3", allow_negative_numbers = true, value_parser = arguments::repeats)]
    repeats: usize,
    /// The directory for performance.md and its results [default: docs, or none with --only]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// The directory for the temporary data of durable cells
    #[arg(long, value_name = "DIR", default_value_os_t = std::env::temp_dir())]
    pub data: PathBuf,
    /// The number of failovers to measure
    #[arg(long, value_name = "N", default_value_t = 50)]
    failovers: usize,
    /// How long each cell is measured
    #[arg(long, value_name = "S", default_value = "2", allow_negative_numbers = true, value_parser = arguments::seconds)]
    seconds: f64,
    /// The warm-up time before each measurement
    #[arg(long, value_name = "S", default_value = "1", allow_negative_numbers = true, value_parser = arguments::warmup)]
    warmup: f64,
    /// Measures only the cells whose name contains this text; writes no report without --out
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
    /// The C++ replica program (bench_node), for the cells that compare the C++ and Rust APIs
    #[arg(long, value_name = "PROGRAM", value_parser = arguments::program)]
    cxx: Option<PathBuf>,
    /// The allocator to preload, for the cells that compare allocators
    #[arg(long, value_name = "LIBRARY", value_parser = arguments::file)]
    preload: Option<PathBuf>,
}

impl SuiteOptions {
    /// With the report's folder, which depends on what is measured.
    ///
    /// # Errors
    /// Nothing would be measured.
    pub fn checked(mut self) -> Result<Self, String> {
        let items = available(&self);
        arguments::check_only(self.only.as_deref(), items.iter().map(|item| item.name.as_str()))?;
        if self.only.is_none() && self.out.is_none() {
            self.out = Some(PathBuf::from("docs"));
        }
        Ok(self)
    }
}

/// Takes every figure of the standard set and writes the report.
///
/// # Errors
/// The report can't be written where it should go (nothing is measured then), a cell had no figure (the report says which and why, and is written), or the report can't be written.
pub fn run(options: &SuiteOptions) -> Result<(), String> {
    if let Some(out) = &options.out {
        report::probe(out)?;
    }
    let items = wanted(options);
    let mut progress = Progress::new(items.len() * options.repeats + options.failovers);
    let mut results = Results { series: items.iter().map(series).collect(), ..Results::default() };
    let mut has_paused = false;
    for _ in 0..options.repeats {
        for (index, item) in items.iter().enumerate() {
            progress.step(&item.name);
            if item.uses_fresh_memory() && !has_paused {
                std::thread::sleep(RECLAIM_PAUSE);
            }
            let measured = measure(&item.subject, options);
            has_paused = item.uses_fresh_memory();
            if has_paused {
                std::thread::sleep(RECLAIM_PAUSE);
            }
            match &measured {
                Ok(figures) => progress.say(&describe(item, figures)),
                Err(what) => {
                    progress.say(&format!("{} failed: {what}", item.name));
                    results.failures.push(Failure { name: item.name.clone(), what: what.clone() });
                }
            }
            results.series[index].repeats.push(measured.ok());
        }
    }
    fail_over(options.failovers, &mut results, &mut progress);
    let failed = results.failures.len();
    if let Some(out) = &options.out {
        report::save_record(out, &Record { setting: setting(options, &progress), results })?;
        report::write(out)?;
        progress.clear();
        report::print_goals(out)?;
        progress.say(&format!("the report is {}", out.join(report::FILE).display()));
    }
    progress.clear();
    match failed {
        0 => Ok(()),
        failed => Err(format!("{failed} measurements failed; see the errors above")),
    }
}

/// What can be measured here.
fn available(options: &SuiteOptions) -> Vec<Item> {
    let is_available =
        |item: &Item| options.cxx.is_some() || !matches!(item.subject, Subject::CxxCell(_));
    let durations = Durations { seconds: options.seconds, warmup: options.warmup };
    plan::items(durations, &options.data, options.preload.as_deref())
        .into_iter()
        .filter(is_available)
        .collect()
}

fn wanted(options: &SuiteOptions) -> Vec<Item> {
    let is_wanted =
        |item: &Item| options.only.as_ref().is_none_or(|only| item.name.contains(only.as_str()));
    available(options).into_iter().filter(is_wanted).collect()
}

fn series(item: &Item) -> Series {
    match &item.subject {
        Subject::Cell(cell) | Subject::CxxCell(cell) => Series::of_cell(&item.name, cell),
        Subject::LatencyFloor(bytes) => {
            Series::of_floor(&item.name, &format!("{bytes} B round trip to the faster of two receivers"))
        }
        Subject::HopsFloor(bytes) => Series::of_floor(
            &item.name,
            &format!("{bytes} B round trip to the faster of two receivers, through the library's threads"),
        ),
        Subject::PacedFloor(bytes, rate) => Series::of_floor(
            &item.name,
            &format!("{bytes} B round trip to the faster of two receivers, {rate} logs/s offered"),
        ),
        Subject::BandwidthFloor(Memory::Cached) => Series::of_floor(&item.name, "1 MiB blocks streamed to two receivers"),
        Subject::BandwidthFloor(Memory::Reused) => Series::of_floor(
            &item.name,
            &format!("1 MiB blocks streamed to two receivers, cycling through {} MiB", floor::KEPT_BYTES >> 20),
        ),
        Subject::BandwidthFloor(Memory::Fresh) => {
            Series::of_floor(&item.name, "1 MiB blocks streamed to two receivers, in fresh memory")
        }
        Subject::ThreadsFloor(partitions) => {
            Series::of_floor(&item.name, &format!("4 threads per partition that wake each other in turn, {partitions} partitions"))
        }
        Subject::DurableFloor(bytes, 1) => {
            Series::of_floor(&item.name, &format!("{bytes} B per pwrite and fdatasync"))
        }
        Subject::DurableFloor(bytes, writers) => Series::of_floor(
            &item.name,
            &format!("{bytes} B per pwrite and fdatasync, {writers} concurrent writers; MB/s per writer"),
        ),
    }
}

fn fail_over(count: usize, results: &mut Results, progress: &mut Progress) {
    for _ in 0..count {
        progress.step("fail-over");
        match failover::measure() {
            Ok(failover) => results.failovers.push(failover),
            Err(what) => {
                progress.say(&format!("failover failed: {what}"));
                results.failures.push(Failure { name: "fail-over".into(), what });
            }
        }
    }
}

fn setting(options: &SuiteOptions, progress: &Progress) -> Setting {
    Setting {
        machine: machine::describe(),
        commit: machine::commit(),
        date: machine::date(),
        load_average: machine::load(),
        seconds: options.seconds,
        warmup: options.warmup,
        repeats: options.repeats as f64,
        took_seconds: progress.took().as_secs_f64().round(),
    }
}

fn describe(item: &Item, figures: &Figures) -> String {
    match &item.subject {
        Subject::Cell(cell) | Subject::CxxCell(cell) => {
            format!("{}: {}", item.name, text::line(cell, figures))
        }
        _ => format!(
            "{}: p50 {}, p99 {}, {:.1} MB/s",
            item.name,
            text::time(figures.latency.p50 as f64),
            text::time(figures.latency.p99 as f64),
            figures.mb_per_s
        ),
    }
}

fn measure(subject: &Subject, options: &SuiteOptions) -> Result<Figures, String> {
    let data: &Path = &options.data;
    let (floor, seconds) = match subject {
        Subject::Cell(cell) => return run::measure(None, cell),
        Subject::CxxCell(cell) => return run::measure(options.cxx.as_ref(), cell),
        Subject::LatencyFloor(bytes) => {
            (floor::latency(*bytes, None, FLOOR_SECONDS)?, FLOOR_SECONDS)
        }
        Subject::HopsFloor(bytes) => (floor::hops(*bytes, FLOOR_SECONDS)?, FLOOR_SECONDS),
        Subject::PacedFloor(bytes, rate) => {
            (floor::latency(*bytes, Some(*rate), PACED_FLOOR_SECONDS)?, PACED_FLOOR_SECONDS)
        }
        Subject::BandwidthFloor(memory) => {
            let seconds =
                if *memory == Memory::Fresh { floor::FRESH_SECONDS } else { FLOOR_SECONDS };
            (floor::bandwidth(*memory, seconds)?, seconds)
        }
        Subject::DurableFloor(bytes, writers) => {
            (floor::fsync(data, *bytes, *writers, FLOOR_SECONDS)?, FLOOR_SECONDS)
        }
        Subject::ThreadsFloor(partitions) => {
            (floor::threads(*partitions as usize, FLOOR_SECONDS)?, FLOOR_SECONDS)
        }
    };
    let Summary { count, .. } = floor.latency;
    let logs_per_s = count as f64 / seconds;
    Ok(Figures {
        logs_per_s,
        mb_per_s: floor.mb_per_s,
        latency: floor.latency,
        ..Figures::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::{Command, Line};
    use clap::Parser;

    fn parse(line: &str) -> SuiteOptions {
        let line = Line::try_parse_from(format!("b suite {line}").split(' ')).unwrap();
        let Command::Suite(options) = line.command else { panic!("{line:?}") };
        options.checked().unwrap()
    }

    #[test]
    fn a_part_of_the_set_does_not_overwrite_the_report() {
        assert_eq!(parse("--repeats 1").out, Some(PathBuf::from("docs")));
        assert_eq!(parse("--only rate").out, None);
        assert_eq!(parse("--only rate --out d").out, Some(PathBuf::from("d")));
    }

    #[test]
    fn cells_on_the_c_plus_plus_surface_need_its_program() {
        let cxx = |line: &str| {
            wanted(&parse(line)).iter().filter(|item| item.name.starts_with("c++")).count()
        };
        assert_eq!((cxx("--repeats 1"), cxx("--cxx /bin/sh")), (0, 17));
    }
}
