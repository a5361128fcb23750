//! The runs with data directories. Each reports its start apart, and the costs of each replica.

use super::costs::Reading;
use super::curve::Curve;
use super::metric::{Metric, Run};
use super::network::HOSTS;
use super::recorder::Recorder;
use super::sample::Sample;

/// In this time, connections open and their windows grow.
const START_SECONDS: f64 = 4.0;
/// Segments are removed after the message about a compaction, which can delay commits too.
const AFTER_COMPACTION_SECONDS: f64 = 3.0;
const SATURATED_TIMEOUT_SECONDS: f64 = 120.0;

/// What determines the time and the disk space of a run through snapshots.
#[derive(Clone, Copy)]
pub struct SnapshotPlan {
    pub mb_per_s: f64,
    pub log_disk_mb: f64,
}

/// A run whose start is over.
pub struct Started<'a> {
    recorder: &'a mut Recorder,
    /// The sample at which the load began.
    origin: Sample,
    /// The end of the start.
    begin: Reading,
}

impl<'a> Started<'a> {
    /// Call it when the load has just begun.
    pub fn wait(recorder: &'a mut Recorder) -> Result<Self, String> {
        let origin = recorder.latest().clone();
        recorder.run_for(START_SECONDS)?;
        Ok(Self { begin: recorder.reading(), recorder, origin })
    }

    pub fn steady(self, seconds: f64) -> Result<Run, String> {
        self.recorder.run_for(seconds)?;
        self.figures_since(&self.begin)
    }

    /// Runs until every replica has, by the library's own rules, stored a snapshot and compacted.
    pub fn through_compaction(mut self, plan: SnapshotPlan) -> Result<Run, String> {
        let (timeout, begin) = (self.check_plan(plan, 1)?, self.begin.sample.at);
        let [mut before_save, mut before_saved, mut before_fetched] = [begin; 3];
        await_compaction(self.recorder, &self.origin, 1, timeout, |sample| {
            let stored = sample.replicas.iter().filter(|it| it.events.snapshots > 0).count();
            if !sample.has_begun_save() {
                before_save = sample.at;
            }
            if stored == 0 {
                before_saved = sample.at;
            }
            if stored < HOSTS {
                before_fetched = sample.at;
            }
        })?;
        let events = [
            (before_save, "save begins"),
            (before_saved, "saved"),
            (before_fetched, "fetched by both peers"),
            (self.recorder.latest().at, "compacted"),
        ];
        let end = self.recorder.run_for(AFTER_COMPACTION_SECONDS)?.at;
        let mut run = self.figures_since(&self.begin)?;
        run.set(Metric::P99FromSave, self.recorder.commits().latency_ms(&(before_save..end), 99));
        run.set_curve(Curve::new(self.recorder.commits(), &(begin..end), self.origin.at, &events));
        Ok(run)
    }

    /// Continues after the first cycle through a second, which reuses the compacted segments. All figures but
    /// the p99 of the first cycle cover only the second. `load` is the leader's command for the same load.
    pub fn through_second_cycle(mut self, plan: SnapshotPlan, load: &str) -> Result<Run, String> {
        let (timeout, begin) = (self.check_plan(plan, 2)?, self.begin.sample.at);
        await_compaction(self.recorder, &self.origin, 1, timeout, |_| ())?;
        let first_compaction = self.recorder.latest().at;
        // Latency counts from when a log was due, so a backlog would carry over into the second cycle.
        self.recorder.shard().ask(0, load)?;
        let boundary = self.recorder.run_for(AFTER_COMPACTION_SECONDS)?.at;
        let second = self.recorder.reading();
        await_compaction(self.recorder, &second.sample, 2, timeout, |_| ())?;
        let events = [
            (first_compaction, "first compaction"),
            (self.recorder.latest().at, "second compaction"),
        ];
        let end = self.recorder.run_for(AFTER_COMPACTION_SECONDS)?.at;
        let mut run = self.figures_since(&second)?;
        let commits = self.recorder.commits();
        run.set(Metric::FirstCycleP99, commits.latency_ms(&(begin..boundary), 99));
        run.set(Metric::SecondCycleP99, commits.latency_ms(&(boundary..end), 99));
        run.set_curve(Curve::new(commits, &(begin..end), self.origin.at, &events));
        Ok(run)
    }

