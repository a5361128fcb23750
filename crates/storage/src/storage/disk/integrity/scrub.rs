//! Reads the full segments again, slowly, so that damage is found before a restart or a follower
//! needs them.

use std::ops::Range;
use std::time::{Duration, Instant};

use crate::storage::disk::directory::Directory;
use crate::storage::disk::error::DiskError;
use crate::storage::disk::record::{Kind, Position};
use crate::storage::disk::segment::{Scanner, Segment, RECORDS_START};

/// One step reads this much, and at least one record. That makes 4 MiB per second.
const STEP_BYTES: u64 = 1 << 20;
const STEP_INTERVAL: Duration = Duration::from_millis(250);
/// The same as for snapshots.
const PASS_INTERVAL: Duration = Duration::from_mins(10);

pub(in crate::storage::disk) struct Scrubber {
    /// The segments that are part of the log, and are no longer written.
    segments: Range<u32>,
    next: Option<Position>,
    due: Instant,
}

impl Scrubber {
    /// The start of the replica has just read the whole log.
    pub fn new(now: Instant) -> Self {
        Self { segments: 1..1, next: None, due: now + PASS_INTERVAL }
    }

    /// The segments before `first` have been compacted.
    pub fn set_first(&mut self, first: u32) {
        self.segments.start = first;
    }

    /// The segments before `open` are full.
    pub fn set_open(&mut self, open: u32) {
        self.segments.end = open;
    }

    pub fn due(&self) -> Instant {
        self.due
    }

    /// Takes a step if one is due. After an error, the next step begins with the next segment.
    pub fn poll(&mut self, directory: &Directory, now: Instant) -> Result<(), DiskError> {
        if now < self.due {
            return Ok(());
        }
        let start_of = |segment| Position { segment, offset: RECORDS_START as u32 };
        let at = self.next.take().unwrap_or_default().max(start_of(self.segments.start));
        if at.segment >= self.segments.end {
            self.due = now + PASS_INTERVAL;
            return Ok(());
        }
        (self.due, self.next) = (now + STEP_INTERVAL, Some(start_of(at.segment + 1)));
        if let Some(offset) = verify(directory, at)? {
            self.next = Some(Position { offset, ..at });
        }
        Ok(())
    }
}

/// Returns the offset at which to continue, or `None` at the end of the segment.
fn verify(directory: &Directory, at: Position) -> Result<Option<u32>, DiskError> {
    let segment = Segment::open(directory, at.segment)?;
    let (mut scanner, start) = (Scanner::new(&segment), u64::from(at.offset));
    let mut offset = start;
    while offset < start + STEP_BYTES {
        let missing = || DiskError::corrupt(&segment.path, offset, "there is no complete record");
        let (header, _) = scanner.record(offset)?.ok_or_else(missing)?;
        if header.kind == Kind::Rolled {
            segment.forget();
            return Ok(None);
        }
        offset += header.record_bytes();
    }
    segment.file.forget(start..offset);
    Ok(Some(offset as u32))
}
