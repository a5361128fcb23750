//! What a directory holds: reads the log from its first record to its end, and decides what the end is.
//!
//! The first record that is not whole ends the log, if a crash explains it: nothing behind it may claim
//! that it was synced. Where something does, the record was damaged later, and that is an error. What lay
//! behind the end was never acknowledged; it is erased before anything is appended. An erasing whose sync failed may
//! have reached the page cache only, where the next process finds nothing to erase: so what comes back behind records
//! that were written since is told by its opening, which is an earlier one than theirs.
//!
//! What was read from behind the last known sync may exist in the page cache only, and a sync that
//! failed before may have left it there marked as clean. So it is written once more, synced, and looked at again: the
//! system may have dropped it before it was written, and then something older was. After that, what the replica is told
//! is on the disk.
//!
//! After a compaction at a light checkpoint, the first segment starts in the middle of the log. Its entries are read without
//! their predecessors, and the log begins at the first checkpoint whose whole tail is among them.

use std::io::IoSlice;
use std::ops::Range;
use std::time::Instant;

use raft::eraftpb::HardState;

use super::beginning;
use super::checkpoint::Checkpoint;
use super::directory::Directory;
use super::error::DiskError;
use super::index::LogIndex;
use super::integrity::Mark;
use super::progress::{Progress, Teller};
use super::record::{Header, Kind, Position, Sections};
use super::retained::Retained;
use super::segment::{self, Scanner, Segment, RECORDS_START};
use super::workshop::SPARE_NAME;
use crate::ids::{Level, MemberId};
use crate::types::lineage::Lineage;
use crate::types::log_start::LogStart;

/// Erasing and writing again go in pieces of this size.
const PIECE_BYTES: usize = 256 << 10;

/// The log as it was found.
pub(super) struct Found {
    pub index: LogIndex,
    pub membership: Option<(Lineage, MemberId)>,
    /// What the log begins with, unless that is entry 1.
    pub log_start: Option<LogStart>,
    /// Ascending.
    pub checkpoints: Vec<Checkpoint>,
    /// The checkpoint of the last compaction that the log records.
    compacted_to: Option<u64>,
    is_compacted: bool,
    /// Records before the first one that was read are lost (`salvage.rs`).
    follows_damage: bool,
    pub hard_state: HardState,
    pub first_segment: u32,
    /// The last segment, and where the next record goes in it.
    pub segment: Segment,
    pub end: u64,
    /// The last record's ordinal; 0 when there is none.
    pub ordinal: u64,
    /// The last one that any record was written in; 0 where an earlier version wrote all.
    pub opening: u32,
    /// Synced before the last record was written.
    pub synced: Position,
    /// The last record says that the log was closed in good order.
    pub closed: bool,
    /// `None` if the caller only inspects the log.
    pub retained: Option<Retained>,
}

/// How reading a segment ended.
enum End {
    /// The log goes on in the next segment.
    Rolled,
    /// No whole record at this offset.
    Here(u64),
}

/// Reads the whole log, makes it durable, and erases what lies behind its end. `None` when the directory
/// has no segment.
pub(super) fn recover(directory: &Directory, retained: Retained) -> Result<Option<Found>, DiskError> {
    recover_telling(directory, Some(retained), Teller { now: &Instant::now, say: &|line| log::info!("durable log: {line}") })
}

/// The same with another clock, and another ear.
pub(super) fn recover_telling(directory: &Directory, retained: Option<Retained>, teller: Teller<'_>) -> Result<Option<Found>, DiskError> {
    let numbers = beginning::segment_numbers(directory)?;
    let Some(&first) = numbers.first() else { return Ok(None) };
    let say = |line| (teller.say)(format!("{line}; the replica starts once the whole log has been read"));
    let teller = Teller { say: &say, ..teller };
    let mut progress = Progress::new(teller, &directory.path, length(directory, &numbers)?);
    let mut found = Found { retained, ..Found::nothing(Segment::open(directory, first)?) };
    let later = found.replay(directory, &numbers, &mut progress, |_| Ok(()))?;
    if first > 1 && found.ordinal == 0 {
        // By its first record, a log start, it was chosen.
        return Err(found.gone(&found.segment, found.end));
    }
    found.check_mark(directory, Mark::read(directory)?)?;
    found.settle_end(directory, later)?;
    found.write_again(directory)?;
    found.apply_compaction()?;
    Ok(Some(found))
}

