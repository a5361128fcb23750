//! When empty processes create a shard and when they wait, and the command `init`.

use std::fs;
use std::process::Stdio;

use mako_raft::shard::report::Role;

use super::membership::member;
use crate::shard::{Plan, Shard, Storage};

cases! {
    only_init_creates_a_shard_on_disk,
    init_is_refused_beside_a_member_with_tls,
    init_outlasts_late_and_restarting_voters,
    two_new_disks_wait_for_the_third,
    two_new_disks_wait_for_the_third_with_an_automatic_bootstrap,
    replicas_in_a_wrong_directory_wait,
    one_voter_on_disk_makes_those_in_memory_wait_for_init,
    a_leftover_learner_does_not_block_a_bootstrap,
    restarted_followers_wait_for_their_frozen_leader,
    removed_processes_that_start_empty_wait,
    removed_processes_that_start_empty_wait_with_tls,
}

fn only_init_creates_a_shard_on_disk(plan: Plan) {
    let mut shard = plan.light().create();
    let file = shard.path("shard.yml").canonicalize().unwrap();
    let command = format!("`mako-raft init -f {}`", file.display());
    shard.start(1);
    shard.await_advice(1, &command);
    shard.await_log(1, &command);
    assert!(shard[1].page("/").unwrap().contains("mako-raft init"));
    assert!(shard.tool(1, "status -f shard.yml", 1).contains(&command));

    shard.start(2);
    shard.await_advice(1, "start process localhost, or check");
    let refusal = shard.tool(1, "init -f shard.yml --timeout 1", 3);
    assert!(refusal.contains("start process localhost,"), "{refusal}");
    assert!(refusal.contains("remove it from the files"), "{refusal}");
    // The request must not outlive these processes.
    (1..3).for_each(|i| shard[i].kill());
    shard.all().for_each(|i| shard.start(i));
    shard.await_advice(0, "3 of 3");
    shard.assert_stay_empty(&[0, 1, 2]);

    shard.tool(2, "init -f shard.yml -P p2", 0);
    let lineage = shard[2].lineage();
    shard.await_voters();
    shard.tool(0, "init -f shard.yml", 1);
    shard.tool(0, "resume -f shard.yml", 1);
    shard.start_load();
    shard.await_commits(1);
    shard.converge();
    assert_eq!(shard[0].lineage(), lineage);
    shard.tool(2, "init -f shard.yml", 1);
}

fn init_is_refused_beside_a_member_with_tls(plan: Plan) {
    let mut shard = plan.light().tls().start();
    shard.await_commits(1);

    shard.say("an empty majority beside one member");
    (0..2).for_each(|i| shard[i].wipe());
    (0..2).for_each(|i| shard.start(i));
    shard.tool(0, "init -f shard.yml", 1);
    assert!(shard[0].lineage().is_none() && shard[1].lineage().is_none());
}

fn init_outlasts_late_and_restarting_voters(plan: Plan) {
    let mut shard = plan.light().unset(&["preferred_leader", "form_wait_ms"]).create();
    let mut command = shard.tool_command(1, "init -f shard.yml -P p1");
    let mut init = command.stdout(Stdio::null()).spawn().unwrap();
    (1..3).for_each(|i| shard.start(i));
    shard.await_advice(2, "a missing one may hold");
    shard.restart(2);
    shard.start(0);
    assert!(init.wait().unwrap().success());
    shard.await_voters();
}

fn two_new_disks_wait_for_the_third(plan: Plan) {
    let mut shard = plan.light().start();
    shard.await_commits(1);
    let (logs, lineage) = (shard.converge(), shard[2].lineage());
    shard[2].kill();
    (0..2).for_each(|i| shard[i].wipe());
    (0..2).for_each(|i| shard.start(i));
    shard.await_advice(0, "start process p2, or check");
    shard.assert_stay_empty(&[0, 1]);
    shard.tool(0, "init -f shard.yml --if-not-exists --timeout 2", 3);
    shard.assert_stay_empty(&[0, 1]);

    shard.start(2);
    shard.await_advice(0, "has not admitted");
    assert!(shard.tool(0, "init -f shard.yml", 1).contains("exists already"));
    assert_eq!(shard[2].lineage(), lineage);
    let force = || shard.try_tool(2, "force-new-cluster -f shard.yml -P p2 --yes");
    shard.wait("force-new-cluster", || force().status.success());
    shard.await_voters();
    assert_eq!(shard.converge(), logs);
}

