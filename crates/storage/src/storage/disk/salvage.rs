//! Reads the records that follow the last damage in a log, so that its snapshot can be rescued.
//!
//! A record can only replace what earlier ones have written. An unbroken run of records that
//! reaches the end of the log therefore has the final version of every entry in it, and its last
//! hard state is the log's. Nothing before the damage is used, because a lost record may have
//! replaced it.

use super::beginning;
use super::directory::Directory;
use super::error::DiskError;
use super::progress::Progress;
use super::record::{Position, ALIGNMENT};
use super::recovery::Found;
use super::segment::{Scanner, Segment, RECORDS_START};
use crate::types::snapshot::Manifest;

/// The last segments that have no gap and no damaged header among them, ascending.
pub(super) fn last_segments(directory: &Directory) -> Result<Vec<u32>, DiskError> {
    let mut numbers = beginning::all_numbers(directory)?;
    let is_gap = |nth: usize| numbers.get(nth + 1).is_some_and(|&next| next != numbers[nth] + 1);
    let is_break = |&nth: &usize| is_gap(nth) || Segment::open(directory, numbers[nth]).is_err();
    if let Some(nth) = (0..numbers.len()).rfind(is_break) {
        numbers.drain(..=nth);
    }
    Ok(numbers)
}

/// The longest unbroken run of records that reaches the end of the log, if there is one, and
/// the number of torn records after it.
pub(super) fn last_run(
    directory: &Directory,
    mut numbers: &[u32],
    progress: &mut Progress<'_>,
) -> Result<Option<(Found, u64)>, DiskError> {
    let mut from = RECORDS_START;
    while let Some(&number) = numbers.first() {
        let segment = Segment::open(directory, number)?;
        let Ok(Some((offset, _))) = Scanner::new(&segment).next_header(from, segment.length()?)
        else {
            (numbers, from) = (&numbers[1..], RECORDS_START);
            continue;
        };
        let mut found = Found::after_damage(segment, offset);
        let later = found.replay_segments(directory, numbers, progress, |_| Ok(()));
        numbers = &numbers[(found.segment.number - number) as usize..];
        match later.map(|later| found.check_end(directory, later)) {
            Ok(Ok((here, elsewhere))) => {
                // What a crash has left after a torn write never says that this write was synced.
                let is_in_log = found.synced >= Position { segment: number, offset: offset as u32 };
                return Ok((is_in_log && found.ordinal > 0).then_some((found, here + elsewhere)));
            }
            Ok(Err(_)) => from = found.end + ALIGNMENT,
            Err(_) => (numbers, from) = (&numbers[1..], RECORDS_START),
        }
    }
    Ok(None)
}

/// Fails with the reason unless `run` has everything that the log has after `snapshot`.
pub(super) fn check_continues(run: &Found, snapshot: &Manifest) -> Result<(), String> {
    let (index, first) = (snapshot.start.index.0, run.index.first_index());
    if run.index.last_index() == 0 || run.hard_state.term == 0 {
        return Err("the damage may hide the last entries or their commit".to_owned());
    }
    if first > index + 1 {
        return Err(format!(
            "the snapshot ends at entry {index}, and the Raft log is intact only from entry \
             {first} on"
        ));
    }
    // A lost record may have begun a new lineage, but the entries after it would have a later term.
    if run.membership.is_none() && run.index.term(index.max(first)) != Some(snapshot.start.term.0) {
        return Err(format!(
            "the damage hides whether the entries after {index} belong to the snapshot's lineage"
        ));
    }
    Ok(())
}
