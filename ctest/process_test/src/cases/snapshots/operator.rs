//! The commands `snapshot`, `snapshot --adopt` and `force-new-cluster`.

use crate::shard::{Plan, Storage, MIB};

cases! {
    the_snapshot_command_stores_a_current_snapshot,
    an_adopted_database_replaces_all_others,
    an_adopted_database_replaces_another_snapshot_of_the_same_entry,
    force_new_cluster_serves_the_stored_snapshot,
    force_new_cluster_adopts_a_survivor_in_memory,
    a_second_force_new_cluster_takes_effect_or_fails,
}

fn the_snapshot_command_stores_a_current_snapshot(plan: Plan) {
    let mut shard = plan.unset(&["log_disk_bytes"]).start();
    shard.await_commits(MIB);
    assert_eq!(shard.total("saves"), 0);
    let [leader, follower, _] = shard.roles();
    for i in [leader, follower] {
        let delivered = shard[i].part(|it| it.replica).delivered_index;
        shard.tool(i, &format!("snapshot -f shard.yml -P {}", shard[i].name()), 0);
        assert!(shard[i].part(|it| it.snapshot?.stored).index >= delivered);
    }
    assert_eq!(shard[leader].get("saves"), 0);
    shard.converge();
}

fn an_adopted_database_replaces_all_others(plan: Plan) {
    let mut shard = plan.storage(Storage::Memory).start_compacted();
    shard.converge();
    let [leader, first, second] = shard.roles();
    let adopt = format!("snapshot -f shard.yml --adopt -P {} --yes", shard[leader].name());
    // Refused, because the followers are sources.
    shard.tool(leader, &adopt, 1);

    shard[second].tell("hold_save=1");
    shard.restart(first);
    shard.await_any("saving");
    shard.await_voters();
    shard.restart(second);
    shard.await_voters();
    shard.wait("the advice to adopt", || {
        let snapshot = shard[leader].report().snapshot.unwrap_or_default();
        snapshot.sources == 0 && snapshot.advice.is_some_and(|it| it.contains("--adopt"))
    });

    let adopted = shard[leader].tell("execute_unlogged=7 declare_true=1")["tables"].clone();
    shard.tool(leader, &adopt, 0);
    shard.converge();
    assert_eq!(shard[second].tell("")["tables"], adopted);
    shard.start_load();
    shard.await_commits(MIB);
    shard.converge();
}

fn an_adopted_database_replaces_another_snapshot_of_the_same_entry(plan: Plan) {
    let mut shard = plan.unset(&["log_disk_bytes", "on_step_down"]).rate(20).start();
    // This host never reloads, so only the replica that has not led remains a source.
    let [former, leader, absent] = shard.roles();
    shard.await_commits(1);
    shard.converge();
    shard.transfer(leader);
    shard.start_load();
    shard.await_commits(MIB / 16);
    shard.converge();
    shard.tool(absent, &format!("snapshot -f shard.yml -P {}", shard[absent].name()), 0);
    let index = shard[absent].part(|it| it.snapshot?.stored).index;
    shard[absent].kill();

    shard.wait("the loss of the source", || {
        shard[leader].report().snapshot.is_some_and(|it| it.sources == 0)
    });
    let adopted = shard[leader].tell("execute_unlogged=7 declare_true=1")["tables"].clone();
    let adopt = format!("snapshot -f shard.yml --adopt -P {} --yes", shard[leader].name());
    shard.tool(leader, &adopt, 0);
    assert_eq!(shard[leader].part(|it| it.snapshot?.stored).index, index);

    shard.start(absent);
    shard.await_voters();
    shard.restart(former);
    shard.converge();
    assert_eq!(shard[absent].tell("")["tables"], adopted);
    shard.await_status();
}

fn force_new_cluster_serves_the_stored_snapshot(plan: Plan) {
    recover_from_one_survivor(plan);
}

fn force_new_cluster_adopts_a_survivor_in_memory(plan: Plan) {
    recover_from_one_survivor(plan.storage(Storage::Memory));
}

fn recover_from_one_survivor(plan: Plan) {
    let mut shard = plan.set("election_ms", "1000").start_compacted();
    let logs = shard.converge();
    let [leader, other, survivor] = shard.roles();
    shard[other].wipe();
    shard[leader].wipe();
    // The survivor executes transactions as soon as it leads.
    shard[survivor].tell("rate=10");
    let force = format!("force-new-cluster -f shard.yml -P {} --yes", shard[survivor].name());
    // The command is refused until the majority has been missing for a while.
    shard.wait("force-new-cluster", || shard.try_tool(survivor, &force).status.success());
    shard.await_commits(1);

    shard.start(leader);
    shard.start(other);
    shard.wait("both loads", || shard.total("loads") >= 2);
    shard.start_load();
    shard.await_compaction();
    assert!(shard.converge() > logs);
}

fn a_second_force_new_cluster_takes_effect_or_fails(plan: Plan) {
    let mut shard = plan.light().knobs("pause=1").set("election_ms", "1000").start();
    let [leader, other, survivor] = shard.roles();
    let force = format!("force-new-cluster -f shard.yml -P {} --yes", shard[survivor].name());
    for generation in [2, 3] {
        shard.await_status();
        [leader, other].into_iter().for_each(|i| shard[i].wipe());
        shard.wait("force-new-cluster", || shard.try_tool(survivor, &force).status.success());
        assert_eq!(shard[survivor].lineage().unwrap().generation, generation);
        [leader, other].into_iter().for_each(|i| shard.start(i));
    }
}
