//! The simulator finds each planted bug, on a seed or in a script that passes without it.

use std::ops::Range;

use mako_raft::types::planted::{plant, Bug};

use crate::script::serving;
use crate::sim::checks::Checked;
use crate::sim::operator::request_snapshot;
use crate::sim::plan::{Feature, Plan, Profile, Request};
use crate::sim::run::run;
use crate::sim::trace::Detail;
use crate::{cluster, regressions};

/// These make a run several times as long.
const SLOW: &str = "heavy-load,lasting-faults,take-away,overload";

/// The first seed that fails with the bug must pass without it.
fn find(bug: Bug, mut seeds: Range<u64>, play: impl Fn(u64) -> Checked) {
    plant(Some(bug));
    let found = seeds.find_map(|seed| Some((seed, play(seed).err()?)));
    plant(None);
    let (seed, violation) = found.unwrap_or_else(|| panic!("{bug:?} was not found"));
    assert_eq!(play(seed), Ok(()), "seed {seed} also fails without {bug:?}");
    println!("{bug:?}: seed {seed}, {}", violation.check);
}

macro_rules! finds {
    ($($name:ident: $bug:ident, $profile:ident, $seeds:expr $(, $with:literal, $without:literal)?;)*) => {
        $(#[test]
        fn $name() {
            let (with, without) = (concat!($($with)?), format!("{SLOW},{}", concat!($($without)?)));
            find(Bug::$bug, $seeds, |seed| {
                let request = Request::new(seed, Profile::$profile).tuned(with, &without);
                run(request, Detail::Nothing).violation.map_or(Ok(()), Err)
            });
        })*
    };
}

