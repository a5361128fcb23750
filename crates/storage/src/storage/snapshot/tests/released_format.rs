//! Upgrade from, and rollback to, releases whose snapshots have no manifest.

use super::damage::damage_part;
use super::*;
use crate::types::host_state::KeptState;

/// The files that such a release writes for a snapshot at entry 5, built without the store's code.
fn released_files(database: &Database) -> SimulatedFiles {
    let files = SimulatedFiles::new();
    let length = |bytes: &[u8]| (bytes.len() as u32).to_le_bytes();
    let crc = |bytes: &[u8]| crc32c::crc32c(bytes).to_le_bytes();
    let mut body = [78, 5, database.concat().len() as u64].map(u64::to_le_bytes).concat();
    body.extend((database.len() as u32).to_le_bytes());
    for (partition, part) in (0u32..).zip(database) {
        let pieces = part.chunks(100).flat_map(|p| [&length(p)[..], &crc(p), p].concat());
        let name = format!("state-5-p{partition}");
        files.replace_contents(&path(&name), pieces.chain([0; 8]).collect());
        body.extend(partition.to_le_bytes());
    }
    body.extend(sample(5, 1).encode());
    let state = [&b"MAKOSTA\x01"[..], &length(&body), &body, &crc(&body)].concat();
    files.replace_contents(&path("STATE"), state);
    files
}

#[test]
fn verification_gives_a_released_snapshot_the_manifest_of_an_equal_new_one() {
    let saved = database(1, &[400, 0, 123]);
    let store = open(&released_files(&saved));
    assert_eq!(verify(&store).unwrap(), save(&empty_store().1, 5, &saved).unwrap());
    assert_eq!(current(&store).unwrap(), saved);
}

#[test]
fn damage_to_a_released_snapshot_is_detected() {
    for seed in 0..450 {
        let files = released_files(&database(seed, &[400, 400]));
        damage_part(&files, "state-5-p1", seed);
        assert_damaged(verify(&open(&files)), "/log/state-5-p");
    }
}

#[test]
fn new_files_differ_from_released_ones_only_after_the_checksum_of_the_state_file() {
    let saved = database(2, &[400, 0]);
    let (released, (files, store)) = (released_files(&saved), empty_store());
    save(&store, 5, &saved).unwrap();
    assert_eq!(files.paths(), released.paths());
    for file in files.paths() {
        let (new, old) = (files.contents(&file).unwrap(), released.contents(&file).unwrap());
        assert!(new == old || file == path("STATE") && new.starts_with(&old));
    }
}

#[test]
fn a_discarded_snapshot_leaves_a_state_file_that_a_released_version_can_parse() {
    let files = released_files(&database(3, &[400]));
    open(&files).run(StoreTask::Discard);
    assert_eq!(names(&files), ["STATE"]);
    let bytes = files.contents(&path("STATE")).unwrap();
    let state = KeptState::decode(bytes[12..bytes.len() - 4].to_vec().into()).unwrap();
    assert_eq!(state.partitions, []);
    assert_eq!(SnapshotSurvey::of(&directory(&files), true).unwrap(), None);
}