/// Of all segments together, in bytes. The last is mostly longer than what was written to it.
pub(super) fn length(directory: &Directory, numbers: &[u32]) -> Result<u64, DiskError> {
    let length = |&number: &u32| Segment::open(directory, number)?.length();
    numbers.iter().map(length).sum()
}

impl Found {
    /// Reads the segments with these numbers, of which the first is the current one, up to the log's end. Returns those behind
    /// it. `look` sees what was found at the end of each, also of a damaged one.
    pub(super) fn replay<'n>(
        &mut self,
        directory: &Directory,
        numbers: &'n [u32],
        progress: &mut Progress<'_>,
        look: impl FnMut(&Found) -> Result<(), DiskError>,
    ) -> Result<&'n [u32], DiskError> {
        let later = self.replay_segments(directory, numbers, progress, look);
        if self.ordinal == 0 {
            return later;
        }
        if self.awaits_checkpoint() {
            // Damage that hides the checkpoint is a better explanation than the missing segment.
            self.check_end(directory, later?)?;
            return Err(beginning::nothing_before(directory, &Segment::open(directory, self.first_segment)?)?);
        }
        if !self.has_beginning() {
            self.begin_at_checkpoint(0)?;
        }
        if self.is_compacted {
            beginning::check_gap(directory, numbers[0], self.first_segment)?;
        }
        later
    }

    /// False while the records that were read begin in the middle of the log.
    pub fn has_beginning(&self) -> bool {
        self.first_segment == 1 && !self.follows_damage || self.log_start.is_some()
    }

    /// Nor has a checkpoint been read at which the log could begin.
    fn awaits_checkpoint(&self) -> bool {
        !self.has_beginning() && self.checkpoints.is_empty()
    }

    /// Drops the entries that were compacted, but are still in a segment.
    pub fn apply_compaction(&mut self) -> Result<(), DiskError> {
        let target = self.checkpoints.iter().position(|checkpoint| Some(checkpoint.index()) == self.compacted_to);
        target.map_or(Ok(()), |nth| self.begin_at_checkpoint(nth))
    }

    fn begin_at_checkpoint(&mut self, nth: usize) -> Result<(), DiskError> {
        self.checkpoints.drain(..nth);
        let Checkpoint { start, at, segment: first_segment } = self.checkpoints[0].clone();
        let (index, term) = (start.index.0, start.term.0);
        let fits = (self.index.first_index() - 1..=self.index.last_index().min(self.hard_state.commit)).contains(&index)
            && (index < self.index.first_index() || self.index.term(index) == Some(term))
            && self.index.term(index + 1).is_none_or(|next| next >= term);
        if !fits {
            let what = format!("the checkpoint at entry {index} of term {term} contradicts the rest of the log");
            return Err(DiskError::corrupt(&self.segment.path.with_file_name(segment::name(at.segment)), at.offset.into(), what));
        }
        self.index.cut((index, term));
        (self.log_start, self.first_segment, self.is_compacted) = (Some(start), first_segment, true);
        Ok(())
    }

    /// Like [`Self::replay`], but the records need not include a beginning.
    pub(super) fn replay_segments<'n>(
        &mut self,
        directory: &Directory,
        numbers: &'n [u32],
        progress: &mut Progress<'_>,
        mut look: impl FnMut(&Found) -> Result<(), DiskError>,
    ) -> Result<&'n [u32], DiskError> {
        for behind in 1..=numbers.len() {
            let end = self.replay_segment(progress);
            look(self)?;
            match end? {
                End::Here(offset) => {
                    self.end = offset;
                    return Ok(&numbers[behind..]);
                }
                End::Rolled => {
                    let next = self.segment.number + 1;
                    let Some(&number) = numbers.get(behind) else {
                        let path = segment::path(&directory.path, next);
                        return Err(DiskError::corrupt(&path, 0, "the log continues in this segment, but it is missing"));
                    };
                    (self.segment, self.end) = (Segment::open(directory, number)?, RECORDS_START);
                }
            }
        }
        unreachable!("the last segment can't have rolled into one that exists")
    }

    /// Reads the records of the current segment, from `self.end` on.
    fn replay_segment(&mut self, progress: &mut Progress<'_>) -> Result<End, DiskError> {
        let segment = self.segment.clone();
        let mut scanner = Scanner::new(&segment);
        let mut offset = self.end;
        loop {
            let Some((header, body)) = scanner.record(offset)? else { return Ok(End::Here(offset)) };
            // It lay behind the end when the record before it was written.
            if header.opening != 0 && header.opening < self.opening {
                return Ok(End::Here(offset));
            }
            self.opening = self.opening.max(header.opening);
            let at = Position { segment: segment.number, offset: offset as u32 };
            let damaged = |what: String| DiskError::corrupt(&segment.path, offset, what);
            // What was before a log start may be gone.
            let begins = self.ordinal == 0 && (header.has_log_start() || !self.has_beginning());
            let due = if begins { header.ordinal.clamp(1, u64::MAX / 2) } else { self.ordinal + 1 };
            if header.ordinal != due {
                return Err(damaged(format!("found record {}; expected record {due}", header.ordinal)));
            }
            self.ordinal = header.ordinal;
            self.synced = header.synced;
            self.closed = header.kind == Kind::Closed;
            match header.kind {
                Kind::Rolled => return Ok(End::Rolled),
                Kind::Closed => {}
                Kind::Compacted => {
                    let index = Sections::parse(&header, body).map_err(|what| damaged(what.to_string()))?.index;
                    if self.checkpoints.iter().any(|checkpoint| Some(checkpoint.index()) == index) {
                        self.compacted_to = self.compacted_to.max(index);
                    }
                }
                Kind::Write => {
                    let sections = Sections::parse(&header, body).map_err(|what| damaged(what.to_string()))?;
                    self.apply(sections, at, &header).map_err(damaged)?;
                }
            }
            offset += header.record_bytes();
            progress.read(header.record_bytes());
        }
    }

    fn apply(&mut self, sections: Sections, at: Position, header: &Header) -> Result<(), String> {
        if let Some(membership) = sections.membership {
            self.membership = Some(membership);
        }
        if let Some(start) = &sections.log_start {
            if sections.hard_state.is_none() {
                return Err("a log start without a hard state".into());
            }
            let (index, term) = (start.index.0, start.term.0);
            // What stands before a checkpoint counts, where it is there, and begins no later.
            // After damage, the snapshot may be older than the first checkpoint, and need the entries before it.
            let keeps_entries = self.follows_damage && self.index.last_index() > 0;
            let begins_here = self.awaits_checkpoint() && !keeps_entries || at == Position { segment: self.first_segment, offset: RECORDS_START as u32 };
            if let Some(last_index) = sections.index {
                self.check_tail(index, last_index)?;
            } else if begins_here || !header.is_checkpoint() || index + 1 < self.index.first_index() {
                self.index = LogIndex::behind((index, term));
                self.log_start = Some(start.clone());
                self.checkpoints.clear();
                self.first_segment = at.segment;
                (self.compacted_to, self.is_compacted) = (None, header.is_checkpoint() && at.segment > 1);
            }
        }
        if let Some(state) = sections.hard_state {
            let first_index = if self.has_beginning() { self.index.first_index() } else { 1 };
            check_follows(&self.hard_state, &state, first_index)?;
            self.hard_state = state;
        }
        if let Some(batch) = sections.entries {
            // They may follow or replace entries in a segment that is gone.
            if self.awaits_checkpoint() && (self.index.last_index() == 0 || batch.first_index < self.index.first_index()) {
                self.index = LogIndex::behind((batch.first_index.saturating_sub(1), 0));
            }
            let (first, last) = (self.index.first_index(), self.index.last_index());
            if !(first..=last + 1).contains(&batch.first_index) {
                return Err(format!("the entries start at {}, but the log has {first}..={last}", batch.first_index));
            }
            let mut term = self.index.term(batch.first_index - 1).unwrap_or(0);
            for (index, its) in batch.terms() {
                if its < term {
                    return Err(format!("entry {index} of term {its} follows one of term {term}"));
                }
                term = its;
            }
            self.index.add(batch.terms(), at, header.record_bytes());
            if let Some(retained) = &mut self.retained {
                retained.add(&batch);
            }
        }
        // A checkpoint whose tail began in a segment that is gone is older than the one at which the log was compacted.
        let has_tail = |start: &LogStart| start.index.0 + 1 >= self.index.first_index();
        if let Some(start) = sections.log_start.filter(|start| header.is_checkpoint() && has_tail(start)) {
            Checkpoint::new(start, at, &self.index).add_to(&mut self.checkpoints);
        }
        Ok(())
    }

    /// A light checkpoint at `index` says that the log ends at `last_index`.
    fn check_tail(&mut self, index: u64, last_index: u64) -> Result<(), String> {
        if self.awaits_checkpoint() && self.index.last_index() == 0 {
            self.index = LogIndex::behind((last_index, 0));
        }
        let found = self.index.last_index();
        if found != last_index || index > last_index {
            return Err(format!("a checkpoint at entry {index} of {last_index}, but the log ends at entry {found}"));
        }
        Ok(())
    }

    /// How many records lie behind the log's end, in its segment and in `later` ones. An error where one of them shows that
    /// more was synced.
    pub(super) fn check_end(&self, directory: &Directory, later: &[u32]) -> Result<(u64, u64), DiskError> {
        let end = Position { segment: self.segment.number, offset: self.end as u32 };
        let here = check_behind(&self.segment, self.end, &self.segment, end)?;
        let mut elsewhere = 0;
        for &number in later {
            let segment = Segment::open(directory, number)?;
            elsewhere += check_behind(&segment, RECORDS_START, &self.segment, end)?;
        }
        Ok((here, elsewhere))
    }

    /// Fails if the log ends before the place up to which it is known to have been synced.
    pub(super) fn check_mark(&self, directory: &Directory, mark: Option<Mark>) -> Result<(), DiskError> {
        let end = Position { segment: self.segment.number, offset: self.end as u32 };
        mark.map_or(Ok(()), |mark| mark.check(directory, &self.segment, end))
    }

    /// The log ends in this segment at `self.end`, unless what lies behind shows that more of it was
    /// synced. `later` are the segments behind this one.
    fn settle_end(&mut self, directory: &Directory, later: &[u32]) -> Result<(), DiskError> {
        let (here, elsewhere) = self.check_end(directory, later)?;
        let dropped = here + elsewhere;
        if dropped > 0 {
            log::warn!(
                "durable log: {} ends at byte {}: the last write was incomplete; dropping at least {dropped} later records, \
                 which were never acknowledged as durable",
                self.segment.path.display(),
                self.end
            );
        }
        if here > 0 {
            erase(&self.segment, self.end)?;
        }
        recycle(directory, later)
    }

    /// Makes durable what is not known to be.
    fn write_again(&self, directory: &Directory) -> Result<(), DiskError> {
        let mut ordinal = None;
        let synced = self.synced.max(Position { segment: self.first_segment, offset: RECORDS_START as u32 });
        let mut from = u64::from(synced.offset);
        for number in synced.segment..self.segment.number {
            let segment = Segment::open(directory, number)?;
            write_range_again(&segment, from..segment.length()?)?;
            ordinal = self.check_again(&segment, from, ordinal)?;
            from = RECORDS_START;
        }
        write_range_again(&self.segment, from..self.end)?;
        self.check_again(&self.segment, from, ordinal)?;
        Ok(())
    }

    /// Looks whether the records from `from` on are those that were read; `before` is the ordinal of the one before, where
    /// it is known. Returns that of the last.
    ///
    /// What begins an opening writes again all before it, so all that is not known to be synced is of one opening, and that
    /// wrote once to each place: a whole record with its number there is the same one.
    fn check_again(&self, segment: &Segment, from: u64, before: Option<u64>) -> Result<Option<u64>, DiskError> {
        let is_last = segment.number == self.segment.number;
        let (mut scanner, mut offset, mut ordinal) = (Scanner::new(segment), from, before);
        while !is_last || offset < self.end {
            let is_the_same = |header: &Header| {
                let opening = header.opening == self.opening || header.opening == 0;
                opening && ordinal.is_none_or(|before| header.ordinal == before + 1)
            };
            let Some((header, _)) = scanner.record(offset)?.filter(|(header, _)| is_the_same(header)) else {
                return Err(self.gone(segment, offset));
            };
            ordinal = Some(header.ordinal);
            offset += header.record_bytes();
            if header.kind == Kind::Rolled {
                break;
            }
        }
        if is_last && ordinal.is_some_and(|last| last != self.ordinal) {
            return Err(self.gone(segment, offset));
        }
        Ok(ordinal)
    }

    /// No damage: nothing says that it was ever on the disk.
    fn gone(&self, segment: &Segment, offset: u64) -> DiskError {
        let what = format!(
            "the record at byte {offset} disappeared during recovery: it never reached the disk, and has left the page cache; \
             check the disk, and restart"
        );
        DiskError::io("rewrite", &segment.path, std::io::Error::other(what))
    }

    /// Whether the log begins with a checkpoint because it was compacted.
    pub fn is_compacted(&self) -> bool {
        self.is_compacted
    }

    /// The level that the log start and the committed entries have given the shard.
    pub fn committed_level(&self) -> Level {
        let committed = self.index.first_index()..=self.index.last_index().min(self.hard_state.commit);
        let raised = self.retained.as_ref().and_then(|retained| retained.level(committed));
        raised.max(self.log_start.as_ref().map(|start| start.level)).unwrap_or_default()
    }

    /// Nothing has been read yet, and the first record will be the one at `offset`, which follows lost ones.
    pub fn after_damage(segment: Segment, offset: u64) -> Found {
        Found { end: offset, follows_damage: true, ..Found::nothing(segment) }
    }

    /// The log of a new directory, in its first segment.
    pub fn nothing(segment: Segment) -> Found {
        Found {
            index: LogIndex::default(),
            membership: None,
            log_start: None,
            checkpoints: Vec::new(),
            compacted_to: None,
            is_compacted: false,
            follows_damage: false,
            first_segment: segment.number,
            hard_state: HardState::default(),
            end: RECORDS_START,
            ordinal: 0,
            opening: 0,
            synced: Position { segment: segment.number, offset: RECORDS_START as u32 },
            segment,
            closed: false,
            retained: None,
        }
    }
}

