//! Logs that are cut behind a host's database.

use std::assert_matches;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use raft::eraftpb::HardState;

use super::model::{entries_write, entry, first_write, open, Model, DIRECTORY};
use crate::ids::{LogIndex, PartitionId};
use crate::storage::disk::simulated::SimulatedFiles;
use crate::storage::disk::{DiskError, DiskLog, FileSystem};
use crate::storage::snapshot::{ReadError, SnapshotStore};
use crate::types::durable::Write;
use crate::types::host_state::KeptState;
use crate::types::samples::sample;
use crate::types::snapshot::{Draft, Job, SnapshotEvent, StoreTask};

const P: PartitionId = PartitionId(3);

pub(super) fn payload(index: u64) -> Vec<u8> {
    vec![index as u8; 900]
}

/// Entries through `last` in some segments.
pub(super) fn entries(from: u64, last: u64) -> Vec<Write> {
    let write = |index| entries_write(100 + index, vec![entry(index, 1, payload(index))]);
    (from..=last).map(write).collect()
}

/// The log could begin after `index`.
pub(super) fn checkpoint(index: u64) -> Write {
    let hard_state = Some(HardState { term: 1, commit: index, ..HardState::default() });
    let checkpoint = Some(Box::new(sample(index, 1)));
    Write { id: 1_000 + index, checkpoint, hard_state, must_sync: true, ..Write::default() }
}

pub(super) fn cut(index: u64) -> Write {
    Write { id: 2_000 + index, cut: Some(LogIndex(index)), ..Write::default() }
}

fn state(index: u64) -> KeptState {
    let start = sample(index, 1).encode();
    KeptState { lineage: 78, index: LogIndex(index), bytes: 6, partitions: vec![P], start }
}

fn create_draft(log: &DiskLog, index: u64) -> SnapshotStore {
    let (store, start, partitions) = (log.snapshot_store(), sample(index, 1), vec![P]);
    let draft = Draft { lineage: 78, start, partitions, expected_bytes: 0, expected_id: None };
    store.run(StoreTask::Create(Job(index), Box::new(draft)));
    store
}

/// Stores a snapshot of two pieces.
pub(super) fn keep(log: &DiskLog, index: u64) -> Result<(), String> {
    let store = create_draft(log, index);
    store.append(Job(index), P, b"data")?;
    store.append(Job(index), P, &(index as u16).to_le_bytes())?;
    match store.run(StoreTask::Commit(Job(index))) {
        Some(SnapshotEvent::Stored(..)) => Ok(()),
        other => Err(format!("{other:?}")),
    }
}

fn kept(log: &DiskLog, index: u64) -> Result<Vec<u8>, ReadError> {
    let store = log.snapshot_store();
    let id = match store.run(StoreTask::Verify(Job(0))) {
        Some(SnapshotEvent::Verified(_, manifest)) => manifest.id(),
        Some(SnapshotEvent::Damaged(_, reason)) => return Err(ReadError::Damaged(reason)),
        other => panic!("{other:?}"),
    };
    assert_eq!(id.index, LogIndex(index));
    let (mut part, mut all) = (store.reader(id, P)?.unwrap(), Vec::new());
    while let Some(piece) = part.next_piece()? {
        all.extend_from_slice(&piece);
    }
    Ok(all)
}

pub(super) fn segments(files: &SimulatedFiles) -> Vec<PathBuf> {
    files.paths().into_iter().filter(|path| path.to_string_lossy().contains("segment-")).collect()
}

/// A log through entry 40 with checkpoints behind 10 and 30, cut behind the first.
fn cut_log(files: &SimulatedFiles) -> DiskLog {
    let (_, mut log) = open(files).unwrap();
    log.append(&[first_write()]).unwrap();
    log.append(&entries(1, 14)).unwrap();
    log.append(&[checkpoint(10)]).unwrap();
    keep(&log, 10).unwrap();
    log.append(&entries(15, 32)).unwrap();
    log.append(&[checkpoint(30)]).unwrap();
    keep(&log, 30).unwrap();
    log.append(&entries(33, 40)).unwrap();
    log.append(&[cut(10)]).unwrap();
    log
}

