//! Saves in the background, and snapshots that depend on later entries.

use std::assert_matches;

use crate::ids::{LogIndex, PartitionId};
use crate::replica::lineage::Lineage;
use crate::replica::log_start::LogStart;
use crate::replica::message::StateMessage;
use crate::replica::output::KeptState;
use crate::replica::snapshot::catalog::{Catalog, Stored};
use crate::replica::snapshot::loader::Loader;
use crate::replica::snapshot::saver::{Basis, Saver};
use crate::replica::snapshot::transfer::receiver::Receiver;
use crate::types::samples::sample;
use crate::types::snapshot::StoreTask::{self, Commit, CompleteAt};
use crate::types::snapshot::{Draft, Job, SaveMode, SnapshotTask};

use super::transfer::snapshot;
use super::{at, drain, log_start, Action, Actions, View, FIRST};

const JOB: Job = Job(1);
const PART: PartitionId = PartitionId(0);

/// A save at entry 100 whose callbacks have returned.
fn in_background(mode: SaveMode, basis: Basis) -> (Saver, Actions) {
    let (mut saver, mut out) = (Saver::new(0), Actions::default());
    let (start, partitions) = (log_start(100, 5), vec![PART]);
    let draft = Draft { lineage: 1, start, partitions, expected_bytes: 0, expected_id: None };
    saver.request(LogIndex(100), basis, &at(0));
    saver.start(draft, mode, &at(0), &mut out);
    saver.returned(JOB, &at(0), &mut out);
    (saver, out)
}

fn view(applied: u64, synced_commit: u64) -> View {
    let (applied, synced_commit) = (LogIndex(applied), LogIndex(synced_commit));
    View { applied, synced_commit, workers_are_idle: true, ..at(0) }
}

fn store_tasks(out: &mut Actions) -> Vec<StoreTask> {
    let task = |action| match action {
        Action::Task(SnapshotTask::Store(task)) => Some(task),
        _ => None,
    };
    drain(out).into_iter().filter_map(task).collect()
}

/// An empty snapshot at entry 90 that needs the entries through 120.
fn dependent() -> Stored {
    let mut stored = snapshot(0);
    stored.manifest.start.complete_at = LogIndex(120);
    Stored { id: stored.manifest.id(), ..stored }
}

#[test]
fn a_scan_is_stored_once_the_entries_delivered_during_it_are_durably_committed() {
    let (mut saver, mut out) = in_background(SaveMode::LiveScan, Basis::Clean);
    assert!(saver.reads_database() && !saver.is_in_callbacks());
    saver.finished(JOB, &View { cursor: Some(LogIndex(120)), ..view(130, 0) }, &mut out);
    assert_eq!(store_tasks(&mut out), [CompleteAt(JOB, LogIndex(120))]);
    saver.poll(None, &view(140, 119), &mut out);
    assert_matches!(drain(&mut out)[..], [Action::SyncCommit(LogIndex(120))]);
    for expected in [&[Commit(JOB)][..], &[]] {
        saver.poll(None, &view(140, 120), &mut out);
        assert_eq!(store_tasks(&mut out), expected);
    }
}

#[test]
fn a_captured_point_and_a_scan_that_holds_delivery_depend_on_nothing() {
    for (mode, basis) in
        [(SaveMode::Captured, Basis::Paused), (SaveMode::LiveScan, Basis::Adoption)]
    {
        let (mut saver, mut out) = in_background(mode, basis);
        assert_eq!(saver.is_in_callbacks(), mode == SaveMode::LiveScan);
        assert!(!saver.wants_pause());
        saver.finished(JOB, &view(130, 0), &mut out);
        assert_eq!((store_tasks(&mut out), saver.is_in_callbacks()), (vec![Commit(JOB)], false));
    }
}

#[test]
fn a_cancelled_scan_keeps_the_host_paused_until_it_has_ended() {
    let (mut saver, mut out) = in_background(SaveMode::LiveScan, Basis::Paused);
    saver.cancel_scan("elected", &mut out);
    assert!(saver.wants_pause() && !saver.is_idle());
    saver.finished(JOB, &view(130, 130), &mut out);
    assert!(!saver.wants_pause() && saver.is_idle());
    assert_eq!(store_tasks(&mut out), [StoreTask::End(JOB, "elected".into())]);
}

#[test]
fn a_fetched_snapshot_replaces_the_stored_one_only_together_with_its_entries() {
    let (mut receiver, mut out, stored) = (Receiver::default(), Actions::default(), dependent());
    receiver.fetch(FIRST, stored.id, &at(0), &mut out);
    receiver.manifest((FIRST, 1), stored.manifest, &at(0), &mut out);
    drain(&mut out);
    receiver.step((FIRST, 1), StateMessage::Ends(PART, 0), &view(119, 119), &mut out);
    receiver.poll(&view(120, 119), &mut out);
    assert_eq!(store_tasks(&mut out), []);
    receiver.poll(&view(120, 120), &mut out);
    assert_eq!(store_tasks(&mut out), [Commit(Job(2))]);
}

#[test]
fn a_load_is_complete_only_when_the_host_has_applied_the_end_of_the_scan() {
    let (mut loader, mut out) = (Loader::default(), Actions::default());
    loader.start(&dependent(), &[PART], &at(0), &mut out);
    loader.poll(&view(100, 0), &mut out);
    loader.returned(JOB, &at(0), &mut out);
    assert!(loader.poll(&view(100, 0), &mut out).is_some());
    let is_loading = [(119, 119), (130, 119), (130, 120)].map(|(applied, processed)| {
        loader.poll(&View { processed: LogIndex(processed), ..view(applied, 0) }, &mut out);
        loader.is_active()
    });
    assert_eq!(is_loading, [true, true, false]);
}

#[test]
fn a_snapshot_allows_compaction_only_together_with_its_entries() {
    let mut catalog = Catalog::default();
    catalog.replace(dependent().manifest, FIRST, &at(0));
    let covered = [119, 120].map(|applied| catalog.completed_index(&view(applied, 0)));
    assert_eq!(covered, [None, Some(LogIndex(90))]);
}

#[test]
fn a_forced_lineage_inherits_a_snapshot_only_together_with_its_entries() {
    let (index, complete_at) = (LogIndex(90), LogIndex(120));
    let start = LogStart { complete_at, ..sample(90, 1) }.encode();
    let state = KeptState { lineage: 1, index, bytes: 0, partitions: vec![PART], start };
    let is_used = [119, 120].map(|inherited| {
        let lineage =
            Lineage { generation: 2, id: 2, ancestors: vec![1], inherited, members: vec![] };
        let mut catalog = Catalog::default();
        catalog.found(&state, &lineage);
        catalog.is_verifying()
    });
    assert_eq!(is_used, [false, true]);
}
