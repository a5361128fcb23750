//! The steps of one run, on a shard that has just formed.

use std::time::Instant;

use crate::figures::Spread;

use super::cells::{Cell, Scenario};
use super::curve::Curve;
use super::metric::{Metric, Run};
use super::network::{HOSTS, LAST_HOST};
use super::production::{SnapshotPlan, Started};
use super::recorder::Recorder;
use super::sample::Sample;

/// The p50 has settled once it stays below this many round trips.
const SETTLED_ROUND_TRIPS: f64 = 1.15;
/// The highest rate at which Mako is deployed, in MB/s.
const MAKO_PEAK_RATE: f64 = 630.0;

/// The kill follows as soon as the latency has been low for this long.
const PLOTTED_SECONDS_BEFORE_KILL: f64 = 1.0;

/// Cubic needs this long to divide a path.
const SHARED_SECONDS_MIN: f64 = 40.0;

/// What the command line and the baseline add to a cell.
#[derive(Clone, Copy)]
pub struct Parameters {
    pub seconds: f64,
    /// In MB/s, or `None` to saturate.
    pub rate: Option<f64>,
    pub outstanding_mb: u32,
    pub baseline: Option<f64>,
}

/// Runs the cell's scenario, and then checks the logs.
pub fn run(cell: &Cell, parameters: Parameters, recorder: &mut Recorder) -> Result<Run, String> {
    let expected_term = recorder.shard().highest_term()?;
    let mut trial = Trial { cell, parameters, recorder, expected_term };
    let mut run = trial.measure()?;
    run.set(Metric::Baseline, parameters.baseline);
    if let Some(rate) = parameters.rate {
        run.set(Metric::Offered, rate);
        run.set(Metric::OfOffered, 100.0 * run.get(Metric::Committed) / rate);
    } else if let Some(baseline) = parameters.baseline {
        run.set(Metric::OfBaseline, 100.0 * run.get(Metric::Throughput) / baseline);
    }
    trial.check(&mut run)?;
    Ok(run)
}

struct Trial<'a> {
    cell: &'a Cell,
    parameters: Parameters,
    recorder: &'a mut Recorder,
    /// A higher term at the end means an unplanned election.
    expected_term: u64,
}

