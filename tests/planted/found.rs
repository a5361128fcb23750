//! The simulator finds bugs: each planted one within a stated number of seeds (docs/testing.md).

use std::cell::Cell;
use std::ops::Range;
use std::sync::Once;

use mako_raft::replica::planted::{plant, Bug};

use crate::regressions::worst_fail_over_ms;
use crate::sim::plan::{Profile, Request};
use crate::sim::run::run;
use crate::sim::trace::Detail;

/// How many of `seeds` it takes until an invariant does not hold, and which one.
fn seeds_needed(bug: Bug, profile: Profile, seeds: Range<u64>) -> Option<(u64, &'static str)> {
    hush_panics();
    plant(Some(bug));
    RUNS_A_SEED.set(true);
    let found = seeds.zip(1..).find_map(|(seed, count)| {
        let outcome = run(Request::new(seed, profile), Detail::Nothing);
        outcome.violation.map(|violation| (count, violation.check))
    });
    RUNS_A_SEED.set(false);
    plant(None);
    found
}

thread_local! {
    static RUNS_A_SEED: Cell<bool> = const { Cell::new(false) };
}

/// A panic inside a replica is one of the ways to be found: its message would only be noise. A test's own is not.
fn hush_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let usual = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            if !RUNS_A_SEED.get() {
                usual(panic);
            }
        }));
    });
}

macro_rules! finds {
    ($($name:ident: $bug:ident, $profile:ident, $seeds:expr;)*) => {
        $(#[test]
        fn $name() {
            let (seeds, profile) = ($seeds, Profile::$profile.name());
            match seeds_needed(Bug::$bug, Profile::$profile, seeds.clone()) {
                Some((needed, check)) => println!("{:?}: {needed} of {seeds:?} of {profile}, {check}", Bug::$bug),
                None => panic!("{:?} was not found by the seeds {seeds:?} of {profile}", Bug::$bug),
            }
        })*
    };
}

// The first seed of a range finds its bug, or did: it is there for the time that this saves.
finds! {
    a_vote_forgotten_at_a_restart_is_found: ForgetVoteAtRestart, Durable, 0..20;
    an_acknowledgement_before_the_write_is_found: AcknowledgeBeforeWritten, Durable, 0..10;
    a_commit_of_an_older_term_by_count_is_found: CommitOlderTermByCount, Memory, 2..50;
    an_announcement_before_earlier_logs_were_delivered_is_found: AnnounceBeforeDelivered, Memory, 1..30;
    a_callback_chosen_by_role_is_found: CallbackByRole, Memory, 1..10;
    a_member_id_used_again_is_found: ReuseMemberId, Rescue, 1..30;
    a_newcomer_that_votes_before_it_caught_up_is_found: NewcomerVotesAtOnce, Memory, 12..60;
    a_skipped_slot_is_found: SkipSlotAtNewTerm, Memory, 0..10;
    a_dropped_fragment_is_found: DropFragment, Memory, 0..20;
    a_broken_log_that_is_continued_is_found: ContinueBrokenLog, Memory, 11..100;
    a_log_proposed_again_in_a_new_term_is_found: ProposeAgainInNewTerm, Memory, 2..30;
    a_suspension_taken_for_a_loss_is_found: SuspensionIsLoss, Memory, 1..10;
    a_loss_that_is_not_told_is_found: LossIsNotTold, Memory, 2..20;
    a_shard_formed_by_a_minority_is_found: FormByMinority, Memory, 17..100;
    bytes_released_twice_are_found: ReleaseTwice, Memory, 11..100;
    a_campaign_before_the_members_are_known_is_found: CampaignBeforeMembers, Rescue, 54..300;
    a_lineage_that_knows_only_its_parent_is_found: KnowOnlyTheParent, Rescue, 10..100;
    a_lineage_that_can_not_begin_and_is_kept_is_found: KeepVainLineage, Durable, 16..100;
    a_full_follower_that_takes_nothing_any_more_is_found: ForgetFullFollower, Memory, 13..300;
    a_former_run_that_is_believed_is_found: BelieveFormerRun, OldCopy, 11..80;
    a_newcomer_that_votes_unchecked_is_found: PromoteUnchecked, Replaced, 5..200;
    who_gives_way_for_ever_is_found: GiveWayForEver, Replaced, 35..300;
    a_leader_that_saves_what_is_not_committed_is_found: SaveAsLeader, Snapshots, 0..500;
    partitions_that_are_saved_at_different_entries_are_found: SaveApart, Snapshots, 0..500;
    a_host_that_loads_over_logs_of_its_own_is_found: LoadOverOwnLogs, Snapshots, 0..1_000;
    a_snapshot_that_is_not_synced_is_found: SnapshotUnsynced, Snapshots, 0..500;
    a_snapshot_replaced_by_an_older_one_is_found: FetchOlder, Snapshots, 0..500;
    a_former_leader_that_counts_as_clean_is_found: FormerLeaderIsClean, Snapshots, 0..20;
    an_ignored_batch_is_found: IgnoreBatch, Snapshots, 0..100;
    an_ignored_refusal_is_found: IgnoreRefusal, Snapshots, 0..200;
    a_slot_delivered_twice_without_reload_is_found: ReloadUndoHost, Snapshots, 0..1_000;
    a_late_pause_without_a_resume_is_found: NoResumeIfLate, Snapshots, 75..600;
    a_restarted_member_that_is_asked_from_the_logs_start_is_found: AskFromTheStart, Snapshots, 949..6_000;
    a_shard_formed_by_some_while_its_numbers_change_is_found: FormWithSome, Moving, 202..600;
    a_member_taken_out_while_another_is_away_is_found: TakeOutTooSoon, Moving, 0..100;
    a_watermark_that_follows_the_fastest_partition_is_found: WatermarkOfFastest, Bank, 0..50;
    a_takeover_that_drops_nothing_is_found: TakeoverDropsNothing, Bank, 0..50;
    a_clean_stop_after_a_lost_log_is_found: KeepAllAfterLoss, Bank, 0..500;
    a_live_scan_that_needs_no_later_entries_is_found: ScanIsComplete, Bank, 0..200;
    a_host_that_executes_during_a_live_scan_is_found: ExecuteDuringScan, Bank, 0..500;
    a_watermark_that_is_published_before_the_start_callback_is_found: PublishBeforeStart, Bank, 0..1_000;
    a_host_that_is_started_after_its_last_batch_was_refused_is_found: ResumeBeforeLastBatch, Bank, 0..300;
    a_first_timestamp_beside_a_voter_without_a_watermark_is_found: StartBesideOldHost, Bank, 0..500;
    a_voter_without_a_watermark_that_counts_is_found: CountOldHost, Bank, 0..1_500;
    a_sole_voter_that_waits_for_its_learner_is_found: WaitForLearner, Bank, 0..1_000;
    a_replay_floor_that_ignores_held_logs_is_found: FloorIgnoresHeldLogs, Bank, 0..20;
    a_replay_that_does_not_wait_for_the_undo_is_found: ReplayBeforeUndo, Undo, 0..100;
    an_undo_after_a_lost_log_without_a_timestamp_is_found: UndoUntimedLoss, Undo, 0..200;
    an_undo_that_keeps_a_dropped_transaction_is_found: UndoAboveCut, Undo, 0..100;
    a_shard_that_cuts_at_its_own_seal_is_found: CutAtOwnSeal, Cluster, 0..20;
    a_cluster_that_cuts_at_its_highest_seal_is_found: CutAtHighestSeal, Cluster, 0..20;
    a_cluster_that_acknowledges_up_to_its_fastest_shard_is_found: ReleaseAtFastestShard, Cluster, 0..20;
    a_shard_that_replays_without_a_release_is_found: ReplayWithoutRelease, Cluster, 0..20;
    a_log_that_moves_the_watermark_of_a_cluster_is_found: LogsAdvanceCluster, Cluster, 0..300;
    a_cluster_that_ignores_a_failed_call_is_found: IgnoreFailedCall, Cluster, 0..100;
}

