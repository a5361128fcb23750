use crate::ids::{LogIndex, PartitionId, ProcessId};
use crate::replica::config::Timing;
use crate::replica::snapshot::saver::{Basis, Saver};
use crate::replica::snapshot::scheduler::{Scheduler, Shard};
use crate::replica::snapshot::sources::Sources;
use crate::replica::timing::backoff::Cost;
use crate::types::snapshot::SaveAbility::{self, *};
use crate::types::snapshot::{
    Advert, Draft, Job, Need, SaveMode, SaveProgress, SnapshotId, SnapshotTask, StoreTask,
};

use super::{at, drain, log_start, Action, Actions, View, FIRST, LEADER, SECOND};

fn able(ability: SaveAbility) -> Advert {
    Advert { ability, ..Advert::default() }
}

fn saving(bytes: u64) -> Advert {
    Advert { saving: Some(SaveProgress { index: Some(LogIndex(90)), bytes }), ..able(Later) }
}

/// Polls a new scheduler with an urgent need, at each of these times and with these adverts.
fn choices<const N: usize>(steps: [(u64, [Advert; 3]); N]) -> [Option<ProcessId>; N] {
    choices_in(&Shard::default(), false, steps)
}

fn choices_in<const N: usize>(
    shard: &Shard,
    is_nearly_full: bool,
    steps: [(u64, [Advert; 3]); N],
) -> [Option<ProcessId>; N] {
    let mut scheduler = Scheduler::new(&Timing::default(), false);
    steps.map(|(ms, adverts)| {
        let adverts: Vec<_> = [LEADER, FIRST, SECOND].into_iter().zip(adverts).collect();
        let need = Need { index: LogIndex(50), is_urgent: true };
        let (shard, view) =
            (Shard { adverts: &adverts, ..*shard }, View { is_nearly_full, ..at(ms) });
        scheduler.poll([need].into_iter(), &shard, &view).map(|(process, _)| process)
    })
}

fn running_save(basis: Basis, out: &mut Actions) -> Saver {
    let mut saver = Saver::new(0);
    let (start, partitions) = (log_start(100, 5), vec![PartitionId(0)]);
    let draft = Draft { lineage: 1, start, partitions, expected_bytes: 0, expected_id: None };
    saver.request(LogIndex(100), basis, &at(0));
    saver.start(draft, SaveMode::Blocking, &at(0), out);
    saver
}

fn tasks(out: &mut Actions) -> Vec<SnapshotTask> {
    let task = |action| if let Action::Task(task) = action { Some(task) } else { None };
    drain(out).into_iter().filter_map(task).collect()
}

#[test]
fn followers_save_one_at_a_time_and_take_turns() {
    let (idle, busy) = ([able(Now); 3], [able(Now), saving(0), able(Now)]);
    let chosen = choices([(0, idle), (10, idle), (1_000, busy), (2_000, idle), (3_000, idle)]);
    assert_eq!(chosen, [Some(FIRST), None, None, Some(SECOND), Some(FIRST)]);
}

#[test]
fn a_request_for_the_last_resort_is_repeated_without_another_wait() {
    let shard = [able(Unable), able(Unable), able(LastResort)];
    let chosen = choices([0, 5_000, 5_100, 5_200].map(|ms| (ms, shard)));
    assert_eq!(chosen, [None, Some(SECOND), None, Some(SECOND)]);
}

#[test]
fn the_retries_of_a_failing_replica_do_not_postpone_the_last_resort() {
    let shard = |it| [able(Unable), Advert { has_failed_save: true, ..it }, able(LastResort)];
    let (waits, retries) = (shard(able(Unable)), shard(saving(0)));
    let chosen = choices([(0, waits), (4_000, retries), (4_100, waits), (5_000, waits)]);
    assert_eq!(chosen, [None, None, None, Some(SECOND)]);
}

#[test]
fn only_a_save_without_progress_gets_a_substitute() {
    let shard = |bytes| [able(Unable), saving(bytes), able(Now)];
    let chosen =
        choices([(0, shard(0)), (30_000, shard(1)), (54_000, shard(1)), (55_000, shard(1))]);
    assert_eq!(chosen, [None, None, None, Some(SECOND)]);
}

