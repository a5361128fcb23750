//! What an append waits for when the segment changes.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::checkpoints::{checkpoint, cut};
use super::model::{entries_write, entry, first_write, open, open_with, options, DIRECTORY};
use crate::storage::disk::simulated::SimulatedFiles;
use crate::storage::disk::{segment, Directory, DiskLog, DiskOptions, Durability, Prepare};
use crate::types::durable::Write;

fn wait_until(is_done: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_done() {
        assert!(Instant::now() < deadline, "timed out");
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn path(number: u32) -> PathBuf {
    segment::path(Path::new(DIRECTORY), number)
}

fn is_on(thread: &str) -> bool {
    std::thread::current().name() == Some(thread)
}

/// A segment takes one of these.
fn large(index: u64) -> Write {
    entries_write(index + 1, vec![entry(index, 1, vec![7; 3_000])])
}

/// A log with two entries and a checkpoint between them, whose next segment is ready.
fn before_a_roll(durability: Durability) -> (SimulatedFiles, DiskLog) {
    let files = SimulatedFiles::new();
    let options = DiskOptions { prepare: Prepare::InBackground, durability, ..options() };
    let (_, mut log) = open_with(&files, options).unwrap();
    log.append(&[first_write(), large(1), checkpoint(1), large(2)]).unwrap();
    assert_eq!(log.presence().unwrap().known[1].0, path(2));
    wait_until(|| files.paths().contains(&path(3)));
    (files, log)
}

/// Holds every sync of this thread until the returned flag is set.
fn hold(files: &SimulatedFiles, thread: &'static str) -> Arc<AtomicBool> {
    let release = Arc::new(AtomicBool::new(false));
    let is_released = release.clone();
    files.before_sync(move || wait_until(|| !is_on(thread) || is_released.load(SeqCst)));
    release
}

#[test]
fn both_segments_are_synced_at_the_same_time_and_no_other_sync_is_awaited() {
    for writes in [vec![large(3)], vec![checkpoint(2), large(3)]] {
        let (files, mut log) = before_a_roll(Durability::Fsync);
        let shared = Arc::new((AtomicU32::new(0), AtomicBool::new(false)));
        let in_hook = shared.clone();
        files.before_sync(move || {
            let (syncs, is_done) = &*in_hook;
            let is_needed = syncs.fetch_add(1, SeqCst) < 2;
            wait_until(|| is_needed && syncs.load(SeqCst) >= 2 || is_done.load(SeqCst));
        });
        log.append(&writes).unwrap();
        let acknowledged = files.fork();
        shared.1.store(true, SeqCst);
        for seed in 0..8 {
            let copy = acknowledged.fork();
            copy.crash(seed);
            assert_eq!(open(&copy).unwrap().0.unwrap().last_index, 3);
        }
    }
}

#[test]
fn an_append_fails_if_either_segment_cannot_be_synced() {
    for number in [2, 3] {
        let (files, mut log) = before_a_roll(Durability::Fsync);
        files.fail_sync_of(&path(number));
        let error = log.append(&[large(3)]).unwrap_err().to_string();
        assert!(error.contains(&segment::name(number)), "{error}");
        log.mark_synced();
        drop(log);
        files.crash(0);
        assert_eq!(open(&files).unwrap().0.unwrap().last_index, 2);
    }
}

#[test]
fn appends_do_not_wait_for_the_thread_that_removes_segments() {
    let (files, mut log) = before_a_roll(Durability::Fsync);
    let release = hold(&files, "mako-raft-clean");
    for index in 3..20 {
        log.mark_synced();
        log.append(&[large(index), checkpoint(index), cut(index)]).unwrap();
    }
    assert!(files.paths().contains(&path(1)));
    release.store(true, SeqCst);
    wait_until(|| !files.paths().contains(&path(1)));
}

#[test]
fn a_next_segment_that_is_deleted_is_made_again() {
    let (files, mut log) = before_a_roll(Durability::Fsync);
    Directory::open(&files, Path::new(DIRECTORY)).unwrap().remove(&segment::name(3)).unwrap();
    log.append(&[large(3)]).unwrap();
    log.close().unwrap();
    assert!(!files.paths().contains(&path(4)), "a closed log has no unused segment");
    assert_eq!(open(&files).unwrap().0.unwrap().last_index, 3);
}

/// Otherwise a power cut during the seal would look like damage.
#[test]
fn a_synced_checkpoint_does_not_vouch_for_a_segment_that_is_still_being_sealed() {
    let (files, mut log) = before_a_roll(Durability::Os);
    let release = hold(&files, "mako-raft-disk");
    log.append(&[checkpoint(2), large(3)]).unwrap();
    let written = files.fork();
    release.store(true, SeqCst);
    for seed in 0..64 {
        let copy = written.fork();
        copy.crash(seed);
        assert!(open(&copy).unwrap().0.unwrap().last_index >= 1);
    }
}
