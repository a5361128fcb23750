//! One save of the local host's database.
//!
//! The save callbacks run while delivery stands still. Unless its mode is `Blocking`, the host then
//! goes on writing in the background. A live scan sees some effects of the entries that are
//! delivered meanwhile, so its snapshot records the last of them as `complete_at`.

use crate::ids::{LogIndex, Time};
use crate::replica::milestone::Milestone;
use crate::replica::output::{Severity, WorkItem};
use crate::replica::timing::backoff::{Backoff, Cost};
use crate::types::snapshot::{
    Activity, Draft, DraftProgress, Job, Progress, SaveMode, SaveProgress, SnapshotCounters,
    SnapshotTask, StoreTask,
};

use super::context::{Action, Actions, View};
use super::expected_size::Fit;
use super::scheduler::{STALLED_SAVE_MS, STALLS_BEFORE_FALLBACK};

/// The time to reach the requested entry and the end of the open logs, besides the pause.
const PENDING_MS: u64 = 5_000;

/// A save that nobody needs is retried after this many times as long as it has occupied the host.
const RETRY_RATIO: u64 = 10;
const RETRY_MS_MIN: u64 = 1_000;

/// Why the database may be saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    Clean,
    /// The leader's host is paused first.
    Paused,
    /// The database is speculative, and no other source exists.
    LastResort,
    /// The database is being declared the truth.
    Adoption,
}

#[derive(Debug)]
enum Stage {
    /// Waits for an entry at or after this index at which no fragmented log is open.
    Pending(LogIndex),
    Running {
        job: Job,
        draft: Box<Draft>,
        bytes: u64,
    },
}

#[derive(Debug)]
struct Save {
    basis: Basis,
    since: Time,
    stage: Stage,
    /// The host has done its part, and the draft waits for [`Actions::try_commit`].
    awaits_commit: bool,
    /// The time that pacing has added.
    delay_ms: u64,
    /// The time that the host took for the logs before the save.
    queued_ms: u64,
}

/// The host's threads write a snapshot. They can outlast a cancelled save.
#[derive(Clone, Copy, Debug)]
struct Background {
    job: Job,
    basis: Basis,
    source: Source,
}

/// What those threads read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    CapturedPoint,
    LiveDatabase,
    /// The database, to which nothing is delivered meanwhile.
    IdleDatabase,
}

/// Runs one save at a time.
#[derive(Debug, Default)]
pub struct Saver {
    pause_timeout_ms: u64,
    save: Option<Save>,
    /// The job whose callbacks may be running, and its basis. They can outlast a cancelled save.
    callbacks: Option<(Job, Basis)>,
    background: Option<Background>,
    last_progress: Time,
    backoff: Backoff,
    retry_at: Time,
    fit: Fit,
    /// The reason of the last failure, until it is taken.
    failure: Option<String>,
    /// The index of the last scan that was cancelled or has failed.
    discarded_scan: Option<LogIndex>,
    completed: u64,
    failed: u64,
    /// What the last save would have taken at full speed, and what waiting added to that.
    last_duration_ms: u64,
    last_delay_ms: u64,
}

impl Saver {
    pub fn new(pause_timeout_ms: u64) -> Self {
        Self { pause_timeout_ms, ..Self::default() }
    }

    pub fn is_idle(&self) -> bool {
        self.save.is_none() && self.callbacks.is_none() && self.background.is_none()
    }

    /// A save has its position, and either it or the host's work on it has not ended.
    pub fn has_begun(&self) -> bool {
        !self.is_idle() && self.pending().is_none()
    }

    pub fn backoff(&self) -> &Backoff {
        &self.backoff
    }

    pub fn set_fit(&mut self, fit: Fit) {
        self.fit = fit;
    }

    /// The last save that came to an end has failed, or the next is not expected to fit.
    pub fn has_failed(&self) -> bool {
        self.backoff.failures() > 0 || self.fit == Fit::No
    }

    /// A save should be tried now, even if nobody needs it: the last has failed, or the next may not fit.
    pub fn is_retry_due(&self, now: Time) -> bool {
        (self.has_failed() || self.fit == Fit::Unknown)
            && self.fit != Fit::No
            && now >= self.retry_at
    }

    /// The host's own threads have shown no progress for longer than a save should. Callbacks that
    /// have not returned do not count, because cancelling the save would not free the database.
    pub fn is_stalled(&self, now: Time) -> bool {
        self.running().is_some() && !self.is_in_callbacks() && self.is_overdue(now)
    }

