//! Backups of a cluster that are incomplete, mixed up or cancelled.

use std::fs;

use mako_raft::shard::report::RequestPhase;

use crate::shard::{Plan, Shard, Storage};
use crate::shards::{self, Shards};

cases! {
    only_a_whole_set_of_matching_parts_is_a_backup,
    a_backup_is_not_confirmed_while_a_shard_has_two_histories,
    a_backup_stops_at_the_limit_for_spill_files,
    a_backup_that_times_out_is_dropped_in_every_shard,
}

fn has_backup(shard: &Shard) -> bool {
    shard.up().any(|it| it.report().last_backup_age_seconds.is_some())
}

/// A command in the directory of one shard reaches only that shard, as if it had its own machine.
fn only_a_whole_set_of_matching_parts_is_a_backup(plan: Plan) {
    let plan = shards::plan(plan).replicas(1);
    let (shards, mut other) = (Shards::start(&plan, 2), Shards::create_beside(&plan, 2..4, "bank"));
    other.start_all();
    other.tool("backup -f cluster.yml -o backup", 0);
    let part = |shard| format!("backup/epoch2-shard{shard}.backup");
    let resume = "backup -f cluster.yml --epoch 2 -o backup";
    assert!(shards[0].tool(0, "backup -f cluster.yml -o backup", 3).contains(resume));
    shards[1].tool(0, resume, 3);
    assert!(shards.tool("log verify backup", 1).contains("epoch2-shard1.backup is missing"));

    let restore = "restore -f shard.yml -P localhost -r new backup";
    fs::copy(other[0].path(&part(1)), shards[0].path(&part(1))).unwrap();
    for command in [resume, "log verify backup", restore] {
        assert!(shards[0].tool(0, command, 1).contains("are from different backups"));
    }
    assert!(!shards.iter().any(has_backup) && !shards[0].path("backup/epoch2.manifest").exists());

    // This is what release 0.4.0 leaves: all parts, and no manifest.
    fs::copy(shards[1].path(&part(1)), shards[0].path(&part(1))).unwrap();
    shards.tool("log verify backup", 0);
    shards[0].tool(0, resume, 0);
    shards[0].wait("every shard to count the backup", || shards.iter().all(has_backup));

    // With the manifest, a shard needs only its own part.
    fs::remove_file(shards[0].path(&part(1))).unwrap();
    shards.tool(restore, 0);
    fs::copy(other[0].path(&part(0)), shards[0].path(&part(0))).unwrap();
    assert!(shards.tool(&restore.replace("new", "newer"), 1).contains("epoch2.manifest are from"));
}

fn a_backup_is_not_confirmed_while_a_shard_has_two_histories(plan: Plan) {
    let mut shards = Shards::start(&shards::plan(plan), 2);
    shards.tool("backup -f cluster.yml -o backup", 0);
    let complete = format!("backup -f cluster.yml -o backup --epoch {}", shards.epoch());
    shards.tool(&complete, 0);

    // Two replicas of shard 1 return from copies that lack what the third has committed.
    let shard = &mut shards[1];
    shard.all().for_each(|i| shard[i].kill());
    (0..2).for_each(|i| shard[i].copy_data_dir());
    shard.all().for_each(|i| shard.start(i));
    shard.leader();
    let committed = shard[shard.leader()].part(|it| it.replica).commit_index;
    shard.wait("later commits", || shard[2].part(|it| it.replica).commit_index > committed + 100);
    shard[2].kill();
    (0..2).for_each(|i| shard[i].roll_back());
    (0..2).for_each(|i| shard.start(i));
    shard.wait("a leader", || (0..2).any(|i| shard[i].report().is_leader()));
    shard.start(2);

    let output = shards.wait_for("the contradiction to count", || {
        Some(shards.try_tool(&complete)).filter(|output| !output.status.success())
    });
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(3), "{text}");
    assert!(text.contains("in shard 1, the replicas' histories contradict"), "{text}");
    shards.tool("log verify backup", 0);
}

/// Shard 1 needs a snapshot for a backup, and its save does not end. Shard 0 sets entries aside meanwhile.
fn with_a_slow_save(plan: Plan, spill_bytes: &'static str) -> Shards {
    let plan = shards::plan(plan).storage(Storage::Memory).knobs("log_bytes=16384");
    let mut shards = Shards::create(&plan, 2);
    shards[0].set("spill_bytes", spill_bytes);
    shards.start_all();
    shards[1].await_compaction();
    shards[1].wait("its snapshots to be outdated", || shards[1].is_past_its_snapshots());
    shards[1].set_knobs("save_ms=600000");
    shards
}

fn a_backup_stops_at_the_limit_for_spill_files(plan: Plan) {
    let shards = with_a_slow_save(plan, "8MiB");
    let epoch = shards.epoch();
    let text = shards.tool("backup -f cluster.yml -o backup", 1);
    assert!(
        text.contains("raise raft.spill_bytes") && text.contains("cannot write to /"),
        "{text}"
    );
    shards.await_service(epoch);
    assert!(!shards.iter().any(has_backup));
}

/// The command that times out reaches only shard 1.
fn a_backup_that_times_out_is_dropped_in_every_shard(plan: Plan) {
    let shards = with_a_slow_save(plan, "1GiB");
    let (region, epoch) = (shards.await_region(), shards.epoch() + 1);
    let holds_entries = || shards[0][region].disk_bytes() > 1 << 20;
    let saves = || shards[1][region].part(|it| it.snapshot).request.state == RequestPhase::Running;
    let mut first =
        shards[1].tool_command(region, "backup -f cluster.yml -o backup").spawn().unwrap();
    shards[0].wait("both shards to prepare their parts", || holds_entries() && saves());
    first.kill().and_then(|()| first.wait()).unwrap();
    let second = format!("backup -f cluster.yml -o backup --epoch {epoch} --timeout 0");
    assert!(shards[1].tool(region, &second, 3).contains("The backup was cancelled"));
    shards[0].await_log(region, "it has failed or was cancelled in another shard");
    shards[0].wait("the entries to be dropped", || !holds_entries());
    shards.await_service(epoch - 1);
    assert_eq!(shards.total("dropped") + shards.total("undone"), 0);
}
