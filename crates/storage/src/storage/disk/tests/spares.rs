//! The reuse of compacted segments.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft::eraftpb::Entry;

use super::checkpoints::{checkpoint, cut, entries, keep, payload};
use super::model::{first_write, open, options, DIRECTORY};
use crate::storage::disk::simulated::SimulatedFiles;
use crate::storage::disk::survey::Survey;
use crate::storage::disk::{
    segment, DiskError, DiskLog, DiskOptions, FileSystem as _, Prepare, RealFiles,
};

/// The entries between two checkpoints, which fill five segments.
const SPAN: u64 = 19;

/// Writes the entries up to the next checkpoint, and compacts up to the one before.
fn write_span(log: &mut DiskLog, number: u64) -> Result<(), DiskError> {
    let (after, last) = (number * SPAN, (number + 1) * SPAN);
    log.append(&entries(after + 1, last))?;
    log.append(&[checkpoint(last), cut(after)])
}

fn write_spans(mut log: DiskLog, spans: u64) -> DiskLog {
    log.append(&[first_write()]).unwrap();
    (0..spans).for_each(|number| write_span(&mut log, number).unwrap());
    log
}

fn with_spares() -> (SimulatedFiles, DiskLog) {
    let files = SimulatedFiles::new();
    let log = write_spans(open(&files).unwrap().1, 2);
    assert_eq!(named(&files, "spare-").len(), 5);
    (files, log)
}

fn named(files: &SimulatedFiles, prefix: &str) -> Vec<PathBuf> {
    files.paths().into_iter().filter(|it| it.to_string_lossy().contains(prefix)).collect()
}

#[track_caller]
fn assert_intact(found: &[Entry], first: u64, last: u64) {
    assert!(found.iter().map(|it| it.index).eq(first..=last));
    assert!(found.iter().all(|it| it.data == payload(it.index)));
}

#[test]
fn a_log_that_is_compacted_regularly_creates_no_file_even_after_a_restart() {
    let (files, mut log) = with_spares();
    let inodes = || named(&files, ".log").into_iter().map(|it| files.identity(&it).unwrap().1);
    let before = (inodes().count(), inodes().max());
    for number in 2..8 {
        write_span(&mut log, number).unwrap();
        assert_eq!((inodes().count(), inodes().max()), before);
        drop(log);
        log = open(&files).unwrap().1;
    }
}

#[test]
fn a_log_that_was_unusually_long_keeps_only_the_spares_for_one_checkpoint() {
    let (files, mut log) = with_spares();
    for (after, last) in [(2 * SPAN, 9 * SPAN), (9 * SPAN, 16 * SPAN)] {
        log.append(&entries(after + 1, last)).unwrap();
        log.append(&[checkpoint(last), cut(after)]).unwrap();
    }
    assert!(named(&files, "spare-").len() > 30);
    write_span(&mut log, 16).unwrap();
    assert_eq!(named(&files, "spare-").len(), 5);
}

#[test]
fn a_power_cut_during_reuse_loses_no_entry_and_revives_none() {
    let mut completed = 0;
    for (stop, seed) in (1..90).flat_map(|stop| (0..8).map(move |seed| (stop, seed))) {
        let (files, mut log) = with_spares();
        files.stop_at(stop);
        let is_done = write_span(&mut log, 2).is_ok();
        completed += u32::from(is_done);
        files.crash(100 * stop + seed);
        let (recovered, log) = open(&files).unwrap();
        let recovered = recovered.unwrap();
        let (first, last) = (recovered.start.map_or(1, |it| it.index.0 + 1), recovered.last_index);
        assert!((SPAN * (2 + u64::from(is_done))..=3 * SPAN).contains(&last), "{stop}, {seed}");
        assert_intact(&log.reader().read(first, last + 1, u64::MAX).unwrap(), first, last);
    }
    assert!(completed > 0, "the last operations were not tried");
}

