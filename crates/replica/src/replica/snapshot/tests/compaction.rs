use crate::ids::{LogIndex, PartitionId, Slot, Term};
use crate::replica::snapshot::compaction::Compaction;
use crate::replica::snapshot::host_files::HostFiles;

use super::log_start;

fn with_checkpoints(indexes: &[u64]) -> Compaction {
    Compaction::new(indexes.iter().copied().map(LogIndex).collect())
}

#[test]
fn a_snapshot_is_needed_only_if_it_enables_a_restart_or_a_compaction() {
    let need = |checkpoints: &[u64], stored: Option<u64>, log_start| {
        let need = with_checkpoints(checkpoints).need(stored.map(LogIndex), LogIndex(log_start));
        need.map(|index| index.0)
    };
    assert_eq!(need(&[], None, 0), None);
    assert_eq!(need(&[], Some(5), 7), Some(7));
    assert_eq!(need(&[10], None, 0), Some(1));
    assert_eq!(need(&[10, 20], Some(12), 10), None);
    assert_eq!(need(&[10, 20, 30], Some(12), 10), Some(20));
}

#[test]
fn the_newest_checkpoint_is_the_target_only_on_a_full_disk() {
    let mut compaction = with_checkpoints(&[10, 20, 30]);
    assert_eq!(compaction.target(LogIndex(0), |_| true), Some(LogIndex(20)));
    assert_eq!(compaction.target(LogIndex(0), |index| index.0 < 20), Some(LogIndex(10)));
    assert_eq!(compaction.target(LogIndex(20), |_| true), None);
    compaction.set_uses_newest(true);
    assert_eq!(compaction.need(Some(LogIndex(25)), LogIndex(20)), Some(LogIndex(30)));
    assert_eq!(compaction.target(LogIndex(20), |_| true), Some(LogIndex(30)));
}

#[test]
fn claimed_slots_are_judged_at_the_end_of_the_shards_log() {
    for (slots_in_shard, is_valid) in [(50, true), (49, false)] {
        let mut files = HostFiles::new(vec![(PartitionId(1), Slot(50))]);
        files.set_shard_log_end((Term(1), LogIndex(90)));
        assert!(files.check_claim((Term(1), LogIndex(89)), || log_start(89, 1).streams).is_ok());
        let streams = || log_start(90, slots_in_shard).streams;
        assert_eq!(files.check_claim((Term(1), LogIndex(90)), streams).is_ok(), is_valid);
        assert_eq!(files.exist(), is_valid);
    }
}

#[test]
fn a_checkpoint_is_no_longer_covered_after_a_load_has_taken_the_files_back() {
    let mut files = HostFiles::new(vec![(PartitionId(1), Slot(50))]);
    files.add_checkpoint(log_start(10, 20));
    files.add_checkpoint(log_start(30, 40));
    assert_eq!(files.covered(&[PartitionId(1)]), LogIndex(30));
    files.set_persisted(PartitionId(1), Slot(25));
    assert_eq!(files.covered(&[PartitionId(1)]), LogIndex(10));
}

#[test]
fn a_claim_is_not_durable_until_the_host_has_reported_it() {
    let (own, snapshot) = ([PartitionId(1)], log_start(30, 40).streams);
    let mut files = HostFiles::new(vec![(PartitionId(1), Slot(50))]);
    files.replaced(&snapshot);
    assert!(!files.are_durable_through(&snapshot, &own));
    for (slot, is_durable) in [(50, true), (39, false)] {
        files.set_persisted(PartitionId(1), Slot(slot));
        assert_eq!(files.are_durable_through(&snapshot, &own), is_durable);
    }
}

#[test]
fn a_load_takes_the_reported_slots_back_to_its_snapshot() {
    let mut files = HostFiles::new(vec![(PartitionId(1), Slot(50))]);
    files.add_checkpoint(log_start(10, 20));
    files.add_checkpoint(log_start(30, 40));
    files.replaced(&log_start(10, 20).streams);
    assert_eq!(files.covered(&[PartitionId(1)]), LogIndex(10));
}

#[test]
fn a_report_is_overdue_once_a_whole_distance_has_been_delivered_beyond_it() {
    let (own, mut files) = ([PartitionId(1)], HostFiles::new(vec![(PartitionId(1), Slot(5))]));
    files.add_checkpoint(log_start(10, 20));
    files.add_checkpoint(log_start(30, 40));
    assert_eq!(files.overdue(LogIndex(29), &own), None);
    assert_eq!(files.overdue(LogIndex(30), &own), Some((PartitionId(1), Slot(5))));
    files.set_persisted(PartitionId(1), Slot(20));
    assert_eq!(files.overdue(LogIndex(30), &own), None);
}