// A range may be followed by the names for `--with` and `--without`. To save time, it begins at a
// seed that has found the bug before.
finds! {
    a_vote_forgotten_at_a_restart_is_found: ForgetVoteAtRestart, Durable, 0..20;
    an_acknowledgement_before_the_write_is_found: AcknowledgeBeforeWritten, Durable, 0..20;
    a_commit_of_an_older_term_by_count_is_found: CommitOlderTermByCount, Memory, 3..50, "figure-8,small-buffers", "watermark,cluster";
    an_announcement_before_earlier_logs_were_delivered_is_found: AnnounceBeforeDelivered, Memory, 0..20;
    a_callback_chosen_by_role_is_found: CallbackByRole, Memory, 0..20;
    a_member_id_used_again_is_found: ReuseMemberId, Rescue, 6..106;
    a_newcomer_that_votes_before_it_caught_up_is_found: NewcomerVotesAtOnce, Replaced, 2..50;
    a_skipped_slot_is_found: SkipSlotAtNewTerm, Memory, 0..20;
    a_dropped_fragment_is_found: DropFragment, Memory, 0..20;
    a_broken_log_that_is_continued_is_found: ContinueBrokenLog, Memory, 0..200, "long-logs,small-buffers,isolate,burst", "watermark,cluster";
    a_log_proposed_again_in_a_new_term_is_found: ProposeAgainInNewTerm, Memory, 4..104;
    a_suspension_taken_for_a_loss_is_found: SuspensionIsLoss, Memory, 0..20;
    a_loss_that_is_not_told_is_found: LossIsNotTold, Memory, 0..20;
    a_shard_formed_without_a_voter_is_found: FormWithSome, Memory, 0..50;
    bytes_released_twice_are_found: ReleaseTwice, Memory, 0..200, "long-logs,small-buffers,isolate,burst", "watermark,cluster";
    a_campaign_before_the_members_are_known_is_found: CampaignBeforeMembers, Rescue, 29..240;
    a_lineage_that_knows_only_its_parent_is_found: KnowOnlyTheParent, Rescue, 49..149, "", "watermark";
    a_lineage_that_can_not_begin_and_is_kept_is_found: KeepVainLineage, Durable, 1..50, "late-start,crash", "watermark,cluster";
    a_full_follower_that_takes_nothing_any_more_is_found: ForgetFullFollower, Memory, 69..410, "small-log,small-buffers,isolate", "watermark,cluster,planned,careless";
    a_former_run_that_is_believed_is_found: BelieveFormerRun, OldCopy, 63..163, "", "cluster,watermark";
    a_newcomer_that_votes_unchecked_is_found: PromoteUnchecked, Replaced, 54..290;
    a_candidate_that_defers_forever_is_found: GiveWayForEver, Replaced, 6..50, "bridge", "";
    a_leader_that_saves_what_is_not_committed_is_found: SaveAsLeader, Snapshots, 0..20;
    partitions_that_are_saved_at_different_entries_are_found: SaveApart, Snapshots, 4..50;
    a_host_that_loads_over_logs_of_its_own_is_found: LoadOverOwnLogs, Snapshots, 16..116, "", "reload,pause-callback,undo-on-refusal,saves-as-leader";
    a_host_that_continues_after_a_gap_is_found: ContinueAfterGap, Memory, 0..50, "dropped-log", "watermark,cluster,planned,saves-as-leader,undo-on-refusal,sole-executor";
    a_snapshot_that_is_not_synced_is_found: SnapshotUnsynced, Snapshots, 1..50;
    a_snapshot_replaced_by_an_older_one_is_found: FetchOlder, Snapshots, 201..600, "disks,learners,snapshot", "mixed-disks";
    a_former_leader_that_counts_as_clean_is_found: FormerLeaderIsClean, Snapshots, 0..20;
    an_ignored_batch_is_found: IgnoreBatch, Snapshots, 0..20;
    an_ignored_refusal_is_found: IgnoreRefusal, Snapshots, 3..50;
    a_slot_delivered_twice_without_reload_is_found: ReloadUndoHost, Snapshots, 7..60;
    a_late_pause_without_a_resume_is_found: NoResumeIfLate, Snapshots, 5..50, "pause-callback,faulty-hosts", "";
    a_watermark_that_follows_the_fastest_partition_is_found: WatermarkOfFastest, Bank, 0..20;
    a_takeover_that_drops_nothing_is_found: TakeoverDropsNothing, Bank, 1..50;
    a_clean_stop_after_a_lost_log_is_found: KeepAllAfterLoss, Bank, 6..50;
    a_live_scan_that_needs_no_later_entries_is_found: ScanIsComplete, Bank, 0..20;
    a_host_that_executes_during_a_live_scan_is_found: ExecuteDuringScan, Bank, 8..108;
    a_watermark_that_is_published_before_the_start_callback_is_found: PublishBeforeStart, Bank, 4..50;
    a_host_that_is_started_after_its_last_batch_was_refused_is_found: ResumeBeforeLastBatch, Bank, 4..50;
    a_first_timestamp_beside_a_voter_without_a_watermark_is_found: StartBesideOldHost, Bank, 4..50, "old-hosts", "";
    a_voter_without_a_watermark_that_counts_is_found: CountOldHost, Bank, 5..50, "old-hosts", "";
    a_sole_voter_that_waits_for_its_learner_is_found: WaitForLearner, Bank, 7..107, "few-voters,learners,refusal", "";
    a_replay_floor_that_ignores_held_logs_is_found: FloorIgnoresHeldLogs, Bank, 0..20;
    a_replay_that_does_not_wait_for_the_undo_is_found: ReplayBeforeUndo, Undo, 0..20;
    an_undo_after_a_lost_log_without_a_timestamp_is_found: UndoUntimedLoss, Undo, 0..20;
    an_undo_that_keeps_a_dropped_transaction_is_found: UndoAboveCut, Undo, 0..20;
    a_shard_that_cuts_at_its_own_seal_is_found: CutAtOwnSeal, Cluster, 0..20;
    a_cluster_that_cuts_at_its_highest_seal_is_found: CutAtHighestSeal, Cluster, 1..50;
    a_cluster_that_acknowledges_up_to_its_fastest_shard_is_found: ReleaseAtFastestShard, Cluster, 0..20;
    a_shard_that_replays_without_a_release_is_found: ReplayWithoutRelease, Cluster, 0..20;
    a_log_that_moves_the_watermark_of_a_cluster_is_found: LogsAdvanceCluster, Cluster, 0..20;
    a_cluster_that_ignores_a_failed_call_is_found: IgnoreFailedCall, Cluster, 4..50;
    a_leader_that_executes_before_its_opening_commits_is_found: StartBeforeOpening, Cluster, 0..20;
    a_new_leader_that_continues_an_open_epoch_is_found: ContinueOpenEpoch, Cluster, 0..20;
    a_refusal_that_later_logs_overtake_is_found: RefusalAfterLogs, Bank, 16..116, "refusal,preemption", "";
    a_pause_that_overtakes_queued_logs_is_found: PauseBeforeLogs, Bank, 4..50, "small-buffers,preemption,prefer,snapshot", "";
    a_shutdown_that_overtakes_queued_logs_is_found: RetireBeforeLogs, Bank, 36..136, "shutdown,preemption", "";
    a_reserve_that_ignores_the_growth_of_the_database_is_found: ReserveIgnoresGrowth, Snapshots, 4..50, "disks,growth", "mixed-disks,host-files,few-voters";
}

