//! Data directories that return from old copies, and snapshots that cannot be used.

use std::time::Instant;

use crate::shard::{Plan, Shard, MIB};

cases! {
    a_replica_that_contradicts_a_restored_majority_stays_out,
    replicas_whose_host_rejects_their_snapshots_replay_after_a_restart,
    a_host_that_rejects_every_snapshot_causes_few_saves,
}

#[track_caller]
fn await_note(shard: &Shard, i: usize, text: &str) {
    let note = format!("{}: {text}", shard[i].name());
    shard.wait(&note, || shard.status().verdict().contains(&note));
}

fn a_replica_that_contradicts_a_restored_majority_stays_out(plan: Plan) {
    let mut shard = plan.knobs("pause=1").start_compacted();
    shard.stop_load();
    shard.all().for_each(|i| shard[i].shut_down());
    (0..2).for_each(|i| shard[i].copy_data_dir());
    shard.all().for_each(|i| shard.start(i));
    shard.start_load();
    shard.await_compaction();
    shard.stop_load();
    shard[2].kill();
    (0..2).for_each(|i| shard[i].roll_back());
    (0..2).for_each(|i| shard.start(i));
    shard.leader();

    // The second start has only its data directory to tell it.
    for _ in 0..2 {
        shard.start(2);
        let has_conflict = || shard.try_tool(0, "status -f shard.yml").status.code() == Some(4);
        shard.wait("exit status 4", has_conflict);
        // The contradiction is reported at once, but p2 yields only after it has read its Raft log.
        let text = shard.wait_for("the exclusion", || {
            Some(shard.tool(0, "status -f shard.yml", 4)).filter(|it| it.contains("Excluded: p2."))
        });
        assert!(!text.contains("p2 is catching"), "{text}");
        assert_ne!(shard[2].page("/ready").unwrap(), "ok\n");
        assert!(shard.tool(2, "backup -f shard.yml -P p2 -o -", 1).contains("with -r"));
        assert!(shard.tool(0, "backup -f shard.yml -o -", 3).contains("histories contradict"));
        shard[2].kill();
        shard.tool(2, "backup -r p2.data -o -", 0);
    }
    shard.start(2);
    shard.start_load();
    shard.await_commits(8 * MIB);
    shard[2].wipe();
    shard.start(2);
    shard.await_status();
    shard.restart_all();
    shard.converge();
}

fn replicas_whose_host_rejects_their_snapshots_replay_after_a_restart(plan: Plan) {
    let mut shard = plan.knobs("pause=1").unset(&["log_disk_bytes", "on_step_down"]).start();
    // A restart replays a shorter Raft log anyway.
    shard.await_commits(4 * MIB);
    let logs = shard.converge();
    for i in shard.all() {
        shard.tool(i, &format!("snapshot -f shard.yml -P {}", shard[i].name()), 0);
    }
    shard.all().for_each(|i| shard[i].kill());
    shard.set_knobs("fail_loads=1");
    shard.all().for_each(|i| shard.start(i));
    shard.all().for_each(|i| await_note(&shard, i, "the host cannot load the stored snapshot"));
    shard.all().for_each(|i| shard[i].shut_down());
    shard.all().for_each(|i| shard.start(i));
    assert_eq!(shard.converge(), logs);
}

fn a_host_that_rejects_every_snapshot_causes_few_saves(plan: Plan) {
    let mut shard = plan.set("log_disk_bytes", "64MiB").set("log_memory_bytes", "4MiB").start();
    shard.set_knobs("log_bytes=65536");
    shard.await_compaction();
    shard.set_knobs("log_bytes=100");
    let [_, sick, _] = shard.roles();
    shard[sick].wipe();
    shard.start_with(sick, "fail_loads=1");
    await_note(&shard, sick, "the host keeps rejecting");
    let (before, began) = (shard.total("saves"), Instant::now());
    // Each failed load causes one save. One may be running now and one may be due. The delay before
    // the next is at least 400 ms, and doubles from there.
    shard.assert_stays("few saves", || {
        let saves = shard.total("saves") - before;
        saves <= 2 + u64::from((1 + began.elapsed().as_millis() / 400).ilog2())
    });
    shard[sick].tell("fail_loads=0");
    shard.converge();
}