#[test]
fn a_log_that_was_cut_goes_on_and_comes_back_from_its_checkpoint_with_the_last_database() {
    let files = SimulatedFiles::new();
    let mut log = cut_log(&files);
    let read = |log: &DiskLog| {
        let found = log.reader().read(11, 41, u64::MAX).unwrap();
        assert!(found.iter().map(|entry| entry.index).eq(11..=40));
        assert!(found.iter().all(|entry| entry.data == payload(entry.index)));
        assert!(log.reader().read(10, 11, u64::MAX).is_err());
        assert_eq!(log.reader().term(10).unwrap(), 1);
    };
    read(&log);
    log.append(&[cut(7)]).unwrap();
    read(&log);
    log.close().unwrap();
    let before = segments(&files).len();
    let (recovered, mut log) = open(&files).unwrap();
    let recovered = recovered.unwrap();
    assert_eq!((&recovered.start, recovered.last_index), (&Some(sample(10, 1)), 40));
    assert_eq!(recovered.state, Some(state(30)));
    assert_eq!(kept(&log, 30).unwrap(), [&b"data"[..], &30u16.to_le_bytes()].concat());
    read(&log);
    // And further: only the last checkpoint is left.
    log.append(&[cut(30)]).unwrap();
    assert!(segments(&files).len() < before);
    log.append(&entries(41, 60)).unwrap();
    drop(log);
    files.kill_process();
    let recovered = open(&files).unwrap().0.unwrap();
    assert_eq!((recovered.start, recovered.last_index), (Some(sample(30, 1)), 60));
}

/// The first database was to come from a process that was further than the one that saved in its place.
#[test]
fn a_checkpoint_whose_database_came_to_nothing_gives_way_to_an_earlier_one() {
    let files = SimulatedFiles::new();
    let (_, mut log) = open(&files).unwrap();
    log.append(&[first_write()]).unwrap();
    log.append(&entries(1, 30)).unwrap();
    log.append(&[checkpoint(30)]).unwrap();
    log.append(&entries(31, 33)).unwrap();
    log.append(&[checkpoint(25)]).unwrap();
    keep(&log, 25).unwrap();
    let before = files.copy();
    log.append(&entries(34, 50)).unwrap();
    log.append(&[checkpoint(48)]).unwrap();
    keep(&log, 48).unwrap();
    log.append(&[cut(25)]).unwrap();
    drop(log);
    files.kill_process();
    let removed: Vec<_> =
        segments(&before).into_iter().filter(|path| files.contents(path).is_none()).collect();
    assert!(removed.len() > 4);
    // A power cut may bring back what was removed last, and leave the rest.
    for back in 0..=removed.len() {
        let found = files.copy();
        for path in &removed[removed.len() - back..] {
            found.replace_contents(path, before.contents(path).unwrap());
        }
        let (recovered, mut log) = open(&found).unwrap();
        let recovered = recovered.unwrap();
        let first = recovered.start.map_or(1, |start| start.index.0 + 1);
        assert!(first <= 26, "{back} segments are back: the log begins with entry {first}");
        assert_eq!((recovered.last_index, recovered.state), (50, Some(state(48))));
        let read = log.reader().read(first, 51, u64::MAX).unwrap();
        assert!(read.iter().zip(first..).all(|(entry, at)| entry.data == payload(at)));
        log.append(&entries(51, 52)).unwrap();
    }
}

#[test]
fn a_part_of_the_log_that_is_gone_without_a_database_behind_it_is_an_error() {
    let files = SimulatedFiles::new();
    let (_, mut log) = open(&files).unwrap();
    log.append(&[first_write()]).unwrap();
    log.append(&entries(1, 34)).unwrap();
    log.append(&[checkpoint(30)]).unwrap();
    log.close().unwrap();
    let name = segments(&files)[1].file_name().unwrap().to_str().unwrap().to_owned();
    files.open_directory(Path::new(DIRECTORY)).unwrap().remove(&name).unwrap();
    let error = open(&files).map(drop).unwrap_err();
    assert!(error.to_string().contains("it is missing"), "{error}");
}

