//! Where each entry lies: a sparse index in memory.
//!
//! A point (16 bytes) for every 64 KiB of log, not for every entry: a log of 100 GiB needs 26 MB, and
//! a log of one-byte entries no more than one of megabytes. Terms are kept as runs.
//!
//! The log begins with entry 1, or behind a log start.

use raft::eraftpb::Entry;

use super::outlines::Outlines;
use super::record::Position;
use crate::types::payload::original_len;

/// Log bytes between two points. Finding an entry reads at most this much, and one record.
pub(super) const SPACING_BYTES: u64 = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Point {
    first_index: u64,
    at: Position,
}

/// Entries from a point on: they follow each other in one segment, from `at`, as indexes
/// `first_index..end_index`. What comes behind them may have been replaced since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub first_index: u64,
    pub end_index: u64,
    pub at: Position,
    /// Where the next span begins, if that is in the same segment.
    pub end_offset: Option<u32>,
}

/// The index of the whole log.
#[derive(Debug, Default)]
pub(super) struct LogIndex {
    points: Vec<Point>,
    /// First index of each run of entries with one term.
    terms: Vec<(u64, u64)>,
    /// Index and term of the log start; 0 where the log begins with entry 1.
    start: (u64, u64),
    last_index: u64,
    /// Log bytes since the last point.
    since_point: u64,
    outlines: Outlines,
}

impl LogIndex {
    /// An empty log behind a log start with this index and term.
    pub fn behind(start: (u64, u64)) -> Self {
        Self { start, last_index: start.0, ..Self::default() }
    }

    /// The index of the first entry, be it there or still to come.
    pub fn first_index(&self) -> u64 {
        self.start.0 + 1
    }

    /// The last entry's index; the one before the first when there is none.
    pub fn last_index(&self) -> u64 {
        self.last_index
    }

    /// A record with entries (index and term each, in order) was written at `at`. The first index is at
    /// most one behind the last one; what it meets is replaced.
    pub fn add(&mut self, entries: impl Iterator<Item = (u64, u64)>, at: Position, record_bytes: u64) {
        let mut entries = entries.peekable();
        let Some(&(first, _)) = entries.peek() else { return };
        assert!(first > self.start.0 && first <= self.last_index + 1, "entries follow each other");
        let replaces = first <= self.last_index;
        if replaces {
            self.truncate(first);
        }
        let new_segment = self.points.last().is_none_or(|point| point.at.segment != at.segment);
        if replaces || new_segment || self.since_point >= SPACING_BYTES {
            self.points.push(Point { first_index: first, at });
            self.since_point = 0;
        }
        self.since_point += record_bytes;
        for (index, term) in entries {
            if self.terms.last().is_none_or(|&(_, last)| last != term) {
                self.terms.push((index, term));
            }
            self.last_index = index;
        }
    }

    /// From now on the log begins behind the entry with this index and term. The first point may lie before it.
    pub fn cut(&mut self, start: (u64, u64)) {
        self.start = start;
        let kept = self.span(start.0 + 1).map_or(u64::MAX, |span| span.first_index);
        self.points.drain(..self.points.partition_point(|point| point.first_index < kept));
        let first = self.terms.partition_point(|&(first, _)| first <= start.0 + 1);
        self.terms.drain(..first.saturating_sub(1));
    }

    fn truncate(&mut self, first: u64) {
        self.points.truncate(self.points.partition_point(|point| point.first_index < first));
        self.terms.truncate(self.terms.partition_point(|&(start, _)| start < first));
        self.outlines.truncate(first);
        self.last_index = first - 1;
    }

    /// The span that holds `index`, or `None` when it is not in the log.
    pub fn span(&self, index: u64) -> Option<Span> {
        if index <= self.start.0 || index > self.last_index {
            return None;
        }
        let behind = self.points.partition_point(|point| point.first_index <= index);
        let point = self.points[behind.checked_sub(1).expect("the first point is at or before the first entry")];
        let next = self.points.get(behind);
        let end_index = next.map_or(self.last_index + 1, |next| next.first_index);
        let end_offset = next.and_then(|next| (next.at.segment == point.at.segment).then_some(next.at.offset));
        Some(Span { first_index: point.first_index, end_index, at: point.at, end_offset })
    }