#[test]
fn a_leader_does_not_stop_serving_for_a_followers_slow_save() {
    let first_choice_ms = |leader, shard: Shard, is_nearly_full| {
        let times = [0, 25_000, 250_000, 251_000, 600_000, 601_000];
        let steps = times.map(|ms| (ms, [able(leader), saving(0), able(Unable)]));
        let chosen = choices_in(&shard, is_nearly_full, steps);
        times[chosen.iter().position(|&it| it == Some(LEADER)).unwrap()]
    };
    let blocking = || Shard { saves_block: true, ..Shard::default() };
    assert_eq!(first_choice_ms(Now, blocking(), false), 600_000);
    assert_eq!(first_choice_ms(WithPause, Shard::default(), false), 601_000);
    assert_eq!(first_choice_ms(Now, Shard::default(), false), 25_000);
    assert_eq!(first_choice_ms(Now, blocking(), true), 25_000);
    assert_eq!(first_choice_ms(WithPause, blocking(), true), 251_000);
    assert_eq!(first_choice_ms(Now, Shard { is_requested: true, ..blocking() }, false), 25_000);
}

#[test]
fn the_leader_is_paused_only_if_no_follower_will_be_able_to_save() {
    let shard = |follower| [able(WithPause), able(follower), able(LastResort)];
    let chosen = choices([
        (0, shard(Later)),
        (60_000, shard(Later)),
        (61_000, shard(Unable)),
        (62_000, shard(Unable)),
    ]);
    assert_eq!(chosen, [None, None, None, Some(LEADER)]);
}

#[test]
fn a_stalled_follower_delays_the_fallback_only_if_its_save_has_started() {
    let chosen = |follower: Advert, stalled: ProcessId| {
        let mut sources = Sources::default();
        sources.record(FIRST, follower, &at(0));
        sources.set_stalled(vec![stalled]);
        let shard =
            [able(WithPause), sources.for_scheduling(&[], &at(0)).next().unwrap().1, able(Unable)];
        choices([(0, shard), (2_000, shard)])[1]
    };
    let pending = Advert { saving: Some(SaveProgress { index: None, bytes: 0 }), ..able(Later) };
    let followers = [able(Now), pending, saving(0), able(Later)];
    assert_eq!(
        followers.map(|it| chosen(it, FIRST)),
        [Some(LEADER), Some(LEADER), None, Some(LEADER)]
    );
    assert_eq!(followers.map(|it| chosen(it, SECOND)), [Some(FIRST), None, None, None]);
}

#[test]
fn a_snapshot_that_cannot_be_fetched_does_not_prevent_the_fallback() {
    let snapshot = Some(SnapshotId { index: LogIndex(90), ..SnapshotId::default() });
    let chosen = [None, Some(FIRST)].map(|silent| {
        let mut sources = Sources::default();
        sources.record(FIRST, Advert { snapshot, ..able(Now) }, &at(0));
        let follower = sources.for_scheduling(Option::as_slice(&silent), &at(0)).next().unwrap().1;
        let shard = [able(WithPause), follower, able(Unable)];
        choices([(0, shard), (2_000, shard)])[1]
    });
    assert_eq!(chosen, [None, Some(LEADER)]);
}

#[test]
fn an_invalidated_save_is_not_committed_and_holds_delivery_until_it_returns() {
    for is_valid in [true, false] {
        let mut out = Actions::default();
        let mut saver = running_save(Basis::Clean, &mut out);
        if !is_valid {
            saver.fail("a submission", &at(1), &mut out);
        }
        assert!(saver.is_in_callbacks());
        saver.returned(Job(1), &at(0), &mut out);
        assert!(!saver.is_in_callbacks());
        let commit = SnapshotTask::Store(StoreTask::Commit(Job(1)));
        assert_eq!(tasks(&mut out).contains(&commit), is_valid);
    }
}

#[test]
fn a_stalled_save_ends_once_a_peer_has_a_snapshot_that_is_as_new() {
    let mut out = Actions::default();
    let mut saver = running_save(Basis::Clean, &mut out);
    saver.returned(Job(1), &at(0), &mut out);
    saver.poll(Some(LogIndex(100)), &at(24_000), &mut out);
    saver.poll(Some(LogIndex(99)), &at(60_000), &mut out);
    assert!(!saver.is_idle());
    saver.poll(Some(LogIndex(100)), &at(60_000), &mut out);
    assert!(saver.is_idle());
}

