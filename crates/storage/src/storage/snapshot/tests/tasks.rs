//! The contract of the store's tasks.

use std::assert_matches;

use super::*;

fn with_each_store(test: impl Fn(&SnapshotStore)) {
    let place = tempfile::tempdir().unwrap();
    test(&empty_store().1);
    test(&SnapshotStore::temporary(None));
    let temporary = SnapshotStore::temporary(Some(place.path().into()));
    test(&temporary);
    assert_eq!(place.path().read_dir().unwrap().count(), 0);
}

#[test]
fn parts_written_in_parallel_are_read_back_and_have_the_same_identity_everywhere() {
    let saved = database(1, &[2_500_000, 0, 1, 70_000]);
    let expected = save(&SnapshotStore::temporary(None), 5, &saved).unwrap();
    with_each_store(|store| {
        assert_eq!(store.run(StoreTask::Create(SAVE, draft(5, saved.len()))), None);
        std::thread::scope(|scope| {
            for (partition, part) in (0..).map(PartitionId).zip(&saved) {
                scope.spawn(move || store.append(SAVE, partition, part).unwrap());
            }
        });
        assert_eq!(commit(store).unwrap(), expected);
        assert!(current(store).unwrap() == saved);
    });
}

#[test]
fn a_transfer_resumes_at_any_offset_with_any_read_size() {
    let saved = database(2, &[40]);
    with_each_store(|store| {
        let id = save(store, 5, &saved).unwrap().id();
        for (first, step) in (0..40).flat_map(|first| [1, 7, 10, 40].map(|step| (first, step))) {
            assert_eq!(store.run(StoreTask::Open(SEND, id)), None);
            for (nth, expected) in saved[0][first..].chunks(step).enumerate() {
                assert_eq!(read(store, first + nth * step, expected.len()).unwrap(), expected);
            }
            assert_matches!(read(store, 40, 1), Err(ReadError::Failed(_)));
            let late = StoreTask::Read { job: SEND, partition: P0, offset: 0, length: 1 };
            assert_eq!(store.run(late), None);
        }
    });
}

#[test]
fn an_open_snapshot_outlives_its_replacement_until_the_job_ends() {
    let (old, new) = (database(3, &[100]), database(4, &[100]));
    with_each_store(|store| {
        let id = save(store, 5, &old).unwrap().id();
        store.run(StoreTask::Open(SEND, id));
        save(store, 5, &new).unwrap();
        assert_matches!(read_error(store.run(StoreTask::Open(Job(9), id))), ReadError::Failed(_));
        store.run(StoreTask::Discard);
        assert_damaged(verify(store), "snapshot");
        assert_eq!(read(store, 0, 100).unwrap(), old[0]);
        assert_eq!(load(store, id).unwrap(), old);
        store.run(StoreTask::End(SEND, "done".into()));
        assert_matches!(load(store, id), Err(ReadError::Failed(_)));
    });
}

#[test]
fn a_fetched_snapshot_is_committed_only_with_the_expected_identity() {
    let (old, new) = (database(5, &[9]), vec![b"right".to_vec()]);
    let expected_id = Some(save(&SnapshotStore::temporary(None), 6, &new).unwrap().id());
    with_each_store(|store| {
        save(store, 5, &old).unwrap();
        for (bytes, kept) in [("wrong", &old), ("right", &new)] {
            store.run(StoreTask::Create(SAVE, Box::new(Draft { expected_id, ..*draft(6, 1) })));
            let written = store.run(StoreTask::Write(SAVE, P0, bytes.into()));
            assert_eq!(written, Some(SnapshotEvent::Written(SAVE, P0, 5)));
            assert_eq!(commit(store).is_ok(), bytes == "right");
            assert_eq!(&current(store).unwrap(), kept);
        }
    });
}

#[test]
fn an_ended_draft_is_removed_and_its_later_tasks_are_ignored() {
    let (files, store) = empty_store();
    store.run(StoreTask::Create(SAVE, draft(5, 2)));
    store.run(StoreTask::End(SEND, "another job".into()));
    store.append(SAVE, P0, b"early").unwrap();
    store.run(StoreTask::End(SAVE, "cancelled".into()));
    assert_eq!(store.append(SAVE, P0, b"late"), Err("cancelled".into()));
    assert_eq!(store.run(StoreTask::Write(SAVE, P0, "late".into())), None);
    assert_eq!(store.run(StoreTask::Commit(SAVE)), None);
    assert!(names(&files).is_empty());
}

#[test]
fn discarding_a_snapshot_spares_a_draft_with_the_same_index() {
    let new = database(7, &[10]);
    with_each_store(|store| {
        save(store, 5, &database(6, &[10])).unwrap();
        store.run(StoreTask::Create(SAVE, draft(5, 1)));
        fill(store, &new).unwrap();
        store.run(StoreTask::Discard);
        commit(store).unwrap();
        assert_eq!(current(store).unwrap(), new);
    });
}

#[test]
fn a_snapshot_leaves_space_for_the_log() {
    let (files, store) = empty_store();
    files.set_capacity(Some(100_000));
    let large = Box::new(Draft { expected_bytes: 90_000, ..*draft(5, 1) });
    let refusal = read_error(store.run(StoreTask::Create(SAVE, large))).to_string();
    assert!(refusal.contains("free space in /log") && refusal.contains("raft.data_dir"));

    assert_eq!(store.run(StoreTask::Create(SAVE, draft(5, 1))), None);
    while store.append(SAVE, P0, &[1; 1_000]).is_ok() {
        assert!(files.used_bytes() + 2 * SEGMENT_BYTES <= 100_000);
    }
    assert_eq!(files.used_bytes(), 0);
    assert!(commit(&store).unwrap_err().contains("free space"));
    assert_eq!(store.run(StoreTask::Commit(SAVE)), None);
    save(&store, 5, &database(8, &[60_000])).unwrap();
}

#[test]
fn a_snapshot_can_be_discarded_on_a_full_disk() {
    let (files, store) = empty_store();
    save(&store, 5, &database(9, &[1_000])).unwrap();
    files.set_capacity(Some(files.used_bytes()));
    store.run(StoreTask::Discard);
    assert_eq!(names(&files), ["STATE"]);
}

#[test]
fn a_draft_with_many_parts_is_synced_and_evicted_early() {
    let (files, store) = empty_store();
    store.run(StoreTask::Create(SAVE, draft(5, 24)));
    store.append(SAVE, P0, &vec![1; 1 << 20]).unwrap();
    assert_eq!(files.forgotten_bytes(), files.used_bytes());
}

#[test]
fn an_interrupted_verification_reports_no_damage() {
    with_each_store(|store| {
        save(store, 5, &database(10, &[10])).unwrap();
        store.interrupt();
        assert_matches!(verify(store), Err(ReadError::Failed(_)));
    });
}

#[test]
fn a_draft_is_synced_in_small_steps_only_while_it_is_paced() {
    let (files, store) = empty_store();
    store.run(StoreTask::Create(SAVE, draft(5, 1)));
    for pace in [Some(crate::types::snapshot::Pace { bytes_per_s: 1, is_scan: false }), None] {
        store.run(StoreTask::Pace(SAVE, pace));
        let before = files.forgotten_bytes();
        store.append(SAVE, P0, &vec![1; 1 << 20]).unwrap();
        assert_eq!(files.forgotten_bytes() > before, pace.is_some());
    }
}
