//! `log verify`, `backup` and `restore` on data directories whose Raft log starts after entry 12.

use std::path::PathBuf;
use std::sync::Arc;

use mako_raft::backup::{copy, DirectorySource, Source};
use mako_raft::ids::{
    GroupId, Level, LogIndex, MemberId, PartitionId, ProcessId, RunId, Slot, Term,
};
use mako_raft::replica::control::Control;
use mako_raft::replica::lineage::{Lineage, Member};
use mako_raft::replica::log_start::{LogStart, StreamStart};
use mako_raft::replica::output::Write;
use mako_raft::replica::payload::{encode_control, Origin};
use mako_raft::storage::disk::survey::Survey;
use mako_raft::storage::disk::{self, DiskLog, DiskOptions, Prepare, RealFiles};
use mako_raft::types::snapshot::{
    Draft, Epoch, GapTask, Job, Manifest, Part, Provenance, SnapshotId, StoreTask,
};
use raft::eraftpb::{ConfState, Entry, HardState};

use super::*;
use crate::arguments::Log;

const PART: PartitionId = PartitionId(0);
const JOB: Job = Job(1);
const LOG_START: u64 = 12;

pub fn snapshot(index: u64, provenance: Provenance) -> Manifest {
    let id = MemberId::new(1).unwrap();
    let start = LogStart {
        index: LogIndex(index),
        term: Term(2),
        level: Level(1),
        configuration: ConfState { voters: vec![1], ..ConfState::default() },
        members: vec![Member { process: ProcessId(0), run: RunId(1), id }],
        highest_member: id,
        streams: vec![StreamStart { partition: PART, last_slot: Slot(0), open: None }],
        preferred: None,
        wishes: Vec::new(),
        table: None,
        epoch: Epoch::default(),
        timestamps: Default::default(),
        complete_at: LogIndex(0),
        checks: Default::default(),
        origin: None,
        provenance,
    };
    let checksum = twox_hash::XxHash3_64::oneshot(b"database");
    Manifest { lineage: 7, start, parts: vec![Part { partition: PART, length: 8, checksum }] }
}

fn options() -> DiskOptions {
    let options = DiskOptions::new(1, ProcessId(0), GroupId(0));
    DiskOptions { prepare: Prepare::OnDemand, partitions: vec![PART], ..options }
}

pub fn entry(index: u64) -> Entry {
    Entry { index, term: 2, ..Entry::default() }
}

/// A data directory with entries 13 and 14, of which the second is not committed yet.
struct Directory {
    place: tempfile::TempDir,
    log: DiskLog,
    writes: u64,
}

impl Directory {
    fn new(manifest: &Manifest, epoch: Epoch, last: Entry) -> Self {
        let place = tempfile::tempdir().unwrap();
        let path = disk::group_directory(place.path(), GroupId(0));
        let (_, log) = DiskLog::open(&path, options(), Arc::new(RealFiles)).unwrap();
        let Manifest { lineage, start, .. } = manifest.clone();
        let draft = Draft {
            lineage,
            start: start.clone(),
            partitions: vec![PART],
            expected_bytes: 8,
            expected_id: None,
        };
        let store = log.snapshot_store();
        let mut directory = Self { place, log, writes: 0 };
        let start =
            LogStart { index: LogIndex(LOG_START), epoch, provenance: Provenance::Clean, ..start };
        directory.write(LOG_START, Write { start: Some(Box::new(start)), ..Write::default() });
        directory.write(13, Write { entries: vec![entry(13), last], ..Write::default() });
        store.run(StoreTask::Create(JOB, Box::new(draft)));
        store.append(JOB, PART, b"database").unwrap();
        store.run(StoreTask::Commit(JOB));
        directory
    }

    fn write(&mut self, commit: u64, write: Write) {
        self.writes += 1;
        let members = snapshot(1, Provenance::Clean).start.members;
        let id = members[0].id;
        let lineage = Lineage { generation: 1, id: 7, ancestors: vec![], inherited: 0, members };
        let write = Write {
            id: self.writes,
            membership: Some((lineage, id)),
            hard_state: Some(HardState { term: 2, commit, ..HardState::default() }),
            must_sync: true,
            ..write
        };
        self.log.append(&[write]).unwrap();
    }

    fn store_in_gap_file(&self, index: u64) {
        self.log.snapshot_store().run(StoreTask::Gap(JOB, GapTask::Append(7, vec![entry(index)])));
    }

    fn group(&self) -> PathBuf {
        disk::group_directory(self.place.path(), GroupId(0))
    }

    fn verify(&self) -> Result<String, String> {
        let command = Log::Verify { directory: self.place.path().into() };
        crate::log_files::run(&command).map_err(|error| error.text().to_owned())
    }

