//! The Raft log as raft-rs reads it: a window in memory, with older entries on disk where the log is durable.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Storage, StorageError};

use super::disk::DiskError;
use super::overflow::Overflow;
use super::OlderEntries;
use crate::ids::LogIndex;
use crate::types::log_start::LogStart;
use crate::types::durable::NotResumed;
use crate::types::snapshot::Spill;

/// What an entry costs in memory beside its payload: the `Entry` itself (104), as much again where the window has just
/// grown, and what sharing and allocating a payload take.
pub const ENTRY_OVERHEAD_BYTES: usize = 272;

/// Entries `first..` of the log, hard state and configuration.
///
/// The log begins with entry 1, or behind a log start: then no entry before exists, here or on disk.
///
/// Without [`OlderEntries`], what [`MemoryLog::drop_through`] removed is gone: who needs it gets the log start that was
/// offered to it ([`MemoryLog::offer`]), or stays where it is.
pub struct MemoryLog {
    hard_state: HardState,
    conf_state: ConfState,
    entries: VecDeque<Entry>,
    /// Index of `entries[0]`, or of the next entry when there is none.
    first: u64,
    /// Term of the entry before `first`.
    term_before_first: u64,
    /// Index and term of the log start; 0 where the log begins with entry 1.
    start: (u64, u64),
    bytes: usize,
    older: Option<Box<dyn OlderEntries>>,
    /// Of a leader without `older`. Only raft-rs reads it, for followers.
    overflow: Option<Overflow>,
    reads: Reads,
    /// What could not be read for followers. They ask again with each message, the disk is not asked again before
    /// [`MemoryLog::take_unread`].
    unread: RefCell<Option<Unread>>,
    /// What this member is to apply could not be read for want of a file handle: to be tried again.
    put_off: RefCell<Option<String>>,
    /// What this member itself needs can't be read.
    broken: OnceCell<String>,
    /// A log start, and the members that may have it.
    offered: Option<(Snapshot, BTreeSet<u64>)>,
    /// See [`MemoryLog::allow_outlines`].
    allows_outlines: bool,
}

/// Reads from disk for followers, which the caller of raft-rs can put off.
#[derive(Default)]
struct Reads {
    granted: Cell<u32>,
    /// One was asked for that was not granted.
    postponed: Cell<bool>,
}

impl Reads {
    fn take(&self) -> bool {
        let left = self.granted.get().checked_sub(1);
        match left {
            Some(left) => self.granted.set(left),
            None => self.postponed.set(true),
        }
        left.is_some()
    }
}

/// Older entries that could not be read for a follower.
#[derive(Debug)]
pub struct Unread {
    /// Where the reads began.
    pub lows: BTreeSet<u64>,
    /// What the last one came to.
    pub error: String,
    /// All that was missing was a file handle.
    pub is_passing: bool,
}

/// For what entries are read from disk.
enum ReadBy {
    /// To be sent.
    Follower,
    /// To be applied here; a short answer, or none, is no harm.
    OwnReplay,
    /// For this member to decide by what is in them, and by what is not.
    OwnDecision,
}

/// What an entry takes in memory.
pub fn cost(entry: &Entry) -> usize {
    entry.data.len() + entry.context.len() + ENTRY_OVERHEAD_BYTES
}

/// The recovered tail, made longer where entries before it may not be committed: those may be replaced,
/// which [`MemoryLog::append`] does only in memory. They are few: a leader's window of proposals.
fn with_all_uncommitted(
    tail: Vec<Entry>,
    commit: u64,
    last_index: u64,
    older: Option<&dyn OlderEntries>,
) -> Result<Vec<Entry>, NotResumed> {
    let first = tail.first().map_or(last_index + 1, |e| e.index);
    let next = commit + 1;
    let Some(older) = older.filter(|_| next < first) else { return Ok(tail) };
    let unread = |e| NotResumed::Unread(format!("reading uncommitted entries {next}..{first}: {e}"));
    let mut out = read_all(older, next, first).map_err(unread)?;
    out.extend(tail);
    Ok(out)
}

