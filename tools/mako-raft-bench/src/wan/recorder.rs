//! Samples a running shard every quarter second, and prints the timeline.

use std::fmt::Write;
use std::mem;

use crate::clock;

use super::commits::{Commits, STEP_SECONDS};
use super::metric::{Metric, Run};
use super::resources::{MachineUsage, ProcessUsage};
use super::sample::{ReplicaSample, Sample};
use super::shard::Shard;

const TIMELINE_HEADER: &str =
    "     s  MB/s  p50 ms  p99 ms lag MB  CPU %: replicas  emu idle steal  faults peak MB  \
                               per link: connections, round trip ms, in flight/window MB, limit";

pub struct Recorder {
    shard: Shard,
    commits: Commits,
    /// The sample at time 0 of the timeline.
    origin: Sample,
    latest: Sample,
    prints_timeline: bool,
}

impl Recorder {
    pub fn new(shard: Shard, prints_timeline: bool) -> Self {
        let (commits, origin, latest) = Default::default();
        Self { shard, commits, origin, latest, prints_timeline }
    }

    pub fn shard(&mut self) -> &mut Shard {
        &mut self.shard
    }

    pub fn commits(&self) -> &Commits {
        &self.commits
    }

    pub fn latest(&self) -> &Sample {
        &self.latest
    }

    /// Starts a timeline whose time 0 is just before `action`, and returns its first sample.
    pub fn start_timeline(
        &mut self,
        event: &str,
        action: impl FnOnce(&mut Shard) -> Result<(), String>,
    ) -> Result<Sample, String> {
        if self.prints_timeline {
            say!("Time since {event}:\n{TIMELINE_HEADER}");
        }
        let now = clock::now_ns() as f64 / 1e9;
        action(&mut self.shard)?;
        self.origin = self.sample(now)?;
        self.latest = self.origin.clone();
        Ok(self.latest.clone())
    }

    /// Returns the last sample.
    pub fn run_for(&mut self, seconds: f64) -> Result<Sample, String> {
        self.run_until(seconds, |_| Ok(false))?;
        Ok(self.latest.clone())
    }

    /// Returns whether `is_done` held within `seconds`. Returns early after a step-down, which ends the load.
    pub fn run_until(
        &mut self,
        seconds: f64,
        mut is_done: impl FnMut(&mut Self) -> Result<bool, String>,
    ) -> Result<bool, String> {
        for _ in 0..(seconds / STEP_SECONDS).ceil() as u64 {
            if self.latest.has_step_down() {
                break;
            }
            self.shard.check_free_space()?;
            let due = self.latest.at + STEP_SECONDS;
            clock::sleep_until((due * 1e9) as u64);
            let sample = self.sample(due)?;
            let previous = mem::replace(&mut self.latest, sample);
            if self.prints_timeline {
                say!("{}", self.timeline_row(&previous)?);
            }
            if is_done(self)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn sample(&mut self, at: f64) -> Result<Sample, String> {
        let mut replicas = Vec::new();
        for (host, id) in self.shard.running() {
            let mut state = self.shard.ask(host, "commits")?;
            for commit in mem::take(&mut state.commits) {
                self.commits.add(commit);
            }
            replicas.push(ReplicaSample { host, state, usage: ProcessUsage::of(id)? });
        }
        let emulator = ProcessUsage::of(self.shard.emulator_id())?;
        Ok(Sample { at, replicas, emulator, machine: MachineUsage::now()? })
    }

    /// The figures from `start` to the latest sample. Page faults count from the start of the timeline.
    pub fn figures_since(&self, start: &Sample) -> Result<Run, String> {
        let period = start.at..self.latest.at;
        let mut run = self.latest.figures_since(start);
        run.set(Metric::P50, self.commits.latency_ms(&period, 50));
        run.set(Metric::P99, self.commits.latency_ms(&period, 99));
        run.set(Metric::LongestGap, self.commits.longest_gap_ms(&period));
        run.set(Metric::PageFaults, self.latest.page_faults() - self.origin.page_faults());
        run.set(Metric::PeakMemory, self.latest.peak_mb());
        let links = self.leader_links()?;
        let connections = links.iter().filter_map(|link| link["connections"].as_f64());
        run.set(Metric::Connections, connections.reduce(f64::max));
        Ok(run)
    }

    fn leader_links(&self) -> Result<Vec<serde_json::Value>, String> {
        self.latest.leader().map_or(Ok(Vec::new()), |leader| self.shard.links(leader.host))
    }

    fn timeline_row(&self, previous: &Sample) -> Result<String, String> {
        let latest = &self.latest;
        let period = previous.at..latest.at;
        let latency = |percent| {
            self.commits.latency_ms(&period, percent).map_or("-".into(), |ms| format!("{ms:.1}"))
        };
        let cpu = |now: ProcessUsage, then: ProcessUsage| {
            format!("{:4.0}", 100.0 * (now.cpu_seconds - then.cpu_seconds) / STEP_SECONDS)
        };
        let replicas = latest.replicas.iter().zip(&previous.replicas);
        let mut row = format!(
            "{:6.2} {:5.0} {:>7} {:>7} {:6.0} {:>16} {} {:4.0} {:5.0} {:7} {:7.0}",
            latest.at - self.origin.at,
            self.commits.mb_per_s(&period),
            latency(50),
            latency(99),
            latest.follower_lag_mb(),
            replicas.map(|(now, then)| cpu(now.usage, then.usage)).collect::<String>(),
            cpu(latest.emulator, previous.emulator),
            latest.machine.idle_percent_since(previous.machine),
            latest.machine.stolen_percent_since(previous.machine),
            latest.page_faults() - previous.page_faults(),
            latest.peak_mb(),
        );
        for link in self.leader_links()?.iter().filter(|link| !link.is_null()) {
            let number = |key: &str| link[key].as_f64().unwrap_or(0.0);
            let _ = write!(
                row,
                "  | {:2} {:3.0} {:3.0}/{:<3.0} {:9}",
                number("connections"),
                number("round_trip_seconds") * 1e3,
                number("in_flight_bytes") / 1e6,
                number("window_bytes") / 1e6,
                link["limited_by"].as_str().unwrap_or("-"),
            );
        }
        Ok(row)
    }
}
