//! Seeds that are kept for a rare situation, and must still reach it.
//!
//! A change of the protocol gives every seed another course. The search then continues with the
//! following seeds, and prints the one that should be pinned instead.

use mako_raft::ids::{Level, Levels};
use mako_raft::replica::output::Status;
use mako_raft::types::assessment::{Shortfall, Voter};
use mako_raft::types::snapshot::{Activity, DatabaseState, OnStepDown, RequestState};

use crate::sim::life::Life;
use crate::sim::plan::{Plan, Profile, Request};
use crate::sim::trace::Detail;
use crate::sim::world::{Situation, World};

const SEEDS_MAX: u64 = 3_000;

fn reaches(profile: Profile, pinned: u64, situation: Situation) {
    let has_reached = |&seed: &u64| {
        let request = Request::new(seed, profile);
        let mut world = World::new(Plan::new(request), Detail::Nothing);
        world.awaited = Some(situation);
        if let Err(violation) = world.run() {
            panic!("{violation}\nrepeat with: {}", request.command());
        }
        world.awaited.is_none()
    };
    let found = (pinned..pinned + SEEDS_MAX).find(has_reached).expect("no seed reaches it");
    assert_eq!(found, pinned, "the pinned seed no longer reaches its situation; pin {found}");
}

fn others<'a>(world: &'a World, life: &'a Life) -> impl Iterator<Item = Status> + 'a {
    world.current_lives().filter(|it| it.id != life.id).map(|it| it.replica.status())
}

fn has_the_only_database(world: &World, life: &Life, status: &Status) -> bool {
    !status.is_witness
        && others(world, life).filter(|it| it.is_witness).count() + 1 >= world.plan.voters.into()
}

fn is_saving(status: &Status) -> bool {
    status.snapshot.progress.iter().any(|it| it.activity == Activity::Saving)
}

fn is_diverged(status: &Status) -> bool {
    status.snapshot.database == DatabaseState::Diverged
}

#[test]
fn a_leaving_member_is_elected_and_its_host_is_not_told_yet() {
    reaches(Profile::Members, 113, |_, life, status| {
        let mut voters = status.assessment.iter().flat_map(|it| &it.voters);
        !life.account.announced
            && voters.any(|it| it.process.0 == life.process && !it.is_configured)
    });
}

#[test]
fn the_leader_has_the_only_database_and_that_has_diverged() {
    reaches(Profile::Snapshots, 113, |world, life, status| {
        status.role == "leader" && is_diverged(status) && has_the_only_database(world, life, status)
    });
}

#[test]
fn a_diverged_leader_serves_because_the_clean_follower_reaches_no_majority() {
    reaches(Profile::Replaced, 1_168, |world, life, status| {
        let is_cut_off = |other: &Life| {
            let blocked = |to: &u16| world.network.is_blocked(other.process, *to);
            other.replica.database_state() == DatabaseState::Clean
                && !blocked(&life.process)
                && (0..world.plan.voters).filter(blocked).count() >= 2
        };
        life.account.announced && is_diverged(status) && world.current_lives().any(is_cut_off)
    });
}

#[test]
fn a_new_leader_has_no_report_of_a_witness_yet() {
    reaches(Profile::Replaced, 0, |world, life, status| {
        let mut voters = status.assessment.iter().flat_map(|it| &it.voters);
        let is_witness = |process: u16| {
            world.processes[usize::from(process)]
                .current
                .is_some_and(|it| world.status(it).role == "witness")
        };
        !life.account.announced
            && voters.any(|it| it.shortfall == Some(Shortfall::Behind) && is_witness(it.process.0))
    });
}

#[test]
fn a_replica_on_disk_recovers_after_a_failed_attempt() {
    reaches(Profile::Snapshots, 5, |_, _, status| {
        let counters = status.snapshot.counters;
        status.is_recoverable == Some(true)
            && !status.is_witness
            && counters.fetches > 0
            && counters.failed_loads > 0
    });
}

#[test]
fn the_last_follower_with_a_database_holds_a_backlog() {
    reaches(Profile::Snapshots, 7, |world, life, status| {
        let is_last = || others(world, life).all(|it| it.is_witness || it.role == "leader");
        status.role == "follower" && status.snapshot.backlog_entries > 0 && is_last()
    });
}

