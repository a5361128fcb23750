//! The checks in the host's calls and in the settings.

use harness::library::{listen_to_all, start_and_lead, with_library, Shard, SHOWS_STATUS};
use harness::lines::assert_shows;
use mako_raft::helper::{self, HelperError};

#[test]
fn a_persisted_slot_that_this_process_has_not_reached_is_refused() {
    with_library(|| {
        let data = tempfile::tempdir().unwrap();
        let shard = Shard::new(1, &format!("data_dir: {}, durability: os", data.path().display()));
        let _calls = shard.lead();
        helper::submit(b"log", 0).unwrap();
        helper::wait_for_submit(0).unwrap();
        assert_eq!(helper::set_persisted(0, 1), Ok(()));
        let Err(HelperError::Invalid(text)) = helper::set_persisted(0, 2) else {
            panic!("accepted")
        };
        assert_shows(&text, &["mako_raft_set_persisted", "slot 1"]);
        helper::shutdown().unwrap();

        // The next setup may use another data directory.
        assert_eq!(helper::set_persisted(0, 500), Ok(()));
        assert_eq!(helper::set_persisted(0, 1), Ok(()));
        shard.set_up();
        helper::setup2(0, 0).unwrap();
        assert_eq!(helper::set_persisted(0, 1), Ok(()));
        helper::shutdown().unwrap();
    });
}

#[test]
fn an_unusable_spill_directory_fails_the_setup_unless_spilling_is_off() {
    with_library(|| {
        let parent = tempfile::tempdir().unwrap();
        let missing = parent.path().join("missing").display().to_string();
        let shard = Shard::new(1, &format!("spill_dir: {missing}, spill_bytes: 1GiB"));
        let Err(HelperError::Io(text)) = shard.try_set_up() else { panic!("accepted") };
        assert_shows(&text, &["raft.spill_dir", &missing]);
        shard.replace("1GiB", "0");
        shard.set_up();
        helper::shutdown().unwrap();
    });
}

#[test]
fn a_log_that_was_dropped_before_setup2_counts_until_the_shutdown() {
    with_library(|| {
        let shard = Shard::new(1, SHOWS_STATUS);
        for is_dropped in [true, false] {
            shard.set_up();
            let _calls = listen_to_all(1);
            helper::submit(b"early", 0).unwrap_err();
            if is_dropped {
                helper::report_dropped(0);
            }
            start_and_lead();
            assert_eq!(shard.status().database_state.to_string() == "diverged", is_dropped);
            helper::shutdown().unwrap();
        }
    });
}
