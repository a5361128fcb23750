//! `mako-raft member` under load. No test restarts a replica unless the restart is its subject.

use std::fs;

use mako_raft::shard::report::{DatabaseState, Role};

use crate::shard::{Plan, Shard, Storage, MIB};

cases! {
    every_machine_is_replaced_and_the_shard_grows_and_shrinks_on_disk,
    every_machine_is_replaced_and_the_shard_grows_and_shrinks_in_memory,
    unsafe_membership_changes_are_refused_with_the_reason,
    replicas_with_stale_files_do_not_bootstrap_a_second_shard,
    replaced_machines_that_come_back_do_not_bootstrap_a_second_shard,
    a_replica_that_missed_changes_rejoins_with_its_stale_file,
    moved_from_still_moves_a_process_of_a_shard_with_a_member_table,
}

/// Runs `mako-raft member` on the machine of replica `i`.
#[track_caller]
pub fn member(shard: &Shard, i: usize, words: &str, expected: i32) -> String {
    shard.say(&format!("member {words}"));
    shard.tool(i, &format!("member {words} -f shard.yml"), expected)
}

#[track_caller]
fn assert_nothing_lost(shard: &Shard) {
    assert_eq!(["refused", "lost"].map(|field| shard.total(field)), [0; 2]);
}

/// Returns the output of `mako-raft status` once it reports no problem.
fn await_health(shard: &Shard) -> String {
    let status = || Some(shard.try_tool(0, "status -f shard.yml")).filter(|it| it.status.success());
    String::from_utf8(shard.wait_for("a healthy status", status).stdout).unwrap()
}

pub fn join(shard: &mut Shard, i: usize) {
    shard.start(i);
    shard.await_voters();
    shard.await_state(i, DatabaseState::Clean);
}

/// Starts the stopped replica `i` on an empty machine with another address.
pub fn replace(shard: &mut Shard, i: usize) {
    let (via, address) = ((i + 1) % shard.all().len(), shard.relocate(i));
    member(shard, via, &format!("update {} {address} -o shard.yml", shard[i].name()), 0);
    join(shard, i);
}

pub fn add(shard: &mut Shard, name: &str) {
    let (i, address) = shard.add_replica(name);
    member(shard, 1, &format!("add {name} {address} -o shard.yml"), 0);
    shard.tool(0, "certs -f shard.yml", 0);
    join(shard, i);
}

pub fn remove(shard: &mut Shard, i: usize, via: usize) {
    member(shard, via, &format!("remove {} -o shard.yml", shard[i].name()), 0);
    shard
        .wait("the removed process to know it", || shard[i].report().role() == Some(Role::Removed));
    assert_nothing_lost(shard);
    shard.drop_replica(i);
    shard.await_voters();
}

pub fn replace_grow_and_shrink(plan: Plan) {
    let mut shard = plan.tls().unset(&["on_step_down"]).knobs("pause=1").start_compacted();
    for i in shard.all() {
        if shard.leader() == i {
            shard.transfer((i + 1) % 3);
        }
        assert_nothing_lost(&shard);
        shard[i].wipe();
        replace(&mut shard, i);
    }
    add(&mut shard, "p3");
    add(&mut shard, "p4");
    shard.await_compaction();
    let list = member(&shard, 4, "list", 0);
    assert_eq!(list.matches("voter").count(), 5, "{list}");

    // The leader through its own socket, and then the first process through another's.
    let leader = shard.leader();
    remove(&mut shard, leader, leader);
    remove(&mut shard, 0, 2);
    shard.await_commits(MIB);
    shard.converge();
    assert_nothing_lost(&shard);
    await_health(&shard);
}

fn every_machine_is_replaced_and_the_shard_grows_and_shrinks_on_disk(plan: Plan) {
    replace_grow_and_shrink(plan);
}

fn every_machine_is_replaced_and_the_shard_grows_and_shrinks_in_memory(plan: Plan) {
    replace_grow_and_shrink(plan.storage(Storage::Memory));
}

fn unsafe_membership_changes_are_refused_with_the_reason(plan: Plan) {
    let mut shard = plan.rate(20).set("election_ms", "1000").start();
    let [leader, follower, dead] = shard.roles();
    shard[dead].kill();
    let [name, dead_name] = [follower, dead].map(|i| shard[i].name().to_owned());
    shard.await_log(leader, &format!("{dead_name} is disconnected"));
    let refusal = member(&shard, follower, &format!("remove {name}"), 1);
    assert!(refusal.contains("no quorum") && refusal.contains(&dead_name), "{refusal}");
    assert!(member(&shard, follower, "remove p9", 2).contains("unknown process"));
    let [p3, p4] = [shard.unused_address(), shard.unused_address()];
    member(&shard, follower, &format!("add p3 {p3}"), 0);
    assert!(member(&shard, leader, &format!("add p4 {p4}"), 1).contains("p3 does not vote yet"));
    assert!(member(&shard, leader, "list", 0).contains("not joined"));
    member(&shard, leader, "remove p3", 0);

    shard[leader].kill();
    let refusal = member(&shard, follower, &format!("remove {dead_name}"), 1);
    assert!(refusal.contains("force-new-cluster"), "{refusal}");
    shard.tool(follower, &format!("force-new-cluster -f shard.yml -P {name} --yes"), 0);
    for i in [leader, dead] {
        let address = shard.relocate(i);
        member(&shard, follower, &format!("update {} {address} -o shard.yml", shard[i].name()), 0);
        shard.start(i);
    }
    shard.await_voters();
    shard.converge();
}