/// All entries from `low` to before `high`: a single read may end early.
fn read_all(older: &dyn OlderEntries, low: u64, high: u64) -> std::io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    let mut next = low;
    while next < high {
        let read = older.read(next, high, u64::MAX)?;
        next = read.last().map(|entry| entry.index + 1).ok_or(std::io::ErrorKind::UnexpectedEof)?;
        entries.extend(read);
    }
    Ok(entries)
}

impl MemoryLog {
    /// An empty log whose configuration before its first entry is `conf_state`. What will have left memory
    /// is read through `older`, where there is one.
    pub fn new(conf_state: ConfState, older: Option<Box<dyn OlderEntries>>) -> Self {
        Self {
            hard_state: HardState::default(),
            conf_state,
            entries: VecDeque::new(),
            first: 1,
            term_before_first: 0,
            start: (0, 0),
            bytes: 0,
            older,
            overflow: None,
            reads: Reads::default(),
            unread: RefCell::default(),
            put_off: RefCell::default(),
            broken: OnceCell::new(),
            offered: None,
            allows_outlines: false,
        }
    }

    /// From now on members that need entries from before this log get `start` instead, those in `members` only.
    pub fn offer(&mut self, start: LogStart, members: BTreeSet<u64>) {
        self.offered = Some((start.into_snapshot(), members));
    }

    /// Ends the offer of a log start.
    pub fn withdraw_offer(&mut self) {
        self.offered = None;
    }

    /// A recovered log, which begins behind `start` where there is one. `conf_state` is the configuration before entry 1; a log
    /// start brings its own. `tail` is the log's end, in order; everything before it is read through `older`.
    pub fn recovered(
        conf_state: ConfState,
        hard_state: HardState,
        start: Option<&LogStart>,
        last_index: u64,
        tail: Vec<Entry>,
        older: Option<Box<dyn OlderEntries>>,
    ) -> Result<Self, NotResumed> {
        let conf_state = start.map_or(conf_state, |start| start.configuration.clone());
        let start = start.map_or((0, 0), |start| (start.index.0, start.term.0));
        if start.0 > hard_state.commit.min(last_index) {
            let ends = format!("commit index {} and last index {last_index}", hard_state.commit);
            return Err(format!("the log begins after index {}, and has {ends}", start.0).into());
        }
        let tail = with_all_uncommitted(tail, hard_state.commit, last_index, older.as_deref())?;
        let first = tail.first().map_or(last_index + 1, |e| e.index);
        if tail.last().is_some_and(|e| e.index != last_index) {
            return Err(format!("the recovered tail does not end at index {last_index}").into());
        }
        let term_before_first = match &older {
            _ if first == start.0 + 1 => start.1,
            Some(older) => older
                .term(first - 1)
                .map_err(|e| NotResumed::Unread(format!("reading the term of index {}: {e}", first - 1)))?,
            None => return Err(format!("entries before index {first} are missing").into()),
        };
        let bytes = tail.iter().map(cost).sum();
        let entries = tail.into();
        Ok(Self { hard_state, entries, first, term_before_first, start, bytes, ..Self::new(conf_state, older) })
    }

    /// Begins anew behind a log start with this index, term and configuration: every entry is gone, here and, once the log
    /// start is written, on disk. What the log start stands for is committed.
    pub fn begin_at(&mut self, index: u64, term: u64, conf_state: ConfState) {
        let mut hard_state = std::mem::take(&mut self.hard_state);
        hard_state.commit = hard_state.commit.max(index);
        let empty = Self::new(conf_state, self.older.take());
        *self = Self { hard_state, first: index + 1, term_before_first: term, start: (index, term), ..empty };
    }

    /// The log begins behind `index` from now on, here and, once that is written, on disk.
    pub fn cut(&mut self, index: u64) -> bool {
        let Ok(term) = self.term(index) else { return false };
        self.drop_through(index);
        self.start = (index, term);
        true
    }