/// Refuses what no replica writes behind `before`: a lower term, or another vote in the same one. Whoever believed it
/// could vote twice. Nor is any entry before the log's first one undecided.
pub(super) fn check_follows(before: &HardState, state: &HardState, first_index: u64) -> Result<(), String> {
    if state.commit < first_index - 1 {
        return Err(format!("commit index {} in a log that begins at {first_index}", state.commit));
    }
    if state.term < before.term {
        return Err(format!("term {} follows term {}", state.term, before.term));
    }
    if state.term == before.term && before.vote != 0 && state.vote != before.vote {
        return Err(format!("a vote for member {} in term {}, after a vote for member {} in the same term", state.vote, state.term, before.vote));
    }
    Ok(())
}

/// Reads and writes `range` of a segment in place, and syncs it.
fn write_range_again(segment: &Segment, range: Range<u64>) -> Result<(), DiskError> {
    let mut piece = vec![0; PIECE_BYTES];
    let mut at = range.start;
    while at < range.end {
        let wanted = PIECE_BYTES.min((range.end - at) as usize);
        let read = segment
            .file
            .read_at(&mut piece[..wanted], at)
            .map_err(|e| DiskError::io("read", &segment.path, e))?;
        if read == 0 {
            break;
        }
        let pieces = [IoSlice::new(&piece[..read])];
        segment.file.write_at(&pieces, at).map_err(|e| DiskError::io("rewrite", &segment.path, e))?;
        at += read as u64;
    }
    segment.sync()
}

