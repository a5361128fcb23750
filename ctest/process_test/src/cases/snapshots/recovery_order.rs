//! `restore` and `force-new-cluster` with starts in any order, and beside remains of the old shard.

use mako_raft::shard::report::Role;

use super::membership::{add, member};
use crate::shard::{Plan, Shard, Storage};

cases! {
    a_restored_replica_may_start_last_with_a_file_that_has_a_table,
    a_restored_replica_may_start_last_despite_saved_tables,
    a_survivor_may_be_forced_after_the_others_have_started,
    of_three_restored_replicas_only_one_leads,
    a_restored_replica_waits_beside_a_live_majority,
    a_leftover_replica_does_not_remove_a_restored_leader,
}

/// Stops the load, and writes the file `backup`. Returns the number of logs in it.
pub fn back_up(shard: &mut Shard) -> u64 {
    shard.await_commits(1);
    let logs = shard.converge();
    shard.tool(shard.leader(), "backup -f shard.yml -o backup", 0);
    logs
}

/// Restores the file `backup` into the data directory of replica `i`.
#[track_caller]
pub fn restore(shard: &Shard, i: usize) -> String {
    let name = shard[i].name();
    shard.tool(i, &format!("restore -f shard.yml -P {name} -r {name}.data backup"), 0)
}

fn a_restored_replica_may_start_last_with_a_file_that_has_a_table(plan: Plan) {
    let mut shard = plan.light().replicas(2).start();
    add(&mut shard, "p2");
    let logs = back_up(&mut shard);
    shard.all().for_each(|i| shard[i].wipe());

    let file = std::fs::read_to_string(shard.path("shard.yml")).unwrap();
    std::fs::write(shard.path("edited.yml"), file.replace(":19100", ":19150")).unwrap();
    let refusal = shard.tool(2, "restore -f edited.yml -P p2 -r p2.data backup", 2);
    assert!(refusal.contains("membership section"), "{refusal}");
    restore_last(&mut shard, 2, logs);
}

/// The saved tables lack one process of the file.
fn a_restored_replica_may_start_last_despite_saved_tables(plan: Plan) {
    let plan = plan.light().manual().storage(Storage::Memory);
    let mut shard = plan.set("durability", "memory").start();
    shard.transfer(0);
    let logs = back_up(&mut shard);
    member(&shard, 0, "remove p2", 0);
    shard.await_role(2, Role::Removed);
    shard.all().rev().for_each(|i| shard[i].kill());

    let mut command = shard.tool_command(0, "restore -f shard.yml -P localhost -r new backup");
    let refusal = command.env("MAKO_RAFT_BOOTSTRAP", "auto").output().unwrap();
    assert!(String::from_utf8_lossy(&refusal.stderr).contains("keep p2 from"), "{refusal:?}");
    restore_last(&mut shard, 0, logs);
}

fn restore_last(shard: &mut Shard, restored: usize, logs: u64) {
    let others: Vec<usize> = shard.all().filter(|&i| i != restored).collect();
    others.iter().for_each(|&i| shard.start(i));
    shard.assert_stay_empty(&others);
    assert!(restore(shard, restored).contains("The replicas can start in any order"));
    shard.start_restored(restored);
    shard.await_voters();
    assert_eq!(shard.converge(), logs);
    let status = shard.tool(restored, "status -f shard.yml --wait 60", 0);
    assert_eq!(status.matches("follower").count(), 2, "{status}");
}

fn a_survivor_may_be_forced_after_the_others_have_started(plan: Plan) {
    let mut shard = plan.light().start();
    shard.await_commits(1);
    let logs = shard.converge();
    shard[2].kill();
    (0..2).for_each(|i| shard[i].wipe());
    (0..2).for_each(|i| shard.start(i));
    shard.assert_stay_empty(&[0, 1]);
    shard.start(2);
    let force = || shard.try_tool(2, "force-new-cluster -f shard.yml -P p2 --yes");
    shard.wait("force-new-cluster", || force().status.success());
    shard.await_voters();
    assert_eq!(shard.converge(), logs);
}

/// An operator who knows etcd restores the backup on every member.
fn of_three_restored_replicas_only_one_leads(plan: Plan) {
    let mut shard = plan.light().start();
    let logs = back_up(&mut shard);
    shard.all().for_each(|i| shard[i].wipe());
    shard.all().for_each(|i| drop(restore(&shard, i)));
    shard.all().for_each(|i| shard.start(i));
    let [_, waiting @ ..] = shard.roles();
    waiting.iter().for_each(|&i| shard.await_advice(i, "data directory"));
    shard.assert_stays("one leader", || waiting.iter().all(|&i| shard[i].get("leads") == 0));
    assert!(!shard.status().is_ok());
    for i in waiting {
        shard[i].wipe();
        shard.start(i);
    }
    shard.await_voters();
    assert_eq!(shard.converge(), logs);
}

fn a_restored_replica_waits_beside_a_live_majority(plan: Plan) {
    let mut shard = plan.light().start();
    let logs = back_up(&mut shard);
    let [leader, follower, restored] = shard.roles();
    shard[restored].wipe();
    restore(&shard, restored);
    shard.start(restored);
    shard.await_advice(restored, "data directory");
    shard.assert_stays("the restored replica waits", || shard[restored].get("leads") == 0);
    assert!(!shard.status().is_ok());

    shard[leader].kill();
    shard[follower].kill();
    assert_eq!(shard.converge(), logs);
}

/// The leftover replica's table lacks the restored process, and an empty process reaches both.
fn a_leftover_replica_does_not_remove_a_restored_leader(plan: Plan) {
    let mut shard = plan.light().start();
    shard.transfer(0);
    let logs = back_up(&mut shard);
    member(&shard, 0, "remove p2", 0);
    (1..3).for_each(|i| shard[i].wipe());
    shard.restart(0);
    let old = (shard[0].lineage(), shard[0].report().membership);

    restore(&shard, 2);
    shard.start(2);
    shard.await_role(2, Role::Leader);
    shard.start(1);
    shard.wait("p1 to get the restored logs", || shard[1].get("logs") == logs);
    shard.start_load();
    shard.wait("new logs", || shard[1].get("logs") > logs + 30);
    assert_eq!(shard[1].lineage(), shard[2].lineage());
    assert!(shard[2].report().membership.is_none());
    assert_eq!((shard[0].lineage(), shard[0].report().membership), old);
    assert!(shard.tool(0, "status -f shard.yml", 5).contains("\np2 "));
    assert!(member(&shard, 0, "list", 0).contains("\np2 "));
}
