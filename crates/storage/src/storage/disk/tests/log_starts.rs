//! Logs that begin anew behind a log start.

use std::assert_matches;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft::eraftpb::HardState;

use super::damage::flip_everywhere;
use super::failures::change_header;
use super::model::{
    entries_write, entry, first_write, lineage, log_start_write, member, open, open_with, options,
    vote, Model, DIRECTORY,
};
use crate::storage::disk::directory::meta::Meta;
use crate::storage::disk::directory::Directory;
use crate::storage::disk::segment::{self, Segment};
use crate::storage::disk::simulated::SimulatedFiles;
use crate::storage::disk::{DiskError, DiskLog, DiskOptions, Durability, Prepare, RealFiles};
use crate::types::durable::Write;
use crate::types::samples::sample;

/// A log through entry 20 in some segments.
fn twenty_entries() -> Vec<Write> {
    let entries =
        (1..=20).map(|index| entries_write(1 + index, vec![entry(index, 1, vec![1; 900])]));
    std::iter::once(first_write()).chain(entries).collect()
}

fn segments(files: &SimulatedFiles) -> Vec<PathBuf> {
    files.paths().into_iter().filter(|path| path.to_string_lossy().contains("segment-")).collect()
}

fn meta_says(files: &SimulatedFiles, line: &str) -> bool {
    let meta = files.contents(&Path::new(DIRECTORY).join("META")).unwrap();
    String::from_utf8(meta).unwrap().lines().any(|found| found == line)
}

#[test]
fn the_segments_before_a_log_start_go_and_need_not_be_gone() {
    let files = SimulatedFiles::new();
    let (_, mut log) = open(&files).unwrap();
    let mut writes = twenty_entries();
    log.append(&writes).unwrap();
    let before = files.copy();
    let void = segments(&before);
    assert!(void.len() > 4);
    writes.push(log_start_write(50, 30, 2, vec![entry(31, 2, vec![2; 900])]));
    log.append(&writes[21..]).unwrap();
    assert_eq!(segments(&files).len(), 1, "{:?}", segments(&files));
    let expected = Model::after(&writes);
    for present in 0..1 << void.len() {
        let found = files.copy();
        for (_, path) in void.iter().enumerate().filter(|(nth, _)| present & 1 << nth != 0) {
            found.replace_contents(path, before.contents(path).unwrap());
        }
        let (recovered, mut log) = open(&found).unwrap();
        assert_eq!(Model::of(recovered.as_ref()), expected);
        assert_eq!(segments(&found), segments(&files));
        log.append(&[entries_write(51, vec![entry(32, 2, vec![])])]).unwrap();
    }
}

#[test]
fn a_log_start_keeps_the_membership_of_its_moment_and_the_last_vote() {
    let files = SimulatedFiles::new();
    let (_, mut log) = open(&files).unwrap();
    let renamed =
        |id| Write { id, membership: Some((lineage(id as u32), member(id))), ..first_write() };
    let start = log_start_write(3, 30, 2, vec![]);
    log.append(&[first_write(), renamed(2), start, renamed(4)]).unwrap();
    files.kill_process();
    // Without the last record.
    let path = segments(&files).pop().unwrap();
    let mut bytes = files.contents(&path).unwrap();
    let last = (0..bytes.len()).rfind(|&at| bytes[at..].starts_with(b"MKRL")).unwrap();
    bytes[last..].fill(0);
    files.replace_contents(&path, bytes);
    let recovered = open(&files).unwrap().0.unwrap();
    assert_eq!((recovered.lineage, recovered.member), (lineage(2), member(2)));
    assert_eq!((recovered.start, recovered.last_index), (Some(sample(30, 2)), 30));
    assert!(recovered.tail.is_empty());
}

#[test]
fn meta_gets_the_current_format_before_anything_is_written() {
    use crate::storage::disk::directory::{meta::Meta, Directory};
    let files = SimulatedFiles::new();
    open(&files).unwrap().1.append(&twenty_entries()).unwrap();
    let directory = Directory::open(&files, std::path::Path::new(DIRECTORY)).unwrap();
    Meta { format: 1, ..Meta::read(&directory).unwrap().unwrap() }.write(&directory).unwrap();
    drop(directory);
    assert_eq!(open(&files).unwrap().0.unwrap().last_index, 20);
    assert!(meta_says(&files, "format 7"));
}

#[test]
fn a_directory_of_a_later_format_is_refused_and_left_as_it_is() {
    let files = SimulatedFiles::new();
    open(&files).unwrap().1.close().unwrap();
    let directory = Directory::open(&files, Path::new(DIRECTORY)).unwrap();
    let meta = Meta::read(&directory).unwrap().unwrap();
    Meta { format: 8, ..meta }.write(&directory).unwrap();
    let error = open(&files).map(drop).unwrap_err();
    assert_matches!(error, DiskError::Format { found: 8, expected: 7, .. }, "{error}");
    assert!(meta_says(&files, "format 8"));
}