/// Between any two operations of the disk, whatever it has made durable of them.
#[test]
fn a_power_cut_leaves_the_log_and_a_whole_database_or_none() {
    let (mut former, mut latter, mut without) = (0, 0, 0);
    for stop in 1..120 {
        let files = SimulatedFiles::new();
        let (_, mut log) = open(&files).unwrap();
        log.append(&[first_write()]).unwrap();
        log.append(&entries(1, 14)).unwrap();
        files.stop_at(stop);
        // What follows a failure is not tried, as by a replica that stops.
        let mut acknowledged = 14;
        let _ = (|| {
            log.append(&[checkpoint(10)])?;
            keep(&log, 10)?;
            log.append(&entries(15, 20))?;
            acknowledged = 20;
            log.append(&[checkpoint(20)])?;
            keep(&log, 20)?;
            log.append(&[cut(10)])?;
            log.append(&entries(21, 22))?;
            acknowledged = 22;
            Ok::<(), Box<dyn std::error::Error>>(())
        })();
        drop(log);
        files.crash(stop);
        let (recovered, log) = open(&files).unwrap();
        let recovered = recovered.unwrap();
        assert!(
            recovered.last_index >= acknowledged,
            "stop {stop}: {} of {acknowledged}",
            recovered.last_index
        );
        let first = recovered.start.as_ref().map_or(1, |start| start.index.0 + 1);
        let read = log.reader().read(first, recovered.last_index + 1, u64::MAX).unwrap();
        assert!(read.iter().all(|entry| entry.data == payload(entry.index)));
        match &recovered.state {
            None => without += 1,
            Some(found) => {
                assert_eq!(
                    kept(&log, found.index.0).unwrap()[4..],
                    (found.index.0 as u16).to_le_bytes()
                );
                if found.index == LogIndex(10) {
                    former += 1
                } else {
                    latter += 1
                }
            }
        }
        assert!(
            first == 1 || recovered.state.is_some_and(|found| found.index.0 + 1 >= first),
            "stop {stop}"
        );
    }
    assert!(former > 5 && latter > 5 && without > 5, "{former}, {latter}, {without}");
}

#[test]
fn a_damaged_database_is_found_when_it_is_read_and_the_log_opens_all_the_same() {
    let files = SimulatedFiles::new();
    drop(cut_log(&files));
    files.kill_process();
    let part = Path::new(DIRECTORY).join("state-30-p3");
    let length = files.contents(&part).unwrap().len() as u64;
    for byte in 0..length {
        let damaged = files.copy();
        damaged.flip_bit(&part, byte * 8);
        let (recovered, log) = open(&damaged).unwrap();
        assert_eq!(recovered.unwrap().state, Some(state(30)));
        let error = kept(&log, 30).unwrap_err();
        assert_matches!(&error, ReadError::Damaged(reason) if reason.contains("state-30-p3"),
            "byte {byte}: {error}");
    }
    let cut_short = files.copy();
    cut_short
        .replace_contents(&part, files.contents(&part).unwrap()[..length as usize - 3].to_vec());
    assert!(kept(&open(&cut_short).unwrap().1, 30).is_err());
    let name = Path::new(DIRECTORY).join("STATE");
    for byte in 0..files.contents(&name).unwrap().len() as u64 {
        let damaged = files.copy();
        damaged.flip_bit(&name, byte * 8);
        let recovered = open(&damaged).unwrap().0.unwrap();
        assert_eq!((recovered.state, recovered.last_index), (None, 40), "byte {byte}");
        assert!(
            damaged.contents(&part).is_some(),
            "byte {byte}: what it names is not known, so nothing is removed"
        );
    }
}

#[test]
fn what_is_left_of_a_database_that_did_not_become_whole_is_removed() {
    let files = SimulatedFiles::new();
    let log = cut_log(&files);
    create_draft(&log, 35).append(Job(35), P, b"half").unwrap();
    drop(log);
    files.kill_process();
    let parts = || {
        files.paths().into_iter().filter(|path| path.to_string_lossy().contains("state-")).count()
    };
    assert_eq!(parts(), 2);
    open(&files).unwrap();
    assert_eq!(parts(), 1);
}

