//! The fate of every log, in counters, outcomes and the status endpoint.

use std::assert_matches;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{mpsc, Arc, Mutex};

use harness::library::{
    listen_to_all, shut_down_after_a_loss, start_and_lead, with_library, Shard, PORT, SHOWS_STATUS,
    STATUS_PORT,
};
use harness::SOON;
use mako_raft::helper::{self, HelperError, Outcome, PartitionCounters};

use super::life_cycle::is_order;

const PARTITIONS: u32 = 2;
const SUBMITTERS: usize = 3;
const LOGS: u64 = 3_000;

fn check(counters: &PartitionCounters) {
    assert_eq!(counters.accepted + counters.refused, counters.submitted, "{counters:?}");
    assert_eq!(
        counters.delivered_own + counters.lost + counters.outstanding,
        counters.accepted,
        "{counters:?}"
    );
}

#[test]
fn the_equations_of_the_counters_hold_at_every_moment() {
    with_library(|| {
        let shard = Shard::new(PARTITIONS, "max_log_bytes: 1 KiB, queue_bytes: 64 KiB");
        shard.set_up();
        drop(listen_to_all(PARTITIONS));
        // Per partition: the next ticket, and how many logs ended each way.
        type Ends = BTreeMap<u32, (u64, u64, u64)>;
        let ends: Arc<Mutex<Ends>> = Arc::default();
        let told = ends.clone();
        let outcome = move |partition, first, count, outcome| {
            let mut ends = told.lock().unwrap();
            let (next, delivered, lost) = ends.entry(partition).or_insert((1, 0, 0));
            assert_eq!(first, *next, "the fates come in ticket order");
            *next += count;
            *(if outcome == Outcome::Delivered { delivered } else { lost }) += count;
        };
        helper::register_outcome(Some(Box::new(outcome))).unwrap();
        helper::setup2(0, 0).unwrap();

        let done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let watcher = scope.spawn(|| {
                let mut looks = 0u64;
                while !done.load(Ordering::Relaxed) {
                    for partition in 0..PARTITIONS {
                        check(&helper::counters(partition).unwrap());
                        let outstanding = helper::outstanding(partition).unwrap();
                        assert!(
                            outstanding <= 2 * LOGS * SUBMITTERS as u64,
                            "{outstanding} wrapped around"
                        );
                    }
                    looks += 1;
                }
                looks
            });
            let submit = |submitter: usize| {
                for number in 0..LOGS {
                    let partition = (number % u64::from(PARTITIONS)) as u32;
                    let length = (number as usize * 31 + submitter) % 1_200;
                    let submitted = helper::submit(&vec![1; length], partition);
                    assert_eq!(submitted.is_err(), length > 1024, "{submitted:?}");
                }
            };
            let submitters: Vec<_> =
                (0..SUBMITTERS).map(|submitter| scope.spawn(move || submit(submitter))).collect();
            submitters.into_iter().for_each(|submitter| submitter.join().unwrap());
            (0..PARTITIONS).for_each(|partition| helper::wait_for_submit(partition).unwrap());
            done.store(true, Ordering::Relaxed);
            assert!(watcher.join().unwrap() > 0);
        });

        helper::shutdown().unwrap();
        assert_eq!(helper::submit(b"late", 0), Err(HelperError::ShutDown));
        let mut submitted = 0;
        for partition in 0..PARTITIONS {
            let counters = helper::counters(partition).unwrap();
            check(&counters);
            assert!(counters.refused > 0 && counters.outstanding == 0, "{counters:?}");
            let (next, delivered, lost) = ends.lock().unwrap()[&partition];
            assert_eq!(
                (next - 1, delivered, lost),
                (counters.accepted, counters.delivered_own, counters.lost)
            );
            submitted += counters.submitted;
        }
        assert_eq!(submitted, LOGS * SUBMITTERS as u64 + 1, "and the late one");
    });
}

#[test]
fn outcomes_and_counters_tell_the_fate_of_every_log() {
    with_library(|| {
        let shard = Shard::new(2, "");
        shard.set_up();
        let _calls = listen_to_all(2);
        let (sender, outcomes) = mpsc::channel();
        let report = move |partition, first, count, outcome| {
            // A test that has seen enough may have ended.
            let _ = sender.send((partition, first, count, outcome));
        };
        helper::register_outcome(Some(Box::new(report))).unwrap();
        helper::setup2(0, 0).unwrap();
        (1..=100).for_each(|ticket| assert_eq!(helper::submit(b"log", 0), Ok(ticket)));
        let mut next = 1;
        while next <= 100 {
            let (partition, first, count, outcome) =
                outcomes.recv_timeout(SOON).expect("an outcome");
            assert_eq!((partition, first, outcome), (0, next, Outcome::Delivered));
            next += count;
        }
        helper::set_unreplayed(0, 4);
        helper::refuse(0, "null");
        let counters = helper::counters(0).unwrap();
        assert_eq!((counters.submitted, counters.accepted, counters.refused), (101, 100, 1));
        assert_eq!(
            (counters.delivered_own, counters.lost, counters.outstanding, counters.unreplayed),
            (100, 0, 0, 4)
        );
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn logs_refused_before_setup2_are_in_the_counters_of_their_partition() {
    with_library(|| {
        let shard = Shard::new(2, "");
        shard.set_up();
        is_order(helper::counters(0));
        (0..2).for_each(|_| is_order(helper::submit(b"log", 0)));
        helper::refuse(0, "null");
        // A setup2 that fails keeps them.
        let taken = TcpListener::bind((shard.host.as_str(), PORT)).unwrap();
        assert!(helper::setup2(0, 0).is_err());
        drop(taken);
        assert_matches!(helper::submit(b"log", 2), Err(HelperError::Invalid(_)), "of no partition");
        helper::setup2(0, 0).unwrap();
        let counted = |partition| {
            helper::counters(partition).map(|now| (now.submitted, now.accepted, now.refused))
        };
        assert_eq!((counted(0), counted(1)), (Ok((3, 0, 3)), Ok((0, 0, 0))));
        assert_eq!(helper::submit(b"log", 0), Ok(1));
        assert_eq!(counted(0), Ok((4, 1, 3)));
        shut_down_after_a_loss();
        Shard::new(2, "").set_up();
        helper::setup2(0, 0).unwrap();
        assert_eq!(counted(0), Ok((0, 0, 0)), "another run");
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn the_status_endpoint_tells_the_counters_to_whoever_connects() {
    with_library(|| {
        let shard = Shard::new(2, SHOWS_STATUS);
        shard.set_up();
        let calls = listen_to_all(2);
        start_and_lead();
        helper::submit(b"log", 1).unwrap();
        calls.recv_timeout(SOON).unwrap();
        assert_eq!(helper::wait_for_submit(1), Ok(()));
        for _ in 0..40 {
            let (status, json) = super::status_pages::get(&shard, "/status");
            let json: serde_json::Value = serde_json::from_str(&json).unwrap();
            assert_eq!((status, json["replica"]["role"].as_str()), (200, Some("leader")));
            assert_eq!(json["partitions"][1]["submitted"], 1, "{json}");
        }
        assert_eq!(helper::shutdown(), Ok(()));
        drop(
            TcpListener::bind((shard.host.as_str(), STATUS_PORT)).expect("the status port is free"),
        );
    });
}
