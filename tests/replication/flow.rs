//! Credit from a full follower, and the window for entries that a peer fetches.

use std::assert_matches;

use harness::replicas::{Cluster, P0};
use mako_raft::ids::{LogIndex, ProcessId};
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::Limits;
use mako_raft::types::link::LinkStatus;
use mako_raft::types::snapshot::SnapshotMessage;

const LOG: [u8; 4_000] = [7; 4_000];

#[test]
fn a_full_follower_ends_its_credit_at_once_and_keeps_the_appends_in_flight() {
    const LIMIT: usize = 100_000;
    let mut cluster = Cluster::formed();
    let mut in_flight = Vec::new();
    for _ in 0..60 {
        cluster.submit(0, P0, &[&LOG]);
        while let Some((from, to, message)) = cluster.next_message() {
            match to {
                2 => in_flight.push(message),
                _ => cluster.host(to).replica.receive(ProcessId(from), message),
            }
        }
    }
    // Its callbacks take nothing, and far more is in flight than it would now grant.
    let follower = cluster.host(2);
    follower.replica.set_log_memory_bytes(LIMIT);
    let mut credits = Vec::new();
    for message in in_flight {
        follower.replica.receive(ProcessId(0), message);
        for (_, message) in follower.turn() {
            if let PeerMessage::Report(report) = message {
                let percent = follower.replica.status().log_bytes * 100 / LIMIT;
                credits.push((report.credit.unwrap().bytes, percent));
            }
        }
    }
    assert_matches!(credits[..], [(0, 100..105)], "{credits:?}");
    let percent = follower.replica.status().log_bytes * 100 / LIMIT;
    assert!((150..155).contains(&percent), "{percent} % of the limit");
    cluster.run_ms(2_000);
    assert_eq!(cluster.hosts[&2].count(), 60);
}

#[test]
fn the_answers_to_a_fetch_start_at_the_smallest_window_and_grow_with_the_rate() {
    let limits = Limits { window_min_bytes: 20_000, message_bytes: 1, ..Limits::default() };
    let mut cluster = Cluster::formed_within(limits);
    (0..130).for_each(|_| cluster.submit(0, P0, &[&LOG]));
    cluster.run_ms(100);
    let source = &mut cluster.host(1).replica;
    source.set_link(ProcessId(2), LinkStatus { min_round_trip_us: 50_000, ..Default::default() });
    let (lineage, mut after) = (source.status().lineage.unwrap().1, source.status().last.0 - 130);
    let answers = [(); 5].map(|()| {
        cluster.run_ms(50);
        let (source, start) = (cluster.host(1), after);
        let request = SnapshotMessage::FetchEntries(LogIndex(after));
        source.replica.receive(ProcessId(2), PeerMessage::Snapshot(lineage, request.into()));
        loop {
            assert!(source.replica.has_work());
            let messages = source.turn();
            assert!(messages.len() <= 2, "one turn reads only a few batches");
            for (_, message) in messages {
                let PeerMessage::Entries(_, batch) = message else { panic!("{message:?}") };
                let [entry] = &batch[..] else { return after - start };
                after += 1;
                assert_eq!(entry.index, after);
            }
        }
    });
    assert!(answers[0] == 5 && answers[1] > 5 && answers.contains(&64), "{answers:?}");
    assert_eq!(answers.iter().sum::<u64>(), 130);
}