    /// The save holds up delivery or keeps the host paused, and has shown no progress for longer than
    /// a save should.
    pub fn stalls_host(&self, now: Time) -> bool {
        (self.is_in_callbacks() || self.is_scanning() && self.wants_pause()) && self.is_overdue(now)
    }

    fn is_overdue(&self, now: Time) -> bool {
        now.millis_since(self.last_progress) >= self.patience_ms()
    }

    fn patience_ms(&self) -> u64 {
        STALLED_SAVE_MS.max(2 * self.last_duration_ms)
    }

    /// The save callbacks hold up delivery.
    pub fn is_in_callbacks(&self) -> bool {
        self.callbacks.is_some()
    }

    /// The host scans its database, although the save may have been cancelled.
    pub fn is_scanning(&self) -> bool {
        self.scan().is_some()
    }

    fn scan(&self) -> Option<Background> {
        self.background.filter(|it| it.source != Source::CapturedPoint)
    }

    /// A transaction that the host executed now could get into the snapshot.
    pub fn reads_database(&self) -> bool {
        self.is_in_callbacks() || self.is_scanning()
    }

    /// The host has shown no progress for many times as long as a save should take.
    pub fn is_hung(&self, now: Time) -> bool {
        let patience_ms = self.patience_ms() * STALLS_BEFORE_FALLBACK;
        self.reads_database() && now.millis_since(self.last_progress) >= patience_ms
    }

    pub fn basis(&self) -> Option<Basis> {
        self.save.as_ref().map(|save| save.basis)
    }

    /// The lowest index at which the pending save may start.
    pub fn pending(&self) -> Option<LogIndex> {
        match self.save.as_ref()?.stage {
            Stage::Pending(index) => Some(index),
            Stage::Running { .. } => None,
        }
    }

    fn running(&self) -> Option<(Job, &Draft, u64)> {
        match &self.save.as_ref()?.stage {
            Stage::Pending(_) => None,
            Stage::Running { job, draft, bytes } => Some((*job, draft, *bytes)),
        }
    }

    pub fn draft(&self) -> Option<&Draft> {
        self.running().map(|(_, draft, _)| draft)
    }

    pub fn owns(&self, job: Job) -> bool {
        self.running().is_some_and(|(own, ..)| own == job)
    }

    /// The host must not execute until the callbacks have returned and its scan has ended.
    pub fn wants_pause(&self) -> bool {
        let basis = self.pending().and(self.basis()).or(self.callbacks.map(|(_, basis)| basis));
        basis.or(self.scan().map(|scan| scan.basis)) == Some(Basis::Paused)
    }

    /// Neither delivery nor the host's workers wait for the save.
    pub fn may_be_paced(&self) -> bool {
        matches!(self.basis(), Some(Basis::Clean | Basis::Paused))
            && !self.is_in_callbacks()
            && !self.wants_pause()
    }

    /// The job, the index and the estimated progress of the running save.
    pub fn estimate(&self) -> Option<(Job, LogIndex, DraftProgress)> {
        let (job, draft, bytes) = self.running()?;
        // Once it has outgrown the last snapshot, it is expected to grow as much again.
        let total_bytes = bytes + bytes.abs_diff(draft.expected_bytes);
        Some((job, draft.start.index, DraftProgress { bytes, total_bytes }))
    }

    pub fn discarded_scan(&self) -> Option<LogIndex> {
        self.discarded_scan
    }

    pub fn set_delay(&mut self, ms: u64) {
        if let Some(save) = &mut self.save {
            save.delay_ms = ms;
        }
    }

    pub fn request(&mut self, index: LogIndex, basis: Basis, view: &View) {
        debug_assert!(self.is_idle());
        self.save = Some(Save {
            basis,
            since: view.now,
            stage: Stage::Pending(index),
            awaits_commit: false,
            delay_ms: 0,
            queued_ms: 0,
        });
    }

    pub fn has_waited_in_vain(&self, view: &View) -> bool {
        self.save.as_ref().is_some_and(|save| view.ms_since(save.since) >= PENDING_MS)
    }

    /// Lets the pending save start at the last applied entry, if it is waiting for a later one.
    pub fn lower_target(&mut self, view: &View) {
        let Some(save) = &mut self.save else { return };
        if matches!(save.stage, Stage::Pending(index) if view.applied < index) {
            (save.stage, save.since) = (Stage::Pending(view.applied), view.now);
        }
    }

    /// A save that needs the pause waits as long as that pause does.
    pub fn pause_restarted(&mut self, at: Time) {
        if let Some(Save { basis: Basis::Paused, stage: Stage::Pending(_), since, .. }) =
            &mut self.save
        {
            *since = at.max(*since);
        }
    }

