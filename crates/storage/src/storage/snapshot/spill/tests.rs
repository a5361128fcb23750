use std::assert_matches;
use std::fs::OpenOptions;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Instant;

use raft::eraftpb::EntryType;

use super::*;
use crate::storage::disk::simulated::Seeded;

const BLOCK: usize = BLOCK_BYTES as usize;

fn entry(index: u64, length: usize) -> Entry {
    let entry_type = [EntryType::EntryNormal, EntryType::EntryConfChangeV2][length % 2];
    let (data, context) = (vec![index as u8; length].into(), vec![7; length % 3].into());
    Entry { index, term: index / 3, entry_type, data, context, ..Entry::default() }
}

/// The spill is polled by design, and signals nothing.
#[track_caller]
fn wait_until(mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out");
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn wait_until_written(spill: &SpillFile) {
    wait_until(|| !spill.shared.backlog.lock().has_full_block());
}

fn open_files(directory: &Path) -> Vec<PathBuf> {
    let directory = directory.canonicalize().unwrap();
    let links = Path::new("/proc/self/fd").read_dir().unwrap().map(|link| link.unwrap().path());
    links.filter(|link| link.read_link().is_ok_and(|file| file.starts_with(&directory))).collect()
}

#[test]
fn random_operations_agree_with_a_queue() {
    let place = tempfile::tempdir().unwrap();
    let (mut spill, mut model) =
        (SpillFile::new(place.path().into(), 64 << 20), Vec::<Entry>::new());
    let mut random = Seeded::new(1);
    for _ in 0..5_000 {
        let position = random.below(model.len().max(1) as u64) as usize;
        match (random.below(100), model.get(position).map(|entry| entry.index)) {
            (0, _) => {
                spill.release_through(u64::MAX);
                model.clear();
                assert_eq!(spill.bytes(), 0);
            }
            (1..6, Some(index)) => {
                spill.release_through(index);
                model.drain(..=position);
                assert!(spill.read(index, 1).is_err());
            }
            (6..20, Some(index)) => {
                let limit = random.below(3 * BLOCK_BYTES) + 1;
                let read = spill.read(index, limit).unwrap();
                assert!(model[position..].starts_with(&read));
                assert!(read[..read.len() - 1].iter().map(size_of_entry).sum::<u64>() < limit);
            }
            (20..24, _) => wait_until_written(&spill),
            _ => {
                let index = model.last().map_or(1 + random.below(50), |last| last.index + 1);
                let bound = 1 << random.below(20);
                let entry = entry(index, random.below(bound) as usize);
                spill.push(&entry).unwrap();
                model.push(entry);
            }
        }
        assert_eq!(spill.first(), model.first().map(|entry| entry.index));
        let held: u64 = model.iter().map(size_of_entry).sum();
        assert!((held..held + BLOCK_BYTES).contains(&spill.bytes()));
    }
}

#[test]
fn files_are_created_late_and_closed_as_entries_are_released() {
    let place = tempfile::tempdir().unwrap();
    let mut spill = SpillFile::new(place.path().into(), 13 * BLOCK_BYTES);
    spill.push(&entry(1, 10)).unwrap();
    assert!(spill.writer.is_none());
    assert!(spill.push(&entry(3, 10)).is_err());
    (2..=13).for_each(|index| spill.push(&entry(index, BLOCK)).unwrap());
    let refusal = spill.push(&entry(14, BLOCK));
    assert_matches!(refusal, Err(SpillError::Full(text)) if text.contains("raft.spill_bytes"));
    wait_until_written(&spill);
    assert_eq!(open_files(place.path()).len(), 3);
    assert_eq!(place.path().read_dir().unwrap().count(), 0);
    spill.release_through(9);
    wait_until(|| open_files(place.path()).len() == 1);
    spill.push(&entry(14, BLOCK)).unwrap();
    drop(spill);
    assert!(open_files(place.path()).is_empty());
}

#[test]
fn a_write_error_loses_nothing_and_is_retried() {
    let place = tempfile::tempdir().unwrap();
    let directory = place.path().join("later");
    std::fs::write(&directory, "not a directory").unwrap();
    let mut spill = SpillFile::new(directory.clone(), u64::MAX);
    let entries = [entry(1, BLOCK), entry(2, BLOCK)];
    spill.push(&entries[0]).unwrap();
    wait_until(|| spill.shared.backlog.lock().failure.is_some());
    let refusal = spill.push(&entries[1]);
    assert_matches!(refusal, Err(SpillError::Full(text)) if text.contains("raft.spill_dir"));
    assert!(spill.read(1, u64::MAX).unwrap() == entries[..1]);
    // The directory is then missing, and is created.
    std::fs::remove_file(directory).unwrap();
    wait_until_written(&spill);
    spill.push(&entries[1]).unwrap();
    assert!(spill.read(1, u64::MAX).unwrap() == entries);
}

#[test]
fn a_damaged_block_is_an_error() {
    let place = tempfile::tempdir().unwrap();
    let mut spill = SpillFile::new(place.path().into(), u64::MAX);
    spill.push(&entry(1, BLOCK)).unwrap();
    wait_until_written(&spill);
    let file = OpenOptions::new().write(true).open(&open_files(place.path())[0]).unwrap();
    file.write_all_at(&[0], 1_000).unwrap();
    assert_eq!(spill.read(1, 0).unwrap_err().kind(), io::ErrorKind::InvalidData);
}

#[test]
fn the_queue_is_bounded_but_admits_one_entry_of_any_size() {
    let mut backlog = Backlog::default();
    backlog.enqueue(&entry(255, 10)).unwrap();
    backlog.enqueue(&entry(256, QUEUE_BYTES_MAX as usize)).unwrap();
    assert_eq!(backlog.enqueue(&entry(257, 10)), Err(SpillError::Busy));
    backlog.dequeue(2);
    backlog.enqueue(&entry(257, 10)).unwrap();
}

#[test]
fn a_block_released_during_its_write_does_not_replace_new_entries_with_the_same_indexes() {
    let place = tempfile::tempdir().unwrap();
    let mut backlog = Backlog::default();
    backlog.enqueue(&entry(1, 10)).unwrap();
    let block = BlockFiles::new(place.path().into(), 0).write(&backlog.batch(0)).unwrap();
    backlog.dequeue(1);
    backlog.enqueue(&entry(1, 20)).unwrap();
    backlog.add_block(block, 1);
    assert!(backlog.blocks.is_empty());
    assert_eq!(backlog.batch(0), [entry(1, 20)]);
}
