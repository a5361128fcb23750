//! Backups and archives that a release has written can be verified and restored.

#[path = "../../../tests/releases/data_ee264b32/history.rs"]
mod history;
#[path = "../../../tests/releases/data_3ac14c7c/history.rs"]
mod history_3ac14c7c;
#[path = "../../../tests/releases/data_ccefb104/history.rs"]
mod history_ccefb104;

use std::os::unix::fs::PermissionsExt;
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

/// On a new machine, root restores before systemd has created the parent for the replica's user.
#[test]
fn a_restore_makes_the_data_directory_private_but_not_its_new_parents() {
    let root = tempfile::tempdir().unwrap();
    let [usual, parent, data] = ["usual", "parent", "parent/a"].map(|it| root.path().join(it));
    std::fs::create_dir(&usual).unwrap();
    let (member, path) = ("a=127.0.0.1:7001", data.to_str().unwrap());
    run(&["restore", "--member", member, "--partitions", "2", "-P", "a", "-r", path, BACKUP]);
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&parent), mode(&data)), (mode(&usual), 0o700));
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

/// Verifies and restores what release ccefb104 has written. It must end with transaction `last`.
fn restore_from_ccefb104(name: &str, options: &[&str], last: u64) {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/releases/data_ccefb104");
    let source = format!("{folder}/{name}");
    run(&["log", "verify", &source]);

    let (root, host) = (tempfile::tempdir().unwrap(), address::own_address());
    let (member, directory) = (format!("a={host}:7001"), root.path().join("a"));
    let shard = ["--member", &member, "--partitions", "2", "-P", "a", "--rename"];
    run(&[&["restore", &source, "-r", directory.to_str().unwrap()], &shard[..], options].concat());
    let builder = history_ccefb104::builder("a", &["a"], &host, root.path());
    history_ccefb104::check_and_continue(&[builder], last, &[], |shards| {
        assert_eq!(shards[0].report().lineage().unwrap().generation, 2);
    });
}

#[test]
fn a_backup_of_0_7_0_is_restored_with_its_whole_history_and_takes_more() {
    restore_from_ccefb104("backup", &[], 104);
}

#[test]
fn an_archive_of_format_1_is_restored_to_its_end_to_a_time_and_to_an_entry() {
    restore_from_ccefb104("archive", &[], 104);
    restore_from_ccefb104("archive", &["--time", "2027-01-08T15:26:50.560Z"], 100);
    restore_from_ccefb104("archive", &["--entry", "106"], 102);
}

#[test]
fn completing_an_old_backup_of_a_cluster_is_not_a_success() {
    let recorded =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/releases/data_9b1a0a26/backup");
    let root = tempfile::tempdir().unwrap();
    // Only the files are needed.
    let _ = cluster_builders(root.path(), &address::own_address());
    for part in ["epoch4-shard0.backup", "epoch4-shard1.backup"] {
        std::fs::copy(Path::new(recorded).join(part), root.path().join(part)).unwrap();
    }
    let mut command = crate::replicas::tool();
    command.args(["backup", "-f", "cluster.yml", "--epoch", "4", "-o", "."]).current_dir(&root);
    crate::replicas::outcome(&mut command, 3, &["is complete", "lacks later logs"]).unwrap();
    run(&["log", "verify", root.path().to_str().unwrap()]);
    assert!(root.path().join("epoch4.manifest").exists());
}
