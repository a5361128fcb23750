//! The dispatcher and the history, on the log of a single voter.

use raft::eraftpb::Entry;

use super::dispatcher::{Content, Dispatcher, Release};
use super::history::History;
use super::outbox::{Decided, Fate};
use crate::ids::{LogIndex, PartitionId, Slot};
use crate::replica::logs::history::Retained;
use crate::replica::membership::fixture::{commit, World};
use crate::replica::node::Node;
use crate::replica::output::{Outputs, WorkItem};
use crate::replica::payload::ChunkWriter;

const PARTITION: PartitionId = PartitionId(0);

/// Entry 1 is empty, and each of the entries 2 to 4 has one log.
fn three_logs() -> (Dispatcher, Node, Vec<Entry>) {
    let mut world = World::new(0);
    (world.config.partitions, world.config.own_partitions) = (vec![PARTITION], vec![PARTITION]);
    let log = |_| {
        let mut writer = ChunkWriter::new(world.config.origin(), PARTITION, 64);
        writer.push(b"log");
        writer.seal().bytes
    };
    let mut node = world.lone_leader();
    node.propose((0..3).map(log)).unwrap();
    let entries = commit(&mut node);
    assert_eq!(entries.len(), 4);
    (Dispatcher::new(&world.config), node, entries)
}

fn apply(dispatcher: &mut Dispatcher, entry: &Entry) -> Option<Slot> {
    dispatcher.begin_entry(entry, false);
    match dispatcher.apply(entry, true, Release::Everything).unwrap() {
        Content::Logs(delivery) => Some(delivery.first_slot),
        _ => None,
    }
}

fn settle(dispatcher: &mut Dispatcher, committed: bool, out: &mut Outputs) -> bool {
    let fate = if committed { Fate::Committed } else { Fate::Lost };
    let outcome = Decided { partition: PARTITION, logs: 1, bytes: 0, fate };
    dispatcher.settle([outcome].into_iter(), out)
}

/// The first slot of each delivery, or `None` for a loss.
fn work(out: &Outputs) -> Vec<Option<u64>> {
    let slot = |item: &WorkItem| match item {
        WorkItem::Deliver(delivery) => Some(delivery.first_slot.0),
        _ => None,
    };
    out.deliveries.iter().map(slot).collect()
}

#[test]
fn a_backlog_is_replayed_in_order_with_the_outcomes_of_its_logs() {
    let ((mut dispatcher, node, entries), mut out) = (three_logs(), Outputs::default());
    let slots = [0, 1].map(|at| apply(&mut dispatcher, &entries[at]));
    assert_eq!(slots, [None, Some(Slot(1))]);
    dispatcher.begin_backlog();
    assert_eq!(apply(&mut dispatcher, &entries[2]), None);
    assert!(!settle(&mut dispatcher, true, &mut out) && settle(&mut dispatcher, false, &mut out));
    assert_eq!(apply(&mut dispatcher, &entries[3]), None);
    assert_eq!(work(&out), []);

    assert!(
        dispatcher.replay(&entries[3], Release::Everything, &mut out).is_err(),
        "entry 3 comes first"
    );
    let backlog = dispatcher.read_backlog(node.log(), &History::new(None), u64::MAX);
    for entry in backlog.ok().unwrap() {
        dispatcher.replay(&entry, Release::Everything, &mut out).unwrap();
    }
    assert_eq!(work(&out), [Some(2), None, Some(3)]);
    assert_eq!(dispatcher.end_replay_if_complete(), Ok(()));
    assert!(!dispatcher.backlog().is_active());
}

#[test]
fn the_workers_become_idle_after_a_replay_that_had_more_slots_than_the_log() {
    let ((mut dispatcher, _, entries), mut out) = (three_logs(), Outputs::default());
    dispatcher.begin_backlog();
    let without_log = |entry: &Entry| Entry { data: Default::default(), ..entry.clone() };
    entries.iter().for_each(|entry| _ = apply(&mut dispatcher, &without_log(entry)));
    for entry in &entries {
        dispatcher.replay(entry, Release::Everything, &mut out).unwrap();
    }
    assert!(dispatcher.end_replay_if_complete().is_err());
    assert!(!dispatcher.stop_delivering(&mut out));

    for slot in 1..=3 {
        assert!(!dispatcher.streams().is_idle());
        dispatcher.delivered(PARTITION, Slot(slot));
    }
    assert!(dispatcher.streams().is_idle(), "the next load waits for this");
}

#[test]
fn committed_logs_count_as_lost_if_the_database_is_dropped() {
    let ((mut dispatcher, _, entries), mut out) = (three_logs(), Outputs::default());
    dispatcher.begin_backlog();
    entries[..2].iter().for_each(|entry| _ = apply(&mut dispatcher, entry));
    assert!(!settle(&mut dispatcher, true, &mut out));
    assert!(dispatcher.stop_delivering(&mut out));
    assert_eq!(apply(&mut dispatcher, &entries[2]), None);
    assert!(settle(&mut dispatcher, true, &mut out));
    assert_eq!(work(&out), [None, None]);
}

#[test]
fn without_a_spill_desired_entries_are_given_up_and_required_ones_stay() {
    let ((_, mut node, _), mut history) = (three_logs(), History::new(None));
    let retained = Retained { required: Some(LogIndex(2)), desired: Some(LogIndex(1)) };
    let eviction = history.evict(&mut node, LogIndex(4), 0, retained);
    assert!(eviction.is_first && eviction.dropped_desired.is_some());
    assert!(eviction.overflowed.is_some() && history.is_blocked());
    assert_eq!(history.entries_after(node.log()), LogIndex(2));

    let read = |after| history.read_for_backup(node.log(), (LogIndex(after), LogIndex(4)));
    assert!(read(1).is_err_and(|why| why.contains("compacted")));
    assert_eq!(read(2).unwrap().len(), 2);
}

#[test]
fn an_entry_is_not_processed_before_the_logs_that_it_has_released() {
    let ((mut dispatcher, _, entries), mut out) = (three_logs(), Outputs::default());
    for entry in &entries {
        dispatcher.begin_entry(entry, false);
        dispatcher.apply(entry, true, Release::Nothing).unwrap();
    }
    dispatcher.release(Release::Everything, &mut out).unwrap();
    assert_eq!((work(&out).len(), dispatcher.processed_index()), (3, LogIndex(3)));
    dispatcher.delivered(PARTITION, Slot(3));
    assert_eq!(dispatcher.processed_index(), LogIndex(4));
}