#[test]
fn only_a_save_that_has_occupied_the_host_delays_its_retry() {
    let mut out = Actions::default();
    let pending = |basis| {
        let mut saver = Saver::new(0);
        saver.request(LogIndex(200), basis, &at(0));
        saver
    };
    let cases = [
        (pending(Basis::Clean), 6_000),
        (pending(Basis::Paused), 55_000),
        (running_save(Basis::Clean, &mut out), 55_000),
    ];
    for (mut saver, due_ms) in cases {
        saver.fail("a reason", &at(5_000), &mut out);
        assert!(!saver.is_retry_due(at(due_ms - 1).now));
        assert!(saver.is_retry_due(at(due_ms).now), "{due_ms}");
    }
}

#[test]
fn a_pending_save_waits_for_a_longer_pause_only_if_it_needs_one() {
    for (basis, due_ms) in [(Basis::Clean, 5_000), (Basis::Paused, 9_100)] {
        let (mut saver, mut out) = (Saver::new(100), Actions::default());
        saver.request(LogIndex(200), basis, &at(0));
        saver.pause_restarted(at(4_000).now);
        saver.poll(None, &at(due_ms - 1), &mut out);
        assert!(!saver.is_idle());
        saver.poll(None, &at(due_ms), &mut out);
        assert!(saver.is_idle());
    }
}

#[test]
fn a_pause_does_not_delay_the_next_save_if_the_shard_could_not_commit() {
    let is_ready = [false, true].map(|has_undecided_logs| {
        let (mut saver, mut out) = (Saver::new(0), Actions::default());
        saver.request(at(0).applied, Basis::Paused, &at(0));
        saver.poll(None, &View { has_undecided_logs, ..at(5_000) }, &mut out);
        assert!(saver.is_idle());
        saver.backoff().is_ready(at(6_000).now)
    });
    assert_eq!(is_ready, [false, true]);
}

#[test]
fn a_silent_save_is_stalled_only_once_its_callbacks_have_returned() {
    let mut out = Actions::default();
    let mut saver = running_save(Basis::Clean, &mut out);
    assert!(!saver.is_stalled(at(60_000).now));
    saver.returned(Job(1), &at(0), &mut out);
    assert!(!saver.is_stalled(at(24_000).now));
    assert!(saver.is_stalled(at(25_000).now));
}

#[test]
fn the_host_stays_paused_until_the_callbacks_of_a_failed_save_have_returned() {
    let mut out = Actions::default();
    let mut saver = running_save(Basis::Paused, &mut out);
    saver.fail("the disk is full", &at(1), &mut out);
    assert!(saver.wants_pause());
    saver.returned(Job(1), &at(0), &mut out);
    assert!(!saver.wants_pause());
}

#[test]
fn a_save_for_compaction_waits_as_long_as_a_replay_makes_progress() {
    let mut scheduler = Scheduler::new(&Timing::default(), false);
    let chosen = [(0, 1), (500_000, 2), (525_000, 2)].map(|(ms, index)| {
        let replaying = Advert { backlog_after: Some(LogIndex(index)), ..able(Later) };
        let adverts = [(FIRST, replaying), (SECOND, able(Now))];
        let need = Need { index: LogIndex(50), is_urgent: false };
        let shard = Shard { adverts: &adverts, ..Shard::default() };
        scheduler.poll([need].into_iter(), &shard, &at(ms))
    });
    assert_eq!(chosen, [None, None, Some((SECOND, Now))]);
}

#[test]
fn an_idle_shard_retries_a_save_early_after_an_overflow_but_not_after_a_long_pause() {
    let is_ready = [Cost::Overflow(60_000, at(0).applied), Cost::Pause(60_000)].map(|cost| {
        let (mut out, later) = (Actions::default(), at(10_000));
        let mut saver = running_save(Basis::Paused, &mut out);
        saver.fail_with_cost("no space", cost, &at(0), &mut out);
        saver.poll(None, &later, &mut out);
        saver.backoff().is_ready(later.now)
    });
    assert_eq!(is_ready, [true, false]);
}