fn replicas_with_stale_files_do_not_bootstrap_a_second_shard(plan: Plan) {
    let mut shard = plan.storage(Storage::Memory).rate(20).set("form_wait_ms", "0").start();
    let original = fs::read(shard.path("shard.yml")).unwrap();
    add(&mut shard, "p3");
    add(&mut shard, "p4");
    shard.transfer(4);
    let lineage = shard[4].lineage();
    fs::write(shard.path("shard.yml"), original).unwrap();
    assert!(await_health(&shard).contains("p4"));

    // Two of the original three restart while they cannot hear the others.
    (0..2).for_each(|i| shard[i].kill());
    (2..5).for_each(|i| shard[i].set_frozen(true));
    (0..2).for_each(|i| shard.start(i));
    shard.await_log(0, "takes precedence");
    shard.await_log(0, "2 of 5 voter processes are connected");
    assert!(shard[0].lineage().is_none());
    (2..5).for_each(|i| shard[i].set_frozen(false));
    shard.await_voters();
    assert_eq!(shard[0].lineage(), lineage);
    shard.converge();
}

fn replaced_machines_that_come_back_do_not_bootstrap_a_second_shard(plan: Plan) {
    let mut shard = plan.storage(Storage::Memory).rate(20).set("form_wait_ms", "0").start();
    shard.transfer(0);
    // Each old machine keeps the file that it had when it lost power.
    let mut old_machines = Vec::new();
    for i in [2, 1] {
        shard[i].kill();
        old_machines.push((shard[i].set_aside(), fs::read(shard.path("shard.yml")).unwrap()));
        replace(&mut shard, i);
    }
    let lineage = shard[0].lineage();
    let mut returned = Vec::new();
    for (machine, file) in old_machines {
        fs::write(shard.path("shard.yml"), file).unwrap();
        let i = shard.push_replica(machine);
        shard.start(i);
        shard.await_log(i, "starting: action");
        returned.push(i);
    }
    shard.await_log(returned[0], "this process has been moved to");
    shard.await_log(returned[0], "voter processes are connected");
    shard.await_commits(MIB);
    assert!(returned.iter().all(|&i| shard[i].lineage().is_none()));
    assert_eq!(shard[0].lineage(), lineage);
}

fn a_replica_that_missed_changes_rejoins_with_its_stale_file(plan: Plan) {
    let mut shard = plan.start();
    let original = fs::read(shard.path("shard.yml")).unwrap();
    shard.transfer(1);
    shard[2].kill();
    let (new, address) = shard.add_replica("p3");
    member(&shard, 1, &format!("add p3 {address} -o shard.yml"), 0);
    shard.start(new);
    shard.await_state(new, DatabaseState::Clean);
    shard.transfer(new);
    shard.await_compaction();
    fs::write(shard.path("shard.yml"), original).unwrap();
    join(&mut shard, 2);

    shard.say("removing a process, which must not start again");
    member(&shard, 2, "remove localhost", 0);
    assert!(member(&shard, 2, "remove localhost", 0).contains("already been removed"));
    shard.await_log(0, "has been removed from the shard");
    shard[0].shut_down();
    assert!(shard.failed_start(0).contains("is not a member of the shard"));
    shard.drop_replica(0);
    member(&shard, 0, "list -o shard.yml", 0);
    shard.restart_all();
    shard.await_voters();
    shard.await_commits(MIB);
    shard.converge();
}

fn moved_from_still_moves_a_process_of_a_shard_with_a_member_table(plan: Plan) {
    let mut shard = plan.rate(20).start();
    shard.transfer(0);
    shard[1].wipe();
    replace(&mut shard, 1);
    let former = fs::read_to_string(shard.path("shard.yml")).unwrap();
    fs::write(shard.path("former.yml"), &former).unwrap();
    shard[2].wipe();
    let port = |address: String| format!(":{}\"", address.rsplit(':').next().unwrap());
    let (before, after) = (port(shard[2].address()), port(shard.relocate(2)));
    let moved = former.replace(&before, &after) + "raft: {moved_from: former.yml}\n";
    fs::write(shard.path("shard.yml"), moved).unwrap();
    join(&mut shard, 2);
    assert!(member(&shard, 0, "list", 0).contains(&shard[2].address()));
    shard.converge();
}
