//! The lines that an operator finds after a host's calls.

use std::assert_matches;

use harness::library::{listen_to_all, listen_to_elections, Shard};
use harness::lines::{with_lines, LINES};
use harness::SOON;
use mako_raft::helper::{self, CallbackRole, HelperError};

/// A shard of two partitions, which leads.
fn lead() -> Shard {
    let shard = Shard::new(2, "");
    shard.lead();
    shard
}

#[test]
fn setup_says_on_which_port_the_process_will_listen_and_that_it_is_the_first_sites() {
    with_lines(|| {
        let shard = Shard::new(2, "");
        shard.set_up();
        let lines = LINES.now(log::Level::Info, &format!("peers connect to {}:21001", shard.host));
        assert_eq!(lines.len(), 1);
        assert!(lines[0].contains("first site (s101)"), "{}", lines[0]);
        assert_eq!(lines[0].matches("process ").count(), 1, "{}", lines[0]);
        assert_eq!(
            LINES
                .now(
                    log::Level::Info,
                    &format!("the shard's processes: localhost at {}:21001", shard.host)
                )
                .len(),
            1
        );
        assert!(
            LINES.now(log::Level::Info, "starting an empty log in ").is_empty(),
            "it is in memory only"
        );
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn lines_name_a_process_as_the_files_do_and_not_by_number() {
    with_lines(|| {
        let _shard = lead();
        assert_eq!(LINES.now(log::Level::Info, "leader in term 1: process localhost").len(), 1);
        assert!(LINES.now(log::Level::Info, "process 0").is_empty());
    });
}

#[test]
fn a_mode_that_is_not_raft_is_a_warning_and_no_error() {
    with_lines(|| {
        let shard = Shard::new(2, "");
        shard.replace("ab: raft", "ab: multi_paxos");
        shard.set_up();
        assert_eq!(LINES.now(log::Level::Warn, "multi_paxos").len(), 1);
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn an_epoch_past_nine_is_a_warning_once() {
    with_lines(|| {
        let _shard = lead();
        helper::set_epoch(9);
        assert!(LINES.now(log::Level::Warn, "epoch").is_empty());
        helper::set_epoch(-1);
        assert_eq!(helper::epoch(), 10);
        helper::set_epoch(11);
        let lines = LINES.now(log::Level::Warn, "epoch");
        assert!(lines.len() == 1 && lines[0].contains("10"), "{lines:?}");
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn refusals_are_all_counted_and_few_are_logged() {
    const REFUSED: usize = 5_000;
    with_lines(|| {
        let _shard = lead();
        (0..REFUSED).for_each(|_| helper::refuse(1, "as the C++ part says of a negative length"));
        assert_matches!(
            helper::submit(b"log", 7),
            Err(HelperError::Invalid(_)),
            "an unknown partition"
        );
        let counters = helper::counters(1).unwrap();
        assert_eq!((counters.submitted, counters.refused), (REFUSED as u64, REFUSED as u64));
        let lines = LINES.now(log::Level::Warn, "a log was refused");
        // 5,001 refusals take far less than the seconds that a tenth of these lines would need.
        assert!((1..100).contains(&lines.len()), "{} lines", lines.len());
        assert!(
            lines[0].contains("partition 1") && lines[0].contains("negative length"),
            "{}",
            lines[0]
        );
        helper::refuse(1, "partition 1: a reason that names it");
        assert!(LINES
            .now(log::Level::Warn, "partition 1: a log was refused: partition 1")
            .is_empty());
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn worker_info_stats_logs_a_line_with_every_figure_for_each_of_the_first_partitions() {
    with_lines(|| {
        let _shard = lead();
        (0..3).for_each(|_| assert!(helper::submit(b"log", 1).is_ok()));
        helper::refuse(1, "a test");
        helper::set_unreplayed(1, 2);
        helper::wait_for_submit(1).unwrap();
        helper::worker_info_stats(1);
        assert_eq!(
            LINES.now(log::Level::Info, "role leader").len(),
            1,
            "of the first partition only"
        );
        helper::worker_info_stats(8);
        let line = LINES
            .now(log::Level::Info, "partition 1: role leader")
            .pop()
            .expect("a line for partition 1");
        let figures = [
            "term 1",
            "leader localhost",
            "submitted 4",
            "committed 3",
            "delivered 3",
            "outstanding 0",
            "queued 0 B",
            "refused 1",
            "lost 0",
            "un-replayed 2",
        ];
        for figure in figures {
            assert!(line.contains(figure), "no {figure:?} in {line}");
        }
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn the_microbenchmark_ends_in_one_line_with_its_rate_and_latencies() {
    with_lines(|| {
        let _shard = lead();
        assert_eq!(helper::microbench(), Ok(()));
        let lines = LINES.now(log::Level::Info, "microbench: ");
        assert_eq!(lines.len(), 1);
        for part in ["4000 logs of 5 bytes on 2 partitions, 32 outstanding", "logs/s", "p50", "p99"]
        {
            assert!(lines[0].contains(part), "no {part:?} in {}", lines[0]);
        }
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn leadership_while_logs_are_not_replayed_is_a_warning_with_partition_and_count() {
    with_lines(|| {
        // Action 1 leaves the others the first move: time enough to report logs that are not replayed.
        let shard = Shard::new(2, "form_wait_ms: 1000");
        shard.set_up();
        drop(listen_to_all(2));
        let led = listen_to_elections();
        helper::setup2(1, 0).unwrap();
        helper::set_unreplayed(1, 3);
        assert_eq!(helper::microbench(), Err(HelperError::NotLeader { leader: None }));
        led.recv_timeout(SOON).expect("leadership");
        let lines = LINES.now(log::Level::Warn, "not replayed");
        assert!(
            lines.len() == 1 && lines[0].contains("partition 1") && lines[0].contains('3'),
            "{lines:?}"
        );
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn callbacks_between_two_lives_are_for_the_next_shard_and_too_many_are_dropped_with_a_warning() {
    with_lines(|| {
        let _shard = lead();
        assert_eq!(helper::shutdown(), Ok(()));
        assert_eq!(helper::partitions(), 0);
        assert_eq!(helper::register_log(CallbackRole::Leader, 5, Box::new(|_| 0)), Ok(()));
        Shard::new(2, "").set_up();
        let lines = LINES.now(log::Level::Warn, "callbacks were registered for partitions 5");
        assert!(lines.len() == 1 && lines[0].contains("2 partitions"), "{lines:?}");
        let refused = helper::register_log(CallbackRole::Leader, 5, Box::new(|_| 0));
        assert_matches!(refused, Err(HelperError::Invalid(_)), "now the partitions are known");
        assert_eq!(helper::shutdown(), Ok(()));
    });
}