#[test]
fn a_log_start_that_the_system_drops_from_memory_while_it_is_read_brings_the_old_log_back() {
    let (mut with_it, mut without, mut refused) = (0, 0, 0);
    for (nth, seed) in (1..=30).flat_map(|nth| (0..4).map(move |seed| (nth, seed))) {
        let files = SimulatedFiles::new();
        let (_, mut log) = open(&files).unwrap();
        log.append(&twenty_entries()).unwrap();
        // After that of the next segment's header.
        files.fail_sync(2);
        log.append(&[log_start_write(50, 60, 2, vec![])]).unwrap_err();
        files.kill_process();
        files.drop_pages_at_read(nth);
        let told = match open(&files) {
            Ok((recovered, _)) => Model::of(recovered.as_ref()),
            Err(error) => {
                assert!(error.to_string().contains("disappeared during recovery"), "{error}");
                refused += 1;
                files.kill_process();
                Model::of(open(&files).unwrap().0.as_ref())
            }
        };
        if told.start.is_some() {
            with_it += 1;
        } else {
            assert_eq!(told.entries.len(), 20);
            without += 1;
        }
        files.crash(seed);
        assert_eq!(Model::of(open(&files).unwrap().0.as_ref()), told, "read {nth}, seed {seed}");
    }
    assert!(with_it > 0 && without > 0 && refused > 0, "{with_it}, {without}, {refused}");
}

#[test]
fn a_damaged_log_start_is_an_error_that_names_it() {
    let files = SimulatedFiles::new();
    let (_, mut log) = open(&files).unwrap();
    log.append(&twenty_entries()).unwrap();
    log.append(&[log_start_write(50, 60, 2, vec![])]).unwrap();
    files.kill_process();
    let path = segments(&files).pop().unwrap();
    for byte in [4096, 4096 + 60] {
        let damaged = files.copy();
        damaged.flip_bit(&path, byte * 8);
        let error = open(&damaged).map(drop).unwrap_err();
        let DiskError::Corrupt { path: named, offset: 4096, .. } = &error else {
            panic!("{error}")
        };
        assert_eq!(named, &path);
    }
}

#[test]
fn a_log_start_with_a_number_that_no_log_reaches_is_damage() {
    for ordinal in [0, u64::MAX] {
        let files = SimulatedFiles::new();
        let (_, mut log) = open(&files).unwrap();
        log.append(&[first_write(), log_start_write(2, 60, 2, vec![])]).unwrap();
        let path = segments(&files).pop().unwrap();
        let mut bytes = files.contents(&path).unwrap();
        change_header(&mut bytes, 4096, |header| {
            header[24..32].copy_from_slice(&u64::to_le_bytes(ordinal));
        });
        files.replace_contents(&path, bytes);
        files.kill_process();
        let error = open(&files).map(drop).unwrap_err();
        assert!(error.to_string().contains(&format!("found record {ordinal};")), "{error}");
    }
}

#[test]
fn a_bit_that_turns_over_behind_a_log_start_is_found_or_changes_nothing() {
    let files = SimulatedFiles::new();
    let (_, mut log) = open(&files).unwrap();
    let mut writes = vec![first_write(), log_start_write(2, 60, 2, vec![])];
    writes.extend((61..=70).map(|index| entries_write(index, vec![entry(index, 2, vec![3; 900])])));
    log.append(&writes).unwrap();
    log.close().unwrap();
    let expected = Model::after(&writes);
    let (mut found, mut harmless) = (0, 0);
    flip_everywhere(&files, 100, |looked, story| match looked {
        Ok(held) => {
            harmless += 1;
            assert_eq!(held, expected, "{story}");
        }
        Err(_) => found += 1,
    });
    assert!(found > 50 && harmless > 50, "{found} found, {harmless} harmless");
}

#[test]
fn a_log_start_that_could_not_be_recovered_is_refused_before_it_is_written() {
    let start = |change: fn(&mut Write)| {
        let mut write = log_start_write(3, 30, 2, vec![entry(31, 2, vec![])]);
        change(&mut write);
        write
    };
    let cases: [(&str, Write); 6] = [
        ("without a hard state", start(|write| write.hard_state = None)),
        (
            "commit index 29 in a log that begins at 31",
            start(|write| {
                write.hard_state.as_mut().unwrap().commit = 29;
            }),
        ),
        ("term 2 follows term 3", start(|_| {})),
        ("start at 30, but the log has 31..=30", start(|write| write.entries[0].index = 30)),
        ("start at 32, but the log has 31..=30", start(|write| write.entries[0].index = 32)),
        (
            "without voters",
            start(|write| {
                write.start.as_mut().unwrap().configuration.voters.clear();
            }),
        ),
    ];
    for (reason, write) in cases {
        let files = SimulatedFiles::new();
        let (_, mut log) = open(&files).unwrap();
        let term = if reason.starts_with("term") { 3 } else { 2 };
        log.append(&[first_write(), vote(2, term, 0)]).unwrap();
        let before = files.operations();
        let error = log.append(&[write]).unwrap_err();
        assert_matches!(&error, DiskError::Invalid(text) if text.contains(reason), "{error}");
        assert_eq!(files.operations(), before);
    }
}