fn two_new_disks_wait_for_the_third_with_an_automatic_bootstrap(plan: Plan) {
    two_new_disks_wait_for_the_third(plan.set("bootstrap", "auto"));
}

/// As with a relative path and another working directory, or with volumes that are not mounted.
fn replicas_in_a_wrong_directory_wait(plan: Plan) {
    let mut shard = plan.light().start();
    shard.await_commits(1);
    let logs = shard.converge();
    let directories: Vec<_> = shard.all().map(|i| shard[i].data_dir()).collect();
    shard.all().for_each(|i| shard[i].kill());
    directories.iter().for_each(|it| fs::rename(it, it.with_extension("real")).unwrap());
    shard.all().for_each(|i| shard.start(i));
    shard.await_advice(0, "3 of 3");
    shard.assert_stay_empty(&[0, 1, 2]);
    assert!(shard.tool(0, "status -f shard.yml", 1).contains("check the data directories"));

    shard.all().for_each(|i| shard[i].wipe());
    directories.iter().for_each(|it| fs::rename(it.with_extension("real"), it).unwrap());
    shard.all().for_each(|i| shard.start(i));
    shard.await_voters();
    assert_eq!(shard.converge(), logs);
}

fn one_voter_on_disk_makes_those_in_memory_wait_for_init(plan: Plan) {
    let mut shard = plan.light().storage(Storage::Memory).set("durability", "memory").create();
    (0..2).for_each(|i| shard.start(i));
    shard.start_on_disk(2);
    shard.await_advice(0, "mako-raft init");
    shard.assert_stay_empty(&[0, 1, 2]);
    shard.tool(1, "init -f shard.yml", 0);
    shard.await_voters();
}

fn a_leftover_learner_does_not_block_a_bootstrap(plan: Plan) {
    let mut shard = plan.light().storage(Storage::Memory).replicas(4).with_learner().create();
    shard.all().for_each(|i| shard.start(i));
    shard.start_load();
    shard.wait("a log on the learner", || shard[3].get("logs") > 0);
    let old = shard[3].lineage();
    (0..3).for_each(|i| shard[i].kill());
    (0..3).for_each(|i| shard.start(i));
    shard.wait("logs in the new shard", || (0..3).all(|i| shard[i].get("logs") > 0));
    assert_ne!(shard[0].lineage(), old);
}

fn restarted_followers_wait_for_their_frozen_leader(plan: Plan) {
    let mut shard = plan.light().storage(Storage::Memory).start();
    shard.await_commits(1);
    let [leader, followers @ ..] = shard.roles();
    shard[leader].set_frozen(true);
    followers.iter().for_each(|&i| shard[i].kill());
    followers.iter().for_each(|&i| shard.start(i));
    shard.await_advice(followers[0], shard[leader].name());
    shard.assert_stay_empty(&followers);
    shard.tool(followers[0], "init -f shard.yml --timeout 2", 3);
    shard.assert_stay_empty(&followers);
}

/// A StatefulSet is scaled from three to one and back.
fn removed_processes_that_start_empty_wait(plan: Plan) {
    let mut shard = plan.light().start();
    shrink_to_the_first(&mut shard);
    (1..3).for_each(|i| shard.start(i));
    for i in 1..3 {
        shard.await_role(i, Role::Removed);
        shard.await_advice(i, "removed");
    }
    shard.assert_stay_empty(&[1, 2]);
    shard.tool(1, "init -f shard.yml", 1);
    shard.await_commits(1);
}

fn removed_processes_that_start_empty_wait_with_tls(plan: Plan) {
    removed_processes_that_start_empty_wait(plan.tls());
}

/// Removes and wipes the other replicas, and leaves the file as it is.
pub fn shrink_to_the_first(shard: &mut Shard) {
    shard.transfer(0);
    shard.await_status();
    for i in shard.all().skip(1).rev() {
        member(shard, 0, &format!("remove {}", shard[i].name()), 0);
        shard[i].wipe();
    }
}
