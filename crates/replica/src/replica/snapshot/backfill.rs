//! Closes the gap between the stored snapshot and a Raft log on disk that starts later.
//!
//! The entries in between are fetched into the gap file while the host loads the snapshot, and are
//! replayed from that file. A database is therefore complete only once its data directory could
//! rebuild it. Peers can fetch the entries too, if this replica cannot save a newer snapshot.

use raft::eraftpb::Entry;

use crate::ids::{LogIndex, ProcessId, Time};
use crate::replica::lineage::Lineage;
use crate::replica::timing::backoff::{Backoff, Cost};
use crate::types::snapshot::{GapSpan, GapTask, Job, StoreTask};

use super::catalog::SCRUB_INTERVAL_MS;
use super::context::{Action, Actions, View};
use super::sources::Sources;
use super::transfer::entry_fetcher::EntryFetcher;

/// What is known about the gap file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum File {
    /// It has not been read since the start.
    #[default]
    Unknown,
    Empty,
    Holds(GapSpan),
}

/// What the rest of the replica needs from the gap.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    /// The index of the stored snapshot.
    pub stored: Option<LogIndex>,
    /// The database is being restored, and needs the entries after this index.
    pub needed_after: Option<LogIndex>,
}

/// The gap file, and the entries on their way into it and out of it.
#[derive(Debug, Default)]
pub struct Backfill {
    file: File,
    /// The lineage that the data directory had at the start.
    resumed: Option<Lineage>,
    scanned_at: Time,
    /// The last task has failed, so the file may hold less than is known.
    needs_scan: bool,
    /// A scan, an append or a removal.
    change: Option<Job>,
    read: Option<Job>,
    /// The reads for peers, at most one for each.
    peer_reads: Vec<(Job, ProcessId)>,
    fetcher: Option<EntryFetcher>,
    /// Read from the file and not yet replayed.
    batch: Vec<Entry>,
    backoff: Backoff,
}

impl Backfill {
    pub fn resume(&mut self, lineage: &Lineage) {
        self.resumed = Some(lineage.clone());
    }

    /// The last entry that the gap file adds to a snapshot at `index`, or `index` itself.
    pub fn reach(&self, index: LogIndex) -> LogIndex {
        match self.file {
            File::Holds(span) => span.reach(index),
            File::Unknown | File::Empty => index,
        }
    }

    /// It is not known yet whether the gap file joins a snapshot at `index` to the Raft log.
    pub fn is_undecided(&self, index: LogIndex, view: &View) -> bool {
        view.is_durable && self.file == File::Unknown && index < view.entries_after
    }

    /// Returns false if entries are needed that cannot be had.
    pub fn poll(
        &mut self,
        demand: Demand,
        sources: &Sources,
        view: &View,
        out: &mut Actions,
    ) -> bool {
        let in_gap = |index: &LogIndex| *index < view.entries_after;
        let needed_after = demand.needed_after.filter(in_gap);
        let is_used = needed_after.or(demand.stored.filter(in_gap)).is_some();
        let is_free = self.change.is_none() && self.backoff.is_ready(view.now);
        let is_scan_due = self.file == File::Unknown
            || self.needs_scan
            || view.ms_since(self.scanned_at) >= SCRUB_INTERVAL_MS;
        if is_used && is_scan_due && is_free {
            (self.scanned_at, self.needs_scan) = (view.now, false);
            self.change = Some(start(GapTask::Scan, out));
        } else if !is_used
            && is_free
            && demand.stored.is_some()
            && matches!(self.file, File::Holds(_))
        {
            self.remove(out);
        }
        self.read_ahead(view, out);
        let reach = needed_after.map(|index| self.reach(index)).filter(in_gap);
        let Some(reach) = reach.filter(|_| self.file != File::Unknown && !self.needs_scan) else {
            self.fetcher = None;
            return true;
        };
        // The gap may not fit on the disk, and a snapshot that was stored meanwhile needs none.
        if self.backoff.failures() > 0 && demand.stored.is_some_and(|index| !in_gap(&index)) {
            return false;
        }
        if self.change.is_none() {
            self.fetcher.take_if(|fetcher| fetcher.taken_through() != reach);
        }
        let fetcher = self.fetcher.get_or_insert_with(|| EntryFetcher::new(reach, view));
        if self.change.is_none() && fetcher.has_entries() {
            let entries = std::iter::from_fn(|| fetcher.take()).flatten().collect();
            self.change = Some(start(GapTask::Append(view.lineage, entries), out));
        }
        fetcher.poll(sources, view, out)
    }

