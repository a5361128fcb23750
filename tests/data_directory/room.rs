//! How much room a disk has left, and for how long.

use std::path::Path;
use std::sync::Arc;

use harness::lines::{assert_shows, with_lines, LINES};
use mako_raft::ids::{GroupId, MemberId, ProcessId, RunId};
use mako_raft::replica::lineage::{Lineage, Member};
use mako_raft::replica::output::Write;
use mako_raft::storage::disk::simulated::SimulatedFiles;
use mako_raft::storage::disk::{DiskLog, DiskOptions};
use raft::eraftpb::{Entry, HardState};

#[test]
fn a_log_that_is_opened_on_a_disk_with_little_room_says_so() {
    const SEGMENT_BYTES: u64 = 64 << 10;
    with_lines(|| {
        let files = SimulatedFiles::new();
        files.set_capacity(Some(5 * SEGMENT_BYTES));
        let options = DiskOptions {
            segment_bytes: SEGMENT_BYTES,
            ..DiskOptions::new(7, ProcessId(0), GroupId(0))
        };
        let (_, log) = DiskLog::open(Path::new("/data"), options, Arc::new(files)).unwrap();
        assert_shows(
            &LINES.wait(log::Level::Warn, "are left for the log", 1)[0],
            &["durable log: /data: ", "the log is not being compacted"],
        );
        log.close().unwrap();
    });
}

/// Fills 25 segments with 99 entries, and returns the warnings that have an estimate. The entries
/// before `first_live` are already committed when they arrive, as in a catch-up.
fn fill_segments(segment_bytes: u64, first_live: u64) -> Vec<String> {
    LINES.begin();
    let files = SimulatedFiles::new();
    files.set_capacity(Some(100 * segment_bytes));
    let options = DiskOptions { segment_bytes, ..DiskOptions::new(7, ProcessId(0), GroupId(0)) };
    let (_, mut log) = DiskLog::open(Path::new("/data"), options, Arc::new(files)).unwrap();
    let id = MemberId::new(1).unwrap();
    let member = Member { process: ProcessId(0), run: RunId(1), id };
    let lineage = Lineage {
        generation: 1,
        id: 5,
        ancestors: Vec::new(),
        inherited: 0,
        members: vec![member],
    };
    log.append(&[Write {
        id: 1,
        membership: Some((lineage, id)),
        must_sync: true,
        ..Write::default()
    }])
    .unwrap();
    for index in 1..100 {
        let entry = Entry {
            index,
            term: 1,
            data: vec![1; segment_bytes as usize / 5].into(),
            ..Entry::default()
        };
        let commit = if index < first_live { index } else { index - 1 };
        let hard_state = Some(HardState { term: 1, commit, ..HardState::default() });
        log.append(&[Write {
            id: 1 + index,
            hard_state,
            entries: vec![entry],
            must_sync: true,
            ..Write::default()
        }])
        .unwrap();
    }
    // Waits for the thread that looks at the room.
    log.close().unwrap();
    LINES.now(log::Level::Warn, "at the present rate")
}

#[test]
fn how_long_a_disk_lasts_is_told_from_the_rate_of_the_shard_and_not_from_that_of_catching_up() {
    with_lines(|| {
        assert_eq!(fill_segments(64 << 10, 100), Vec::<String>::new());
        assert_eq!(
            fill_segments(64 << 10, 90),
            Vec::<String>::new(),
            "the catch-up has just ended"
        );
        assert!(!fill_segments(64 << 10, 1).is_empty());
    });
}
