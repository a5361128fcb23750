//! What a host may ask for and ask about.

use std::assert_matches;
use std::time::Instant;

use harness::library::{
    listen_to_all, listen_to_elections, shut_down_after_a_loss, start_and_lead, stopped_itself,
    with_library, Shard,
};
use harness::SOON;
use mako_raft::helper::{self, HelperError};

#[test]
fn leadership_can_be_asked_for_and_preferred() {
    with_library(|| {
        let shard = Shard::new(2, "form_wait_ms: 200");
        shard.set_up();
        let _calls = listen_to_all(2);
        let codes = listen_to_elections();
        helper::setup2(1, 0).unwrap();
        assert_eq!(helper::upgrade_to_leader(), Ok(()));
        assert_eq!(
            helper::submit(b"right after it", 0),
            Ok(1),
            "queued or led by now, never refused"
        );
        assert_eq!(codes.recv_timeout(SOON), Ok(1));
        assert_eq!(helper::set_preferred_leader(1), Ok(()));
        assert_eq!(helper::set_preferred_leader(77), Ok(()), "disables the preference");
        assert!(helper::restore_alone().is_err(), "nothing is lost");
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn a_request_for_leadership_that_nobody_will_follow_is_refused() {
    with_library(|| {
        let shard = Shard::new(2, "");
        shard.lead_and_fail();
        stopped_itself(helper::set_preferred_leader(0));
        stopped_itself(helper::upgrade_to_leader());
        shut_down_after_a_loss();
        assert_eq!(helper::set_preferred_leader(0), Err(HelperError::ShutDown));

        let shard = Shard::new(2, "");
        let text = std::fs::read_to_string(&shard.file).unwrap();
        let text = text
            .replace("[\"s201:21002\"]", "[\"s201:21002\", \"s202:21003\"]")
            .replace("host:\n", "  s202: learner\nhost:\n");
        std::fs::write(&shard.file, text).unwrap();
        assert_eq!(shard.set_up(), ["s201", "s101"]);
        start_and_lead();
        let refused = helper::set_preferred_leader(2);
        assert_matches!(&refused, Err(HelperError::Invalid(text)) if text.contains("site 2 (s202) belongs to a learner"));
        assert_eq!(helper::set_preferred_leader(1), Ok(()));
        assert_eq!(helper::upgrade_to_leader(), Ok(()));
        assert_eq!(helper::pre_shutdown_step(), Ok(()));
        assert_eq!(helper::upgrade_to_leader(), Err(HelperError::ShutDown), "it said goodbye");
        assert_eq!(helper::shutdown(), Ok(()));

        let mut arguments = shard.arguments();
        *arguments.last_mut().unwrap() = "learner".into();
        let text = std::fs::read_to_string(&shard.file).unwrap();
        std::fs::write(
            &shard.file,
            text.replace("host:\n", &format!("host:\n  learner: {}\n", shard.host)),
        )
        .unwrap();
        assert_eq!(helper::setup(&arguments).expect("a right configuration"), ["s202"]);
        helper::setup2(0, 0).unwrap();
        let refused = helper::upgrade_to_leader();
        assert_matches!(&refused, Err(HelperError::Invalid(text)) if text.contains("learner is a learner"));
        assert_eq!(
            helper::submit(b"log", 1),
            Err(HelperError::NotLeader { leader: None }),
            "nothing is kept for a leadership that can't come"
        );
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn no_leader_is_named_once_the_replica_has_ended() {
    with_library(|| {
        let shard = Shard::new(2, "");
        shard.lead_and_fail();
        let end = Instant::now() + SOON;
        // The loop ends a moment after the log is given up.
        while helper::leader_site(0).is_some() && Instant::now() < end {
            std::thread::yield_now();
        }
        assert_eq!(
            (helper::leader_site(0), helper::leader_site(1)),
            (None, None),
            "it stopped itself"
        );
        shut_down_after_a_loss();

        Shard::new(2, "").set_up();
        start_and_lead();
        assert_eq!(helper::leader_site(1), Some(1));
        assert_eq!(helper::shutdown(), Ok(()));
        assert_eq!(helper::leader_site(1), None, "it was shut down");
    });
}