    pub fn remove(&mut self, out: &mut Actions) {
        self.file = File::Empty;
        self.change = Some(start(GapTask::Remove, out));
    }

    fn read_ahead(&mut self, view: &View, out: &mut Actions) {
        let cursor = view.cursor.filter(|&cursor| cursor < view.entries_after);
        if self.batch.first().map(|next| LogIndex(next.index - 1)) != cursor {
            self.batch.clear();
        }
        let is_due = self.batch.is_empty() && self.read.is_none() && !self.needs_scan;
        if let Some(cursor) = cursor.filter(|&cursor| is_due && self.reach(cursor) > cursor) {
            self.read = Some(start(GapTask::Read(cursor), out));
        }
    }

    /// Starts to read the entries after `after` for a peer. Returns false if the file lacks them.
    pub fn serve(&mut self, peer: ProcessId, after: LogIndex, out: &mut Actions) -> bool {
        let has_them = self.reach(after) > after;
        if has_them && self.peer_reads.iter().all(|&(_, reader)| reader != peer) {
            self.peer_reads.push((start(GapTask::Read(after), out), peer));
        }
        has_them
    }

    /// The peer for which `job` has read, if it was such a job.
    fn take_peer_read(&mut self, job: Job) -> Option<ProcessId> {
        let position = self.peer_reads.iter().position(|&(own, _)| own == job)?;
        Some(self.peer_reads.swap_remove(position).1)
    }

    /// The recovery has been abandoned, so the next one starts to ask afresh.
    pub fn stop_fetching(&mut self) {
        self.fetcher = None;
    }

    pub fn receive(&mut self, from: ProcessId, entries: Vec<Entry>, view: &View) {
        if let Some(fetcher) = &mut self.fetcher {
            fetcher.receive(from, entries, view);
        }
    }

    pub fn has_entries(&self) -> bool {
        !self.batch.is_empty()
    }

    /// The next entries to replay, up to the one that reaches `max_bytes`.
    pub fn take(&mut self, max_bytes: u64) -> Option<Vec<Entry>> {
        let mut bytes = 0;
        let is_last = |entry: &Entry| {
            bytes += entry.data.len() as u64;
            bytes >= max_bytes
        };
        let count = self.batch.iter().position(is_last).map_or(self.batch.len(), |last| last + 1);
        self.has_entries().then(|| self.batch.drain(..count).collect())
    }

    pub fn owns(&self, job: Job) -> bool {
        [self.change, self.read].contains(&Some(job))
            || self.peer_reads.iter().any(|&(own, _)| own == job)
    }

    pub fn stored(&mut self, job: Job, span: Option<GapSpan>, view: &View) {
        if self.change.take_if(|own| *own == job).is_none() {
            return;
        }
        let is_inherited = |span: &GapSpan| {
            self.resumed.as_ref().is_some_and(|it| it.includes(span.lineage, span.through))
        };
        let span = span.filter(|span| span.lineage == view.lineage || is_inherited(span));
        self.file = span.map_or(File::Empty, File::Holds);
    }

    pub fn entries_read(&mut self, job: Job, entries: Vec<Entry>, out: &mut Actions) {
        if let Some(peer) = self.take_peer_read(job) {
            out.push(Action::SendGapEntries(peer, entries));
        } else if self.read.take_if(|own| *own == job).is_some() {
            self.batch = entries;
            self.backoff.reset();
        }
    }

    pub fn failed(&mut self, job: Job, reason: &str, view: &View, out: &mut Actions) {
        self.change.take_if(|own| *own == job);
        self.read.take_if(|own| *own == job);
        self.take_peer_read(job);
        (self.file, self.needs_scan) = (File::Empty, true);
        let delay_ms = self.backoff.fail(view.now, Cost::None);
        out.warn("gap", format!("cannot use the entries between the snapshot and the Raft log: {reason}; retrying in \
             {delay_ms} ms"));
    }
}

fn start(task: GapTask, out: &mut Actions) -> Job {
    let job = out.new_job();
    out.store(StoreTask::Gap(job, task));
    job
}
