//! Reading entries back, from any thread, while the log goes on growing.
//!
//! Records are never overwritten, so a reader needs no lock while it reads: it looks up a place in the
//! index and reads what the appender had finished before. Every record that it reads is checked
//! again, header and body: old data that went bad on the disk becomes an error, never an entry.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use raft::eraftpb::Entry;

use super::directory::Directory;
use super::error::DiskError;
use super::index::{LogIndex, Span, SPACING_BYTES};
use super::outlines::Outlines;
use super::record::{Batch, Header, Kind, Position, Sections};
use super::room::RoomLeft;
use super::segment::{Scanner, Segment};
use crate::storage::OlderEntries;

/// Segments that stay open for reading.
const OPEN_SEGMENTS_MAX: usize = 16;
/// One for a replay, and one for a follower that catches up.
const UNFINISHED_RECORDS_MAX: usize = 2;
/// Enough for a full record that ends with the longest fragment.
const UNFINISHED_RECORD_BYTES_MAX: u64 = 6 << 20;

/// A checked record in which a read has stopped. The next read usually continues there.
struct UnfinishedRecord {
    at: Position,
    header: Header,
    body: Bytes,
}

/// What the appender and the readers share.
pub(super) struct Shared {
    pub directory: Directory,
    pub index: RwLock<LogIndex>,
    /// How many log starts this process has written, or begun to. Each replaces `META` or removes segments.
    pub log_starts: AtomicU64,
    /// Open segments, the most recently used last.
    open: Mutex<Vec<Segment>>,
    /// Earlier segments are being removed, and must not stay open. Accessed with `open` locked.
    first_segment: AtomicU32,
    /// The most recent last.
    unfinished: Mutex<VecDeque<UnfinishedRecord>>,
}

impl Shared {
    pub fn new(directory: Directory, index: LogIndex) -> Self {
        let (log_starts, first_segment) = (AtomicU64::new(0), AtomicU32::new(0));
        Self { directory, index: RwLock::new(index), log_starts, open: Mutex::default(), first_segment, unfinished: Mutex::default() }
    }

    /// Closes the segments before `first`, so that removing them frees their space.
    pub fn close_before(&self, first: u32) {
        let mut open = self.open.lock();
        self.first_segment.store(first, Ordering::Relaxed);
        open.retain(|segment| segment.number >= first);
    }

    fn segment(&self, number: u32) -> Result<Segment, DiskError> {
        let mut open = self.open.lock();
        let segment = match open.iter().position(|segment| segment.number == number) {
            Some(at) => open.remove(at),
            None => Segment::open(&self.directory, number)?,
        };
        if open.len() == OPEN_SEGMENTS_MAX {
            open.remove(0);
        }
        // This read may have begun before a compaction.
        if number >= self.first_segment.load(Ordering::Relaxed) {
            open.push(segment.clone());
        }
        Ok(segment)
    }

    #[cfg(test)]
    pub fn open_segments(&self) -> usize {
        self.open.lock().len()
    }

    /// Entries `low..high` (at least one), as many as hold at most `max_bytes` of data and context.
    pub fn read(&self, low: u64, high: u64, max_bytes: u64) -> io::Result<Vec<Entry>> {
        let mut wanted = Wanted { next: low, high, bytes_left: max_bytes, entries: Vec::new(), full: false };
        while wanted.next < high && !wanted.full {
            let span = self.span(wanted.next)?;
            self.read_span(span, &mut wanted)?;
        }
        Ok(wanted.entries)
    }

    fn span(&self, index: u64) -> io::Result<Span> {
        // One guard: a second one behind it waits for ever when the appender came in between.
        let known = self.index.read();
        known.span(index).ok_or_else(|| unknown(index, &known))
    }