    /// The term of the entry at `index`, be it the one that the log begins behind; `None` when it is not in the log.
    pub fn term(&self, index: u64) -> Option<u64> {
        if index < self.start.0 || index > self.last_index {
            return None;
        }
        if index == self.start.0 {
            return Some(self.start.1);
        }
        let behind = self.terms.partition_point(|&(start, _)| start <= index);
        Some(self.terms[behind - 1].1)
    }

    /// Takes the outlines of the first entries. They are dropped together with entries that are replaced.
    pub fn set_outlines(&mut self, outlines: Outlines) {
        self.outlines = outlines;
    }

    /// The outlines of entries `low..high`, as many as stand for at most `max_bytes`. Empty if `low` has none.
    pub fn outlines(&self, low: u64, high: u64, max_bytes: u64) -> Vec<Entry> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        if low < self.first_index() {
            return entries;
        }
        for index in low..high {
            let Some(entry) = self.term(index).and_then(|term| self.outlines.get(index, term)) else { break };
            bytes += original_len(&entry.data) as u64;
            if bytes > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push(entry);
        }
        entries
    }

    pub fn has_outline(&self, index: u64) -> bool {
        self.outlines.contains(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(segment: u32, offset: u32) -> Position {
        Position { segment, offset }
    }

    #[test]
    fn an_index_needs_a_point_per_64_kib_whatever_the_entries_are() {
        let mut index = LogIndex::default();
        for i in 1..=100_000u64 {
            index.add([(i, 1)].into_iter(), at(1, (i * 64) as u32), 64);
        }
        assert!(index.points.len() <= 100_000 * 64 / (64 << 10) + 1, "{} points", index.points.len());
        let span = index.span(50_000).unwrap();
        assert!(span.first_index <= 50_000 && span.end_index > 50_000);
        assert_eq!(span.at.offset as u64, span.first_index * 64);
    }

    #[test]
    fn behind_a_log_start_nothing_before_it_is_known_but_its_term() {
        let mut index = LogIndex::behind((20, 3));
        assert_eq!((index.first_index(), index.last_index()), (21, 20));
        index.add([(21, 3), (22, 4)].into_iter(), at(7, 4096), 100);
        assert_eq!((19..=23).map(|i| index.term(i)).collect::<Vec<_>>(), [None, Some(3), Some(3), Some(4), None]);
        assert_eq!((index.span(20), index.span(21).map(|span| span.end_index)), (None, Some(23)));
    }

    #[test]
    fn a_log_that_is_cut_knows_what_lies_behind_the_cut_and_nothing_else() {
        let mut index = LogIndex::default();
        index.add([(1, 1), (2, 1), (3, 2), (4, 2), (5, 3)].into_iter(), at(1, 4096), 100);
        index.add([(4, 2), (5, 3)].into_iter(), at(2, 4096), 100);
        index.add([(6, 3)].into_iter(), at(2, 4200), 100);
        index.cut((3, 2));
        assert_eq!((2..=7).map(|i| index.term(i)).collect::<Vec<_>>(), [None, Some(2), Some(2), Some(3), Some(3), None]);
        assert_eq!((index.span(3), index.span(5)), (None, Some(Span { first_index: 4, end_index: 7, at: at(2, 4096), end_offset: None })));
        assert_eq!((index.first_index(), index.last_index()), (4, 6));
    }

    #[test]
    fn replaced_entries_are_found_at_their_new_place_with_their_new_terms() {
        let mut index = LogIndex::default();
        index.add([(1, 1), (2, 1), (3, 2), (4, 2)].into_iter(), at(1, 4096), 100);
        index.add([(3, 5), (4, 6)].into_iter(), at(1, 4200), 100);
        assert_eq!(index.span(2), Some(Span { first_index: 1, end_index: 3, at: at(1, 4096), end_offset: Some(4200) }));
        assert_eq!(index.span(4), Some(Span { first_index: 3, end_index: 5, at: at(1, 4200), end_offset: None }));
        assert_eq!((1..=5).map(|i| index.term(i)).collect::<Vec<_>>(), [Some(1), Some(1), Some(5), Some(6), None]);
        index.add([(1, 7)].into_iter(), at(2, 4096), 50);
        assert_eq!((index.last_index(), index.term(1), index.term(2)), (1, Some(7), None));
    }
}
