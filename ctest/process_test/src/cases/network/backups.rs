//! Backups of replicas that are behind, or whose disks are full.

use std::fs;

use crate::backup::{self, Backup, Bank, Outcome, SNAPSHOT_BYTES};
use crate::shard::{Plan, Storage, MIB};
use crate::soak::backup_faults;

cases! {
    a_backup_avoids_or_awaits_a_replica_that_is_catching_up,
    a_backup_tries_another_replica_unless_bytes_have_reached_a_pipe,
    a_slow_backup_gives_way_to_the_raft_log_and_to_snapshots,
    the_part_of_a_cluster_waits_while_there_is_space,
    backups_on_disk_survive_each_fault,
    backups_in_memory_survive_each_fault,
    backups_of_a_cluster_survive_each_fault,
}

const NO_SPACE: &str = "the replica needs its disk space";

fn a_backup_avoids_or_awaits_a_replica_that_is_catching_up(plan: Plan) {
    // The Raft log stays whole, so any prefix of it would be an intact backup.
    let plan = backup::plan(plan).unset(&["log_disk_bytes", "log_memory_bytes"]);
    let mut bank = Bank::start(&plan.set("link_bytes_per_s", "1MiB"), 1);
    bank.shards[0].transfer(1);
    bank.shards[0].await_commits(6 * MIB);
    bank.shards.settle();
    bank.wipe(0, 0);
    bank.shards[0].start(0);
    let shard = &bank.shards[0];
    let commit = |i: usize| shard[i].report().replica.map_or(0, |it| it.commit_index);
    shard.wait("the first entries", || commit(0) > 0);
    assert!(commit(0) < commit(1), "it has caught up too early");
    let named = bank.begin("--operator ops -P localhost -o -");
    bank.expect(bank.begin("--operator ops"), Outcome::Current, "");
    bank.expect(named, Outcome::Current, "taken from localhost");
    assert!(bank.has_counted_backup());
}

fn a_backup_tries_another_replica_unless_bytes_have_reached_a_pipe(plan: Plan) {
    let mut bank = Bank::start(&backup::plan(plan).unset(&["log_disk_bytes"]), 1);
    let [leader, followers @ ..] = bank.shards[0].roles();
    followers.into_iter().for_each(|i| bank.save(0, i));
    bank.shards.settle();
    bank.await_health();
    let shard = &bank.shards[0];
    for file in followers.into_iter().flat_map(|i| shard[i].files("state-")) {
        let mut bytes = fs::read(&file).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(file, bytes).unwrap();
    }
    bank.expect(bank.begin("-o -"), Outcome::Failed, "is damaged");
    assert!(!bank.has_counted_backup());
    bank.expect(bank.begin(""), Outcome::Current, &format!("taken from {}", shard[leader].name()));
}

/// Returns when only a backup holds the former snapshot of this replica.
fn supersede_snapshot(bank: &Bank, shard: usize, i: usize) {
    bank.save(shard, i);
    let shard = &bank.shards[shard];
    shard.wait("a pinned snapshot", || shard[i].backup_bytes() >= SNAPSHOT_BYTES);
}

fn stalled_backup(bank: &Bank, i: usize, options: &str) -> Backup {
    let mut backup = bank.begin(&format!("-P {} -o - {options}", bank.shards[0][i].name()));
    backup.await_output();
    supersede_snapshot(bank, 0, i);
    assert!(backup.is_running());
    backup
}

fn a_slow_backup_gives_way_to_the_raft_log_and_to_snapshots(plan: Plan) {
    let mut bank = Bank::start(&backup::plan(plan).set("spill_bytes", "0"), 1);
    let leader = bank.shards[0].leader();
    bank.save(0, leader);
    for options in ["--operator ops", ""] {
        let backup = stalled_backup(&bank, leader, options);
        bank.disk(0, leader).fill();
        bank.shards[0].await_commits(5 * MIB / 2);
        bank.disk(0, leader).free();
        bank.expect(backup, Outcome::Failed, NO_SPACE);
        bank.await_health();
    }
    let mut backup = stalled_backup(&bank, leader, "--operator ops");
    backup.interrupt();
    bank.expect(backup, Outcome::Failed, "");
    bank.shards[0].wait("the files to be closed", || bank.shards[0][leader].backup_bytes() == 0);
    assert!(!bank.has_counted_backup());
    bank.expect(stalled_backup(&bank, leader, "--operator ops"), Outcome::Current, "");

    // The next snapshot and its reserve fit only into the space of both backups.
    let backups = ["", ""].map(|options| stalled_backup(&bank, leader, options));
    bank.shards[0].await_commits(MIB / 8);
    bank.shards.settle();
    bank.disk(0, leader).fill();
    let shard = &bank.shards[0];
    shard.tool(leader, &format!("snapshot -f shard.yml -P {}", shard[leader].name()), 0);
    backups.into_iter().for_each(|backup| bank.expect(backup, Outcome::Failed, NO_SPACE));

    // Nor may the output fill the replica's disk.
    let options = format!("backup -f shard.yml -o {}/backup", shard[leader].data_dir().display());
    bank.disk(0, leader).fill();
    assert!(shard.tool(leader, &options, 1).contains("must stay free"));
    // It may have passed leadership on while its disk was full, but it has never stopped.
    bank.disk(0, leader).free();
    bank.await_health();
}

fn the_part_of_a_cluster_waits_while_there_is_space(plan: Plan) {
    let bank = Bank::start(&backup::plan(plan).replicas(2).set("spill_bytes", "0"), 2);
    for has_space in [true, false] {
        let region = bank.shards.await_region();
        bank.save(1, region);
        let (before, epoch) = (bank.acknowledged(), bank.shards.epoch() + 1);
        // This command reaches only the first shard.
        let _ = fs::remove_dir_all(bank.shards[0].path("backup"));
        bank.shards[0].tool(region, "backup -f cluster.yml -o backup", 3);
        supersede_snapshot(&bank, 1, region);
        let resume = format!("backup -f cluster.yml -o backup --epoch {epoch}");
        if has_space {
            bank.shards.tool(&resume, 0);
            bank.audit(&before);
        } else {
            bank.disk(1, region).fill();
            bank.shards[1].await_log(region, NO_SPACE);
            bank.disk(1, region).free();
            assert!(bank.shards.tool(&resume, 1).contains(NO_SPACE));
        }
        bank.await_health();
    }
}

fn backups_on_disk_survive_each_fault(plan: Plan) {
    backup_faults::run(plan, 1, 0, 1);
}

fn backups_in_memory_survive_each_fault(plan: Plan) {
    backup_faults::run(plan.storage(Storage::Memory), 1, 0, 2);
}

fn backups_of_a_cluster_survive_each_fault(plan: Plan) {
    backup_faults::run(plan, 2, 0, 3);
}
