//! When empty processes create a shard and when they wait, and the command `init`.

use std::net::TcpListener;

use mako_raft::shard::report::Role;

use super::membership::{join, member};
use crate::shard::{Plan, Shard, Storage};

cases! {
    only_init_creates_a_manual_shard,
    only_init_creates_a_manual_shard_with_tls,
    two_of_three_bootstrap_behind_a_proxy,
    a_leftover_learner_does_not_block_a_bootstrap,
    restarted_followers_wait_for_their_frozen_leader,
    removed_processes_that_start_empty_wait,
    removed_processes_that_start_empty_wait_with_tls,
}

fn only_init_creates_a_manual_shard(plan: Plan) {
    let mut shard = plan.light().manual().create();
    shard.start(1);
    shard.await_advice(1, "mako-raft init");
    shard.await_log(1, "mako-raft init");
    assert!(shard[1].page("/").unwrap().contains("mako-raft init"));
    assert!(shard.tool(1, "status -f shard.yml", 1).contains("mako-raft init"));
    shard.start(2);
    shard.assert_stay_empty(&[1, 2]);

    shard[2].kill();
    shard.tool(1, "init -f shard.yml --timeout 0", 3);
    // The request must not outlive this process.
    shard.restart(1);
    shard.start(2);
    shard.tool(2, "init -f shard.yml -P p2", 0);
    let lineage = shard[2].lineage();
    join(&mut shard, 0);
    shard.tool(0, "init -f shard.yml", 1);
    shard.tool(0, "resume -f shard.yml", 1);
    shard.start_load();
    shard.await_commits(1);
    shard.converge();
    assert_eq!(shard[0].lineage(), lineage);
    shard.tool(2, "init -f shard.yml", 1);
}

fn only_init_creates_a_manual_shard_with_tls(plan: Plan) {
    let mut shard = plan.light().manual().tls().start();
    shard.await_commits(1);

    shard.say("an empty majority beside one member");
    (0..2).for_each(|i| shard[i].wipe());
    (0..2).for_each(|i| shard.start(i));
    shard.tool(0, "init -f shard.yml", 1);
    assert!(shard[0].lineage().is_none() && shard[1].lineage().is_none());
}

fn two_of_three_bootstrap_behind_a_proxy(plan: Plan) {
    let mut shard = plan.light().storage(Storage::Memory).create();
    // One process normally dials the absent one, and the other is normally dialled by it.
    let proxy = TcpListener::bind(shard[1].address()).unwrap();
    std::thread::spawn(move || proxy.incoming().for_each(drop));
    shard.start(0);
    shard.start(2);
    shard.start_load();
    shard.await_commits(1);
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
