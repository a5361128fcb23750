use std::collections::BTreeMap;

use raft::eraftpb::Entry;

use crate::ids::{LogIndex, PartitionId, Time};
use crate::replica::message::{PeerMessage, StateMessage};
use crate::replica::snapshot::catalog::Stored;
use crate::replica::snapshot::sources::Sources;
use crate::replica::snapshot::transfer::entry_fetcher::EntryFetcher;
use crate::replica::snapshot::transfer::receiver::Receiver;
use crate::replica::snapshot::transfer::sender::{Sender, FIRST_WINDOW_BYTES};
use crate::types::snapshot::StoreTask::{self, Commit};
use crate::types::snapshot::{Advert, Manifest, Part, SnapshotMessage, SnapshotTask};

use super::{at, drain, log_start, Action, Actions, View, FIRST, LEADER, SECOND};

const PART: PartitionId = PartitionId(0);

pub fn snapshot(length: u64) -> Stored {
    let parts = vec![Part { partition: PART, length, checksum: 7 }];
    let manifest = Manifest { lineage: 1, start: log_start(90, 5), parts };
    Stored { id: manifest.id(), manifest, source: LEADER, since: Time(0) }
}

/// The number and the offsets of the last fetch request.
fn request(out: &mut Actions) -> (u64, Vec<(PartitionId, u64)>) {
    let Some(Action::Send(_, PeerMessage::Snapshot(_, message))) = drain(out).pop() else {
        panic!("no request was sent");
    };
    let SnapshotMessage::Fetch(number, _, offsets) = *message else { panic!("{message:?}") };
    (number, offsets)
}

#[test]
fn another_source_resumes_after_the_last_piece_that_arrived_in_order() {
    let (mut receiver, mut out, view) = (Receiver::default(), Actions::default(), at(0));
    let Stored { id, manifest, .. } = snapshot(30);
    receiver.fetch(FIRST, id, &view, &mut out);
    let transfer = (FIRST, request(&mut out).0);
    receiver.manifest(transfer, manifest, &view, &mut out);
    for offset in [0, 20] {
        let piece = StateMessage::Piece(PART, offset, vec![1; 10].into());
        receiver.step(transfer, piece, &view, &mut out);
    }
    assert!(!receiver.is_active());

    receiver.fetch(SECOND, id, &view, &mut out);
    assert_eq!(request(&mut out).1, [(PART, 10)]);
    receiver.fetch(SECOND, snapshot(31).id, &view, &mut out);
    assert_eq!(request(&mut out).1, []);
}

#[test]
fn a_fetched_snapshot_is_committed_only_once_the_store_has_written_it() {
    let (mut receiver, mut out, view) = (Receiver::default(), Actions::default(), at(0));
    let Stored { id, manifest, .. } = snapshot(10);
    receiver.fetch(FIRST, id, &view, &mut out);
    let transfer = (FIRST, request(&mut out).0);
    receiver.manifest(transfer, manifest, &view, &mut out);
    for step in [StateMessage::Piece(PART, 0, vec![1; 10].into()), StateMessage::Ends(PART, 10)] {
        receiver.step(transfer, step, &view, &mut out);
    }
    let is_commit = |it: &Action| matches!(it, Action::Task(SnapshotTask::Store(Commit(_))));
    assert!(!drain(&mut out).iter().any(is_commit));
    receiver.written(PART, 10, &view, &mut out);
    receiver.poll(&view, &mut out);
    assert!(drain(&mut out).iter().any(is_commit));
}

#[test]
fn a_snapshot_is_withheld_if_its_stalled_link_keeps_being_closed() {
    let (mut receiver, mut out) = (Receiver::default(), Actions::default());
    let mut attempt = |number: u64, idle_ms| {
        let mut id = snapshot(30).id;
        id.index = LogIndex(number);
        receiver.fetch(FIRST, id, &at(number * 10_000), &mut out);
        receiver.interrupt("the connection was lost", &at(number * 10_000 + idle_ms), &mut out);
        receiver.withheld().map(|index| index.0)
    };
    assert_eq!([1, 2].map(|number| attempt(number, 10)), [None, None]);
    let withheld = [3, 4, 5, 6].map(|number| attempt(number, 3_000));
    assert_eq!(withheld, [None, Some(4), Some(4), Some(6)]);
}

#[test]
fn a_manifest_travels_in_the_lane_of_its_pieces() {
    let manifest = SnapshotMessage::Manifest(1, snapshot(30).manifest);
    let lane = PeerMessage::Snapshot(1, Box::new(manifest)).lane();
    for step in [StateMessage::Piece(PART, 0, vec![1; 30].into()), StateMessage::Ends(PART, 30)] {
        assert_eq!(PeerMessage::State(1, step).lane(), lane);
    }
}

