//! The mark and the scrubber, on simulated files.

use std::assert_matches;
use std::path::{Path, PathBuf};
use std::time::Instant;

use super::{mark, Scrubber};
use crate::storage::disk::directory::Directory;
use crate::storage::disk::simulated::SimulatedFiles;
use crate::storage::disk::tests::model::{entries_write, entry, first_write, open, DIRECTORY};
use crate::storage::disk::{segment, DiskError, DiskLog};

fn path(name: &str) -> PathBuf {
    Path::new(DIRECTORY).join(name)
}

fn append(log: &mut DiskLog, indexes: std::ops::Range<u64>) {
    for index in indexes {
        log.append(&[entries_write(index + 1, vec![entry(index, 1, vec![7; 300])])]).unwrap();
    }
}

fn log_with(entries: u64) -> (SimulatedFiles, DiskLog) {
    let files = SimulatedFiles::new();
    let (_, mut log) = open(&files).unwrap();
    log.append(&[first_write()]).unwrap();
    append(&mut log, 1..entries + 1);
    (files, log)
}

/// The last index that a start finds after `damage` to the file `name`.
fn after(
    files: &SimulatedFiles,
    name: &str,
    damage: impl Fn(&mut Vec<u8>),
) -> Result<u64, DiskError> {
    let (copy, mut bytes) = (files.copy(), files.contents(&path(name)).unwrap());
    damage(&mut bytes);
    copy.replace_contents(&path(name), bytes);
    Ok(open(&copy)?.0.map_or(0, |recovered| recovered.last_index))
}

#[test]
fn a_closed_log_that_is_cut_or_zeroed_anywhere_is_damaged() {
    let (files, log) = log_with(5);
    log.close().unwrap();
    let (name, bytes) = (segment::name(1), files.contents(&path(&segment::name(1))).unwrap());
    let end = bytes.iter().rposition(|&byte| byte != 0).unwrap();
    for at in (0..bytes.len()).step_by(37) {
        let cut = after(&files, &name, |it| it.truncate(at));
        assert_matches!(cut, Err(DiskError::Corrupt { .. }), "cut at {at}: {cut:?}");
        let zeroed = after(&files, &name, |it| it[at..].fill(0));
        assert_eq!(zeroed.ok(), (at > end).then_some(5), "zeroed from {at}");
    }
}

#[test]
fn after_a_crash_only_a_loss_beyond_the_last_mark_goes_unnoticed() {
    let (files, mut log) = log_with(3);
    log.mark_synced();
    append(&mut log, 4..7);
    drop(log);
    files.crash(1);
    let found =
        (4096..8192).step_by(16).map(|at| after(&files, &segment::name(1), |it| it[at..].fill(0)));
    let mut found: Vec<Option<u64>> = found.map(Result::ok).collect();
    found.dedup();
    assert_eq!(found, [None, Some(3), Some(4), Some(5), Some(6)]);
}

#[test]
fn a_torn_mark_is_not_damage() {
    let (files, log) = log_with(5);
    log.close().unwrap();
    for at in 0..files.contents(&path(mark::NAME)).unwrap().len() {
        assert_eq!(after(&files, mark::NAME, |it| it[at] ^= 0x40).unwrap(), 5);
        assert_eq!(after(&files, mark::NAME, |it| it.truncate(at)).unwrap(), 5);
    }
}

#[test]
fn the_scrubber_reports_a_damaged_segment_until_it_is_compacted() {
    let (files, log) = log_with(60);
    let directory = Directory::open(&files, Path::new(DIRECTORY)).unwrap();
    let mut scrubber = Scrubber::new(Instant::now());
    scrubber.set_open(5);
    let room_left = log.room_left();
    let mut finds_damage = |first| {
        scrubber.set_first(first);
        room_left.set_first_segment(first);
        for error in (0..10).filter_map(|_| scrubber.poll(&directory, scrubber.due()).err()) {
            room_left.report_read_error(&error);
        }
        room_left.is_damaged()
    };
    assert!(!finds_damage(1));
    files.flip_bit(&path(&segment::name(3)), 8 * 6_000);
    assert_eq!([1, 3, 4].map(finds_damage), [true, true, false]);
}
