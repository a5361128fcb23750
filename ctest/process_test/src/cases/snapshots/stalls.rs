//! The shard keeps committing while a host saves or loads.

use mako_raft::shard::report::DatabaseState;

use crate::shard::{Plan, Shard, Storage, MIB};

cases! {
    a_source_whose_save_hangs_is_replaced,
    commits_continue_while_one_follower_saves_on_disk,
    commits_continue_during_a_rebuild_in_memory,
    commits_continue_during_a_load_on_disk,
    a_backlog_that_does_not_fit_names_the_limit,
}

/// Three times `log_memory_bytes`.
const PAST_THE_MEMORY_BOUND: u64 = 12 * MIB;

/// The leader never gives up on a slow member, so any stall lasts until the test fails.
fn with_endless_stalls(plan: Plan) -> Plan {
    plan.set("slow_member_ms", "3600000").set("absent_ms", "3600000")
}

fn a_source_whose_save_hangs_is_replaced(plan: Plan) {
    let mut shard = plan.replicas(5).storage(Storage::Memory).start_compacted();
    let [_, receiver, _] = shard.roles();
    shard.converge();
    shard.tell_all("hold_save=1");
    shard.restart(receiver);
    let stuck = shard.await_any("saving");
    for i in shard.all().filter(|&i| i != stuck) {
        shard[i].tell("hold_save=0");
    }
    shard.wait("a load from another source", || shard[receiver].get("loads") == 1);
    assert_eq!(shard[stuck].get("saving"), 1);
    shard[stuck].tell("hold_save=0");
    shard.converge();
}

fn commits_continue_while_one_follower_saves_on_disk(plan: Plan) {
    let mut shard = with_endless_stalls(plan).knobs("hold_save=1").start();
    let saver = shard.await_any("saving");
    shard.await_commits(PAST_THE_MEMORY_BOUND / 2);
    assert_eq!(shard.total("saving"), 1);

    // From here on every commit needs the saver's acknowledgement.
    let third = shard.all().find(|&i| i != saver && i != shard.leader()).unwrap();
    shard[third].kill();
    shard.await_commits(PAST_THE_MEMORY_BOUND);
    shard.tell_all("hold_save=0");
    shard.converge();
}

fn commits_continue_during_a_rebuild_in_memory(plan: Plan) {
    let mut shard = with_endless_stalls(plan).storage(Storage::Memory).start_compacted();
    let [_, source, receiver] = shard.roles();
    shard[source].tell("hold_save=1");
    shard[receiver].kill();
    shard.start_with(receiver, "hold_load=1");
    assert_eq!(shard.await_any("saving"), source);
    shard.await_commits(PAST_THE_MEMORY_BOUND);
    shard[source].tell("hold_save=0");
    recovers_with_one_slow_load(&mut shard, receiver);
    shard.wait("empty spill files", || {
        shard.up().all(|replica| replica.part(|it| it.snapshot).spilled_bytes == 0)
    });
}

fn commits_continue_during_a_load_on_disk(plan: Plan) {
    let mut shard = with_endless_stalls(plan).knobs("parts=3").start_compacted();
    let [_, _, receiver] = shard.roles();
    shard[receiver].wipe();
    shard.start_with(receiver, "hold_load=1");
    recovers_with_one_slow_load(&mut shard, receiver);
}

fn recovers_with_one_slow_load(shard: &mut Shard, receiver: usize) {
    assert_eq!(shard.await_any("loading"), receiver);
    shard.await_commits(PAST_THE_MEMORY_BOUND);
    shard.await_state(receiver, DatabaseState::Loading);
    shard[receiver].tell("hold_load=0");
    shard.await_state(receiver, DatabaseState::Clean);
    shard.converge();
    assert_eq!(shard.total("loads"), 1);
}

fn a_backlog_that_does_not_fit_names_the_limit(plan: Plan) {
    // `slow_member_ms` is also the delay before the next attempt.
    let plan =
        plan.storage(Storage::Memory).set("spill_bytes", "4MiB").set("slow_member_ms", "2000");
    let mut shard = plan.start_compacted();
    let [_, _, receiver] = shard.roles();
    shard.converge();
    shard[receiver].kill();
    shard.start_with(receiver, "hold_load=1");
    shard.await_any("loading");
    assert!(!shard[receiver].log().contains("raft.spill_bytes"));
    shard.start_load();
    shard.await_log(receiver, "raft.spill_bytes");
    shard.await_commits(PAST_THE_MEMORY_BOUND);

    shard[receiver].tell("hold_load=0");
    shard.converge();
    assert!(shard[receiver].part(|it| it.snapshot).counters.failed_loads > 0);
}
