//! How many bytes a start and a replay read.

use raft::eraftpb::{Entry, HardState};

use super::model::{entries_write, entry, first_write, open_with, options};
use crate::storage::disk::simulated::SimulatedFiles;
use crate::storage::disk::DiskOptions;
use crate::types::durable::{Recovered, Write};

const LOG_BYTES: usize = 12 << 20;
/// What a replica reads in one turn.
const BATCH_BYTES: u64 = 2 << 20;
/// The length of an entry, and the number of entries in a write.
const SHAPES: [(usize, usize); 4] = [(1_000, 1), (5_000, 30), (300_000, 1), (512 << 10, 4)];

fn large_options() -> DiskOptions {
    DiskOptions { segment_bytes: 4 << 20, ..options() }
}

/// Writes the entries, and the commit index after each write as a replica does.
fn write_log(entries: &[Entry], entries_per_write: usize) -> SimulatedFiles {
    let files = SimulatedFiles::new();
    let (_, mut log) = open_with(&files, large_options()).unwrap();
    log.append(&[first_write()]).unwrap();
    for chunk in entries.chunks(entries_per_write) {
        let commit = chunk.last().unwrap().index;
        let hard_state = Some(HardState { term: 1, commit, ..HardState::default() });
        let writes = [
            entries_write(2 * commit, chunk.to_vec()),
            Write { id: 2 * commit + 1, hard_state, ..Write::default() },
        ];
        log.append(&writes).unwrap();
    }
    log.close().unwrap();
    files.copy()
}

fn entries_of(entry_bytes: usize) -> Vec<Entry> {
    let count = (LOG_BYTES / entry_bytes) as u64;
    (1..=count).map(|index| entry(index, 1, vec![index as u8; entry_bytes])).collect()
}

fn recover(files: &SimulatedFiles, options: DiskOptions) -> Recovered {
    open_with(files, options).unwrap().0.unwrap()
}

#[test]
fn a_replay_reads_each_record_once() {
    for (entry_bytes, entries_per_write) in SHAPES {
        let entries = entries_of(entry_bytes);
        let files = write_log(&entries, entries_per_write);
        let older = recover(&files, large_options()).older.unwrap();
        let (before, end) = (files.bytes_read(), entries.len() as u64 + 1);
        let mut replayed = Vec::new();
        while replayed.len() < entries.len() {
            replayed.extend(older.read(replayed.len() as u64 + 1, end, BATCH_BYTES).unwrap());
        }
        assert!(replayed == entries);
        // Each write has two headers, a commit index, and a row for each entry.
        let written = entries.len() * (entry_bytes + 24 + 120 / entries_per_write);
        let ratio = (files.bytes_read() - before) as f64 / written as f64;
        assert!(ratio <= 1.1, "entries of {entry_bytes} bytes were read {ratio} times");
    }
}
