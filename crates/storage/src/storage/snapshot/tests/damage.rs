//! Damage is always detected, and names its file.

use std::assert_matches;

use rustix::io::Errno;

use super::*;
use crate::storage::disk::DiskError;

/// A part of 400 bytes has four pieces of this size, including their headers.
const FRAMED: usize = 108;

/// Damages a part of 400 bytes in a way that is detectable without a manifest.
pub(super) fn damage_part(files: &SimulatedFiles, name: &str, seed: u64) {
    let mut random = Seeded::new(seed);
    let mut bytes = files.contents(&path(name)).unwrap();
    let anywhere = random.below(bytes.len() as u64) as usize;
    let piece = random.below(4) as usize * FRAMED;
    match seed % 9 {
        0 => bytes[anywhere] ^= 1 << random.below(8),
        1 => bytes.truncate(anywhere),
        2 => bytes.truncate(piece),
        3 => bytes[piece..].fill(0),
        4 => bytes[piece..piece + 8].fill(0),
        5 => bytes.resize(bytes.len() + 1 + anywhere, 0),
        6 => drop(bytes.drain(piece..piece + FRAMED)),
        7 => bytes = [&bytes[..piece + FRAMED], &bytes[piece..]].concat(),
        _ => return directory(files).remove(name).unwrap(),
    }
    files.replace_contents(&path(name), bytes);
}

fn assert_detected(seed: u64, damage: impl Fn(&SimulatedFiles, &str)) {
    let (saved, name) = (database(seed, &[400, 400]), "state-5-p0");
    let (files, store) = empty_store();
    let id = save(&store, 5, &saved).unwrap().id();
    damage(&files, name);
    assert_damaged(verify(&store), name);
    assert_damaged(verify(&open(&files.copy())), name);
    assert_damaged(load(&store, id), name);
    let sent = match store.run(StoreTask::Open(SEND, id)) {
        None => read(&store, 0, 150).and_then(|_| read(&store, 150, 250)),
        event => Err(read_error(event)),
    };
    assert_damaged(sent, name);
    let survey = SnapshotSurvey::of(&directory(&files), false).unwrap().unwrap();
    assert!(survey.damage.unwrap().contains(name));

    save(&store, 5, &saved).unwrap();
    assert_eq!(current(&store).unwrap(), saved);
}

#[test]
fn every_way_of_reading_detects_a_damaged_part_and_the_same_snapshot_repairs_it() {
    for seed in 0..900 {
        assert_detected(seed, |files, name| damage_part(files, name, seed));
    }
}

#[test]
fn the_manifest_detects_intact_pieces_in_the_wrong_place() {
    assert_detected(1, |files, name| {
        let mut bytes = files.contents(&path(name)).unwrap();
        bytes[..2 * FRAMED].rotate_left(FRAMED);
        files.replace_contents(&path(name), bytes);
    });
    assert_detected(2, |files, name| {
        files.replace_contents(&path(name), files.contents(&path("state-5-p1")).unwrap());
    });
}

#[test]
fn a_running_store_notices_a_damaged_or_missing_state_file() {
    let (files, store) = empty_store();
    let manifest = save(&store, 5, &database(1, &[400])).unwrap();
    let intact = files.contents(&path("STATE")).unwrap();
    let without_manifest = intact.len() - manifest.encode().len() - 8;
    for byte in 0..intact.len() {
        files.replace_contents(&path("STATE"), intact.clone());
        files.flip_bit(&path("STATE"), (byte * 8 + byte % 8) as u64);
        assert_damaged(verify(&store), "STATE");
        files.replace_contents(&path("STATE"), intact[..byte].to_vec());
        if byte == without_manifest {
            assert_eq!(verify(&store).unwrap(), manifest, "this is the released format");
        } else {
            assert_damaged(verify(&store), "STATE");
        }
    }
    directory(&files).remove("STATE").unwrap();
    assert_damaged(verify(&store), "STATE");
    let survey = SnapshotSurvey::of(&directory(&files), true).unwrap().unwrap();
    assert_eq!(survey.damage.unwrap(), "/log/STATE is missing");
}

#[test]
fn the_parts_of_an_unreadable_snapshot_make_space_for_the_next_draft() {
    let (files, store) = empty_store();
    let saved = database(2, &[60_000]);
    files.set_capacity(Some(100_000));
    save(&store, 5, &saved).unwrap();
    files.flip_bit(&path("STATE"), 200);
    save(&open(&files), 6, &saved).unwrap();
}

#[test]
fn a_lack_of_resources_is_not_damage() {
    let error = |errno: Errno| ReadError::from(DiskError::io("read", &path("x"), errno.into()));
    assert_damaged(Err::<(), _>(error(Errno::IO)), "/log/x");
    for errno in [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::ACCESS] {
        assert_matches!(error(errno), ReadError::Failed(text) if text.contains("/log/x"));
    }
}
