//! Backups that a release has written can be verified and restored.

#[path = "../../../tests/harness/address.rs"]
mod address;
#[path = "../../../tests/releases/data_ee264b32/history.rs"]
mod history;

use std::process::Command;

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