    /// `newest_elsewhere` is the index of the newest snapshot that a peer has.
    pub fn poll(&mut self, newest_elsewhere: Option<LogIndex>, view: &View, out: &mut Actions) {
        self.backoff.poll(view.applied, view.now);
        self.poll_commit(view, out);
        let is_queued = self.draft().is_some_and(|draft| view.processed < draft.start.index);
        if let Some(save) = self.save.as_mut()
            && is_queued
        {
            save.queued_ms = view.ms_since(save.since);
        }
        let idle_ms = view.ms_since(self.last_progress);
        let is_overtaken = |draft: &Draft| Some(draft.start.index) <= newest_elsewhere;
        if idle_ms >= STALLED_SAVE_MS && self.draft().is_some_and(is_overtaken) {
            // Otherwise a host that never finishes its writer would occupy the store forever.
            return self.fail(&format!("the host wrote nothing for {idle_ms} ms"), view, out);
        }
        let Some(Save { basis, since, stage: Stage::Pending(index), .. }) = self.save else {
            return;
        };
        let pause_ms = if basis == Basis::Paused { self.pause_timeout_ms } else { 0 };
        if view.ms_since(since) >= PENDING_MS + pause_ms {
            let reason = match () {
                _ if view.applied < index => "this replica is too far behind the leader",
                _ if view.awaits_watermark => {
                    "the watermark does not advance; find out why the partition that `mako-raft \
                     status` names submits nothing"
                }
                _ if view.has_undecided_logs => {
                    // The shard was stalled without this pause too, so the next need not wait long.
                    let reason = "the accepted logs were not committed in time";
                    return self.fail_with_cost(reason, Cost::None, view, out);
                }
                _ if view.cursor.is_some() => "this replica is still replaying its backlog",
                _ => "logs longer than raft.fragment_bytes overlapped the whole time",
            };
            self.fail(reason, view, out);
        }
    }

    /// Starts the pending save at the entry that was just applied.
    pub fn start(&mut self, draft: Draft, mode: SaveMode, view: &View, out: &mut Actions) {
        let Some(save) = &mut self.save else { return };
        let (job, draft) = (out.new_job(), Box::new(draft));
        let index = draft.start.index;
        if save.basis == Basis::LastResort {
            let text = format!(
                "saving a speculative database at entry {index} because no other snapshot source \
                 exists; it may contain transactions that are not in the log. Set \
                 raft.on_step_down or register a pause callback"
            );
            out.push(Action::Log(Severity::Warning, text));
            out.push(Action::Milestone(Milestone::LastResortSave));
        } else if save.basis == Basis::Adoption {
            let text = format!("adopting this database: saving a snapshot at entry {index}");
            out.push(Action::Log(Severity::Warning, text));
            out.push(Action::Milestone(Milestone::AdoptionSave));
        } else {
            out.info(format!("saving a snapshot at entry {index}"));
        }
        out.task(SnapshotTask::Save(job, draft.clone()));
        for stream in &draft.start.streams {
            let (partition, slot) = (stream.partition, stream.last_slot);
            out.push(Action::Work(WorkItem::Save { number: job.0, partition, slot }));
        }
        // An adoption declares one exact state the truth.
        let is_exact = save.basis == Basis::Adoption;
        let source = match mode {
            SaveMode::Captured => Some(Source::CapturedPoint),
            SaveMode::LiveScan if is_exact => Some(Source::IdleDatabase),
            SaveMode::LiveScan => Some(Source::LiveDatabase),
            _ => None,
        };
        self.background = source.map(|source| Background { job, basis: save.basis, source });
        (save.since, save.stage) = (view.now, Stage::Running { job, draft, bytes: 0 });
        (self.callbacks, self.last_progress) = (Some((job, save.basis)), view.now);
    }

    pub fn set_progress(&mut self, written: u64, view: &View) {
        self.last_progress = view.now;
        if let Some(Save { stage: Stage::Running { bytes, .. }, .. }) = &mut self.save {
            *bytes = written;
        }
    }

    pub fn returned(&mut self, job: Job, view: &View, out: &mut Actions) {
        if self.background.is_some_and(|it| it.source == Source::IdleDatabase) {
            return;
        }
        if self.callbacks.take_if(|(own, _)| *own == job).is_some() && self.background.is_none() {
            self.commit(view, out);
        }
    }