#[test]
fn behind_a_log_start_nothing_before_it_can_be_written_or_be_undecided() {
    let lower = Some(HardState { term: 2, commit: 29, ..HardState::default() });
    let cases = [
        ("start at 30, but the log has 31..=30", entries_write(4, vec![entry(30, 2, vec![])])),
        ("commit index 29 in a log", Write { id: 4, hard_state: lower, ..Write::default() }),
    ];
    for (reason, write) in cases {
        let files = SimulatedFiles::new();
        let (_, mut log) = open(&files).unwrap();
        log.append(&[first_write(), log_start_write(3, 30, 2, vec![])]).unwrap();
        drop(log);
        // Also when it was written by another process.
        let error = open(&files).unwrap().1.append(&[write]).unwrap_err();
        assert_matches!(&error, DiskError::Invalid(text) if text.contains(reason), "{error}");
    }
}

#[test]
fn a_log_start_survives_a_power_cut_also_in_a_log_that_does_not_sync() {
    for seed in 0..32 {
        let files = SimulatedFiles::new();
        let options = DiskOptions { durability: Durability::Os, ..options() };
        let (_, mut log) = open_with(&files, options).unwrap();
        log.append(&twenty_entries()).unwrap();
        log.append(&[log_start_write(50, 60, 2, vec![])]).unwrap();
        files.crash(seed);
        let recovered = open(&files).unwrap().0.unwrap();
        assert_eq!(recovered.start, Some(sample(60, 2)), "seed {seed}");
    }
}

#[test]
fn a_log_that_begins_anew_is_not_taken_for_one_that_was_moved_away() {
    let files = SimulatedFiles::new();
    let (_, mut log) = open(&files).unwrap();
    log.append(&twenty_entries()).unwrap();
    for index in [60, 70] {
        let looked_at_before = log.presence().unwrap();
        log.append(&[log_start_write(index, index, 2, vec![])]).unwrap();
        looked_at_before.check().unwrap();
        log.presence().unwrap().check().unwrap();
    }
}

#[test]
fn the_thread_that_prepares_segments_removes_those_before_a_log_start() {
    for durability in [Durability::Fsync, Durability::Os] {
        let place = tempfile::tempdir().unwrap();
        let options = DiskOptions { prepare: Prepare::InBackground, durability, ..options() };
        let open = || DiskLog::open(place.path(), options.clone(), Arc::new(RealFiles)).unwrap();
        let (_, mut log) = open();
        log.append(&twenty_entries()).unwrap();
        log.append(&[log_start_write(50, 60, 2, vec![])]).unwrap();
        let is_there =
            |number: u32| place.path().join(format!("segment-{number:010}.log")).exists();
        while (1..=5).any(is_there) {
            std::thread::yield_now();
        }
        let more = (61..=90).map(|index| entries_write(index, vec![entry(index, 2, vec![3; 900])]));
        log.append(&more.collect::<Vec<_>>()).unwrap();
        log.close().unwrap();
        let recovered = open().0.unwrap();
        assert_eq!((recovered.start, recovered.last_index), (Some(sample(60, 2)), 90));
    }
}

#[test]
fn a_removed_segment_is_freed_in_steps_unless_it_is_being_read() {
    const SEGMENT_BYTES: u64 = 32 << 20;
    let place = tempfile::tempdir().unwrap();
    // The second segment has a sixteenth of the full length.
    let options = DiskOptions { segment_bytes: 16 * SEGMENT_BYTES, ..options() };
    let (_, mut log) = DiskLog::open(place.path(), options, Arc::new(RealFiles)).unwrap();
    let directory = Directory::open(&RealFiles, place.path()).unwrap();
    log.append(&twenty_entries()).unwrap();

    let observer = std::fs::File::open(segment::path(place.path(), 1)).unwrap();
    log.append(&[log_start_write(50, 30, 2, vec![])]).unwrap();
    assert_eq!(observer.metadata().unwrap().len(), 0);

    let being_read = Segment::open(&directory, 2).unwrap();
    log.append(&[log_start_write(51, 40, 2, vec![])]).unwrap();
    assert!(!being_read.path.exists());
    assert_eq!(being_read.length().unwrap(), SEGMENT_BYTES);
    assert!(being_read.log_start().unwrap().is_some());
}
