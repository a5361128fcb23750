//! A backup that may lack acknowledged logs is kept, but is not a success.

use std::fs;
use std::path::Path;
use std::process::Command;

use harness::wait::eventually;
use mako_raft::backup::Reader;

use crate::replicas::{self, outcome, Shard};

/// The script under "Schedule backups" in the manual, with the paths of this shard.
fn daily_backup(shard: &Shard) -> Command {
    let manual = fs::read_to_string(harness::repository().join("docs/backup.md")).unwrap();
    let section = manual.split_once("### Schedule backups").unwrap().1;
    let script = section.split_once("```sh\n").unwrap().1.split_once("```").unwrap().0;
    let script = script
        .replace("/var/backups", &shard.argument("backups"))
        .replace("/etc/mako-raft/shard.yml", &shard.file())
        .replace("mako-raft ", concat!(env!("CARGO_BIN_EXE_mako-raft"), " "));
    let mut command = Command::new("sh");
    command.args(["-c", &script]).env("XDG_RUNTIME_DIR", shard.place.path());
    command
}

fn last_entry(backup: &Path) -> u64 {
    let mut reader = Reader::new(fs::File::open(backup).unwrap()).unwrap();
    while reader.next_item().unwrap().is_some() {}
    reader.summary().last.0
}

/// Removes the only file that the script has left. Returns its extension and its last entry.
fn take_backup(shard: &Shard) -> (String, u64) {
    let files = fs::read_dir(shard.path("backups")).unwrap().map(|file| file.unwrap().path());
    let [file] = &files.collect::<Vec<_>>()[..] else { panic!("expected one file") };
    let found = (file.extension().unwrap().to_str().unwrap().to_owned(), last_entry(file));
    fs::remove_file(file).unwrap();
    found
}

#[test]
fn the_daily_backup_fails_on_a_follower_that_is_cut_off_and_keeps_its_file() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    fs::create_dir(shard.path("backups")).unwrap();
    let [leader, other, follower] = shard.create();
    shard.once(0, &["status", "--wait", "30"], &[]);

    // The majority commits logs that p2 never receives.
    drop(follower);
    let held = shard.argument("held");
    shard.expect(
        0,
        &["backup", "-r", &shard.argument("p2"), "-o", &held],
        "warning: cannot confirm",
    );
    let received = last_entry(held.as_ref());
    let committed = eventually(|| {
        outcome(&mut daily_backup(&shard), 0, &["intact"]).unwrap();
        let (extension, last) = take_backup(&shard);
        assert_eq!(extension, "backup");
        (last > received + 100).then_some(last).ok_or(last)
    });
    drop((leader, other));
    let _follower = shard.start("p2");
    shard.until(3, &["backup", "-o", "-"], &["Wrote a backup", "cannot confirm"]);

    outcome(&mut daily_backup(&shard), 3, &["cannot confirm", "no leader", "It was kept"]).unwrap();
    let (extension, last) = take_backup(&shard);
    assert!(extension == "unconfirmed" && last < committed, "{extension} {last} {committed}");
    assert!(!shard.path("p2/LAST_BACKUP").exists());
}
