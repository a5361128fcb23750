//! Every replica gets to compact its Raft log, and the space is freed.

use crate::shard::{Plan, MIB};

cases! {
    every_replica_compacts_although_saves_are_slow,
    compaction_keeps_up_with_overlapping_fragmented_logs,
    compaction_survives_a_shortage_of_threads,
    a_restarted_replica_closes_deleted_segments,
    a_single_process_compacts_with_pause,
}

fn every_replica_compacts_although_saves_are_slow(plan: Plan) {
    // The log grows by several times `log_disk_bytes` during each save.
    let mut shard = plan.set("log_memory_bytes", "64MiB").knobs("save_ms=600").rate(600).start();
    shard.await_commits(60 * MIB);
    // A lagging disk postpones checkpoints, so a light load continues until two more are written.
    shard.tell_all("rate=40");
    shard.wait("small logs", || shard.up().all(|replica| replica.disk_bytes() < 30 * MIB));
    shard.converge();
}

fn compaction_keeps_up_with_overlapping_fragmented_logs(plan: Plan) {
    let plan = plan.partitions(6).set("queue_bytes", "4MiB").knobs("log_bytes=1200000 save_ms=0");
    let mut shard = plan.rate(1_000_000).start_compacted();
    shard.await_compaction();
    shard.await_compaction();
    shard.converge();
}

fn compaction_survives_a_shortage_of_threads(plan: Plan) {
    let mut shard = plan.partitions(24).rate(25).knobs("parts=24 ballast=1000").start();
    shard.tell_all("threads_left=0");
    shard.await_commits(4 * MIB);
    // Fewer than one for each partition.
    shard.tell_all("threads_left=10");
    shard.await_compaction();
    shard.converge();
}

fn a_restarted_replica_closes_deleted_segments(plan: Plan) {
    let mut shard = plan.start_compacted();
    let [_, _, follower] = shard.roles();
    shard.restart(follower);
    shard.await_compaction();
    shard.converge();
    shard.wait("deleted files to be closed", || {
        let mut files = shard.up().flat_map(|replica| replica.unlinked_files());
        !files.any(|(_, path)| path.contains("/group-0/"))
    });
}

fn a_single_process_compacts_with_pause(plan: Plan) {
    let mut shard = plan.replicas(1).knobs("pause=1").start_compacted();
    let logs = shard.converge();
    assert_eq!(shard[0].get("refused"), 0);
    shard.restart(0);
    assert_eq!(shard.converge(), logs);
    assert_eq!(shard[0].get("loads"), 1);
}