#[test]
fn a_last_resort_save_is_needed_beside_a_peer_of_level_2() {
    reaches(Profile::Snapshots, 31, |world, life, _| {
        let [.., last_resorts, _, _] = life.snapshots.figures();
        last_resorts > 0 && world.current_lives().any(|it| it.levels.max == Level::HOST_STATE)
    });
}

#[test]
fn the_workers_of_an_undeclared_host_keep_running_during_an_adoption() {
    reaches(Profile::Snapshots, 120, |_, life, status| {
        life.snapshots.may_adopt(status) && life.host.as_ref().is_some_and(|it| it.runs_late())
    });
}

#[test]
fn after_a_restart_the_snapshot_is_ahead_of_the_commit_index() {
    reaches(Profile::Snapshots, 132, |_, life, _| life.found_snapshot_ahead);
}

#[test]
fn witnesses_compete_in_an_election_with_the_only_database_which_has_diverged() {
    reaches(Profile::Snapshots, 9, |world, life, status| {
        status.leader.is_none() && is_diverged(status) && has_the_only_database(world, life, status)
    });
}

#[test]
fn a_former_leader_needs_a_reload_beside_a_process_of_level_0() {
    reaches(Profile::Replaced, 579, |world, _, status| {
        let needs_reload = world.plan.host.promise() == OnStepDown::Reload && is_diverged(status);
        needs_reload && world.current_lives().any(|it| it.levels == Levels::default())
    });
}

#[test]
fn a_database_that_awaits_a_reload_follows_a_witness() {
    reaches(Profile::Snapshots, 7_761, |world, life, status| {
        let follows_a_witness =
            || others(world, life).any(|it| it.role == "leader" && it.is_witness);
        world.plan.host.promise() == OnStepDown::Reload
            && is_diverged(status)
            && follows_a_witness()
    });
}

#[test]
fn a_lone_voter_is_far_ahead_of_the_learners_that_it_needs() {
    reaches(Profile::Rescue, 9, |world, life, status| {
        let is_far_behind = |it: Status| it.role == "learner" && it.last.0 + 20_000 < status.last.0;
        status.voter_members.len() == 1
            && status.role == "leader"
            && others(world, life).any(is_far_behind)
    });
}

#[test]
fn a_restarted_replica_needs_the_entries_between_its_snapshot_and_its_log() {
    reaches(Profile::Snapshots, 131, |_, life, status| {
        let has_gap = status.snapshot.stored.is_some_and(|it| it.index.0 < life.holdings.start);
        has_gap
            && status.snapshot.counters.fetches == 0
            && status.is_recoverable == Some(true)
            && !status.is_witness
    });
}

#[test]
fn a_successor_is_sought_while_a_link_that_drops_large_packets_is_a_few_entries_behind() {
    reaches(Profile::Sick, 2_039, |world, life, status| {
        let is_close = |it: &Life| {
            let theirs = it.replica.status();

            world.network.drops_large[usize::from(it.process)]
                && !theirs.is_witness
                && (1..16).contains(&status.commit.0.saturating_sub(theirs.last.0))
        };
        world.preference_changed && life.account.announced && world.current_lives().any(is_close)
    });
}

#[test]
fn a_member_joins_while_a_survivor_with_a_gap_file_adopts_its_database() {
    reaches(Profile::Rescue, 12_330_216, |world, life, status| {
        status.role == "leader"
            && !life.account.announced
            && status.snapshot.stored.is_some_and(|it| it.index.0 < life.holdings.start)
            && is_saving(status)
            && others(world, life).any(|it| it.is_witness && it.lineage == status.lineage)
    });
}

#[test]
fn the_only_snapshot_source_leads_and_has_entries_in_its_gap_file() {
    reaches(Profile::Rescue, 20_036, |world, life, status| {
        let has_gap = status.snapshot.stored.is_some_and(|it| it.index.0 < life.holdings.start);
        has_gap && life.account.announced && others(world, life).any(|it| it.is_witness)
    });
}

#[test]
fn a_witness_leads_while_an_outrun_member_loads_its_own_snapshot() {
    reaches(Profile::Rescue, 14_400_199, |world, life, status| {
        let is_loading = |it: Status| {
            it.is_witness
                && it.is_recoverable == Some(true)
                && it.snapshot.stored.is_some()
                && it.lineage == status.lineage
                && it.last.0 < life.holdings.start
        };
        status.role == "leader" && status.is_witness && others(world, life).any(is_loading)
    });
}

