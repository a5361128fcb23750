//! How many bytes a start and a replay read.

use raft::eraftpb::{Entry, HardState};

use super::model::{entries_write, entry, first_write, lineage, member, open_with, options};
use crate::ids::{PartitionId, ProcessId, RunId};
use crate::storage::disk::simulated::SimulatedFiles;
use crate::storage::disk::DiskOptions;
use crate::types::durable::{Recovered, Write};
use crate::types::payload::{original_len, outline, ChunkWriter, Origin};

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
    let origin = Origin { process: ProcessId(0), run: RunId(1) };
    let entry_at = |index| {
        let mut writer = ChunkWriter::new(origin, PartitionId(4), entry_bytes);
        writer.push(&vec![index as u8; entry_bytes - ChunkWriter::bytes_for(&[])]);
        entry(index, 1, writer.seal().bytes.into())
    };
    (1..=count).map(entry_at).collect()
}

fn file_bytes(files: &SimulatedFiles) -> u64 {
    files.paths().iter().map(|path| files.contents(path).unwrap().len() as u64).sum()
}

/// All entries before the tail.
fn read_outlines(recovered: &Recovered) -> Vec<Entry> {
    let (older, end) = (recovered.older.as_ref().unwrap(), recovered.tail[0].index);
    let mut entries = Vec::new();
    while entries.len() as u64 + 1 < end {
        entries.extend(older.read_outlines(entries.len() as u64 + 1, end, BATCH_BYTES).unwrap());
    }
    entries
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

#[test]
fn a_start_yields_the_tail_and_the_outlines_from_one_scan() {
    for (entry_bytes, entries_per_write) in SHAPES {
        let entries = entries_of(entry_bytes);
        let files = write_log(&entries, entries_per_write);
        let on_disk = file_bytes(&files);
        let options =
            DiskOptions { memory_tail_bytes: 6 << 20, outline_bytes: 1 << 20, ..large_options() };
        let recovered = recover(&files, options);
        let outlines = read_outlines(&recovered);
        assert!(recovered.tail.len() > entries.len() / 3);
        assert!(recovered.tail == entries[outlines.len()..]);
        for (outline, entry) in outlines.iter().zip(&entries) {
            let described = (outline.index, outline.term, original_len(&outline.data));
            assert_eq!(described, (entry.index, entry.term, entry_bytes));
        }
        let ratio = files.bytes_read() as f64 / on_disk as f64;
        assert!(ratio <= 1.1, "entries of {entry_bytes} bytes were read {ratio} times");
    }
}

#[test]
fn entries_are_read_from_disk_if_their_outlines_do_not_fit_in_memory() {
    let entries = entries_of(5_000);
    let files = write_log(&entries, 30);
    let recovered = recover(&files, DiskOptions { outline_bytes: 2_800, ..large_options() });
    let read = read_outlines(&recovered);
    // Each takes 28 bytes.
    assert!(read[..100].iter().all(|entry| outline::is_outline(&entry.data)));
    assert!(read[100..] == entries[100..read.len()]);
}

#[test]
fn an_entry_that_another_lineage_replaces_loses_its_outline() {
    let entries = entries_of(300_000);
    let files = SimulatedFiles::new();
    let (_, mut log) = open_with(&files, large_options()).unwrap();
    let hard_state = Some(HardState { term: 1, commit: 10, ..HardState::default() });
    log.append(&[first_write(), Write { hard_state, ..entries_write(2, entries) }]).unwrap();
    log.close().unwrap();

    let (_, mut log) = open_with(&files, large_options()).unwrap();
    let replacement = entry(3, 2, vec![7; 10]);
    let membership = Some((lineage(2), member(2)));
    let hard_state = Some(HardState { term: 2, commit: 2, ..HardState::default() });
    let write = Write { membership, hard_state, ..entries_write(3, vec![replacement.clone()]) };
    log.append(&[write]).unwrap();
    assert_eq!(log.reader().read_outlines(3, 4, BATCH_BYTES).unwrap(), [replacement]);
}