#[test]
fn a_checkpoint_that_would_change_the_log_is_refused_before_it_is_written() {
    let changed = |change: fn(&mut Write)| {
        let mut write = checkpoint(10);
        change(&mut write);
        write
    };
    let cases = [
        ("without a hard state", changed(|write| write.hard_state = None)),
        ("commit index 9", changed(|write| write.hard_state.as_mut().unwrap().commit = 9)),
    ];
    for (reason, write) in cases {
        let files = SimulatedFiles::new();
        let (_, mut log) = open(&files).unwrap();
        log.append(&[first_write()]).unwrap();
        log.append(&entries(1, 14)).unwrap();
        let before = files.operations();
        let error = log.append(&[write]).unwrap_err();
        assert_matches!(&error, DiskError::Invalid(text) if text.contains(reason), "{error}");
        assert_eq!(files.operations(), before);
    }
}

#[test]
fn a_log_start_makes_checkpoints_and_databases_before_it_void() {
    let files = SimulatedFiles::new();
    let mut log = cut_log(&files);
    let start = super::model::log_start_write(3_000, 50, 2, vec![entry(51, 2, vec![])]);
    log.append(&[start]).unwrap();
    log.append(&[cut(30)]).unwrap();
    drop(log);
    files.kill_process();
    let recovered = open(&files).unwrap().0.unwrap();
    let expected = Model::of(Some(&recovered));
    assert_eq!((expected.start, recovered.last_index), (Some(sample(50, 2)), 51));
    let unused: Bytes = recovered.state.unwrap().start;
    assert_eq!(unused, sample(30, 1).encode());
}

#[test]
fn readers_close_the_segments_that_compaction_or_a_log_start_removes() {
    for removal in [cut(30), super::model::log_start_write(3_000, 50, 2, Vec::new())] {
        let files = SimulatedFiles::new();
        cut_log(&files).close().unwrap();
        let (_, mut log) = open(&files).unwrap();
        log.reader().read(11, 41, u64::MAX).unwrap();
        let read = segments(&files);
        log.append(&[removal]).unwrap();
        let remaining = read.iter().filter(|path| files.contents(path).is_some());
        assert_eq!(log.open_segments(), remaining.count());
    }
}

pub(super) fn remove(files: &SimulatedFiles, path: &Path) {
    let name = path.file_name().unwrap().to_str().unwrap();
    files.open_directory(Path::new(DIRECTORY)).unwrap().remove(name).unwrap();
}

#[test]
fn a_compacted_log_opens_without_its_state_file_but_not_without_a_segment() {
    let files = SimulatedFiles::new();
    cut_log(&files).close().unwrap();
    let state = Path::new(DIRECTORY).join("STATE");
    remove(&files, &state);
    remove(&files, &Path::new(DIRECTORY).join("state-30-p3"));
    for segment in segments(&files) {
        let incomplete = files.copy();
        remove(&incomplete, &segment);
        assert!(matches!(open(&incomplete), Err(DiskError::Corrupt { .. })), "{segment:?}");
    }
    let recovered = open(&files).unwrap().0.unwrap();
    assert_eq!((recovered.state, recovered.last_index), (None, 40));
    assert_eq!(recovered.checkpoints, [LogIndex(10), LogIndex(30)]);
    assert!(files.contents(&state).is_some(), "earlier releases need it");
}

#[test]
fn compaction_without_a_snapshot_creates_the_state_file_before_it_removes_a_segment() {
    let mut compacted = 0;
    for seed in 0..240 {
        let files = SimulatedFiles::new();
        let (_, mut log) = open(&files).unwrap();
        log.append(&[first_write()]).unwrap();
        log.append(&entries(1, 34)).unwrap();
        log.append(&[checkpoint(30)]).unwrap();
        files.stop_at(seed / 10 + 1);
        let first = segments(&files).remove(0);
        _ = log.append(&[cut(30)]);
        files.crash(seed);
        let is_removed = files.contents(&first).is_none();
        let has_state_file = files.contents(&Path::new(DIRECTORY).join("STATE")).is_some();
        let recovered = open(&files).unwrap().0.unwrap();
        assert_eq!((recovered.state, recovered.last_index), (None, 34));
        assert!(has_state_file || !is_removed, "seed {seed}");
        compacted += u32::from(is_removed);
    }
    assert!(compacted > 10, "{compacted}");
}