#[test]
fn a_recovery_keeps_failing_while_only_former_leaders_can_save() {
    reaches(Profile::Sick, 32_443, |world, life, status| {
        let is_clean = |it: &Life| {
            !it.workers[0].blocked && it.replica.status().snapshot.database == DatabaseState::Clean
        };
        world.network.drops_large[usize::from(life.process)]
            && status.snapshot.counters.failed_loads >= 2
            && !world.current_lives().any(is_clean)
    });
}

#[test]
fn the_preferred_leader_has_stepped_down_for_its_link_and_is_rebuilt_on_an_idle_shard() {
    reaches(Profile::Sick, 30_141, |world, life, status| {
        let has_led = life.process == 0 && life.account.announcements > 0;
        has_led && !world.load_on && status.snapshot.database == DatabaseState::Loading
    });
}

#[test]
fn two_leaders_in_a_row_have_links_that_drop_large_packets() {
    reaches(Profile::Sick, 30_479, |world, _, _| {
        let is_faulty = |it: &&Life| world.network.drops_large[usize::from(it.process)];
        world.current_lives().filter(is_faulty).filter(|it| it.account.announcements > 0).count()
            > 1
    });
}

#[test]
fn a_snapshot_is_fetched_between_two_replicas_whose_links_keep_stalling() {
    reaches(Profile::Sick, 30_740, |world, life, status| {
        let is_faulty = |process: u16| world.network.drops_large[usize::from(process)];
        let mut progress = status.snapshot.progress.iter();
        world.plan.durable
            && is_faulty(life.process)
            && progress.any(|it| it.activity == Activity::Fetching && is_faulty(it.process.0))
    });
}

#[test]
fn the_only_stored_snapshot_is_on_a_hung_disk() {
    reaches(Profile::Sick, 40_178, |world, life, status| {
        world.processes[usize::from(life.process)].is_disk_hung
            && world.now() > 20_000_000
            && status.snapshot.stored.is_some()
            && others(world, life).all(|it| it.snapshot.stored.is_none())
    });
}

/// The number of clean replicas, far behind, in whose place this speculative one is saving.
fn stalled_savers(world: &World, life: &Life, status: &Status) -> usize {
    let is_fallback = world.plan.durable
        && status.snapshot.database == DatabaseState::Speculative
        && is_saving(status);
    let is_stalled = |it: &Status| {
        it.snapshot.database == DatabaseState::Clean && it.last.0 + 20 < status.commit.0
    };
    if is_fallback {
        others(world, life).filter(is_stalled).count()
    } else {
        0
    }
}

#[test]
fn the_only_clean_replica_is_heard_but_receives_nothing() {
    reaches(Profile::Sick, 12_282_230, |world, life, status| {
        let is_deaf = |it: Voter| {
            world.network.is_blocked(life.process, it.process.0)
                && matches!(it.shortfall, Some(Shortfall::Behind | Shortfall::NoProgress))
        };
        let assessments = world.current_lives().filter_map(|it| it.replica.status().assessment);
        stalled_savers(world, life, status) > 0 && assessments.flat_map(|it| it.voters).any(is_deaf)
    });
}

#[test]
fn a_former_leader_reloads_while_a_stalled_log_starts_before_its_stored_snapshot() {
    reaches(Profile::Sick, 12_290_625, |world, life, status| {
        let Some(stored) = status.snapshot.stored else { return false };
        life.account.announcements > 0
            && status.snapshot.progress.iter().any(|it| it.activity == Activity::Fetching)
            && others(world, life).any(|it| !it.is_witness && it.last < stored.index)
    });
}

#[test]
fn the_only_snapshot_is_on_a_hung_disk_and_no_other_replica_is_clean() {
    reaches(Profile::Sick, 12_291_323, |world, life, status| {
        let withholds = |it: &Life| {
            world.processes[usize::from(it.process)].is_disk_hung
                && it.replica.status().snapshot.stored.is_some()
        };
        status.snapshot.stored.is_none()
            && stalled_savers(world, life, status) > 0
            && world.current_lives().any(withholds)
    });
}