    /// Checks that the run can be measured and fits on the disk. Returns the timeout of a cycle in seconds.
    fn check_plan(&mut self, plan: SnapshotPlan, snapshots: u32) -> Result<f64, String> {
        let shard = self.recorder.shard();
        // Each snapshot takes two intervals, and the first compaction removes one. The Raft log thus
        // spans three intervals in the first cycle, and four in the second.
        let interval_mb = plan.log_disk_mb.max(shard.snapshot_mb());
        let peak_mb =
            2.0 * interval_mb + f64::from(snapshots) * (interval_mb + shard.snapshot_mb());
        shard.check_free_space(HOSTS as f64 * (peak_mb - self.begin.sample.committed_mb()))?;
        if self.begin.sample.has_begun_save() {
            return Err(
                "a snapshot began during the start, which is not measured; lower the rate".into()
            );
        }
        Ok(60.0 + 4.0 * interval_mb / plan.mb_per_s)
    }

    /// Measures from the first compaction on, when segments are reused, through at least one more.
    pub fn compacting(self, seconds: f64) -> Result<Run, String> {
        await_compaction(self.recorder, &self.begin.sample, 1, SATURATED_TIMEOUT_SECONDS, |_| ())?;
        let compacted = self.recorder.reading();
        self.recorder.run_for(seconds)?;
        await_compaction(self.recorder, &compacted.sample, 1, SATURATED_TIMEOUT_SECONDS, |_| ())?;
        let mut run = self.figures_since(&compacted)?;
        // A longer period has a longer gap, so this is the period of `steady` if that has a compaction.
        let begin = self.begin.sample.at;
        let end = (begin + seconds).max(compacted.sample.at + AFTER_COMPACTION_SECONDS);
        let period = begin..end.min(self.recorder.latest().at);
        run.set(Metric::LongestGap, self.recorder.commits().longest_gap_ms(&period));
        Ok(run)
    }

    fn figures_since(&self, begin: &Reading) -> Result<Run, String> {
        let end = self.recorder.reading();
        let mut run = self.recorder.figures_since(&begin.sample)?;
        let (commits, start) = (self.recorder.commits(), self.origin.at..self.begin.sample.at);
        run.set(Metric::FirstCommit, commits.seconds_until_first(&start));
        run.set(Metric::StartP99, commits.latency_ms(&start, 99));
        run.set(Metric::Duration, end.sample.at - begin.sample.at);
        run.set(Metric::Cpu, run.get(Metric::LeaderCpu) + run.get(Metric::FollowerCpu));
        run.set_costs(end.costs_since(begin));
        Ok(run)
    }
}

/// Fails unless every replica compacts after `earlier`, and has stored `snapshots` in all. `observe` sees each sample.
fn await_compaction(
    recorder: &mut Recorder,
    earlier: &Sample,
    snapshots: u32,
    timeout_seconds: f64,
    mut observe: impl FnMut(&Sample),
) -> Result<(), String> {
    recorder.run_until(timeout_seconds, |now| {
        observe(now.latest());
        Ok(now.latest().not_compacted_since(earlier, snapshots).is_none())
    })?;
    let latest = recorder.latest();
    match latest.not_compacted_since(earlier, snapshots) {
        None => Ok(()),
        Some(_) if latest.has_step_down() => {
            Err("the leader stepped down before a compaction".into())
        }
        Some(process) => Err(format!(
            "{process} did not report a snapshot and a compaction within {timeout_seconds:.0} s"
        )),
    }
}
