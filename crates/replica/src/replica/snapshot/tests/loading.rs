use std::assert_matches;

use crate::ids::{LogIndex, PartitionId};

use crate::replica::snapshot::loader::Loader;
use crate::replica::snapshot::recovery::Recovery;
use crate::replica::snapshot::sources::Sources;
use crate::replica::timing::backoff::Cost;
use crate::types::snapshot::{Advert, DatabaseState, SaveAbility};

use super::transfer::snapshot;
use super::{at, drain, Action, Actions, View, FIRST, SECOND};

#[test]
fn a_reload_gives_up_the_database_only_after_the_log_callbacks_have_returned() {
    for workers_are_idle in [true, false] {
        let (mut loader, mut out) = (Loader::default(), Actions::default());
        loader.start(&snapshot(1), &[PartitionId(0)], &at(0), &mut out);
        loader.poll(&at(1), &mut out);
        assert_matches!(drain(&mut out)[..], [Action::BeginBacklog]);

        loader.poll(&View { workers_are_idle, ..at(5_000) }, &mut out);
        let is_dropped = matches!(out.pop(), Some(Action::DropDatabase));
        assert_eq!((is_dropped, loader.is_active()), (workers_are_idle, workers_are_idle));
    }
}

#[test]
fn a_partition_without_callbacks_is_a_rejection() {
    let (mut loader, mut out) = (Loader::default(), Actions::default());
    loader.start(&snapshot(1), &[PartitionId(1)], &at(0), &mut out);
    assert_eq!(loader.was_rejected(), Some(true));
    assert_eq!(loader.rejection(), Some("the host has no snapshot callbacks for partition 0"));
}

#[test]
fn a_snapshot_far_before_the_local_log_is_used_only_if_no_replica_can_save() {
    let view =
        View { entries_after: LogIndex(10_000), entry_bytes: 1_000_000, has_gap: true, ..at(0) };
    let oldest = [SaveAbility::Unable, SaveAbility::Now].map(|ability| {
        let mut sources = Sources::default();
        let advert = Advert { ability, entries_after: LogIndex(7), ..Advert::default() };
        sources.record(FIRST, advert, &view);
        Recovery::default().oldest_usable(LogIndex(1), &sources, &view).0
    });
    assert_eq!(oldest, [7, 9_680]);
}

#[test]
fn a_replica_without_entries_does_not_take_them_for_free() {
    let view = View { entries_after: LogIndex(10_000_000), entry_bytes: 0, has_gap: true, ..at(0) };
    let mut sources = Sources::default();
    let advert =
        Advert { ability: SaveAbility::Now, entries_after: LogIndex(7), ..Advert::default() };
    sources.record(FIRST, advert, &view);
    assert!(Recovery::default().oldest_usable(LogIndex(1), &sources, &view).0 > 8_000_000);
}

#[test]
fn the_entries_of_a_stalled_peer_are_relied_on_only_if_there_is_no_alternative() {
    let view = View { entries_after: LogIndex(250), has_gap: true, ..at(0) };
    let oldest = |ability, stalled| {
        let mut sources = Sources::default();
        let advert = |ability, after| Advert {
            ability,
            entries_after: LogIndex(after),
            ..Advert::default()
        };
        sources.record(FIRST, advert(SaveAbility::Now, 7), &view);
        sources.record(SECOND, advert(ability, 240), &view);
        sources.set_stalled(stalled);
        Recovery::default().oldest_usable(LogIndex(1), &sources, &view).0
    };
    assert_eq!(oldest(SaveAbility::Now, vec![]), 7);
    assert_eq!(oldest(SaveAbility::Now, vec![FIRST]), 240);
    assert_eq!(oldest(SaveAbility::Unable, vec![FIRST]), 7);
}

#[test]
fn the_last_database_is_not_given_up_for_a_peers_log_that_may_end_early() {
    for database in [DatabaseState::Clean, DatabaseState::Diverged, DatabaseState::Loading] {
        let oldest = [false, true].map(|is_only_candidate| {
            let view = View { entries_after: LogIndex(100), is_only_candidate, ..at(0) };
            let mut sources = Sources::default();
            sources.record(FIRST, Advert { database, ..Advert::default() }, &view);
            Recovery::default().oldest_usable(LogIndex(1), &sources, &view).0
        });
        assert_eq!(oldest, [1, 100], "{database:?}");
    }
}

#[test]
fn no_database_is_given_up_for_a_peers_entries_while_a_new_snapshot_can_be_saved() {
    let oldest = [SaveAbility::Unable, SaveAbility::Now].map(|ability| {
        let (view, mut sources) =
            (View { entries_after: LogIndex(100), ..at(0) }, Sources::default());
        sources.record(FIRST, Advert { ability, ..Advert::default() }, &view);
        Recovery::default().oldest_usable(LogIndex(1), &sources, &view).0
    });
    assert_eq!(oldest, [1, 100]);
}

#[test]
fn the_delay_after_an_overflow_ends_once_no_entry_has_arrived_for_ten_seconds() {
    let (mut loader, mut out) = (Loader::default(), Actions::default());
    loader.fail("no space", Cost::Overflow(160_000, at(0).applied), &at(0), &mut out);
    let steps = [(9_000, 100), (18_000, 101), (27_999, 101), (28_000, 101), (28_001, 102)];
    let is_ready = steps.map(|(ms, applied)| {
        let view = View { applied: LogIndex(applied), ..at(ms) };
        loader.poll(&view, &mut out);
        loader.is_ready(&view)
    });
    assert_eq!(is_ready, [false, false, false, true, true]);
}
