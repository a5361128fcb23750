//! What can be read from a log after its last damage.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft::eraftpb::{Entry, HardState};
use tempfile::TempDir;

use super::checkpoints::{checkpoint, entries, keep};
use super::light_checkpoints::light;
use super::model::{entries_write, entry, first_write, lineage, member, options, Model};
use crate::storage::disk::beginning::all_numbers;
use crate::storage::disk::directory::Directory;
use crate::storage::disk::record::{Sections, HEADER_BYTES};
use crate::storage::disk::segment::{Scanner, Segment, RECORDS_START};
use crate::storage::disk::survey::Survey;
use crate::storage::disk::{DiskLog, DiskOptions, Durability, RealFiles};
use crate::storage::lease::Lease;
use crate::types::durable::Write;

const SNAPSHOT: u64 = 14;

/// A closed log with a snapshot through entry [`SNAPSHOT`].
fn log_of(writes: &[Write], durability: Durability) -> TempDir {
    let (place, options) = (tempfile::tempdir().unwrap(), DiskOptions { durability, ..options() });
    let (_, mut log) = DiskLog::open(place.path(), options, Arc::new(RealFiles)).unwrap();
    for write in writes {
        log.append(std::slice::from_ref(write)).unwrap();
    }
    keep(&log, SNAPSHOT).unwrap();
    log.close().unwrap();
    place
}

/// Entries of term 2, of which all but the last are committed.
fn second_term(first: u64, last: u64) -> [Write; 2] {
    let entries = (first..=last).map(|index| entry(index, 2, vec![2; 300])).collect();
    let hard_state = Some(HardState { term: 2, commit: last - 1, ..HardState::default() });
    [entries_write(1, entries), Write { hard_state, must_sync: true, ..Write::default() }]
}

struct Record {
    path: PathBuf,
    offset: usize,
    sections: Sections,
}

fn records(place: &Path) -> Vec<Record> {
    let (directory, mut records) = (Directory::open(&RealFiles, place).unwrap(), Vec::new());
    for number in all_numbers(&directory).unwrap() {
        let (segment, mut offset) = (Segment::open(&directory, number).unwrap(), RECORDS_START);
        while let Some((header, body)) = Scanner::new(&segment).record(offset).unwrap() {
            let sections = Sections::parse(&header, body).unwrap();
            records.push(Record { path: segment.path.clone(), offset: offset as usize, sections });
            offset += header.record_bytes();
        }
    }
    records
}

fn flipped(path: &Path, offset: usize) -> Option<Vec<u8>> {
    let mut bytes = fs::read(path).unwrap();
    bytes[offset] ^= 1;
    Some(bytes)
}

/// The committed entries after the snapshot, while the file has these contents or is missing.
fn salvage_with(path: &Path, contents: Option<Vec<u8>>) -> Result<Vec<Entry>, String> {
    let intact = fs::read(path).unwrap();
    contents.map_or_else(|| fs::remove_file(path), |bytes| fs::write(path, bytes)).unwrap();
    let survey = Survey::salvaged(path.parent().unwrap(), &Lease::default());
    let entries = survey.unwrap_or_else(|error| Err(error.to_string())).map(|survey| {
        assert_eq!(survey.lineage_id(), Some(lineage(1).id));
        survey.read(SNAPSHOT + 1, survey.commit_index() + 1, u64::MAX).unwrap()
    });
    fs::write(path, intact).unwrap();
    entries
}

#[test]
fn any_damage_before_the_entries_after_the_snapshot_is_passed_and_any_other_is_refused() {
    let checkpoints =
        [None, Some(checkpoint(12)), Some(checkpoint(16)), Some(light(12)), Some(light(16))];
    for (variant, checkpoint) in checkpoints.into_iter().enumerate() {
        let mut writes = vec![first_write()];
        writes.extend(entries(1, 20).into_iter().chain(checkpoint).chain(entries(21, 24)));
        writes.extend(second_term(19, 22));
        let place = log_of(&writes, Durability::Fsync);
        let replaced = entries(1, 18).into_iter().chain(second_term(19, 21)).collect::<Vec<_>>();
        let expected = Model::after(&replaced).entries.split_off(SNAPSHOT as usize);

        let records = records(place.path());
        let has_next = |record: &Record| {
            let batch = record.sections.entries.as_ref();
            batch.is_some_and(|batch| batch.terms().any(|(index, _)| index == SNAPSHOT + 1))
        };
        let needed = records.iter().rposition(has_next).unwrap();
        for (nth, Record { path, offset, sections }) in records.iter().enumerate() {
            let check = |how: &str, contents, is_covered: bool| {
                let found = salvage_with(path, contents);
                let case =
                    format!("variant {variant}, record {nth}, {how}: {:?}", found.as_ref().err());
                assert_eq!(found.as_ref().ok(), is_covered.then_some(&expected), "{case}");
            };
            check("header", flipped(path, offset + 9), nth < needed);
            if sections.entries.is_some() || sections.hard_state.is_some() {
                check("body", flipped(path, offset + HEADER_BYTES), nth < needed);
            }
            let is_old_segment = *path < records[needed].path;
            check("truncated", Some(fs::read(path).unwrap()[..*offset].to_vec()), is_old_segment);
            if *offset == RECORDS_START as usize {
                check("segment header", flipped(path, 17), is_old_segment);
                check("missing", None, is_old_segment);
            }
        }
    }
}

#[test]
fn entries_of_a_lineage_that_began_in_the_damage_do_not_continue_the_snapshot() {
    let mut writes = vec![first_write()];
    writes.extend(entries(1, 5));
    writes.push(Write { membership: Some((lineage(2), member(2))), ..first_write() });
    writes.extend(second_term(6, 20));
    let place = log_of(&writes, Durability::Fsync);
    let records = records(place.path());
    let forced = records.iter().rfind(|record| record.sections.membership.is_some()).unwrap();
    let refusal = salvage_with(&forced.path, flipped(&forced.path, forced.offset)).unwrap_err();
    assert!(refusal.contains("lineage"), "{refusal}");
}

#[test]
fn records_after_a_torn_write_are_counted_but_never_salvaged() {
    let mut writes = vec![first_write()];
    writes.extend((1..=20).map(|index| entries_write(1, vec![entry(index, 1, vec![1])])));
    writes.extend(second_term(21, 22));
    let place = log_of(&writes, Durability::Os);
    let Record { path, offset, .. } = &records(place.path())[3];
    fs::write(path, flipped(path, *offset).unwrap()).unwrap();
    let survey = Survey::of_log(place.path()).unwrap();
    assert!(survey.damage.is_none() && survey.last_index == 2 && survey.torn_records > 0);
    let salvaged = Survey::salvaged(place.path(), &Lease::default()).unwrap();
    assert!(salvaged.is_err());
}