    /// What reads older entries, for another log.
    pub fn into_older(self) -> Option<Box<dyn OlderEntries>> {
        self.older
    }

    /// Payload and overhead of the entries in memory.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// First index still in memory.
    pub fn first_in_memory(&self) -> u64 {
        self.first
    }

    /// Whether entry 1 can still be read, so that a replica can be rebuilt from here.
    pub fn reaches_back_to_the_start(&self) -> bool {
        self.first_kept() == 1
    }

    /// The index of the log start; 0 where the log begins with entry 1.
    pub fn start(&self) -> LogIndex {
        LogIndex(self.start.0)
    }

    /// The first entry that can be read, from memory or from disk.
    pub fn first_kept(&self) -> u64 {
        if self.older.is_some() { self.start.0 + 1 } else { self.first }
    }

    /// The average size of the entries in memory; 0 if there are none.
    pub fn average_entry_bytes(&self) -> u64 {
        (self.bytes / self.entries.len().max(1)) as u64
    }

    /// The first entry in memory.
    pub fn oldest(&self) -> Option<&Entry> {
        self.entries.front()
    }

    /// At least one of the committed entries `low..high`, for a reader other than raft-rs.
    pub fn read_committed(&self, low: u64, high: u64, max_bytes: u64) -> std::io::Result<Vec<Entry>> {
        match &self.older {
            _ if low >= self.first => Ok(self.slice(low, high, max_bytes)),
            Some(older) => older.read(low, high.min(self.first), max_bytes),
            None => Err(std::io::Error::other("the log is compacted")),
        }
    }

    /// While this is set, the entries that raft-rs reads for this member to apply may be outlines.
    pub fn allow_outlines(&mut self, is_allowed: bool) {
        self.allows_outlines = is_allowed;
    }

    /// Entries that left memory can be read from disk.
    pub fn has_older(&self) -> bool {
        self.older.is_some()
    }

    /// From now on so many reads from disk are made for followers; what is asked for beyond is put off. True: something was.
    pub fn grant_reads(&self, count: u32) -> bool {
        self.reads.granted.set(count);
        self.reads.postponed.take()
    }

    /// See [`Self::grant_reads`].
    pub fn has_postponed_reads(&self) -> bool {
        self.reads.postponed.get()
    }

    /// What could not be read for followers since the last call, if anything; from now on it is tried again.
    pub fn take_unread(&self) -> Option<Unread> {
        self.unread.take()
    }

    /// See [`Self::take_put_off`].
    pub fn has_put_off(&self) -> bool {
        self.put_off.borrow().is_some()
    }

    /// Why this member could not apply what comes next, where that may pass: no file handle was left. Each pass asks for it
    /// anew and gets nothing, so let none before the next tick, with which this is taken.
    pub fn take_put_off(&self) -> Option<String> {
        self.put_off.take()
    }

    /// Why this member can't go on: what it has to apply, or to look at before it campaigns, can't be read.
    pub fn broken(&self) -> Option<&str> {
        self.broken.get().map(String::as_str)
    }

    /// raft-rs takes no error but "asked too early" and "gone for good", and the latter not for its own needs.
    fn could_not_read(&self, wanted: Range<u64>, reader: ReadBy, error: &std::io::Error) -> raft::Result<Vec<Entry>> {
        let low = wanted.start;
        let text = format!("reading entries {low}..{}: {error}", wanted.end);
        let is_passing = DiskError::is_passing(error);
        match reader {
            ReadBy::Follower => {}
            ReadBy::OwnReplay if is_passing => {
                self.put_off.replace(Some(text));
                return Ok(Vec::new());
            }
            ReadBy::OwnReplay | ReadBy::OwnDecision => {
                let _ = self.broken.set(text);
                return Ok(Vec::new());
            }
        }
        let mut lows = self.unread.take().map(|unread| unread.lows).unwrap_or_default();
        lows.insert(low);
        self.unread.replace(Some(Unread { lows, error: text, is_passing }));
        Err(Error::Store(StorageError::LogTemporarilyUnavailable))
    }

