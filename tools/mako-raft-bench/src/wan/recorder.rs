//! Samples a running shard every quarter second, and keeps the timeline.

use std::mem;

use crate::clock;

use super::commits::{Commits, STEP_SECONDS};
use super::costs::Reading;
use super::messages::Messages;
use super::metric::{Metric, Run};
use super::resources::{MachineUsage, ProcessUsage, ThreadUsage};
use super::sample::{ReplicaSample, Sample};
use super::shard::Shard;
use super::timeline;

pub struct Recorder {
    shard: Shard,
    messages: Vec<Messages>,
    commits: Commits,
    /// The sample at time 0 of the timeline.
    origin: Sample,
    latest: Sample,
    timeline: String,
    /// Only a printed timeline shows the links, because reading the status disturbs the leader.
    prints_timeline: bool,
}

impl Recorder {
    pub fn new(shard: Shard, prints_timeline: bool) -> Result<Self, String> {
        let (commits, origin, latest, timeline) = Default::default();
        let messages = shard.messages()?;
        Ok(Self { shard, messages, commits, origin, latest, timeline, prints_timeline })
    }

    /// Ends the replicas.
    pub fn into_timeline(self) -> String {
        self.timeline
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

    /// Call it right after a sample.
    pub fn reading(&self) -> Reading {
        let threads = self.shard.running().into_iter().map(|(_, id)| ThreadUsage::of(id));
        Reading { sample: self.latest.clone(), threads: threads.collect() }
    }

    /// Starts a timeline whose time 0 is just before `action`, and returns its first sample.
    pub fn start_timeline(
        &mut self,
        event: &str,
        action: impl FnOnce(&mut Shard) -> Result<(), String>,
    ) -> Result<Sample, String> {
        let now = clock::now_ns() as f64 / 1e9;
        action(&mut self.shard)?;
        self.origin = self.sample(now)?;
        self.latest = self.origin.clone();
        let links = if self.prints_timeline { timeline::LINKS_HEADER } else { "" };
        self.extend_timeline(format!("Time since {event}:\n{}{links}", timeline::HEADER));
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
            self.shard.check_free_space(0.0)?;
            let due = self.latest.at + STEP_SECONDS;
            clock::sleep_until((due * 1e9) as u64);
            let sample = self.sample(due)?;
            let previous = mem::replace(&mut self.latest, sample);
            let mut row = timeline::row(self.origin.at, &previous, &self.latest, &self.commits);
            if self.prints_timeline {
                row.extend(
                    self.leader_links()?.iter().filter(|it| !it.is_null()).map(timeline::link),
                );
            }
            self.extend_timeline(row);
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
            let (usage, messages) = (ProcessUsage::of(id)?, self.messages[host].read_new()?);
            let events = self.messages[host].events();
            replicas.push(ReplicaSample { host, state, usage, messages, events });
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

    /// Adds `text`, and the messages of the latest sample.
    fn extend_timeline(&mut self, text: String) {
        for line in [text].into_iter().chain(timeline::messages(&self.latest)) {
            if self.prints_timeline {
                say!("{line}");
            }
            self.timeline.extend([&line, "\n"]);
        }
    }
}
