//! Backups and maintenance of a cluster, and files that are wrong.

use std::fs;

use mako_raft::shard::report::ClusterState;

use crate::bank::Acknowledged;
use crate::shard::{Plan, Storage};
use crate::shards::{self, Shards};

cases! {
    a_cluster_on_disk_is_restored_at_one_cut,
    a_cluster_in_memory_is_backed_up_from_two_machines,
    backups_of_different_epochs_do_not_form_a_cluster,
    a_wrong_cluster_file_is_named,
    a_machine_is_restarted_with_one_command_before_and_one_after,
}

/// Returns the epoch of the backup.
fn back_up(shards: &Shards) -> u64 {
    shards.await_region();
    let epoch = shards.epoch() + 1;
    assert!(shards.tool("backup -f cluster.yml -o backup", 0).contains("is complete"));
    epoch
}

/// Replaces all data with the backups of these epochs.
fn restore(shards: &mut Shards, epochs: [u64; 2]) {
    let directory = shards[0].path("backup");
    shards.iter_mut().for_each(|shard| shard.all().for_each(|i| shard[i].wipe()));
    for (number, shard) in shards.iter_mut().enumerate() {
        let file = directory.join(format!("epoch{}-shard{number}.backup", epochs[number]));
        let arguments = "restore -f shard.yml -P localhost -r localhost.data";
        shard.tool(0, &format!("{arguments} {}", file.display()), 0);
        fs::write(shard.path("acknowledged"), "").unwrap();
        shard.start_restored(0);
        shard.all().skip(1).for_each(|i| shard.start(i));
    }
}

fn audit_restored(shards: &mut Shards, epoch: u64, before: &[Acknowledged]) {
    restore(shards, [epoch; 2]);
    shards.start_all();
    shards.audit();
    for (shard, acknowledged) in shards.iter().zip(before) {
        assert!(acknowledged.transfers() > 0);
        assert_eq!(
            acknowledged.missing_on(&shard[0]),
            0,
            "the backup lacks acknowledged transfers"
        );
    }
}

fn a_cluster_on_disk_is_restored_at_one_cut(plan: Plan) {
    let mut shards = Shards::start(&shards::plan(plan), 2);
    shards[0].tool(0, "snapshot -f shard.yml -P localhost", 0);
    assert!(shards[0].tool(0, "backup -f shard.yml -o one", 2).contains("give the cluster file"));
    assert!(shards[0].tool(0, "transfer -f shard.yml --to p1", 0).contains("leads every shard"));
    let before: Vec<_> = shards.iter().map(Acknowledged::read).collect();
    let epoch = back_up(&shards);
    shards.await_service(epoch - 1);
    for (shard, other) in [(0, 1), (1, 0)] {
        let file = shards[0].path(&format!("backup/epoch{epoch}-shard{other}.backup"));
        let arguments = format!("restore -f shard.yml -P localhost -r wrong {}", file.display());
        assert!(shards[shard].tool(0, &arguments, 1).contains(&format!("backup of shard {other}")));
        assert!(!shards[shard].path("wrong").exists());
    }
    assert_eq!(shards.total("dropped") + shards.total("undone"), 0);
    audit_restored(&mut shards, epoch, &before);
}

fn a_cluster_in_memory_is_backed_up_from_two_machines(plan: Plan) {
    let plan = shards::plan(plan).storage(Storage::Memory).knobs("log_bytes=16384");
    let mut shards = Shards::start(&plan, 2);
    shards.iter().for_each(|shard| shard.await_compaction());
    let before: Vec<_> = shards.iter().map(Acknowledged::read).collect();
    let epoch = shards.epoch() + 1;
    // With one path for all control sockets, the command finds only that shard's replica.
    let region = shards.await_region();
    let text = shards[0].tool(region, "backup -f cluster.yml -o backup", 3);
    assert!(text.contains(&format!("--epoch {epoch}")), "{text}");

    // Nothing of the backup is left in the Raft log or in the stored snapshot.
    shards[1].await_compaction();
    shards[1].tool(region, "snapshot -f shard.yml", 0);
    let directory = shards[0].path("backup");
    let arguments = format!("backup -f cluster.yml --epoch {epoch} -o {}", directory.display());
    assert!(shards[0].tool(region, &arguments, 3).contains("not on this machine: 1"));
    shards[1].tool(region, &arguments, 0);
    audit_restored(&mut shards, epoch, &before);
}

fn backups_of_different_epochs_do_not_form_a_cluster(plan: Plan) {
    let mut shards = Shards::start(&shards::plan(plan), 2);
    let epochs = [back_up(&shards), back_up(&shards)];
    restore(&mut shards, epochs);
    shards.wait_for("the halt", || shards.reports(0).find(|it| it.state == ClusterState::Halted));
    assert!(shards.tool("status -f cluster.yml", 1).contains("shard 0 has lost committed entries"));
}

fn a_wrong_cluster_file_is_named(plan: Plan) {
    let plan = shards::plan(plan).light();
    let mut shards = Shards::create(&plan, 2);
    let path = shards[1].path("cluster.yml");
    let text = fs::read_to_string(&path).unwrap();
    assert!(shards.tool("config check cluster.yml", 0).contains("has 2 shards"));
    assert!(shards.tool("snapshot -f cluster.yml", 2).contains("give the files of one shard"));
    fs::write(&path, text.replace("cluster:", "clustr:")).unwrap();
    for (command, status) in [("config check", 1), ("status -f", 2), ("snapshot -f", 2)] {
        let complaint = shards[1].tool(0, &format!("{command} cluster.yml"), status);
        assert!(
            complaint.contains("cluster.yml:1: cluster: unknown key \"clustr\""),
            "{complaint}"
        );
    }
    fs::write(&path, text.replace("shards:", "shard:")).unwrap();
    let complaint = shards[1].failed_start(0);
    assert!(complaint.contains("the closest match is shards"), "{complaint}");

    fs::write(&path, text.replace("name: bank", "name: staging")).unwrap();
    assert!(shards.tool("config check cluster.yml", 1).contains("in the cluster \"staging\""));
    shards.iter_mut().for_each(|shard| shard.start_new());
    shards[0].await_log(0, "its cluster is named \"staging\", and this one \"bank\"");
    assert!(shards.tool("status -f cluster.yml", 1).contains("in the cluster \"staging\""));
}

fn a_machine_is_restarted_with_one_command_before_and_one_after(plan: Plan) {
    let mut shards = Shards::start(&shards::plan(plan), 3);
    let region = shards.await_region();
    // All replicas of the test run on this machine.
    assert!(shards.tool("drain -f cluster.yml --timeout 0", 3).contains("Choose one process"));
    let (command, epoch) =
        (format!("drain -f cluster.yml -P {}", shards[0][region].name()), shards.epoch());
    assert!(shards.tool(&command, 0).contains("in 3 of 3 shards"));
    shards.await_service(epoch);
    assert_ne!(shards.await_region(), region);
    assert_eq!(shards.total("dropped") + shards.total("undone"), 0);
    shards.iter_mut().for_each(|shard| shard[region].shut_down());
    shards.start_all();
    shards.audit();
}