#[test]
fn campaigns_that_do_not_wait_for_a_slow_disk_are_found() {
    let without = "growth,overload,heavy-load,cluster,watermark,few-voters,learners,\
                   lasting-faults,mixed-disks,unsynced,sole-executor";
    find(Bug::ImpatientCampaigns, 283..600, |seed| {
        let request =
            Request::new(seed, Profile::Durable).tuned("take-away,disks,slow-disk", without);
        run(request, Detail::Nothing).violation.map_or(Ok(()), Err)
    });
}

// Few random seeds have the situations that the remaining bugs need.

#[test]
fn status_0_on_a_leader_that_applies_nothing_is_found() {
    find(Bug::IgnoreStandstill, 0..1, |seed| {
        let plan = Plan::fixed(seed, &[Feature::Disks, Feature::Snapshots, Feature::SavesAsLeader]);
        let mut world = serving(Plan { voters: 1, ..plan })?;
        world.machines[0].defects.saves_hang = true;
        request_snapshot(&mut world, 0)?;
        world.run_ms(10_000)
    });
}

#[test]
fn a_seal_that_is_reported_before_it_commits_is_found() {
    find(Bug::SealBeforeCommit, 0..4, cluster::seal_without_a_majority);
}

#[test]
fn a_transfer_after_the_next_opening_is_found() {
    find(Bug::HandOverAfterOpening, 0..4, cluster::change_of_region);
}

#[test]
fn a_leader_that_saves_at_its_own_watermark_is_found() {
    find(Bug::SaveAtOwnWatermark, 0..4, cluster::save_ahead_of_another_shard);
}

#[test]
fn a_pause_that_times_out_while_its_queues_drain_is_found() {
    find(Bug::ClusterPauseIgnoresQueues, 0..1, cluster::transfer_behind_long_queues);
}

#[test]
fn a_restarted_member_that_is_asked_from_the_logs_start_is_found() {
    find(Bug::AskFromTheStart, 0..4, regressions::restart_under_a_new_leader);
}

#[test]
fn a_second_vote_in_a_term_is_found() {
    for voters in [3, 5] {
        regressions::failovers(voters, 50_000, 100);
        plant(Some(Bug::VoteTwice));
        let result = std::panic::catch_unwind(|| regressions::failovers(voters, 50_000, 100));
        plant(None);
        let found = result.expect_err("nothing was found");
        let text = found.downcast_ref::<String>().map_or("", String::as_str);
        let checks = ["one leader per term", "a member votes once in a term"];
        assert!(checks.iter().any(|check| text.contains(check)), "{text}");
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
