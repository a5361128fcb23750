//! Where the log begins: with segment 1, anew with a log start, or with a checkpoint.
//!
//! A log start is the first record of its segment and repeats whose log this is. So what lies before that segment is void
//! as a whole, and its files may be there, partly there, or gone. They are removed one by one once the log start is synced,
//! and each opening goes on with that. A removal is not synced: one that a power cut undoes is done again.
//!
//! What lies before a checkpoint counts, as long as it is there without a gap. It is removed in the same way, from the
//! checkpoint back, once a snapshot or the host's own files cover it. The file `STATE` is created first, and tells
//! compaction from the loss of segments.
//!
//! A light checkpoint lies anywhere in a segment, so only reading the records finds it (`recovery.rs`).

use super::directory::meta::{Meta, FORMAT_WITH_LIGHT_CHECKPOINTS};
use super::directory::Directory;
use super::error::DiskError;
use super::segment::{self, Scanner, Segment, RECORDS_START};
use super::spares::Spares;
use crate::storage::snapshot::{is_snapshot_file, STATE};

/// The numbers of the log's segments, ascending and without a gap.
pub(super) fn segment_numbers(directory: &Directory) -> Result<Vec<u32>, DiskError> {
    let mut present = all_numbers(directory)?;
    let mut numbers = Vec::new();
    // Up to the last checkpoint that was met.
    let mut could_end_at = None;
    while let Some(number) = present.pop() {
        numbers.push(number);
        let segment = Segment::open(directory, number)?;
        let log_start = segment.log_start()?;
        if number == 1 || log_start.is_some_and(|header| !header.is_checkpoint()) {
            break;
        }
        if log_start.is_some() {
            could_end_at = Some(numbers.len());
        }
        if present.last() != Some(&(number - 1)) {
            if log_start.is_none() && may_precede_light_checkpoint(directory, &segment, &present)? {
                break;
            }
            let is_compacted = is_compaction_gap(directory, log_start.is_some(), &present)?;
            let Some(end) = could_end_at.filter(|_| is_compacted) else {
                return Err(nothing_before(directory, &segment)?);
            };
            numbers.truncate(end);
            break;
        }
    }
    numbers.reverse();
    Ok(numbers)
}

/// Whether the log may begin at a light checkpoint in or after `segment`, which follows a gap.
fn may_precede_light_checkpoint(
    directory: &Directory,
    segment: &Segment,
    earlier: &[u32],
) -> Result<bool, DiskError> {
    Ok(Meta::read(directory)?.is_some_and(|meta| meta.format >= FORMAT_WITH_LIGHT_CHECKPOINTS)
        && Scanner::new(segment).record(RECORDS_START)?.is_some()
        && is_compaction_gap(directory, true, earlier)?)
}

/// Fails unless compaction explains the gap before the segment `first`, in a log that begins at a
/// checkpoint and needs the segments from `needed` on.
pub(super) fn check_gap(directory: &Directory, first: u32, needed: u32) -> Result<(), DiskError> {
    if first == needed || first == 1 || is_compaction_gap(directory, false, &[])? {
        return Ok(());
    }
    Err(nothing_before(directory, &Segment::open(directory, first)?)?)
}

/// Whether compaction explains the gap that follows the `earlier` segments.
fn is_compaction_gap(
    directory: &Directory,
    ends_at_checkpoint: bool,
    earlier: &[u32],
) -> Result<bool, DiskError> {
    let names = directory.names()?;
    // `STATE` itself can be lost. Then the gap must look like a completed compaction, or like an
    // interrupted one for which there was a snapshot.
    let is_plausible = earlier.is_empty() || names.iter().any(|name| is_snapshot_file(name));
    Ok(names.iter().any(|name| name == STATE) || ends_at_checkpoint && is_plausible)
}

/// All that are there, ascending.
pub(super) fn all_numbers(directory: &Directory) -> Result<Vec<u32>, DiskError> {
    let names = directory.names()?;
    let mut numbers: Vec<u32> = names.iter().filter_map(|name| segment::parse_name(name)).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// The log must have begun before `segment`, or its log start was damaged.
pub(super) fn nothing_before(
    directory: &Directory,
    segment: &Segment,
) -> Result<DiskError, DiskError> {
    let before = segment.number - 1;
    Ok(match Scanner::new(segment).record(RECORDS_START)? {
        Some(_) => {
            let what = format!("it is missing, but segment {} exists", segment.number);
            DiskError::corrupt(&segment::path(&directory.path, before), 0, what)
        }
        None => {
            let what = format!("there is no complete record, and segment {before} is missing");
            DiskError::corrupt(&segment.path, RECORDS_START, what)
        }
    })
}

/// Segments that hold nothing that is needed.
#[derive(Default)]
pub(super) struct Obsolete {
    numbers: Vec<u32>,
    spares_wanted: usize,
}

impl Obsolete {
    /// All before `first`, which a synced log start or checkpoint has made unnecessary.
    pub fn before(directory: &Directory, first: u32, spares_wanted: usize) -> Self {
        let found = all_numbers(directory).map(|mut numbers| {
            numbers.retain(|&number| number < first);
            Self { numbers, spares_wanted }
        });
        found.unwrap_or_else(|error| given_up(&error))
    }

    /// Removes one of them; false where none is left.
    pub fn remove_one(&mut self, spares: &Spares) -> bool {
        // One file at a time, because a mark or a shutdown may be waiting for this thread.
        if !self.numbers.is_empty() && spares.delete_excess(self.spares_wanted) {
            return true;
        }
        let Some(number) = self.numbers.pop() else { return false };
        if let Err(error) = spares.retire(number, self.spares_wanted) {
            *self = given_up(&error);
        }
        !self.numbers.is_empty()
    }
}

/// They cost room and nothing else.
fn given_up(error: &DiskError) -> Obsolete {
    log::warn!("obsolete segments remain until the next start: {error}");
    Obsolete::default()
}