/// Looks for records at or behind `from`; returns how many there are. One that says that `end` was synced
/// proves that the record there was damaged later.
fn check_behind(segment: &Segment, from: u64, last: &Segment, end: Position) -> Result<u64, DiskError> {
    let length = segment.length()?;
    let mut scanner = Scanner::new(segment);
    let (mut offset, mut records) = (from, 0);
    while let Some((at, header)) = scanner.next_header(offset, length)? {
        if header.synced > end {
            let what = format!(
                "no complete record here, but the one at byte {at} of {} was written after everything before byte {} of \
                 segment {} had been synced",
                segment.path.display(),
                header.synced.offset,
                header.synced.segment
            );
            return Err(DiskError::corrupt(&last.path, u64::from(end.offset), what));
        }
        records += 1;
        offset = at + super::record::ALIGNMENT;
    }
    Ok(records)
}

/// Overwrites everything from `from` on with zeros, durably.
fn erase(segment: &Segment, from: u64) -> Result<(), DiskError> {
    let zeros = vec![0; PIECE_BYTES];
    let length = segment.length()?;
    let mut at = from;
    while at < length {
        let bytes = (PIECE_BYTES as u64).min(length - at);
        let pieces = [IoSlice::new(&zeros[..bytes as usize])];
        segment.file.write_at(&pieces, at).map_err(|e| DiskError::io("erase the end of", &segment.path, e))?;
        at += bytes;
    }
    segment.sync()
}

/// Takes the segments behind the log's end out of it, the last one first so that no gap can arise; one
/// is kept to become the next segment.
fn recycle(directory: &Directory, later: &[u32]) -> Result<(), DiskError> {
    for (at, &number) in later.iter().enumerate().rev() {
        let name = segment::name(number);
        if at == 0 {
            directory.rename(&name, SPARE_NAME)?;
        } else {
            directory.remove(&name)?;
        }
        directory.sync()?;
    }
    Ok(())
}