/// Another shard must open the next epoch while the seal cannot commit, which few seeds have.
#[test]
fn a_seal_that_is_reported_before_it_commits_is_found() {
    plant(Some(Bug::SealBeforeCommit));
    let result = (0..4).try_for_each(crate::cluster::seal_without_a_majority);
    plant(None);
    assert!(result.is_err());
}

/// Two campaigns meet in one term only where messages take long, which few seeds have.
#[test]
fn a_second_vote_in_a_term_is_found() {
    for voters in [3, 5] {
        hush_panics();
        plant(Some(Bug::VoteTwice));
        RUNS_A_SEED.set(true);
        let ends = std::panic::catch_unwind(|| worst_fail_over_ms(voters, 50_000, 100));
        RUNS_A_SEED.set(false);
        plant(None);
        let found = ends.expect_err("nothing was found");
        let text = found.downcast_ref::<String>().map_or("", String::as_str);
        let tells = ["one leader per term", "a member votes once in a term"];
        assert!(tells.iter().any(|check| text.contains(check)), "{text}");
    }
}

/// Random runs rarely leave a slow follower with the last database for that long.
#[test]
fn a_log_that_is_cut_behind_the_last_database_is_found() {
    let scenario = "> shard log-memory=6000 preferred=none\n\
                    > start p0 p1 p2\n\
                    > wait until p0 leads\n\
                    > submit p0 10 logs of 1000 bytes\n\
                    > run 500 ms\n\
                    > crash p2\n\
                    > run 3000 ms\n\
                    > block callback of p1\n\
                    > submit p0 30 logs of 1000 bytes\n\
                    > run 8000 ms\n";
    crate::sim::transcript::play(scenario).expect("it passes without the bug");
    plant(Some(Bug::CutLastDatabase));
    let result = crate::sim::transcript::play(scenario);
    plant(None);
    let error = result.expect_err("the bug is not found").to_string();
    assert!(error.contains("the last database beside the leader's is waited for"), "{error}");
}