    /// Takes what is wanted from the records of one span.
    fn read_span(&self, span: Span, wanted: &mut Wanted) -> Result<(), DiskError> {
        let segment = self.segment(span.at.segment)?;
        let mut scanner = Scanner::bounded(&segment, SPACING_BYTES, span.end_offset.map_or(u64::MAX, u64::from));
        let mut offset = u64::from(span.at.offset);
        let mut expected = span.first_index;
        let end = span.end_index.min(wanted.high);
        while wanted.next < end && !wanted.full {
            let damaged = |what: &str| DiskError::corrupt(&segment.path, offset, what);
            let at = Position { segment: segment.number, offset: offset as u32 };
            let (header, body) = match self.take_unfinished(at) {
                Some(record) => (record.header, record.body),
                None => scanner.record(offset)?.ok_or_else(|| damaged("a record has been damaged since it was written"))?,
            };
            if header.kind == Kind::Rolled {
                return Err(damaged("the segment ends before the entries that the index places in it"));
            }
            if let Some(batch) = Sections::parse(&header, body.clone()).map_err(damaged)?.entries {
                if batch.first_index != expected {
                    return Err(damaged("the entries are not consecutive"));
                }
                wanted.take(&batch, end);
                expected = batch.end_index();
                if wanted.next < expected.min(span.end_index) {
                    self.keep_unfinished(UnfinishedRecord { at, header, body });
                }
            }
            offset += header.record_bytes();
        }
        Ok(())
    }

    fn take_unfinished(&self, at: Position) -> Option<UnfinishedRecord> {
        let mut records = self.unfinished.lock();
        let position = records.iter().position(|record| record.at == at)?;
        records.remove(position)
    }

    /// A short record is not worth keeping, because the next read scans its span anyway.
    fn keep_unfinished(&self, record: UnfinishedRecord) {
        if (SPACING_BYTES..=UNFINISHED_RECORD_BYTES_MAX).contains(&record.header.record_bytes()) {
            let mut records = self.unfinished.lock();
            if records.len() == UNFINISHED_RECORDS_MAX {
                records.pop_front();
            }
            records.push_back(record);
        }
    }
}

fn unknown(index: u64, known: &LogIndex) -> io::Error {
    let text = format!("durable log: entry {index} is not among {}..={}", known.first_index(), known.last_index());
    io::Error::new(io::ErrorKind::InvalidInput, text)
}

/// What a read still looks for.
struct Wanted {
    next: u64,
    high: u64,
    bytes_left: u64,
    entries: Vec<Entry>,
    full: bool,
}

impl Wanted {
    fn take(&mut self, batch: &Batch, end: u64) {
        if batch.end_index() <= self.next {
            return;
        }
        let first = self.next;
        for entry in batch.entries().skip_while(|entry| entry.index < first).take_while(|e| e.index < end) {
            let bytes = (entry.data.len() + entry.context.len()) as u64;
            if bytes > self.bytes_left && !self.entries.is_empty() {
                self.full = true;
                return;
            }
            self.bytes_left = self.bytes_left.saturating_sub(bytes);
            self.next = entry.index + 1;
            self.entries.push(entry);
        }
    }
}

/// The log's entries, for the replica.
pub(super) struct Reader {
    pub shared: Arc<Shared>,
    pub room_left: Arc<RoomLeft>,
}

impl OlderEntries for Reader {
    fn read(&self, low: u64, high: u64, max_bytes: u64) -> io::Result<Vec<Entry>> {
        self.shared.read(low, high, max_bytes).inspect_err(|error| {
            if let Some(error) = error.get_ref().and_then(|it| it.downcast_ref()) {
                self.room_left.report_read_error(error);
            }
        })
    }

    fn term(&self, index: u64) -> io::Result<u64> {
        let known = self.shared.index.read();
        known.term(index).ok_or_else(|| unknown(index, &known))
    }

    fn read_outlines(&self, low: u64, high: u64, max_bytes: u64) -> io::Result<Vec<Entry>> {
        let outlines = self.shared.index.read().outlines(low, high, max_bytes);
        let Some(last) = outlines.last() else { return self.read(low, high, max_bytes) };
        // A replica applies each entry once.
        if !self.shared.index.read().has_outline(last.index + 1) {
            self.forget_outlines();
        }
        Ok(outlines)
    }

    fn forget_outlines(&self) {
        self.shared.index.write().set_outlines(Outlines::default());
    }
}
