//! Fetches a snapshot from a peer into the local store.
//!
//! The draft outlives the transfer that fills it, so any peer with the same snapshot can continue
//! where the last one stopped.

use std::collections::BTreeMap;

use crate::ids::{LogIndex, PartitionId, ProcessId, Time};
use crate::replica::message::StateMessage;
use crate::replica::timing::backoff::{Backoff, Cost};
use crate::types::snapshot::{
    Activity, Draft, DraftProgress, Job, Manifest, Progress, SnapshotCounters, SnapshotId,
    SnapshotMessage, StoreTask,
};

use super::sender::WINDOW_BYTES_MAX;
use crate::replica::snapshot::context::{Actions, View};

/// A source that sends nothing for this long is replaced.
const SILENCE_MS: u64 = 10_000;
/// An attempt that ends after this long without progress was silent too, because the transport
/// closes a stalled link well before `SILENCE_MS`.
const INTERRUPTED_SILENCE_MS: u64 = 1_000;
/// An interrupted draft waits this long for a source.
const RESUME_MS: u64 = 60_000;
/// After this many silent attempts in a row, a newer snapshot is preferred.
const SILENCES_MAX: u32 = 2;

#[derive(Debug)]
struct Transfer {
    from: ProcessId,
    number: u64,
    wanted: SnapshotId,
}

#[derive(Debug, Default)]
struct Flow {
    received: u64,
    written: u64,
    is_complete: bool,
}

#[derive(Debug)]
struct Download {
    job: Job,
    draft: Draft,
    flows: BTreeMap<PartitionId, Flow>,
    source: ProcessId,
    since: Time,
    /// Everything has arrived, and the draft waits for [`Actions::try_commit`].
    awaits_commit: bool,
}

impl Download {
    fn is_complete(&self) -> bool {
        self.flows.values().all(|flow| flow.is_complete)
    }

    fn try_commit(&mut self, view: &View, out: &mut Actions) {
        // The store works in order, so the result of any earlier commit is known by then.
        let is_written = self.flows.values().all(|flow| flow.written == flow.received);
        self.awaits_commit = !is_written
            || self.awaits_entries(view)
            || !out.try_commit(self.job, &self.draft.start, view);
    }

    fn awaits_entries(&self, view: &View) -> bool {
        self.draft.start.complete_at > view.applied
    }

    fn received(&self) -> u64 {
        self.flows.values().map(|flow| flow.received).sum()
    }
}

/// Fetches one snapshot at a time.
#[derive(Debug, Default)]
pub struct Receiver {
    transfer: Option<Transfer>,
    download: Option<Download>,
    last_progress: Time,
    /// When each source last failed, unless it has sent a whole snapshot since.
    failed_sources: BTreeMap<ProcessId, Time>,
    /// The attempts that have ended in silence since data last arrived.
    silences: u32,
    /// The sources of those attempts.
    silent_sources: Vec<ProcessId>,
    written_at: Option<Time>,
    withheld: Option<LogIndex>,
    backoff: Backoff,
    completed: u64,
    failed: u64,
    last_duration_ms: u64,
}

impl Receiver {
    /// A transfer is running, or its result is being committed.
    pub fn is_active(&self) -> bool {
        self.transfer.is_some() || self.download.as_ref().is_some_and(Download::is_complete)
    }

    /// The snapshot has arrived, and depends on entries that this replica has not applied.
    pub fn awaits_entries(&self, view: &View) -> bool {
        self.download.as_ref().is_some_and(|it| it.awaits_commit && it.awaits_entries(view))
    }

    pub fn is_ready(&self, view: &View) -> bool {
        !self.is_active() && self.backoff.is_ready(view.now)
    }

    pub fn last_failure(&self, source: ProcessId) -> Option<Time> {
        self.failed_sources.get(&source).copied()
    }

    /// The index of the snapshot that is being fetched.
    pub fn index(&self) -> Option<LogIndex> {
        let wanted = self.transfer.as_ref().map(|transfer| transfer.wanted.index);
        self.download.as_ref().map(|download| download.draft.start.index).or(wanted)
    }

    /// The index of a snapshot that its sources offer and do not send.
    pub fn withheld(&self) -> Option<LogIndex> {
        self.withheld
    }

    /// Attempts keep ending in silence.
    pub fn meets_silence(&self) -> bool {
        self.silences >= SILENCES_MAX
    }

    /// Their sources, unless no attempt has been made for so long that the fault may have ended.
    pub fn silent_sources(&self, view: &View) -> &[ProcessId] {
        match self.meets_silence() && view.ms_since(self.last_progress) < RESUME_MS {
            true => &self.silent_sources,
            false => &[],
        }
    }

    /// Some data of the draft has arrived.
    pub fn has_data(&self) -> bool {
        self.download.as_ref().is_some_and(|download| download.received() > 0)
    }

    /// The snapshot for which a draft exists.
    pub fn resumable(&self) -> Option<SnapshotId> {
        self.download.as_ref()?.draft.expected_id
    }