#[test]
fn the_newest_snapshot_is_always_on_a_peer_that_cannot_send_it() {
    reaches(Profile::Sick, 19_000_182, |world, _, status| {
        let mut fetches =
            status.snapshot.progress.iter().filter(|it| it.activity == Activity::Fetching);
        fetches.any(|it| world.network.drops_large[usize::from(it.process.0)])
    });
}

#[test]
fn a_leader_whose_large_packets_are_lost_is_replaced_in_a_shard_that_compresses() {
    reaches(Profile::Sick, 19_000_991, |world, life, _| {
        life.account.announced && world.network.drops_large[usize::from(life.process)]
    });
}

#[test]
fn the_save_of_the_only_clean_replica_hangs() {
    reaches(Profile::Sick, 12_292_466, |world, life, status| {
        status.snapshot.database == DatabaseState::Speculative
            && is_saving(status)
            && others(world, life).any(|it| is_saving(&it))
    });
}

#[test]
fn a_voter_loads_an_old_snapshot_before_the_leader_has_its_next_report() {
    reaches(Profile::Sick, 12_301_597, |world, _, status| {
        let is_loading = |voter: &Voter| {
            world.current_lives().filter(|it| it.process == voter.process.0).any(|it| {
                let snapshot = it.replica.status().snapshot;
                snapshot.database == DatabaseState::Loading && snapshot.backlog_entries > 100
            })
        };
        let mut voters = status.assessment.iter().flat_map(|it| &it.voters);
        voters.any(|it| it.shortfall == Some(Shortfall::Replaying) && is_loading(it))
    });
}

#[test]
fn both_clean_replicas_have_hung_disks() {
    reaches(Profile::Sick, 12_283_426, |world, life, status| {
        stalled_savers(world, life, status) > 1
    });
}

#[test]
fn a_successor_is_sought_while_an_outrun_replica_offers_its_snapshot() {
    reaches(Profile::Sick, 12_280_693, |world, life, status| {
        let is_outrun = |it: Status| {
            !it.is_witness && it.snapshot.stored.is_some() && it.last.0 + 20 < status.commit.0
        };
        world.preference_changed && life.account.announced && others(world, life).any(is_outrun)
    });
}

#[test]
fn an_adoption_commits_after_its_adopter_has_withdrawn_it() {
    reaches(Profile::Adoption, 40_768, |_, _, status| {
        matches!(status.snapshot.request, RequestState::Failed(_))
            && status.is_witness
            && status.snapshot.stored.is_some()
    });
}

#[test]
fn an_undeclared_host_with_a_stale_early_log_is_the_last_that_could_save() {
    reaches(Profile::Snapshots, 40_280, |world, life, status| {
        life.has_stale_log
            && !life.account.announced
            && status.snapshot.advice.is_some()
            && others(world, life).all(|it| it.snapshot.database != DatabaseState::Clean)
    });
}

/// It has dropped entries although its log is far from the limit.
fn has_trimmed(world: &World, life: &Life, status: &Status) -> bool {
    world.plan.limits.log_tail_bytes == 0
        && status.log_bytes < world.plan.limits.log_memory_bytes / 8
        && life.holdings.start == 0
        && life.id < usize::from(world.plan.voters)
        && status.first_in_memory.0 > 1
}

#[test]
fn a_follower_that_has_trimmed_its_log_in_memory_is_elected() {
    reaches(Profile::Snapshots, 544, |world, life, status| {
        let is_elected = status.role == "leader" && life.account.announcements == 0;
        !world.plan.durable && is_elected && has_trimmed(world, life, status)
    });
}

#[test]
fn a_replica_loads_a_snapshot_while_the_leader_trims_its_log_in_memory() {
    reaches(Profile::Snapshots, 138, |world, life, status| {
        !world.plan.durable
            && status.role == "leader"
            && has_trimmed(world, life, status)
            && others(world, life).any(|it| it.snapshot.database == DatabaseState::Loading)
    });
}

#[test]
fn a_follower_needs_entries_that_its_leader_has_trimmed_and_keeps_on_disk() {
    reaches(Profile::Snapshots, 20, |world, life, status| {
        world.plan.durable
            && status.role == "leader"
            && has_trimmed(world, life, status)
            && others(world, life).any(|it| it.last.0 + 1 < status.first_in_memory.0)
    });
}
