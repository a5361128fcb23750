//! Tests of the snapshot store, and the helpers that they share.

mod crashes;
mod damage;
mod real_files;
mod released_format;
mod tasks;

use std::assert_matches;
use std::path::{Path, PathBuf};

use crate::ids::PartitionId;
use crate::storage::disk::simulated::{Seeded, SimulatedFiles};
use crate::storage::disk::{Directory, FileSystem as _, Spares};
use crate::types::samples::sample;
use crate::types::snapshot::{Draft, Job, Manifest, SnapshotEvent, SnapshotId, StoreTask};

use super::{ReadError, SnapshotStore, SnapshotSurvey};

const DIRECTORY: &str = "/log";
const SEGMENT_BYTES: u64 = 8 << 10;
const SAVE: Job = Job(1);
const SEND: Job = Job(2);
const P0: PartitionId = PartitionId(0);

/// The bytes of partitions 0, 1, and so on.
type Database = Vec<Vec<u8>>;

fn database(seed: u64, lengths: &[usize]) -> Database {
    let mut random = Seeded::new(seed);
    lengths.iter().map(|&length| (0..length).map(|_| random.next_u64() as u8).collect()).collect()
}

fn path(name: &str) -> PathBuf {
    Path::new(DIRECTORY).join(name)
}

fn directory(files: &SimulatedFiles) -> Directory {
    Directory::open(files, Path::new(DIRECTORY)).unwrap()
}

fn names(files: &SimulatedFiles) -> Vec<String> {
    directory(files).names().unwrap()
}

fn open(files: &SimulatedFiles) -> SnapshotStore {
    let spares = Spares::new(directory(files), SEGMENT_BYTES);
    SnapshotStore::recover(directory(files), spares, false).unwrap().0
}

fn empty_store() -> (SimulatedFiles, SnapshotStore) {
    let files = SimulatedFiles::new();
    files.create_directory(Path::new(DIRECTORY)).unwrap();
    files.sync_parents(Path::new(DIRECTORY)).unwrap();
    let store = open(&files);
    (files, store)
}

fn draft(index: u64, parts: usize) -> Box<Draft> {
    let (start, partitions) = (sample(index, 1), (0..parts as u32).map(PartitionId).collect());
    Box::new(Draft { lineage: 78, start, partitions, expected_bytes: 0, expected_id: None })
}

/// Writes each part in up to four calls of equal size.
fn fill(store: &SnapshotStore, database: &Database) -> Result<(), String> {
    for (partition, part) in (0..).map(PartitionId).zip(database) {
        for piece in part.chunks(part.len().div_ceil(4).max(1)) {
            store.append(SAVE, partition, piece)?;
        }
    }
    Ok(())
}

fn commit(store: &SnapshotStore) -> Result<Manifest, String> {
    match store.run(StoreTask::Commit(SAVE)) {
        Some(SnapshotEvent::Stored(SAVE, manifest)) => Ok(*manifest),
        Some(SnapshotEvent::Failed(SAVE, reason)) => Err(reason),
        other => panic!("{other:?}"),
    }
}

fn save(store: &SnapshotStore, index: u64, database: &Database) -> Result<Manifest, String> {
    store.run(StoreTask::Create(SAVE, draft(index, database.len())));
    fill(store, database)?;
    commit(store)
}

fn read_error(event: Option<SnapshotEvent>) -> ReadError {
    match event {
        Some(SnapshotEvent::Damaged(_, reason)) => ReadError::Damaged(reason),
        Some(SnapshotEvent::Failed(_, reason)) => ReadError::Failed(reason),
        other => panic!("{other:?}"),
    }
}

fn verify(store: &SnapshotStore) -> Result<Manifest, ReadError> {
    match store.run(StoreTask::Verify(Job(3))) {
        Some(SnapshotEvent::Verified(Job(3), manifest)) => Ok(*manifest),
        other => Err(read_error(other)),
    }
}

fn load(store: &SnapshotStore, id: SnapshotId) -> Result<Database, ReadError> {
    let mut database = Database::new();
    while let Some(mut reader) = store.reader(id, PartitionId(database.len() as u32))? {
        let mut part = Vec::new();
        while let Some(piece) = reader.next_piece()? {
            part.extend_from_slice(&piece);
        }
        assert_eq!(part.len() as u64, reader.length());
        database.push(part);
    }
    Ok(database)
}

fn current(store: &SnapshotStore) -> Result<Database, ReadError> {
    load(store, verify(store)?.id())
}

/// Reads from partition 0 of the snapshot that `SEND` has opened.
fn read(store: &SnapshotStore, offset: usize, length: usize) -> Result<Vec<u8>, ReadError> {
    let offset = offset as u64;
    match store.run(StoreTask::Read { job: SEND, partition: P0, offset, length }) {
        Some(SnapshotEvent::Data(SEND, P0, at, bytes)) if at == offset => Ok(bytes.into()),
        other => Err(read_error(other)),
    }
}

#[track_caller]
fn assert_damaged<T>(result: Result<T, ReadError>, name: &str) {
    let error = result.err();
    assert_matches!(&error, Some(ReadError::Damaged(text)) if text.contains(name));
}