    pub fn owns(&self, job: Job) -> bool {
        self.download.as_ref().is_some_and(|download| download.job == job)
    }

    pub fn source(&self) -> Option<ProcessId> {
        self.transfer.as_ref().map(|transfer| transfer.from)
    }

    /// The source and the snapshot of a transfer that has delivered no data yet.
    pub fn awaited(&self) -> Option<(ProcessId, SnapshotId)> {
        self.transfer.as_ref().filter(|_| !self.has_data()).map(|it| (it.from, it.wanted))
    }

    fn wanted(&self, from: ProcessId, number: u64) -> Option<SnapshotId> {
        let transfer = self.transfer.as_ref()?;
        ((transfer.from, transfer.number) == (from, number)).then_some(transfer.wanted)
    }

    pub fn fetch(&mut self, from: ProcessId, wanted: SnapshotId, view: &View, out: &mut Actions) {
        if self.resumable() != Some(wanted) {
            self.cancel("another snapshot is fetched instead", out);
        }
        let number = out.new_job().0;
        let mut offsets = Vec::new();
        if let Some(download) = &mut self.download {
            download.source = from;
            offsets.extend(download.flows.iter().map(|(&part, flow)| (part, flow.received)));
            let bytes = download.received();
            out.info(format!("resuming the snapshot transfer from {from} after {bytes} bytes"));
        }
        out.send(view, from, SnapshotMessage::Fetch(number, wanted, offsets));
        (self.transfer, self.last_progress) = (Some(Transfer { from, number, wanted }), view.now);
    }

    pub fn manifest(
        &mut self,
        (from, number): (ProcessId, u64),
        manifest: Manifest,
        view: &View,
        out: &mut Actions,
    ) {
        let id = manifest.id();
        if self.wanted(from, number) == Some(id) {
            let draft = Draft {
                lineage: manifest.lineage,
                partitions: manifest.partitions(),
                expected_bytes: manifest.bytes(),
                expected_id: Some(id),
                start: manifest.start,
            };
            self.begin(from, draft, view, out);
        }
    }

    fn begin(&mut self, source: ProcessId, draft: Draft, view: &View, out: &mut Actions) {
        if self.download.is_some() {
            return;
        }
        if draft.partitions.is_empty() || draft.start.streams.iter().any(|s| s.open.is_some()) {
            return self.fail("the snapshot has no parts, or was saved inside a log", view, out);
        }
        let job = out.new_job();
        out.info(format!("fetching the snapshot at entry {} from {source}", draft.start.index));
        out.store(StoreTask::Create(job, Box::new(draft.clone())));
        let flows = draft.partitions.iter().map(|&part| (part, Flow::default())).collect();
        self.download =
            Some(Download { job, draft, flows, source, since: view.now, awaits_commit: false });
    }

    /// Handles a message from the source.
    pub fn step(
        &mut self,
        (from, number): (ProcessId, u64),
        step: StateMessage,
        view: &View,
        out: &mut Actions,
    ) {
        if self.wanted(from, number).is_none() {
            return;
        }
        self.last_progress = view.now;
        match step {
            StateMessage::Refused(reason) => {
                // An early refusal has cost nothing, so the next source is asked soon.
                if self.download.is_none() && self.backoff.failures() >= 2 {
                    self.backoff.reset();
                }
                self.interrupt(&reason, view, out);
            }
            step => {
                if self.receive(step, view, out).is_none() {
                    self.interrupt("a piece is missing or out of order", view, out);
                }
            }
        }
    }

    fn receive(&mut self, step: StateMessage, view: &View, out: &mut Actions) -> Option<()> {
        let download = self.download.as_mut()?;
        let (StateMessage::Piece(part, at, _) | StateMessage::Ends(part, at)) = step else {
            return None;
        };
        let flow = download.flows.get_mut(&part).filter(|flow| flow.received == at)?;
        if let StateMessage::Piece(_, _, bytes) = step {
            // After a resume, the windows of two sources may be waiting for the disk.
            if flow.is_complete || flow.received - flow.written > 2 * WINDOW_BYTES_MAX {
                return None;
            }
            flow.received += bytes.len() as u64;
            out.store(StoreTask::Write(download.job, part, bytes));
        } else {
            flow.is_complete = true;
            if download.is_complete() {
                download.try_commit(view, out);
                self.end_transfer(None, out);
            }
        }
        Some(())
    }

    pub fn written(&mut self, part: PartitionId, bytes: u64, view: &View, out: &mut Actions) {
        let flow = self.download.as_mut().and_then(|download| download.flows.get_mut(&part));
        flow.into_iter().for_each(|flow| flow.written = bytes);
        (self.last_progress, self.silences, self.withheld) = (view.now, 0, None);
        self.silent_sources.clear();
        self.written_at = Some(view.now);
        if let Some(transfer) = &self.transfer {
            out.send_step(transfer.from, transfer.number, StateMessage::Taken(part, bytes));
        }
    }

