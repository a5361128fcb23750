//! Backups that a release has written can be verified and restored.

#[path = "../../../tests/releases/data_ee264b32/history.rs"]
mod history;
#[path = "../../../tests/releases/data_3ac14c7c/history.rs"]
mod history_3ac14c7c;

use std::path::Path;
use std::process::Command;

use harness::address;
use history_3ac14c7c::{check_and_continue, cluster_builders, End, Recorded, CLUSTER, SINGLE};

const BACKUP: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/releases/data_ee264b32/backup");

#[track_caller]
fn run(arguments: &[&str]) {
    let output = Command::new(env!("CARGO_BIN_EXE_mako-raft")).args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_backup_of_format_2_is_restored_with_its_whole_history_and_takes_more() {
    assert!(std::fs::read(BACKUP).unwrap().starts_with(b"mako-raft backup 2\n"));
    run(&["log", "verify", BACKUP]);

    let data = tempfile::tempdir().unwrap();
    let address = format!("{}:7001", address::own_address());
    let (member, path) = (format!("a={address}"), data.path().to_str().unwrap());
    run(&["restore", "--member", &member, "--partitions", "2", "-P", "a", "-r", path, BACKUP]);
    // The backup ends before the clean stop, so the first takeover drops the held transaction.
    history::check_and_continue(&history::builder(&address, data.path()), Some(105), |shard| {
        assert_eq!(shard.report().lineage().unwrap().generation, 2);
    });
}

/// Restores the backup that `release` has taken of `shard` into `root`, for a voter at `host`.
fn restore_format_3(release: &str, shard: &Recorded, root: &Path, host: &str) {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/releases");
    let backup = format!("{folder}/data_{release}/{}.backup", shard.name);
    assert!(std::fs::read(&backup).unwrap().starts_with(b"mako-raft backup 3\n"));
    run(&["log", "verify", &backup]);

    let (file, directory) = (shard.write_file(root, host), root.join(shard.name));
    let [file, directory] = [&file, &directory].map(|path| path.to_str().unwrap());
    run(&["restore", "-f", file, "-P", "a", "-r", directory, &backup]);
}

#[test]
fn a_backup_of_format_3_is_restored_with_its_whole_history_and_takes_more() {
    restore_and_continue_single("3ac14c7c");
}

#[test]
fn a_backup_at_level_11_is_restored_with_its_whole_history_and_takes_more() {
    restore_and_continue_single("32ddbe0b");
}

fn restore_and_continue_single(release: &str) {
    let (root, host) = (tempfile::tempdir().unwrap(), address::own_address());
    restore_format_3(release, &SINGLE, root.path(), &host);
    let end = End { last: 404, highest: 404, slots: [202], next_epoch: 0 };
    check_and_continue([SINGLE], [SINGLE.builder(root.path(), &host)], end, |[shard]| {
        assert_eq!(shard.report().lineage().unwrap().generation, 2);
    });
}

#[test]
fn the_backups_of_a_compressed_cluster_are_restored_as_one_cluster() {
    let (root, host) = (tempfile::tempdir().unwrap(), address::own_address());
    for shard in &CLUSTER {
        restore_format_3("3ac14c7c", shard, root.path(), &host);
    }
    let end = End { last: 404, highest: 404, slots: [202, 10], next_epoch: 3 };
    check_and_continue(CLUSTER, cluster_builders(root.path(), &host), end, |shards| {
        assert!(shards.iter().all(|shard| shard.report().lineage().unwrap().generation == 2));
    });
}

#[test]
fn the_backup_of_a_cluster_is_restored_from_its_manifest() {
    let backup = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/releases/data_9b1a0a26/backup");
    let manifest = std::fs::read_to_string(format!("{backup}/epoch4.manifest")).unwrap();
    assert!(manifest.contains("\"format\": 1,"), "{manifest}");
    run(&["log", "verify", backup]);

    let (root, host) = (tempfile::tempdir().unwrap(), address::own_address());
    let builders = cluster_builders(root.path(), &host);
    let path = |name: &str| root.path().join(name).display().to_string();
    let settings = path("settings.yml");
    std::fs::write(&settings, "raft: {cluster: cluster.yml}").unwrap();
    for Recorded { name, .. } in CLUSTER {
        let file = path(&format!("{name}.yml"));
        run(&["restore", "-f", &file, "-f", &settings, "-P", "a", "-r", &path(name), backup]);
    }
    let end = End { last: 404, highest: 404, slots: [202, 10], next_epoch: 4 };
    check_and_continue(CLUSTER, builders, end, |shards| {
        assert!(shards.iter().all(|shard| shard.report().lineage().unwrap().generation == 2));
    });
}