impl Trial<'_> {
    fn measure(&mut self) -> Result<Run, String> {
        let seconds = self.parameters.seconds;
        let load = self.load_command("load");
        let event = format!("the start of the load in {}", self.cell.name);
        let start = self.recorder.start_timeline(&event, |shard| shard.ask(0, &load).map(drop))?;
        match self.cell.scenario {
            Scenario::ColdStart => {
                self.recorder.run_for(seconds)?;
                self.settling_figures(&start)
            }
            Scenario::Failover => self.failover(&start),
            Scenario::Production => {
                let plan = self.snapshot_plan()?;
                Started::wait(self.recorder)?.through_compaction(plan)
            }
            Scenario::SecondCycle => {
                let plan = self.snapshot_plan()?;
                Started::wait(self.recorder)?.through_second_cycle(plan, &load)
            }
            Scenario::Steady => Started::wait(self.recorder)?.steady(seconds),
            Scenario::Compacting => Started::wait(self.recorder)?.compacting(seconds),
            Scenario::Throughput => self.throughput(),
            Scenario::FullLogThroughput => {
                self.fill_log()?;
                self.throughput()
            }
            Scenario::Latency => {
                self.recorder.run_for(seconds / 2.0)?;
                self.latency(seconds / 2.0)
            }
            Scenario::FullLogLatency => {
                self.fill_log()?;
                // A follower that fell behind while the log grew would take CPU time from the measurement.
                self.restart_schedule()?;
                self.recorder.run_until(10.0, |now| Ok(now.latest().follower_lag_mb() < 40.0))?;
                self.latency(seconds / 2.0)
            }
            Scenario::GrowingLogLatency => {
                // All logs stay in memory three times, so the duration is limited.
                let third = seconds.min(12.0) / 3.0;
                self.recorder.run_for(third)?;
                self.latency(third)
            }
            Scenario::Elections => {
                self.recorder.run_for(seconds)?;
                self.recorder.figures_since(&start)
            }
            Scenario::SharedPath => self.shared_path(),
            Scenario::Reads => self.reads(),
            Scenario::Snapshot => self.snapshot(),
        }
    }

    fn check(&mut self, run: &mut Run) -> Result<(), String> {
        if self.recorder.latest().committed_mb() == 0.0 {
            run.add_problem("nothing was committed during the run");
        }
        if run.get(Metric::P50) < 0.9 * self.cell.links.round_trip_ms {
            run.add_problem("logs were committed in less than a round trip");
        }
        let states = self.recorder.shard().drain()?;
        let terms = self.recorder.shard().highest_term()?.saturating_sub(self.expected_term);
        let elections = terms.max(states.iter().map(|state| state.step_downs).sum());
        run.set(Metric::Elections, elections as f64);
        if elections > 0 {
            run.add_problem("there was an unplanned election");
        }
        // Loading a snapshot skips logs, which would count as throughput.
        let may_load = self.cell.scenario == Scenario::Snapshot;
        if states.iter().any(|state| !state.has_database || (state.snapshot_bytes > 0 && !may_load))
        {
            run.add_problem("a follower lost its database or needed a snapshot");
        }
        Ok(())
    }

    fn snapshot_plan(&self) -> Result<SnapshotPlan, String> {
        Ok(SnapshotPlan {
            mb_per_s: self.parameters.rate.expect("the cell has a rate"),
            log_disk_mb: setting_mb("MAKO_RAFT_LOG_DISK_BYTES", "4 GiB")?,
        })
    }

    fn load_command(&self, verb: &str) -> String {
        format!("{verb} {} {}", self.parameters.rate.unwrap_or(0.0), self.parameters.outstanding_mb)
    }

    /// The new schedule forgets how late the previous one was.
    fn restart_schedule(&mut self) -> Result<(), String> {
        let load = self.load_command("load");
        self.recorder.shard().ask(0, &load).map(drop)
    }

    fn commit(&mut self, megabytes: f64) -> Result<(), String> {
        let seconds = (40.0 + self.parameters.rate.map_or(0.0, |rate| megabytes / rate)).round();
        let is_done = |now: &mut Recorder| Ok(now.latest().committed_mb() >= megabytes);
        if self.recorder.run_until(seconds, is_done)? || self.recorder.latest().has_step_down() {
            return Ok(());
        }
        Err(format!("{megabytes:.0} MB were not committed within {seconds} s"))
    }

    fn fill_log(&mut self) -> Result<(), String> {
        self.commit(1.1 * setting_mb("MAKO_RAFT_LOG_MEMORY_BYTES", "1 GiB")?)
    }

    fn settled_ms(&self) -> f64 {
        SETTLED_ROUND_TRIPS * self.cell.links.round_trip_ms
    }

    fn settling_figures(&self, start: &Sample) -> Result<Run, String> {
        let (commits, period) = (self.recorder.commits(), start.at..self.recorder.latest().at);
        let mut run = self.recorder.figures_since(start)?;
        run.set(Metric::Settling, commits.settling_seconds(&period, self.settled_ms()));
        run.set(Metric::FirstCommit, commits.seconds_until_first(&period));
        Ok(run)
    }

    fn failover(&mut self, start: &Sample) -> Result<Run, String> {
        let (seconds, limit_ms) = (self.parameters.seconds, self.settled_ms());
        self.recorder.run_until(seconds, |now| {
            Ok(now.commits().settling_seconds(&(start.at..now.latest().at), limit_ms).is_some())
        })?;
        let standby = self.load_command("standby");
        let shard = self.recorder.shard();
        for follower in 1..HOSTS {
            shard.ask(follower, &standby)?;
        }
        if shard.highest_term()? > self.expected_term {
            return Err("there was an election before the leader was killed".into());
        }
        if shard.ask(0, "state")?.wrong > 0 {
            return Err("the first leader delivered a wrong log".into());
        }
        let kill = self.recorder.start_timeline("kill -9 of the leader", |shard| {
            shard.kill(0);
            Ok(())
        })?;
        if !self.recorder.run_until(30.0, |now| Ok(now.latest().leader().is_some()))? {
            return Err("no replica took over within 30 s of the kill".into());
        }
        self.expected_term = self.recorder.shard().highest_term()?;
        self.recorder.run_for(seconds - (self.recorder.latest().at - kill.at))?;
        let mut run = self.settling_figures(&kill)?;
        let period = kill.at - PLOTTED_SECONDS_BEFORE_KILL..self.recorder.latest().at;
        run.set_curve(Curve::new(
            self.recorder.commits(),
            &period,
            kill.at,
            &[(kill.at, "kill -9")],
        ));
        Ok(run)
    }

    fn throughput(&mut self) -> Result<Run, String> {
        self.recorder.run_for(self.parameters.seconds / 2.0)?;
        let half = self.recorder.reading();
        self.recorder.run_for(self.parameters.seconds / 2.0)?;
        let end = self.recorder.reading();
        let megabytes = end.sample.committed_mb() - half.sample.committed_mb();
        let threads = end.threads.iter().zip(&half.threads);
        let busiest =
            threads.filter_map(|(now, then)| now.busiest_seconds_since(then)).reduce(f64::max);
        let mut run = self.recorder.figures_since(&half.sample)?;
        let throughput = run.get(Metric::Throughput);
        run.set(Metric::BusiestThread, busiest.map(|cpu| 100.0 * cpu / megabytes * MAKO_PEAK_RATE));
        if self.cell.links.mbit_per_s > 0.0 {
            run.set(Metric::OfLinkRate, 8.0 * throughput / self.cell.links.mbit_per_s);
        }
        Ok(run)
    }

    /// Excludes the backlog of the warm-up.
    fn latency(&mut self, seconds: f64) -> Result<Run, String> {
        self.restart_schedule()?;
        let start = self.recorder.run_for(1.0)?;
        self.recorder.run_for(seconds)?;
        self.recorder.figures_since(&start)
    }

    /// Another flow begins once the link has filled the path.
    fn shared_path(&mut self) -> Result<Run, String> {
        let seconds = self.parameters.seconds.max(SHARED_SECONDS_MIN);
        self.recorder.run_for(2.0)?;
        let flow = self.recorder.shard().start_other_flow(seconds as u32)?;
        let half = self.recorder.run_for(seconds / 2.0)?;
        self.recorder.run_for(seconds / 2.0)?;
        let mut run = self.recorder.figures_since(&half)?;
        run.set(Metric::OtherFlow, 800.0 * flow.slowest_rate()? / self.cell.links.mbit_per_s);
        Ok(run)
    }

    fn reads(&mut self) -> Result<Run, String> {
        self.fill_log()?;
        let start = self.recorder.latest().clone();
        self.recorder.run_for(self.parameters.seconds / 4.0)?;
        let mut run = self.recorder.figures_since(&start)?;
        let (shard, began, mut times) = (self.recorder.shard(), Instant::now(), Vec::new());
        while began.elapsed().as_secs_f64() < self.parameters.seconds {
            let expected = shard.ask(0, "state")?.delivered;
            let reader = shard.ask(LAST_HOST, "read")?;
            if reader.delivered < expected {
                return Err(format!(
                    "after a read barrier the follower has {} logs, but the leader had {expected}",
                    reader.delivered
                ));
            }
            times.push(reader.read_ms);
        }
        let times = Spread::of(times);
        run.set(Metric::MedianBarrier, times.map(|times| times.median));
        run.set(Metric::SlowestBarrier, times.map(|times| times.max));
        Ok(run)
    }

    fn snapshot(&mut self) -> Result<Run, String> {
        self.commit(40.0)?;
        self.recorder.shard().drain()?;
        self.recorder.start_timeline("the restart of a follower", |shard| {
            shard.kill(LAST_HOST);
            shard.start_replica(LAST_HOST)
        })?;
        let has_loaded = |now: &mut Recorder| {
            let follower = &now.latest().replicas[LAST_HOST].state;
            Ok(follower.snapshot_bytes > 0 && follower.has_database)
        };
        if !self.recorder.run_until(120.0, has_loaded)? {
            return Err("no snapshot was loaded within 120 s".into());
        }
        let bytes = self.recorder.latest().replicas[LAST_HOST].state.snapshot_bytes;
        let status = self.recorder.shard().status(LAST_HOST)?;
        let seconds = status["snapshot"]["counters"]["last_fetch_seconds"].as_f64();
        let rate = bytes as f64 / 1e6 / seconds.ok_or("this library does not time its fetches")?;
        let limit = setting_mb("MAKO_RAFT_STATE_BYTES_PER_S", "256 MiB")?;
        let required = self.parameters.baseline.map(|baseline| limit.min(0.7 * baseline));
        let mut run = Run::default();
        run.set(Metric::SnapshotRate, rate);
        run.set(Metric::OfSnapshotGoal, required.map(|required| 100.0 * rate / required));
        run.set(Metric::PeakMemory, self.recorder.latest().peak_mb());
        // The follower must also continue correctly after the snapshot.
        self.restart_schedule()?;
        self.recorder.run_for(0.25)?;
        Ok(run)
    }
}

/// A size setting that the replicas inherit from the environment.
fn setting_mb(variable: &str, default: &str) -> Result<f64, String> {
    let text = std::env::var(variable).unwrap_or_else(|_| default.into());
    parse_mb(&text)
        .ok_or_else(|| format!("{variable} is \"{text}\"; expected a size such as {default}"))
}

fn parse_mb(size: &str) -> Option<f64> {
    [("KiB", 10), ("MiB", 20), ("GiB", 30), ("", 0)].into_iter().find_map(|(unit, shift)| {
        let number: u64 = size.strip_suffix(unit)?.trim().parse().ok()?;
        Some(number as f64 * f64::from(1 << shift) / 1e6)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_sizes_become_decimal_megabytes() {
        let sizes = ["1 GiB", "16MiB", "2000000", "much"].map(parse_mb);
        assert_eq!(sizes, [Some(1_073.741_824), Some(16.777_216), Some(2.0), None]);
    }
}