#[test]
fn short_outages_do_not_cost_a_snapshot_that_was_arriving() {
    let (mut receiver, mut out) = (Receiver::default(), Actions::default());
    receiver.written(PartitionId(0), 10, &at(0), &mut out);
    let given_up = (1..20).find(|attempt| {
        receiver.fetch(FIRST, snapshot(30).id, &at(attempt * 3_000), &mut out);
        receiver.interrupt("the connection was lost", &at(attempt * 3_000 + 3_000), &mut out);
        receiver.withheld().is_some()
    });
    assert_eq!(given_up, Some(6), "the first outage that ends 20 s after the last progress");
}

#[test]
fn a_pin_expires_although_its_peer_keeps_reconnecting() {
    let mut sources = Sources::default();
    let mut is_pinned = |seconds: u64| {
        let view = at(seconds * 1_000);
        sources.forget(FIRST);
        assert_eq!(sources.lowest_pin(&view), None);
        sources.record(FIRST, Advert { pin: Some(LogIndex(11)), ..Advert::default() }, &view);
        sources.lowest_pin(&view).is_some()
    };
    assert_eq!((0..900).step_by(3).find(|&seconds| !is_pinned(seconds)), Some(600));
    assert!(is_pinned(1_000), "after a long absence");
}

#[test]
fn the_sender_starts_at_the_offset_and_obeys_the_window_and_the_rate() {
    for (bytes_per_s, allowed) in [(1 << 40, FIRST_WINDOW_BYTES), (10_000, 1_000)] {
        let (mut sender, mut out) = (Sender::new(bytes_per_s), Actions::default());
        let offsets = BTreeMap::from([(PART, 77)]);
        sender.start((FIRST, 1), &snapshot(1 << 30), &offsets, &at(1_000), &mut out);
        sender.poll(&at(1_000), &mut out);
        sender.acknowledged(FIRST, PART, u64::MAX, &at(1_000));
        sender.poll(&at(1_000), &mut out);
        let mut next = 77;
        for action in drain(&mut out) {
            if let Action::Task(SnapshotTask::Store(StoreTask::Read { offset, length, .. })) =
                action
            {
                assert_eq!(offset, next);
                next += length as u64;
            }
        }
        assert_eq!(next - 77, allowed);
    }
}

#[test]
fn fetched_entries_have_no_gap_or_duplicate_and_end_at_the_local_log() {
    let view = View { entries_after: LogIndex(15), ..at(0) };
    let mut fetcher = EntryFetcher::new(LogIndex(10), &view);
    for batch in [13..15, 11..13, 11..13, 12..20] {
        let entries = batch.map(|index| Entry { index, ..Entry::default() });
        fetcher.receive(FIRST, entries.collect(), &view);
    }
    let fetched = std::iter::from_fn(|| fetcher.take()).flatten().map(|entry| entry.index);
    assert_eq!(fetched.collect::<Vec<_>>(), [11, 12, 13, 14, 15]);
}

#[test]
fn frequent_polls_at_the_rate_limit_do_not_produce_tiny_pieces() {
    let (mut sender, mut out) = (Sender::new(1_000_000), Actions::default());
    sender.start((FIRST, 1), &snapshot(1 << 30), &BTreeMap::new(), &at(0), &mut out);
    drain(&mut out);
    (1..=1_000).for_each(|ms| sender.poll(&at(ms), &mut out));
    assert_eq!(drain(&mut out).len(), 22);
}

#[test]
fn a_transfer_makes_up_for_a_slow_start_but_not_for_the_time_before_it() {
    let (mut sender, mut out) = (Sender::new(1_000_000), Actions::default());
    let mut read_at = |sender: &mut Sender, ms, window| {
        sender.set_window(FIRST, window);
        sender.poll(&at(ms), &mut out);
        let length = |action| match action {
            Action::Task(SnapshotTask::Store(StoreTask::Read { length, .. })) => length,
            _ => 0,
        };
        drain(&mut out).into_iter().map(length).sum::<usize>()
    };
    (1..=100).for_each(|step| assert_eq!(read_at(&mut sender, 100 * step, 0), 0));
    let (stored, start) = (snapshot(1 << 30), at(10_000));
    sender.start((FIRST, 1), &stored, &BTreeMap::new(), &start, &mut Actions::default());
    assert_eq!(read_at(&mut sender, 10_000, 40 << 20), 100_000);
    (1..=50).for_each(|step| assert_eq!(read_at(&mut sender, 10_000 + 100 * step, 0), 0));
    assert_eq!(read_at(&mut sender, 15_000, 40 << 20), 2_000_000);
}
