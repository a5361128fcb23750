# shellcheck shell=bash disable=SC2034
# Sourced by scripts/test.sh: which tests belong to its first tier.

# A Rust test is in the first tier unless its name contains one of these.
long_rust_tests=(
  profiles::whole_ranges::
  slow_hosts::a_message_waits_
  pacing::a_database_of_20_gb
  profiles::a_calm_shard
  profiles::a_seed_always_has_the_same_trace
  profiles::old_members_reach
  profiles::every_rare_situation
  profiles::long_replays_
  long_replays::a_recovery_with_the_default_limits_
  long_replays::a_wiped_replica_loads_a_current_snapshot_instead_
  long_replays::a_setting_turns_
  cluster::a_host_that_breaks_a_rule_
  cluster::calls_that_no_move_repairs_
  cluster::no_shard_has_status_0_while_lost_calls_
  cluster::a_cluster_is_restored_to_any_time_around_
  cluster::leaders_move_if_a_link_loses_only_their_calls
  promises::followers_that_are_70_percent_busy_
  promises::a_due_save_goes_before_
  disks::a_shard_keeps_serving_on_small_disks_
  disks::a_disk_that_has_hung_for_long_
  disks::small_disks_
  disks::full_disks_are_compacted_
  lasting_faults::a_leader_that_is_not_clean_stops_
  takeover::seeds_pass_
  takeover::a_cluster_serves_with_any_one_link_
  histories::a_replica_that_contradicts_a_restored_majority_
  repair::an_adopted_snapshot_is_deleted_
  damage::no_damage_loses_an_acknowledged_log_
  damage::the_same_holds_with_reused_segments
  the_service_is_measured_
  page::the_page_
  real_crashes::on_ramfs
  remote::table::a_cluster_
  remote::table::a_shard_with_forwards_in_the_files
)

# The C and C++ tests of the first tier. Each line has a pattern for their names, with at most one group, and
# the CMake targets that they need.
smoke_tests='
  surface.c_program c_abi_test
  surface.two_shards_in_one_process two_shards
  surface.a_receipt_has_three_outcomes receipt_outcomes
  surface.an_event_loop_ event_loop
  surface.new_members_join_durably joining
  surface.an_extended_host_ extended_host
  surface.failover_in_c failover_in_c
  surface.rust_log_applies log_lines
  surface.snapshot_and_pause_calls snapshot_calls
  surface.network_clients_ network_clients
  surface.exported_symbols
  surface.hosts_of_earlier_versions_
  surface.a_released_host_finds_what_it_uses released_headers_11 released_headers_17
  surface.dbtest_header_loads_a_snapshot_of_ mako_releases
  surface.the_example_bank_restarts_ mako_bank
  surface.views_need_each_pin_and_hook mako_view_parts
  surface.a_host_that_cannot_grow_ mako_worker
  surface.a_timed_dbtest_(ends_and_runs_again|leaves_shards) mako_dbtest
  surface.(an_application_runs_in_memory_|a_shard_with_data_does_not_join_) mako_bank mako_worker
  surface.makos_startup_ends_ mako_dbtest mako_dbtest_3f2c08ec
  surface.shard_class shard_class
  kv_server.(redis_cli_|redis_py_continues_|replies_agree_|nothing_is_served_|nothing_is_executed_after_a_redirect) kv_server
  kv_server.(a_start_without_a_data_|a_slip_in_|the_data_of_|a_bad_write_is_found_) kv_server
  kv_server.(another_user_|another_machine_|a_fast_leader_) kv_server kv_fast_clock
  kv_server.(a_database_that_outgrows_|a_leader_with_a_frozen_disk_) kv_server
  mako_kv_server.(redis_cli_|a_follower_answers_reads_|nothing_is_executed_after_a_redirect) mako_kv_server
  sqlite_service.(an_existing_database_|sql_has_the_same_|files_that_do_not_belong_|difficult_sql_passes_) sqlite_service sqlite_tester
  surface.the_tester_finds_ tester_in_c
  examples.three_replicas_and_one_is_killed_c$ example_c
  cluster.(steady|mako_model|kill_the_leader_under_load|learner|bad_input|bad_files)$ node own_names
  cluster.(early_logs_of_a_restarted_|nothing_is_committed_after_|a_failed_start_|a_restarted_sole_|an_orderly_run_) node
  bursts.(.*a_burst|a_batch_under_the_lock) burst_host
  restarts.a_raft_log_that_a_snapshot_covers_ burst_host
  snapshots.a_frozen_bank_undoes_ bank_host
  snapshots.a_frozen_leader_reloads_after_compaction snapshot_host
  snapshots.an_adopted_database_replaces_all_others snapshot_host
  snapshots.of_two_drains_ snapshot_host
  snapshots.replicas_in_a_wrong_directory_wait snapshot_host
  snapshots.rotating_certificates_ snapshot_host
  shards.a_cluster_on_disk_is_restored_at_one_cut bank_host
'
