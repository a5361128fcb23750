//! Mako's designated process executes transactions right after `setup2`, before it is told that it
//! leads. After a restart its database is then still empty.

use mako_raft::shard::report::DatabaseState;

use crate::shard::{Plan, Shard, MIB};

cases! {
    early_logs_commit_in_a_new_shard_but_not_after_a_restart,
    early_logs_of_a_host_that_can_undo_do_not_commit_after_a_restart,
}

fn early_logs_commit_in_a_new_shard_but_not_after_a_restart(plan: Plan) {
    // The designated process must be the first leader, even on a busy machine.
    let mut shard = plan.unset(&["preferred_leader", "form_wait_ms"]).create();
    shard.start_with(0, "eager=1");
    shard.all().skip(1).for_each(|i| shard.start(i));
    shard.init();
    shard.wait("an early log in each partition", || shard.up().all(|it| it.get("logs") == 3));
    assert_eq!(["refused", "lost", "loads"].map(|field| shard[0].get(field)), [0; 3]);

    // First it replays its Raft log at the start, and then it loads a snapshot.
    let logs = restart_eagerly(&mut shard, "");
    await_equal_databases(&mut shard, logs);
    shard.start_load();
    shard.await_compaction();
    let logs = restart_eagerly(&mut shard, "");
    await_equal_databases(&mut shard, logs);
}

fn early_logs_of_a_host_that_can_undo_do_not_commit_after_a_restart(plan: Plan) {
    let plan = plan.unset(&["preferred_leader", "log_disk_bytes"]).set("on_step_down", "undo");
    let mut shard = plan.start();
    shard.await_commits(MIB);
    let logs = restart_eagerly(&mut shard, "undo=1");
    // A log that was accepted can no longer be undone, so its loss calls for a restart.
    if shard[0].get("lost") > 0 {
        shard.await_state(0, DatabaseState::Diverged);
        assert!(!shard.status().is_ok());
        shard.restart(0);
    }
    await_equal_databases(&mut shard, logs);
}

/// Restarts the designated process of the idle shard, and waits for the outcome of its early logs.
/// Returns the number of logs before.
fn restart_eagerly(shard: &mut Shard, knobs: &str) -> u64 {
    shard.wait("the preferred leader", || shard[0].get("leads") == 1);
    let logs = shard.converge();
    shard[0].kill();
    // A real database takes much longer to rebuild than the first transaction takes.
    shard.start_with(0, &format!("eager=1 hold_apply=1 hold_load=1 {knobs}"));
    shard[0].tell("hold_apply=0 hold_load=0");
    shard.wait("the outcome of the early logs", || {
        assert_eq!(shard.total("stale_logs"), 0, "a log from a stale database was committed");
        let committed = shard[1].get("logs").saturating_sub(logs);
        shard[0].get("refused") + shard[0].get("lost") + committed == 3
    });
    logs
}

#[track_caller]
fn await_equal_databases(shard: &mut Shard, logs: u64) {
    shard.wait("the preferred leader", || shard[0].get("leads") == 1);
    assert!(shard.converge() >= logs);
    shard.await_status();
}
