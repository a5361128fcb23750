//! Replaces the host's database with the stored snapshot, and follows the replay after it.

use crate::ids::{LogIndex, PartitionId, Time};
use crate::replica::log_start::LogStart;
use crate::replica::output::WorkItem;
use crate::replica::timing::backoff::{Backoff, Cost};
use crate::types::snapshot::{Activity, Job, Progress, SnapshotCounters, SnapshotId, SnapshotTask};

use super::catalog::Stored;
use super::context::{Action, Actions, View};

/// A log callback may wait for a later log of another partition. A reload therefore keeps the
/// database until all callbacks have returned, and continues delivery after this time.
const DRAIN_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The apply workers finish the logs that they were given.
    Draining,
    InCallbacks(Job),
    /// The local log has not reached the snapshot yet.
    AwaitingLog,
    Replaying,
}

#[derive(Debug)]
struct Load {
    snapshot: Stored,
    stage: Stage,
    bytes: u64,
    since: Time,
}

/// Runs one load at a time.
#[derive(Debug, Default)]
pub struct Loader {
    load: Option<Load>,
    /// The job whose callbacks may be running. They can outlast a failed load.
    callbacks: Option<Job>,
    backoff: Backoff,
    failed_at: Time,
    /// The result of the last snapshot that was offered to the host.
    last_result: Option<Result<(), String>>,
    completed: u64,
    failed: u64,
    last_duration_ms: u64,
}

impl Loader {
    pub fn is_active(&self) -> bool {
        self.load.is_some()
    }

    pub fn is_ready(&self, view: &View) -> bool {
        !self.is_active() && self.callbacks.is_none() && self.backoff.is_ready(view.now)
    }

    /// Consecutive failures.
    pub fn failures(&self) -> u32 {
        self.backoff.failures()
    }

    /// Loads have failed in a row, and the last of them after `time`.
    pub fn keeps_failing_since(&self, failures: u32, time: Time) -> bool {
        self.failures() >= failures && self.failed_at >= time
    }

    /// `None` until the host has loaded or rejected a snapshot.
    pub fn was_rejected(&self) -> Option<bool> {
        self.last_result.as_ref().map(Result::is_err)
    }

    /// Why the host has not loaded the last snapshot.
    pub fn rejection(&self) -> Option<&str> {
        self.last_result.as_ref()?.as_ref().err().map(String::as_str)
    }

    pub fn last_duration_ms(&self) -> u64 {
        self.last_duration_ms
    }

    pub fn is_draining(&self) -> bool {
        self.load.as_ref().is_some_and(|load| load.stage == Stage::Draining)
    }

    pub fn is_replaying(&self) -> bool {
        self.load.as_ref().is_some_and(|load| load.stage == Stage::Replaying)
    }

    /// The index of the snapshot, until the replay after it begins.
    pub fn installing(&self) -> Option<LogIndex> {
        self.load.as_ref().filter(|_| !self.is_replaying()).map(|load| load.snapshot.id.index)
    }

    /// The snapshot that is being loaded or replayed.
    pub fn snapshot(&self) -> Option<SnapshotId> {
        self.load.as_ref().map(|load| load.snapshot.id)
    }

    pub fn owns(&self, job: Job) -> bool {
        self.load.as_ref().is_some_and(|load| load.stage == Stage::InCallbacks(job))
    }

    /// `partitions` are those for which the host has load callbacks.
    pub fn start(
        &mut self,
        snapshot: &Stored,
        partitions: &[PartitionId],
        view: &View,
        out: &mut Actions,
    ) {
        let mut parts = snapshot.manifest.parts.iter().map(|part| part.partition);
        if let Some(unknown) = parts.find(|part| partitions.binary_search(part).is_err()) {
            let reason = format!("the host has no snapshot callbacks for partition {unknown}");
            return self.reject(&reason, 0, view, out);
        }
        if !view.has_gap && view.cursor.is_none() {
            out.push(Action::BeginBacklog);
        }
        let snapshot = snapshot.clone();
        self.load = Some(Load { snapshot, stage: Stage::Draining, bytes: 0, since: view.now });
    }

