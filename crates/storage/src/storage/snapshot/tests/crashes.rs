//! Crashes and I/O errors at every operation.

use super::*;

#[test]
fn a_crash_leaves_the_old_or_the_new_snapshot_even_if_both_have_the_same_index() {
    let (old, new) = (database(1, &[900, 700]), database(2, &[900, 1_100]));
    for index in [5, 6] {
        let mut acknowledged = 0;
        for (stop, seed) in (1..40).flat_map(|stop| (0..12).map(move |seed| (stop, seed))) {
            let (files, store) = empty_store();
            save(&store, 5, &old).unwrap();
            files.stop_at(stop);
            let is_stored = save(&store, index, &new).is_ok();
            if seed % 2 == 0 {
                // Only the process dies, and the power fails during its recovery.
                files.kill_process();
                let directory = directory(&files);
                files.stop_at(seed / 2 + 1);
                let spares = Spares::new(directory.clone(), SEGMENT_BYTES);
                drop(SnapshotStore::recover(directory, spares, false));
            }
            files.crash(stop * 100 + seed);
            let case = format!("index {index}, stop {stop}, seed {seed}");
            let survey = SnapshotSurvey::of(&directory(&files), true).unwrap().unwrap();
            assert_eq!(survey.damage, None, "{case}");
            let found = current(&open(&files)).expect(&case);
            assert!(found == new || found == old && !is_stored, "{case}");
            let parts = names(&files).iter().filter(|name| name.starts_with("state-")).count();
            assert_eq!(parts, 2, "{case}");
            acknowledged += u32::from(is_stored);
        }
        assert!((50..300).contains(&acknowledged), "{acknowledged}");
    }
}

#[test]
fn a_crash_during_a_discard_leaves_the_whole_snapshot_or_a_placeholder() {
    let saved = database(3, &[900, 700]);
    for (stop, seed) in (1..12).flat_map(|stop| (0..8).map(move |seed| (stop, seed))) {
        let (files, store) = empty_store();
        save(&store, 5, &saved).unwrap();
        files.stop_at(stop);
        store.run(StoreTask::Discard);
        files.crash(seed);
        match current(&open(&files)) {
            Ok(found) => assert!(found == saved && stop < 11),
            Err(_) => assert_eq!(names(&files), ["STATE"]),
        }
    }
}

#[test]
fn a_failed_write_or_sync_keeps_the_old_snapshot_and_the_next_save_succeeds() {
    let (old, new) = (database(4, &[900, 700]), database(5, &[900, 1_100]));
    for fail in [SimulatedFiles::fail_write, SimulatedFiles::fail_sync] {
        for index in [5, 6] {
            for nth in 1.. {
                let (files, store) = empty_store();
                save(&store, 5, &old).unwrap();
                fail(&files, nth);
                let Err(reason) = save(&store, index, &new) else {
                    assert!(nth > 3, "two parts and their description are written");
                    break;
                };
                assert!(reason.contains("/log/"), "{reason}");
                assert_eq!(current(&store).unwrap(), old);
                save(&store, index, &new).unwrap();
                files.crash(nth);
                assert_eq!(current(&open(&files)).unwrap(), new);
            }
        }
    }
}

#[test]
fn a_draft_whose_file_was_deleted_does_not_replace_the_snapshot() {
    let old = database(6, &[10, 10]);
    for index in [5, 6] {
        let (files, store) = empty_store();
        save(&store, 5, &old).unwrap();
        store.run(StoreTask::Create(SAVE, draft(index, 2)));
        directory(&files).remove(&format!("state-{index}-p1.new")).unwrap();
        commit(&store).unwrap_err();
        assert_eq!(current(&store).unwrap(), old);
        assert_eq!(names(&files), ["STATE", "state-5-p0", "state-5-p1"]);
    }
}