    fn back_up(&self) -> Result<Vec<u8>, String> {
        let (mut source, mut bytes) =
            (DirectorySource::open(self.place.path(), None, |_| ())?, Vec::new());
        let required = source.holdings().commit;
        copy(&mut source, required, &mut bytes)?;
        Ok(bytes)
    }

    #[track_caller]
    fn assert_refused(&self, reason: &str) {
        for text in [self.verify().unwrap_err(), self.back_up().unwrap_err()] {
            assert!(text.contains(reason) && text.contains("Start the replica"), "{text}");
        }
    }

    /// The first and the last entry in a directory that is restored from a backup of this one.
    fn restored_entries(&self) -> (u64, u64) {
        let (backup, place) = (self.back_up().unwrap(), tempfile::tempdir().unwrap());
        let path = disk::group_directory(place.path(), GroupId(0));
        let reader = Reader::new(&backup[..]).unwrap();
        let replay = mako_raft::backup::Replay::new(reader, "backup".into(), None).unwrap();
        restore::write_log(replay, &path, options(), None, None, None).unwrap();
        crate::log_files::run(&Log::Verify { directory: path.clone() }).unwrap();
        let survey = Survey::of_log(&path).unwrap();
        (survey.first_index, survey.last_index)
    }
}

fn adoption(id: SnapshotId) -> Entry {
    let origin = Origin { process: ProcessId(0), run: RunId(1) };
    Entry { data: encode_control(origin, &Control::encode_adopted_snapshot(id)), ..entry(14) }
}

#[test]
fn a_gap_is_reported_until_the_gap_file_closes_it_and_again_if_that_is_damaged() {
    let directory = Directory::new(&snapshot(10, Provenance::Clean), Epoch::default(), entry(14));
    directory.assert_refused("the snapshot ends at entry 10, and the Raft log begins at entry 13");
    directory.store_in_gap_file(11);
    directory.assert_refused("the gap file continues it to entry 11");
    directory.store_in_gap_file(12);
    assert!(directory.verify().unwrap().contains("gap file with entries 11 to 12"));
    assert_eq!(directory.restored_entries(), (11, 13));

    let file = directory.group().join("state-entries");
    let mut bytes = std::fs::read(&file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(file, bytes).unwrap();
    directory.assert_refused("the gap file continues it to entry 11");
}

#[test]
fn a_snapshot_for_an_adoption_is_usable_only_once_that_is_committed() {
    let candidate = snapshot(LOG_START, Provenance::Candidate);
    let mut directory = Directory::new(&candidate, Epoch::default(), adoption(candidate.id()));
    directory.assert_refused("there is no usable snapshot");
    directory.write(14, Write::default());
    directory.verify().unwrap();
    assert_eq!(directory.restored_entries(), (13, 14));
}

#[test]
fn a_scanned_snapshot_is_usable_only_once_the_end_of_its_scan_is_committed() {
    let mut scanned = snapshot(LOG_START, Provenance::Clean);
    scanned.start.complete_at = LogIndex(14);
    let mut directory = Directory::new(&scanned, Epoch::default(), entry(14));
    directory.assert_refused("there is no usable snapshot");
    directory.write(14, Write::default());
    assert!(directory.verify().unwrap().contains("complete only with the entries through 14"));
    assert_eq!(directory.restored_entries(), (13, 14));
}

#[test]
fn an_adoption_in_the_log_or_before_it_supersedes_the_snapshot() {
    let adopted = SnapshotId { index: LogIndex(LOG_START), digest: 99 };
    let stored = snapshot(LOG_START, Provenance::Speculative);
    let mut directory = Directory::new(&stored, Epoch::default(), adoption(adopted));
    assert!(directory.verify().unwrap().contains("marked as not clean"));
    directory.write(14, Write::default());
    directory.assert_refused("there is no usable snapshot");

    let adopted = Some(SnapshotId { index: LogIndex(11), ..adopted });
    let epoch = Epoch { entry: LogIndex(LOG_START), adopted };
    let directory = Directory::new(&snapshot(11, Provenance::Clean), epoch, entry(14));
    directory.store_in_gap_file(12);
    directory.assert_refused("there is no usable snapshot");
}

#[test]
fn an_unfinished_restore_fails_verification_although_its_log_is_intact() {
    let stored = snapshot(LOG_START, Provenance::Clean);
    let directory = Directory::new(&stored, Epoch::default(), entry(14));
    directory.verify().unwrap();
    let staging = directory.place.path().join(disk::RESTORE_DIRECTORY);
    std::fs::rename(directory.group(), &staging).unwrap();
    for directory in [directory.place.path().to_owned(), staging] {
        let error = crate::log_files::run(&Log::Verify { directory }).unwrap_err();
        assert!(error.text().contains("a restore is running or was interrupted"), "{error:?}");
    }
}