    /// Returns the snapshot at the moment when it becomes the database.
    pub fn poll(&mut self, view: &View, out: &mut Actions) -> Option<(SnapshotId, LogStart)> {
        self.backoff.poll(view.applied, view.now);
        let load = self.load.as_mut()?;
        let start = &load.snapshot.manifest.start;
        // Until then, a scanned database may hold only some of the effects of an entry.
        let is_consistent = view.processed >= start.complete_at;
        match load.stage {
            Stage::Draining if view.workers_are_idle => {
                out.push(Action::DropDatabase);
                out.push(Action::ResetReplayFloor);
                let job = out.new_job();
                out.info(format!("loading the snapshot at entry {}", start.index));
                out.task(SnapshotTask::Load(job, load.snapshot.id));
                for stream in &start.streams {
                    let (partition, slot) = (stream.partition, stream.last_slot);
                    out.push(Action::Work(WorkItem::Load { number: job.0, partition, slot }));
                }
                (load.stage, self.callbacks) = (Stage::InCallbacks(job), Some(job));
            }
            Stage::Draining if !view.has_gap && view.ms_since(load.since) >= DRAIN_MS => {
                self.fail("the log callbacks did not return in time", Cost::None, view, out);
            }
            Stage::AwaitingLog if view.applied >= start.index => {
                let slots = start.streams.iter().map(|stream| (stream.partition, stream.last_slot));
                out.task(SnapshotTask::Loaded(slots.collect()));
                out.push(Action::DeliverFrom(Box::new(start.clone())));
                load.stage = Stage::Replaying;
                return Some((load.snapshot.id, start.clone()));
            }
            Stage::Replaying if !view.has_gap && view.cursor.is_none() && is_consistent => {
                let took_ms = view.ms_since(load.since);
                out.info(format!("this host's database is complete again, after {took_ms} ms"));
                self.load = None;
                self.backoff.reset();
            }
            _ => {}
        }
        None
    }

    pub fn set_progress(&mut self, bytes: u64) {
        self.load.iter_mut().for_each(|load| load.bytes = bytes);
    }

    pub fn returned(&mut self, job: Job, view: &View, out: &mut Actions) {
        self.callbacks.take_if(|own| *own == job);
        let is_own = self.owns(job);
        let Some(load) = self.load.as_mut().filter(|_| is_own) else { return };
        let (index, bytes) = (load.snapshot.id.index, load.snapshot.manifest.bytes());
        let took_ms = view.ms_since(load.since);
        (load.stage, load.bytes, self.last_result) = (Stage::AwaitingLog, bytes, Some(Ok(())));
        (self.completed, self.last_duration_ms) = (self.completed + 1, took_ms);
        out.info(format!("loaded the snapshot at entry {index}: {bytes} bytes in {took_ms} ms"));
    }

    /// Ends the load, if there is one, without counting a failure.
    pub fn cancel(&mut self, reason: &str, out: &mut Actions) {
        match self.load.take().map(|load| load.stage) {
            Some(Stage::InCallbacks(job)) => out.end_job(job, reason),
            Some(Stage::Replaying) => out.push(Action::DropDatabase),
            Some(Stage::Draining | Stage::AwaitingLog) | None => {}
        }
    }

    /// The load callbacks have failed, or are missing. A save on a peer takes `save_ms`.
    pub fn reject(&mut self, reason: &str, save_ms: u64, view: &View, out: &mut Actions) {
        self.last_result = Some(Err(reason.to_owned()));
        // The first repetition uses the same snapshot.
        let cost = if self.failures() == 0 { Cost::None } else { Cost::Save(save_ms) };
        self.fail(reason, cost, view, out);
    }

    /// Abandons this attempt to recover.
    pub fn fail(&mut self, reason: &str, cost: Cost, view: &View, out: &mut Actions) {
        self.cancel(reason, out);
        (self.failed, self.failed_at) = (self.failed + 1, view.now);
        let delay_ms = self.backoff.fail(view.now, cost);
        out.warn("load", format!("snapshot load failed: {reason}; retrying in {delay_ms} ms"));
    }

    pub fn progress(&self, view: &View) -> Option<Progress> {
        self.load.as_ref().map(|load| Progress {
            activity: Activity::Loading,
            process: load.snapshot.source,
            bytes: load.bytes,
            total_bytes: Some(load.snapshot.manifest.bytes()),
            elapsed_ms: view.ms_since(load.since),
        })
    }

    pub fn count(&self, counters: &mut SnapshotCounters) {
        (counters.loads, counters.failed_loads) = (self.completed, self.failed);
        counters.last_load_ms = self.last_duration_ms;
    }
}
