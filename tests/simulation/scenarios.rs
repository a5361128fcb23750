//! The readable scenarios in `transcripts/`, each as a test of its own.

use std::fs;
use std::path::{Path, PathBuf};

use crate::sim::transcript::play;

pub const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/transcripts");

/// The test `s01_forming_of_three` plays `01-forming-of-three.txt`.
fn transcript(test: &str) -> PathBuf {
    Path::new(DIRECTORY).join(test[1..].replace('_', "-")).with_extension("txt")
}

/// `MAKO_RAFT_ACCEPT=1` rewrites the file instead. Read the difference before you commit it.
fn compare(path: &Path) {
    let expected = fs::read_to_string(path).unwrap();
    match play(&expected) {
        Ok(played) if played == expected => {}
        Ok(played) if std::env::var_os("MAKO_RAFT_ACCEPT").is_some() => {
            fs::write(path, played).unwrap()
        }
        Ok(text) | Err(text) => panic!("{}, now:\n{text}", path.display()),
    }
}

#[test]
fn every_transcript_is_played() {
    for entry in fs::read_dir(DIRECTORY).unwrap() {
        let path = entry.unwrap().path();
        let is_listed = TESTS.iter().chain(long::TESTS).any(|test| transcript(test) == path);
        assert!(is_listed, "add {} to the list in {}", path.display(), file!());
    }
}

macro_rules! scenarios {
    ($($name:ident)*) => {
        pub const TESTS: &[&str] = &[$(stringify!($name)),*];
        $(#[test]
        fn $name() {
            compare(&transcript(stringify!($name)));
        })*
    };
}

// A build script could write this list, but every edit of a transcript would then recompile the
// simulator.
scenarios! {
    s01_forming_of_three
    s02_the_shard_waits_for_its_last_voter
    s03_the_designated_process_has_the_first_move
    s04_another_voter_forms_when_the_designated_process_cannot
    s05_early_logs_are_kept
    s06_a_follower_refuses_and_names_the_leader
    s07_the_leader_dies
    s08_announcement_waits_for_the_callback
    s09_suspended_and_back
    s10_suspended_and_replaced
    s11_restart_without_memory
    s12_the_leader_restarts_without_memory
    s13_restart_with_a_log_on_disk
    s14_all_restart_with_logs_on_disk
    s15_a_lost_disk
    s16_a_majority_is_lost
    s17_preferred_leader_changes
    s18_upgrade_to_leader
    s19_goodbye_of_a_follower
    s20_a_long_log_in_fragments
    s21_a_learner
    s22_a_log_of_length_zero
    s23_removed_before_it_heard_of_its_admission
    s24_the_last_but_one_database_is_waited_for
    s28_all_restart_and_the_designated_process_hears_nobody
    s30_full_of_what_was_never_committed
    s31_an_empty_majority_waits_behind_a_partition
    s32_the_drain_of_who_never_led
    s33_a_deposed_leader_and_a_member_of_later_times
    s34_the_parent_generation_comes_back
    s35_who_holds_a_full_log_for_too_long_becomes_a_witness
    s36_a_late_call_to_campaign
    s37_the_proposer_dies_while_the_shard_forms
    s38_everything_is_lost
    s39_a_process_is_started_twice
    s40_the_leaders_own_callback
    s41_two_shards_that_do_not_know_each_other
    s42_outrun_with_entries_on_the_way
    s43_who_waits_says_for_what
    s44_a_survivor_restarts_with_its_log
    s45_a_hand_over_that_takes
    s46_a_newcomer_waits_for_its_promotion
    s47_a_former_formation_may_hold_logs
    s48_a_member_that_is_gone
    s49_rebuilt_from_the_leaders_disk
    s50_a_generation_long_past_comes_back
    s51_two_survivors_go_on_alone
    s52_a_member_that_is_gone_and_logs_on_disk
    s53_an_older_copy_of_a_data_directory
    s54_an_older_copy_with_another_leaders_entries
    s55_a_leader_by_its_own_vote_speaks_when_its_term_is_written
    s56_a_membership_change_in_vain_is_repeated
    s57_a_leader_that_was_admitted_after_its_followers_log_ends
    s58_a_report_is_there_before_the_acknowledgement
    s59_who_said_goodbye_is_no_survivor
    s60_an_acknowledgement_of_what_was_replaced_before_it_was_written
    s61_a_power_cut_without_a_sync
    s62_a_leader_dies_while_a_commit_index_waits
    s63_a_hand_over_to_a_slow_disk
    s64_a_hand_over_that_is_taken_back
    s66_the_preference_changes_during_a_hand_over
    s67_a_leader_that_said_goodbye_hands_over
    s68_a_leader_that_said_goodbye_among_those_who_lost_logs
    s69_a_goodbye_before_leadership_is_announced
    s70_a_leaders_disk_does_not_answer
    s71_both_followers_disks_are_slow
    s72_all_disks_are_slow
    s73_old_entries_that_can_not_be_read
    s74_a_survivor_that_was_not_promoted_yet
    s75_a_witness_is_no_survivor
    s76_who_lacks_the_members_of_now_is_no_survivor
    s77_a_learner_is_no_survivor
    s78_a_newcomer_whose_beginning_is_gone
    s79_led_again_before_the_next_tick
    s80_a_witness_with_the_longest_log_hands_over
    s81_a_generation_that_never_reached_its_disk
    s82_a_power_cut_while_the_shard_forms
    s83_two_new_disks_wait_for_the_third
    s85_a_learner_is_no_leader
    s86_a_leader_that_was_away_comes_back_as_a_witness
    s87_back_without_memory_after_the_log_was_cut
    s88_the_lesser_of_two_survivors
    s89_survivors_that_start_again_compare_what_they_have
    s90_the_followers_end_before_their_leader
    s91_both_followers_stand_still_and_no_log_is_lost
    s92_the_last_database_continues_without_the_witnesses
    s95_a_leader_dies_while_the_survivors_disks_stand
    s96_a_witness_loads_a_snapshot
    s97_a_follower_dies_while_it_saves
    s98_a_compacted_shard_restarts_with_a_damaged_snapshot
    s100_an_interrupted_transfer_resumes
    s101_the_operator_adopts_the_last_database
    s102_a_former_leader_reloads_unless_it_was_paused
    s103_a_learner_that_shuts_down_is_not_promoted
}

/// Tests start in alphabetical order, so these do not keep one core busy alone at the end.
mod long {
    use super::{compare, transcript};

    scenarios! {
        s65_asked_for_again_after_failures
        s84_empty_disks_wait_for_init
        s93_who_was_silent_before_the_log_was_cut_can_go_on_with_the_leader
        s94_a_witness_leads_whose_log_is_too_short_for_the_last_database
        s99_one_slow_save_serves_two_replicas
    }
}