    /// Index of the last entry.
    pub fn last(&self) -> u64 {
        self.first + self.entries.len() as u64 - 1
    }

    /// Appends; entries at or above the first new index are replaced.
    ///
    /// # Panics
    /// When that would leave a gap, or replace entries that are no longer in memory (both are
    /// raft-rs invariants: unstable entries follow the stable ones, committed ones stay).
    pub fn append(&mut self, entries: &[Entry]) {
        let Some(first_new) = entries.first().map(|e| e.index) else { return };
        assert!(first_new <= self.last() + 1, "gap: {} after {}", first_new, self.last());
        assert!(first_new >= self.first, "entry {first_new} replaces one that left memory");
        while self.last() >= first_new {
            let dropped = self.entries.pop_back().expect("last() >= first");
            self.bytes -= cost(&dropped);
        }
        self.bytes += entries.iter().map(cost).sum::<usize>();
        self.entries.extend(entries.iter().cloned());
    }

    /// Spills the entries after `index` when they leave memory, so that they can still be sent to a follower; `None` frees
    /// them. Nothing is kept if some of them are gone already, or if there is no spill.
    pub fn keep_after(&mut self, index: Option<u64>, new_spill: impl FnOnce() -> Option<Box<dyn Spill>>) {
        let kept = index.filter(|_| self.older.is_none()).and_then(|index| Some((index, self.term(index).ok()?)));
        if kept.is_some() && self.overflow.is_none() {
            self.overflow = new_spill().map(Overflow::new);
        }
        match (&mut self.overflow, kept) {
            (Some(overflow), Some((index, term))) => overflow.keep_after(index, term),
            (Some(overflow), None) => overflow.clear(),
            (None, _) => {}
        }
    }

    /// Drops entries through `index` from memory. Returns the bytes freed.
    pub fn drop_through(&mut self, index: u64) -> usize {
        let before = self.bytes;
        while self.first <= index {
            let Some(entry) = self.entries.pop_front() else { break };
            self.overflow.iter_mut().for_each(|overflow| overflow.push(&entry));
            self.bytes -= cost(&entry);
            self.first = entry.index + 1;
            self.term_before_first = entry.term;
        }
        before - self.bytes
    }

    /// Replaces the hard state.
    pub fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
    }

    /// The hard state last set.
    pub fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    /// Replaces the configuration.
    pub fn set_conf_state(&mut self, conf_state: ConfState) {
        self.conf_state = conf_state;
    }

    /// The configuration as of the last applied entry.
    pub fn conf_state(&self) -> &ConfState {
        &self.conf_state
    }

    fn slice(&self, low: u64, high: u64, max_bytes: u64) -> Vec<Entry> {
        let from = (low - self.first) as usize;
        let to = (high - self.first) as usize;
        let mut bytes = 0u64;
        let mut out = Vec::with_capacity((to - from).min(256));
        for entry in self.entries.range(from..to) {
            bytes += entry.data.len() as u64 + ENTRY_OVERHEAD_BYTES as u64;
            if bytes > max_bytes && !out.is_empty() {
                break;
            }
            out.push(entry.clone());
        }
        out
    }
}

