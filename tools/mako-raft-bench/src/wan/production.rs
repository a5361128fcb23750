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
    pub fn through_compaction(self, mb_per_s: f64, log_disk_mb: f64) -> Result<Run, String> {
        let shard = self.recorder.shard();
        // The first compaction follows the second checkpoint.
        let log_mb = 2.0 * log_disk_mb.max(shard.snapshot_mb());
        let left_mb = log_mb + shard.snapshot_mb() - self.begin.sample.committed_mb();
        shard.check_free_space(HOSTS as f64 * left_mb)?;
        if self.begin.sample.has_begun_save() {
            return Err(
                "a snapshot began during the start, which is not measured; lower the rate".into()
            );
        }

        let (timeout, begin) = (60.0 + 2.0 * log_mb / mb_per_s, self.begin.sample.at);
        let [mut before_save, mut before_saved, mut before_fetched] = [begin; 3];
        await_compaction(self.recorder, &self.origin, timeout, |sample| {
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

    /// Measures from the first compaction on, when segments are reused, through at least one more.
    pub fn compacting(self, seconds: f64) -> Result<Run, String> {
        await_compaction(self.recorder, &self.begin.sample, SATURATED_TIMEOUT_SECONDS, |_| ())?;
        let compacted = self.recorder.reading();
        self.recorder.run_for(seconds)?;
        await_compaction(self.recorder, &compacted.sample, SATURATED_TIMEOUT_SECONDS, |_| ())?;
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

/// Fails unless every replica compacts after `earlier`. `observe` sees each sample.
fn await_compaction(
    recorder: &mut Recorder,
    earlier: &Sample,
    timeout_seconds: f64,
    mut observe: impl FnMut(&Sample),
) -> Result<(), String> {
    recorder.run_until(timeout_seconds, |now| {
        observe(now.latest());
        Ok(now.latest().not_compacted_since(earlier).is_none())
    })?;
    let latest = recorder.latest();
    match latest.not_compacted_since(earlier) {
        None => Ok(()),
        Some(_) if latest.has_step_down() => {
            Err("the leader stepped down before a compaction".into())
        }
        Some(process) => Err(format!(
            "{process} did not report a snapshot and a compaction within {timeout_seconds:.0} s"
        )),
    }
}