    /// The draft has been committed. Returns its source.
    pub fn stored(&mut self, view: &View, out: &mut Actions) -> Option<ProcessId> {
        let download = self.download.take()?;
        let (source, took_ms) = (download.source, view.ms_since(download.since));
        (self.completed, self.last_duration_ms) = (self.completed + 1, took_ms);
        self.failed_sources.remove(&source);
        self.backoff.reset();
        out.info(format!(
            "fetched the snapshot at entry {} from {source}: {} bytes in {took_ms} ms",
            download.draft.start.index,
            download.received()
        ));
        Some(source)
    }

    pub fn poll(&mut self, view: &View, out: &mut Actions) {
        if let Some(download) = self.download.as_mut().filter(|it| it.awaits_commit) {
            download.try_commit(view, out);
        }
        let idle_ms = view.ms_since(self.last_progress);
        if self.transfer.is_some() && idle_ms >= SILENCE_MS {
            self.interrupt(&format!("no progress for {idle_ms} ms"), view, out);
        } else if idle_ms >= RESUME_MS && !self.is_active() {
            self.cancel("no source has resumed the transfer", out);
        }
    }

    /// Ends the transfer, and keeps the draft if another transfer can continue it.
    pub fn interrupt(&mut self, reason: &str, view: &View, out: &mut Actions) {
        let Some(from) = self.source() else { return };
        self.failed_sources.insert(from, view.now);
        if view.ms_since(self.last_progress) >= INTERRUPTED_SILENCE_MS {
            self.silences = self.silences.saturating_add(1);
            if !self.silent_sources.contains(&from) {
                self.silent_sources.push(from);
            }
            // A short outage must not cost a draft that was growing until then.
            let timeout_ms = u64::from(SILENCES_MAX) * SILENCE_MS;
            let is_overdue = self.written_at.is_none_or(|at| view.ms_since(at) >= timeout_ms);
            // The fault may be this replica's own, so it asks for a new save less and less often.
            let is_due = self.withheld.is_none() || self.silences.is_power_of_two();
            if is_overdue && is_due && self.meets_silence() {
                self.withheld = self.index();
            }
        }
        self.end_transfer(Some(reason), out);
        self.retry_later(
            &format!("the snapshot transfer from {from} stopped: {reason}"),
            view,
            out,
        );
    }

    pub fn fail(&mut self, reason: &str, view: &View, out: &mut Actions) {
        let source = self.source().or(self.download.as_ref().map(|it| it.source));
        self.failed_sources.extend(source.map(|it| (it, view.now)));
        self.cancel(reason, out);
        self.failed += 1;
        self.retry_later(&format!("snapshot fetch failed: {reason}"), view, out);
    }

    fn retry_later(&mut self, event: &str, view: &View, out: &mut Actions) {
        let delay_ms = self.backoff.fail(view.now, Cost::None);
        out.warn("fetch", format!("{event}; retrying in {delay_ms} ms"));
    }

    /// Like [`Self::cancel`], but the source was too slow, so the next attempt prefers another.
    pub fn abandon(&mut self, reason: &str, view: &View, out: &mut Actions) {
        self.failed_sources.extend(self.source().map(|it| (it, view.now)));
        self.cancel(reason, out);
    }

    /// Ends the transfer and removes the draft.
    pub fn cancel(&mut self, reason: &str, out: &mut Actions) {
        self.end_transfer(Some(reason), out);
        if let Some(download) = self.download.take() {
            out.end_job(download.job, reason);
        }
    }

    fn end_transfer(&mut self, failure: Option<&str>, out: &mut Actions) {
        if let Some(Transfer { from, number, .. }) = self.transfer.take() {
            out.send_step(from, number, StateMessage::Over(failure.map(str::to_owned)));
        }
    }

    /// The job and the index of the draft.
    pub fn draft(&self) -> Option<(Job, LogIndex)> {
        self.download.as_ref().map(|download| (download.job, download.draft.start.index))
    }

    /// The download cannot be stored until the Raft log has reached this entry.
    pub fn last_needed(&self) -> Option<LogIndex> {
        self.download.as_ref().map(|download| download.draft.start.last_needed())
    }

    pub fn advert(&self) -> Option<DraftProgress> {
        let progress = self.download.as_ref().map(|download| DraftProgress {
            bytes: download.received(),
            total_bytes: download.draft.expected_bytes,
        });
        self.is_active().then(|| progress.unwrap_or_default())
    }

    pub fn progress(&self, view: &View) -> Option<Progress> {
        self.download.as_ref().filter(|_| self.is_active()).map(|download| Progress {
            activity: Activity::Fetching,
            process: download.source,
            bytes: download.received(),
            total_bytes: Some(download.draft.expected_bytes),
            elapsed_ms: view.ms_since(download.since),
        })
    }

    pub fn count(&self, counters: &mut SnapshotCounters) {
        (counters.fetches, counters.failed_fetches) = (self.completed, self.failed);
        counters.last_fetch_ms = self.last_duration_ms;
    }
}