    /// The host's background threads have ended their work on this job.
    pub fn finished(&mut self, job: Job, view: &View, out: &mut Actions) {
        let Some(background) = self.background.take_if(|it| it.job == job) else { return };
        self.callbacks = None;
        let Some(Save { stage: Stage::Running { draft, .. }, .. }) = &mut self.save else { return };
        let dispatched = view.cursor.unwrap_or(view.applied);
        if background.source == Source::LiveDatabase && dispatched > draft.start.last_needed() {
            draft.start.complete_at = dispatched;
            out.store(StoreTask::CompleteAt(job, dispatched));
        }
        self.commit(view, out);
    }

    /// The draft is committed only now, so that an invalidated save never replaces a good snapshot.
    fn commit(&mut self, view: &View, out: &mut Actions) {
        if let Some(save) = &mut self.save {
            save.awaits_commit = true;
        }
        self.poll_commit(view, out);
    }

    fn poll_commit(&mut self, view: &View, out: &mut Actions) {
        let Some(save) = self.save.as_mut().filter(|save| save.awaits_commit) else { return };
        if let Stage::Running { job, draft, .. } = &save.stage {
            save.awaits_commit = !out.try_commit(*job, &draft.start, view);
        }
    }

    /// Discards a running scan. [`Saver::is_scanning`] holds until the host has ended it.
    pub fn cancel_scan(&mut self, reason: &str, out: &mut Actions) {
        if self.is_scanning() && self.save.is_some() {
            out.info(format!("discarding the snapshot that is being saved: {reason}"));
            self.cancel(reason, out);
        }
    }

    pub fn stored(&mut self, index: LogIndex, bytes: u64, view: &View, out: &mut Actions) {
        let Some(save) = self.save.take() else { return };
        let took_ms = view.ms_since(save.since);
        let delay_ms = (save.delay_ms + save.queued_ms).min(took_ms);
        self.last_duration_ms = (took_ms - delay_ms).max(1);
        (self.completed, self.last_delay_ms) = (self.completed + 1, delay_ms);
        self.backoff.reset();
        self.postpone_retry(took_ms, view);
        out.info(format!("saved a snapshot at entry {index}: {bytes} bytes in {took_ms} ms"));
    }

    /// Ends the save, if there is one, without counting a failure.
    pub fn cancel(&mut self, reason: &str, out: &mut Actions) {
        let Some(save) = self.save.take() else { return };
        if let Stage::Running { job, draft, .. } = save.stage {
            if self.is_scanning() {
                self.discarded_scan = Some(draft.start.index);
            }
            out.end_job(job, reason);
        }
        self.failure = Some(reason.to_owned());
    }

    pub fn fail(&mut self, reason: &str, view: &View, out: &mut Actions) {
        // The shard was stalled for as long as its leader was paused.
        let paused = self.save.as_ref().filter(|save| save.basis == Basis::Paused);
        let cost = paused.map_or(Cost::None, |save| Cost::Pause(view.ms_since(save.since)));
        self.fail_with_cost(reason, cost, view, out);
    }

    pub fn fail_with_cost(&mut self, reason: &str, cost: Cost, view: &View, out: &mut Actions) {
        let Some(save) = &self.save else { return };
        let is_host_occupied = self.running().is_some() || save.basis == Basis::Paused;
        let took_ms = if is_host_occupied { view.ms_since(save.since) } else { 0 };
        self.postpone_retry(took_ms, view);
        self.cancel(reason, out);
        self.failed += 1;
        let delay_ms = self.backoff.fail(view.now, cost);
        out.warn("save", format!("snapshot save failed: {reason}; retrying in {delay_ms} ms"));
    }

    fn postpone_retry(&mut self, took_ms: u64, view: &View) {
        self.retry_at = view.now.plus_millis(RETRY_MS_MIN.max(RETRY_RATIO * took_ms));
    }

    pub fn take_failure(&mut self) -> Option<String> {
        self.failure.take()
    }

    pub fn advert(&self) -> Option<SaveProgress> {
        self.save.as_ref().map(|_| SaveProgress {
            index: self.draft().map(|draft| draft.start.index),
            bytes: self.running().map_or(0, |(.., bytes)| bytes),
        })
    }

    pub fn last_duration_ms(&self) -> u64 {
        self.last_duration_ms
    }

    pub fn progress(&self, view: &View) -> Option<Progress> {
        Some(Progress {
            activity: Activity::Saving,
            process: view.me,
            bytes: self.running()?.2,
            total_bytes: None,
            elapsed_ms: view.ms_since(self.save.as_ref()?.since),
        })
    }

    pub fn count(&self, counters: &mut SnapshotCounters) {
        (counters.saves, counters.failed_saves) = (self.completed, self.failed);
        counters.last_save_ms = self.last_duration_ms + self.last_delay_ms;
    }
}