impl Storage for MemoryLog {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.conf_state.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let max_bytes = max_size.into();
        assert!(high <= self.last() + 1, "raft-rs reads past the end: {high}");
        if low >= self.first {
            return Ok(self.slice(low, high, max_bytes.unwrap_or(u64::MAX)));
        }
        if let Some(overflow) = self.overflow.as_ref().filter(|it| it.after().is_some_and(|after| low > after)) {
            if context.can_async() && !self.reads.take() {
                return Err(Error::Store(StorageError::LogTemporarilyUnavailable));
            }
            let read = overflow.read(low, high, max_bytes.unwrap_or(u64::MAX));
            return read.ok_or(Error::Store(StorageError::Compacted));
        }
        let Some(older) = self.older.as_ref().filter(|_| low >= self.first_kept()) else {
            return Err(Error::Store(StorageError::Compacted));
        };
        if self.unread.borrow().as_ref().is_some_and(|unread| unread.lows.contains(&low)) && context.can_async() {
            return Err(Error::Store(StorageError::LogTemporarilyUnavailable));
        }
        if context.can_async() && !self.reads.take() {
            return Err(Error::Store(StorageError::LogTemporarilyUnavailable));
        }
        let end = high.min(self.first);
        let read = match max_bytes {
            // A short answer is allowed; the rest is asked for again, from memory when it reaches there.
            Some(max_bytes) if context.can_async() => older.read(low, end, max_bytes),
            Some(max_bytes) if self.allows_outlines => older.read_outlines(low, end, max_bytes),
            Some(max_bytes) => {
                older.forget_outlines();
                older.read(low, end, max_bytes)
            }
            // Who sets no limit draws conclusions from what is not there, such as a membership change.
            None => read_all(older.as_ref(), low, end).map(|mut entries| {
                entries.extend(self.slice(self.first, high.max(self.first), u64::MAX));
                entries
            }),
        };
        let reader = match max_bytes {
            _ if context.can_async() => ReadBy::Follower,
            Some(_) => ReadBy::OwnReplay,
            None => ReadBy::OwnDecision,
        };
        read.or_else(|error| self.could_not_read(low..high, reader, &error))
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index + 1 == self.first {
            return Ok(self.term_before_first);
        }
        if index + 1 < self.first {
            return match &self.older {
                Some(_) if index == self.start.0 => Ok(self.start.1),
                Some(older) if index > self.start.0 => older.term(index).map_err(|_| Error::Store(StorageError::Compacted)),
                _ => self.overflow.as_ref().and_then(|it| it.term(index)).ok_or(Error::Store(StorageError::Compacted)),
            };
        }
        match self.entries.get((index - self.first) as usize) {
            Some(entry) => Ok(entry.term),
            None => Err(Error::Store(StorageError::Unavailable)),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        let spilled = self.overflow.as_ref().and_then(Overflow::after).map_or(u64::MAX, |after| after + 1);
        Ok(self.first_kept().min(spilled))
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    fn snapshot(&self, _request_index: u64, to: u64) -> raft::Result<Snapshot> {
        match &self.offered {
            // The entry behind it has to be here, or the member would need another one at once.
            Some((start, members)) if members.contains(&to) && start.get_metadata().index + 1 >= self.first_kept() => {
                Ok(start.clone())
            }
            _ => Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::samples::sample;

    fn entry(index: u64, term: u64) -> Entry {
        Entry { index, term, data: vec![7; 10].into(), ..Entry::default() }
    }

    fn filled(last: u64) -> MemoryLog {
        let mut log = MemoryLog::new(ConfState::default(), None);
        log.append(&(1..=last).map(|i| entry(i, 1)).collect::<Vec<_>>());
        log
    }

    fn read(log: &MemoryLog, low: u64, high: u64, max: u64) -> raft::Result<Vec<u64>> {
        let entries = log.entries(low, high, max, GetEntriesContext::empty(false))?;
        Ok(entries.iter().map(|e| e.index).collect())
    }

    #[test]
    fn an_append_at_a_lower_index_replaces_the_tail() {
        let mut log = filled(5);
        log.append(&[entry(3, 2)]);
        assert_eq!((log.last(), log.term(3).unwrap(), log.term(2).unwrap()), (3, 2, 1));
        assert_eq!(log.bytes(), 3 * (10 + ENTRY_OVERHEAD_BYTES));
    }

    #[test]
    fn what_was_dropped_is_compacted_and_its_last_term_stays_known() {
        let mut log = filled(5);
        assert_eq!(log.drop_through(2), 2 * (10 + ENTRY_OVERHEAD_BYTES));
        assert!(read(&log, 2, 4, 1 << 20).is_err());
        assert_eq!(read(&log, 3, 6, 1 << 20).unwrap(), [3, 4, 5]);
        assert_eq!((log.term(2).unwrap(), log.first_index().unwrap()), (1, 3));
        assert!(!log.reaches_back_to_the_start());
    }

    #[test]
    fn a_read_stops_at_its_size_but_returns_at_least_one() {
        assert_eq!(read(&filled(5), 2, 6, 1).unwrap(), [2]);
        assert_eq!(read(&filled(5), 2, 6, 2 * (10 + ENTRY_OVERHEAD_BYTES as u64)).unwrap(), [2, 3]);
    }

    /// Entries 1..=n of term 1, as a disk has them.
    struct OnDisk(u64);

    impl OlderEntries for OnDisk {
        /// Two at a time.
        fn read(&self, low: u64, high: u64, _max_bytes: u64) -> std::io::Result<Vec<Entry>> {
            assert!(high <= self.0 + 1, "reading {low}..{high} of {}", self.0);
            Ok((low..high.min(low + 2)).map(|i| entry(i, 1)).collect())
        }

        fn term(&self, _index: u64) -> std::io::Result<u64> {
            Ok(1)
        }
    }

    #[test]
    fn a_read_without_a_limit_is_whole_and_one_with_a_limit_may_end_with_what_is_on_disk() {
        let hard_state = HardState { commit: 5, term: 1, ..HardState::default() };
        let log =
            MemoryLog::recovered(ConfState::default(), hard_state, None, 5, vec![entry(5, 1)], Some(Box::new(OnDisk(5)))).unwrap();
        let all = log.entries(1, 6, None, GetEntriesContext::empty(false)).unwrap();
        assert_eq!(all.iter().map(|e| e.index).collect::<Vec<_>>(), [1, 2, 3, 4, 5]);
        assert_eq!(read(&log, 1, 4, 1 << 20).unwrap(), [1, 2]);
        assert_eq!(log.entries(2, 4, None, GetEntriesContext::empty(false)).unwrap().len(), 2);
    }

    /// Entries that can't be read, with this error; counts the tries.
    struct Unreadable(i32, std::sync::Arc<std::sync::atomic::AtomicU64>);

    impl OlderEntries for Unreadable {
        fn read(&self, _low: u64, _high: u64, _max_bytes: u64) -> std::io::Result<Vec<Entry>> {
            self.1.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            Err(std::io::Error::from_raw_os_error(self.0))
        }

        fn term(&self, _index: u64) -> std::io::Result<u64> {
            Ok(1)
        }
    }

    #[test]
    fn what_can_not_be_read_at_the_start_is_no_wrong_log() {
        let recovered = |tail| {
            let older = Unreadable(rustix::io::Errno::MFILE.raw_os_error(), std::sync::Arc::default());
            let hard_state = HardState { commit: 2, term: 1, ..HardState::default() };
            MemoryLog::recovered(ConfState::default(), hard_state, None, 5, tail, Some(Box::new(older))).map(drop).unwrap_err()
        };
        let unread = recovered(vec![entry(5, 1)]);
        assert!(matches!(&unread, NotResumed::Unread(text) if text.starts_with("reading uncommitted entries 3..5: ")), "{unread}");
        let wrong = recovered(vec![entry(3, 1)]);
        assert!(matches!(&wrong, NotResumed::Refused(_)), "{wrong}");
    }

    fn on_unreadable(errno: rustix::io::Errno) -> (MemoryLog, std::sync::Arc<std::sync::atomic::AtomicU64>) {
        let tries = std::sync::Arc::default();
        let older = Unreadable(errno.raw_os_error(), std::sync::Arc::clone(&tries));
        let hard_state = HardState { commit: 5, term: 1, ..HardState::default() };
        let tail = vec![entry(5, 1)];
        let log = MemoryLog::recovered(ConfState::default(), hard_state, None, 5, tail, Some(Box::new(older))).unwrap();
        log.grant_reads(u32::MAX);
        (log, tries)
    }

    #[test]
    fn what_can_not_be_read_for_a_follower_is_read_once_until_somebody_has_taken_note() {
        for (errno, is_passing) in [(rustix::io::Errno::IO, false), (rustix::io::Errno::MFILE, true)] {
            let (log, tries) = on_unreadable(errno);
            let tries = || tries.load(std::sync::atomic::Ordering::Relaxed);
            for _ in 0..100 {
                let read = log.entries(2, 5, 1 << 20, GetEntriesContext::empty(true));
                assert_eq!(read, Err(Error::Store(StorageError::LogTemporarilyUnavailable)));
            }
            assert_eq!(tries(), 1);
            log.entries(3, 5, 1 << 20, GetEntriesContext::empty(true)).unwrap_err();
            let unread = log.take_unread().unwrap();
            assert_eq!((unread.lows, unread.is_passing), (BTreeSet::from([2, 3]), is_passing));
            assert!(unread.error.starts_with("reading entries 3..5: "), "{}", unread.error);
            log.entries(2, 5, 1 << 20, GetEntriesContext::empty(true)).unwrap_err();
            assert_eq!((tries(), log.broken()), (3, None));
        }
    }

    #[test]
    fn reads_for_followers_are_put_off_when_as_many_as_were_granted_are_made() {
        let hard_state = HardState { commit: 5, term: 1, ..HardState::default() };
        let log =
            MemoryLog::recovered(ConfState::default(), hard_state, None, 5, vec![entry(5, 1)], Some(Box::new(OnDisk(5)))).unwrap();
        let read = || log.entries(1, 3, 1 << 20, GetEntriesContext::empty(true)).map(|entries| entries.len());
        assert!(!log.grant_reads(2));
        assert_eq!([read(), read()], [Ok(2), Ok(2)]);
        assert!(!log.has_postponed_reads());
        assert_eq!(read(), Err(Error::Store(StorageError::LogTemporarilyUnavailable)));
        assert!(log.has_postponed_reads());
        assert_eq!(log.entries(5, 6, 1 << 20, GetEntriesContext::empty(true)).unwrap().len(), 1, "from memory");
        assert!(log.grant_reads(1) && !log.has_postponed_reads());
        assert_eq!(read(), Ok(2));
    }

    #[test]
    fn a_log_of_which_its_own_member_can_not_read_what_it_needs_is_broken() {
        let (log, _) = on_unreadable(rustix::io::Errno::IO);
        assert_eq!(log.entries(2, 5, 1 << 20, GetEntriesContext::empty(false)), Ok(Vec::new()));
        assert!(log.broken().unwrap().starts_with("reading entries 2..5: "));
    }

    #[test]
    fn a_replay_that_finds_no_file_handle_is_tried_again_and_a_decision_is_not_made_without_them() {
        let (log, tries) = on_unreadable(rustix::io::Errno::MFILE);
        for nth in 1..=2 {
            assert_eq!(read(&log, 2, 5, 1 << 20), Ok(Vec::new()));
            assert!(log.has_put_off() && log.take_put_off().unwrap().starts_with("reading entries 2..5: "));
            assert!(!log.has_put_off());
            assert_eq!((tries.load(std::sync::atomic::Ordering::Relaxed), log.broken()), (nth, None));
        }
        assert_eq!(log.entries(2, 5, None, GetEntriesContext::empty(false)), Ok(Vec::new()));
        assert!(!log.has_put_off() && log.broken().is_some());
    }

    fn begun_anew(older: Option<Box<dyn OlderEntries>>) -> MemoryLog {
        let mut log = MemoryLog::new(ConfState::default(), older);
        log.append(&(1..=5).map(|i| entry(i, 1)).collect::<Vec<_>>());
        log.set_hard_state(HardState { term: 3, vote: 2, commit: 4, ..HardState::default() });
        log.begin_at(20, 3, ConfState { voters: vec![7], ..ConfState::default() });
        log
    }

    #[test]
    fn a_log_that_begins_anew_has_nothing_before_its_start_and_goes_on_behind_it() {
        for older in [None, Some(Box::new(OnDisk(22)) as Box<dyn OlderEntries>)] {
            let is_on_disk = older.is_some();
            let mut log = begun_anew(older);
            assert_eq!((log.first_index(), log.last_index(), log.bytes()), (Ok(21), Ok(20), 0));
            let state = log.initial_state().unwrap();
            assert_eq!((state.hard_state.term, state.hard_state.vote, state.hard_state.commit), (3, 2, 20));
            assert_eq!(state.conf_state.voters, [7]);
            log.append(&[entry(21, 3), entry(22, 4)]);
            log.drop_through(21);
            assert_eq!((log.term(20).is_ok(), log.term(21), log.term(22)), (is_on_disk, Ok(3), Ok(4)));
            assert_eq!(log.first_index(), Ok(if is_on_disk { 21 } else { 22 }));
            assert!(!log.reaches_back_to_the_start());
            for gone in [0, 5, 19] {
                assert_eq!(log.term(gone), Err(Error::Store(StorageError::Compacted)));
                assert_eq!(read(&log, gone + 1, 23, 1 << 20), Err(Error::Store(StorageError::Compacted)));
            }
        }
    }

    fn recovered_behind(
        start: u64,
        commit: u64,
        tail: Vec<Entry>,
        older: Option<Box<dyn OlderEntries>>,
    ) -> Result<MemoryLog, NotResumed> {
        let hard_state = HardState { commit, term: 3, ..HardState::default() };
        MemoryLog::recovered(ConfState::default(), hard_state, Some(&sample(start, 3)), 5, tail, older)
    }

    #[test]
    fn a_log_recovered_with_a_start_begins_behind_it() {
        let on_disk = || Some(Box::new(OnDisk(5)) as Box<dyn OlderEntries>);
        for (tail, older) in [(vec![entry(5, 3)], on_disk()), (vec![entry(4, 3), entry(5, 3)], None)] {
            let log = recovered_behind(3, 4, tail, older).unwrap();
            assert_eq!((log.first_index(), log.last_index(), log.term(3)), (Ok(4), Ok(5), Ok(3)));
            assert_eq!(log.conf_state(), &sample(3, 3).configuration);
            assert!(!log.reaches_back_to_the_start());
        }
        let alone = recovered_behind(5, 5, vec![], on_disk()).unwrap();
        assert_eq!((alone.first_index(), alone.last_index(), alone.term(5)), (Ok(6), Ok(5), Ok(3)));
        let whole = recovered_behind(3, 3, vec![entry(5, 3)], on_disk()).unwrap();
        assert_eq!(whole.first_in_memory(), 4, "what is not committed can be replaced");
        for (start, commit) in [(3, 2), (6, 6)] {
            let wrong = recovered_behind(start, commit, vec![entry(5, 3)], on_disk()).map(drop).unwrap_err();
            assert!(matches!(&wrong, NotResumed::Refused(_)), "{wrong}");
        }
    }

    #[test]
    fn uncommitted_entries_before_the_recovered_tail_can_be_replaced() {
        let hard_state = HardState { commit: 2, term: 1, ..HardState::default() };
        let tail = vec![entry(5, 1)];
        let mut log =
            MemoryLog::recovered(ConfState::default(), hard_state, None, 5, tail, Some(Box::new(OnDisk(5)))).unwrap();
        assert_eq!((log.first_in_memory(), log.last()), (3, 5));
        log.append(&[entry(3, 2)]);
        assert_eq!((log.last(), log.term(3).unwrap(), log.term(2).unwrap()), (3, 2, 1));
    }
}
