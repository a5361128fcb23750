//! A former leader has executed transactions that are not in the log, unless it was paused.

use mako_raft::shard::report::DatabaseState;

use crate::shard::{Plan, Shard, Storage, MIB};

cases! {
    a_diverged_stand_in_does_not_spread_its_database,
    a_stand_in_that_dropped_its_batches_reloads,
    a_former_leader_does_not_count_until_it_has_reloaded,
    a_leader_that_will_reload_does_not_count_once_a_transfer_is_due,
    a_frozen_leader_reloads_after_compaction,
    a_transfer_to_the_last_clean_replica_keeps_a_source,
    a_transfer_with_pause_refuses_and_reloads_nothing,
    a_pause_that_returns_late_cancels_the_transfer,
    a_paused_leader_rebuilds_both_followers_in_memory,
}

/// Restarts the preferred leader under load. Returns the replica that led in the meantime.
fn lead_and_transfer_back(shard: &mut Shard) -> usize {
    shard.wait("the preferred leader", || shard[0].get("leads") == 1);
    shard[0].kill();
    let stand_in = shard.leader();
    shard.await_commits(MIB);
    shard.start(0);
    shard.wait("the transfer back", || shard[0].get("leads") == 1);
    stand_in
}

fn a_diverged_stand_in_does_not_spread_its_database(plan: Plan) {
    let plan = plan.unset(&["on_step_down", "preferred_leader"]).knobs("late_submit=1");
    let mut shard = plan.start_compacted();
    let stand_in = lead_and_transfer_back(&mut shard);
    shard.await_compaction();
    shard.await_state(stand_in, DatabaseState::Diverged);
    assert!(shard[stand_in].get("differing") > 0);
    assert_eq!(shard[stand_in].get("loads"), 0);
    assert!(shard.tool(0, "status -f shard.yml", 4).contains("diverged"));

    shard.stop_load();
    shard.restart_all();
    shard.converge();
}

fn a_stand_in_that_dropped_its_batches_reloads(plan: Plan) {
    let mut shard = plan.unset(&["preferred_leader"]).start_compacted();
    let stand_in = lead_and_transfer_back(&mut shard);
    shard.await_compaction();
    shard.converge();
    shard.await_state(stand_in, DatabaseState::Clean);
    assert_eq!(shard[stand_in].get("loads"), 1);
}

/// The loss of the third replica would leave no snapshot source.
fn a_former_leader_does_not_count_until_it_has_reloaded(plan: Plan) {
    let mut shard = plan.storage(Storage::Memory).set("election_ms", "1000").start();
    shard.await_commits(1);
    // Without load no log is refused, so the database becomes speculative and not diverged.
    shard.converge();
    shard.await_status();
    let [former, successor, source] = shard.roles();
    shard[source].tell("hold_save=1");
    shard.transfer(successor);
    counts_only_after_reloading(&shard, former);
}

fn a_leader_that_will_reload_does_not_count_once_a_transfer_is_due(plan: Plan) {
    let mut shard = plan.storage(Storage::Memory).set("election_ms", "1000").start();
    shard.await_commits(1);
    shard.converge();
    shard.await_status();
    let leader = shard.leader();
    shard.tell_all("hold_save=1");
    let snapshot = format!("snapshot -f shard.yml -P {} --timeout 1", shard[leader].name());
    shard.tool(leader, &snapshot, 3);
    // The transfer waits for the end of this save.
    let saver = shard.await_any("saving");
    let transfer = format!("transfer -f shard.yml --to {} --timeout 1", shard[saver].name());
    shard.tool(leader, &transfer, 3);
    counts_only_after_reloading(&shard, leader);
}

/// The reload of `former` must be held up by a save, which this releases.
fn counts_only_after_reloading(shard: &Shard, former: usize) {
    let reason = format!("{} must reload", shard[former].name());
    shard.wait("the reason in the status", || {
        let status = shard.status();
        assert!(!status.is_ok() && status.failure_tolerance() == 0, "{}", status.verdict());
        status.verdict().contains(&reason)
    });
    shard.tell_all("hold_save=0");
    assert_eq!(shard.await_status().failure_tolerance(), 1);
    assert!(shard[former].get("loads") > 0);
}

fn a_frozen_leader_reloads_after_compaction(plan: Plan) {
    let mut shard = plan.set("election_ms", "1000").set("absent_ms", "2000").start();
    shard.await_commits(MIB);
    let frozen = shard.leader();
    shard[frozen].set_frozen(true);
    shard.await_compaction();
    shard[frozen].set_frozen(false);
    shard.wait("the reload", || shard[frozen].get("loads") > 0);
    shard.transfer(frozen);
    shard.await_commits(MIB);
    shard.converge();
}

fn a_transfer_to_the_last_clean_replica_keeps_a_source(plan: Plan) {
    let mut shard = plan.storage(Storage::Memory).set("slow_member_ms", "1000").start();
    let [former, last_clean, third] = shard.roles();
    // The third replica has reported a clean database, and does not know that it now lacks logs.
    shard[third].set_frozen(true);
    shard.await_commits(10 * MIB);
    shard.transfer(last_clean);
    shard.await_state(former, DatabaseState::Clean);
    shard[third].set_frozen(false);
    shard.converge();
}

fn a_transfer_with_pause_refuses_and_reloads_nothing(plan: Plan) {
    let plan = plan.unset(&["on_step_down"]).set("queue_bytes", "256KiB");
    let mut shard = plan.knobs("pause=1 log_bytes=1024").rate(1_000_000).start();
    let [first, second, third] = shard.roles();
    for (from, to) in [(first, second), (second, third), (third, first)] {
        shard.await_commits(MIB);
        shard.transfer(to);
        shard.await_state(from, DatabaseState::Clean);
    }
    shard.converge();
    assert_eq!(["refused", "lost", "loads"].map(|field| shard.total(field)), [0; 3]);
    assert!(shard.total("pauses") >= 3);
    shard.wait("a resume for every pause", || shard.total("resumes") == shard.total("pauses"));
}

fn a_pause_that_returns_late_cancels_the_transfer(plan: Plan) {
    let plan = plan.storage(Storage::Memory).set("pause_timeout_ms", "500");
    let mut shard = plan.knobs("pause=1 hold_pause=1").start();
    let [leader, target, _] = shard.roles();
    let transfer = format!("transfer -f shard.yml --to {} --timeout 1", shard[target].name());
    shard.tool(leader, &transfer, 3);
    shard.await_log(leader, "raft.pause_timeout_ms");
    shard.await_commits(MIB);
    assert_eq!(shard.leader(), leader);

    shard.tell_all("hold_pause=0");
    shard.wait("the next attempt", || shard[target].get("leads") == 1);
    shard.converge();
    assert_eq!(["refused", "lost", "loads"].map(|field| shard.total(field)), [0; 3]);
}

fn a_paused_leader_rebuilds_both_followers_in_memory(plan: Plan) {
    let mut shard = plan.storage(Storage::Memory).knobs("pause=1").start_compacted();
    let [leader, first, second] = shard.roles();
    // The second follower dies before it has saved for the first.
    shard[second].tell("hold_save=1");
    shard.restart(first);
    assert_eq!(shard.await_any("saving"), second);
    shard.await_voters();
    shard.restart(second);
    shard.wait("both loads", || shard.total("loads") >= 2);
    shard.await_commits(MIB);
    shard.converge();
    assert!(shard[leader].get("saves") > 0);
    assert_eq!(["refused", "lost", "loads"].map(|field| shard[leader].get(field)), [0; 3]);
}
