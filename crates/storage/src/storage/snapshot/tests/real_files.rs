//! Behaviour that depends on the operating system's files.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

use super::*;
use crate::ids::{GroupId, ProcessId};
use crate::storage::disk::files::OpenMode;
use crate::storage::disk::survey::Survey;
use crate::storage::disk::{DiskLog, DiskOptions, RealFiles};
use crate::storage::snapshot::part::PartFile;
use crate::storage::snapshot::temporary::{create_and_unlink, first_usable};

#[test]
fn a_survey_reports_no_damage_while_snapshots_are_replaced() {
    let place = tempfile::tempdir().unwrap();
    let usual = DiskOptions::new(1, ProcessId(0), GroupId(0));
    let options = DiskOptions { segment_bytes: SEGMENT_BYTES, ..usual };
    let (_, log) = DiskLog::open(place.path(), options, Arc::new(RealFiles)).unwrap();
    let survey = || Survey::of(place.path()).unwrap().snapshot;
    assert_eq!(survey(), None);

    let store = log.snapshot_store();
    let replace = move |round| drop(save(&store, round / 2, &database(round, &[50; 3])).unwrap());
    replace(2);
    let saver = std::thread::spawn(move || (3..=20).for_each(replace));
    while !saver.is_finished() {
        assert_eq!(survey().unwrap().damage, None);
    }
    saver.join().unwrap();

    std::fs::write(place.path().join("state-10-p1"), [0; 8]).unwrap();
    let SnapshotSurvey { summary, damage } = survey().unwrap();
    assert_eq!(summary.map(|s| (s.index.0, s.bytes, s.parts)), Some((10, 150, 3)));
    assert!(damage.unwrap().contains("state-10-p1"));
}

#[test]
fn a_large_part_shrinks_only_after_its_last_name_and_its_last_reader_are_gone() {
    const LENGTH: u64 = 32 << 20;
    let place = tempfile::tempdir().unwrap();
    let directory = Directory::open(&RealFiles, place.path()).unwrap();
    let observer = File::create(place.path().join("part")).unwrap();
    observer.set_len(LENGTH).unwrap();
    let open =
        |name| PartFile::durable(directory.file(name, OpenMode::Existing).unwrap(), path(name));
    let length_after_closing = |part| {
        drop(part);
        observer.metadata().unwrap().len()
    };
    assert_eq!(length_after_closing(open("part")), LENGTH);
    let (first, second) = (open("part"), open("part"));
    directory.remove("part").unwrap();
    assert_eq!(length_after_closing(first), LENGTH);
    assert_eq!(length_after_closing(second), 0);
}

#[test]
fn the_fallback_for_temporary_files_is_private_and_has_no_name() {
    let place = tempfile::tempdir().unwrap();
    let metadata = File::from(create_and_unlink(place.path()).unwrap()).metadata().unwrap();
    assert_eq!((metadata.nlink(), metadata.mode() & 0o077), (0, 0));
}

#[test]
fn the_spill_directory_is_the_first_one_that_is_writable_and_on_a_disk() {
    let on_disk = std::env::current_exe().unwrap().parent().unwrap().to_path_buf();
    let candidates = [on_disk.join("absent"), "/dev/shm".into(), on_disk.clone()];
    assert_eq!(first_usable(&candidates), Ok(on_disk));
    let reason = first_usable(&candidates[..2]).unwrap_err();
    assert!(["absent", "/dev/shm", "raft.spill_dir"].iter().all(|word| reason.contains(word)));
}