#[test]
fn a_full_disk_takes_the_space_of_spares_for_a_snapshot_and_for_a_start() {
    let (files, log) = with_spares();
    let copy = files.copy();
    for disk in [&files, &copy] {
        disk.set_capacity(Some(disk.used_bytes()));
    }
    keep(&log, 2 * SPAN).unwrap();
    open(&copy).unwrap();
}

#[test]
fn spares_may_be_deleted_while_the_log_is_open() {
    let (files, mut log) = with_spares();
    let directory = files.open_directory(Path::new(DIRECTORY)).unwrap();
    (1..=5).for_each(|number| directory.remove(&segment::spare_name(number)).unwrap());
    write_span(&mut log, 2).unwrap();
}

/// The next segment of the copy could have the number and the salt that the spare has had.
#[test]
fn an_old_copy_does_not_use_the_spares_of_the_directory_that_it_overwrites() {
    let (later, copy) = (with_spares().0, SimulatedFiles::new());
    drop(write_spans(open(&copy).unwrap().1, 0));
    for path in named(&later, "spare-") {
        copy.replace_contents(&path, later.contents(&path).unwrap());
    }
    open(&copy).unwrap();
    assert!(named(&copy, "spare-").is_empty());
}

#[test]
fn compaction_overwrites_neither_the_segments_of_a_backup_nor_hard_links() {
    let (place, links) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (_, log) = DiskLog::open(place.path(), options(), Arc::new(RealFiles)).unwrap();
    let mut log = write_spans(log, 3);
    let backup = Survey::pinned(place.path()).unwrap();
    (3..6).for_each(|number| write_span(&mut log, number).unwrap());
    for file in fs::read_dir(place.path()).unwrap().map(Result::unwrap) {
        fs::hard_link(file.path(), links.path().join(file.file_name())).unwrap();
    }
    let linked = || fs::read(segment::path(links.path(), 27)).unwrap();
    let before = linked();
    (6..10).for_each(|number| write_span(&mut log, number).unwrap());
    assert!(linked() == before);
    let (first, last) = (2 * SPAN + 1, 3 * SPAN);
    assert_intact(&backup.read(first, last + 1, u64::MAX).unwrap(), first, last);
}

#[test]
fn optional_files_that_are_deleted_are_created_again() {
    let place = tempfile::tempdir().unwrap();
    let options = DiskOptions { prepare: Prepare::InBackground, ..options() };
    let open = || DiskLog::open(place.path(), options.clone(), Arc::new(RealFiles)).unwrap().1;
    let mut log = write_spans(open(), 2);
    for number in 2..5 {
        for file in fs::read_dir(place.path()).unwrap().map(Result::unwrap) {
            let name = file.file_name().into_string().unwrap();
            if ["spare", "SYNCED", "LOCK"].iter().any(|it| name.starts_with(it)) {
                // The log may have taken a spare meanwhile.
                let _ = fs::remove_file(file.path());
            }
        }
        write_span(&mut log, number).unwrap();
    }
    log.close().unwrap();
    assert!(place.path().join("SYNCED").exists());
    let (first, last) = (4 * SPAN + 1, 5 * SPAN);
    assert_intact(&open().reader().read(first, last + 1, u64::MAX).unwrap(), first, last);
}

#[test]
fn a_backup_closes_each_segment_that_it_has_read() {
    let place = tempfile::tempdir().unwrap();
    drop(write_spans(DiskLog::open(place.path(), options(), Arc::new(RealFiles)).unwrap().1, 1));
    let open_files = || {
        let links = fs::read_dir("/proc/self/fd").unwrap().flatten();
        links.flat_map(|it| fs::read_link(it.path())).filter(|it| it.starts_with(&place)).count()
    };
    let (mut backup, mut counts) = (Survey::pinned(place.path()).unwrap(), Vec::new());
    for index in 1..=SPAN {
        assert_intact(&backup.read(index, index + 1, u64::MAX).unwrap(), index, index);
        backup.release_through(index);
        counts.push(open_files());
    }
    counts.dedup();
    assert!(counts.len() >= 5 && counts.ends_with(&[0]), "{counts:?}");
}
