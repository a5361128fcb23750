//! `backup`, `restore` and `log verify` on interruptions, slow readers and former members.

mod slow_pipe;
mod stale;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use harness::process;
use harness::wait::wait_until;

use crate::replicas::{self, first_segment, Replica, Shard};

#[test]
fn a_restore_uses_the_segment_size_of_the_replica() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    shard.set("log_disk_bytes: 16 MiB");
    let _running = shard.create();
    let backup = shard.argument("backup");
    shard.once(0, &["status", "--wait", "30"], &[]);
    shard.once(0, &["backup", "-P", "p1", "-o", &backup], &[]);
    shard.once(0, &["restore", "-P", "p1", "-r", &shard.argument("restored"), &backup], &[]);
    shard.expect(0, &["log", "verify", &shard.argument("restored")], "closed cleanly");
    let segment_bytes = |name| fs::metadata(first_segment(&shard.path(name))).unwrap().len();
    assert_eq!(segment_bytes("restored"), segment_bytes("p1"));
}

#[test]
fn a_backup_into_a_directory_that_cannot_be_listed_succeeds() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    let _running = shard.create();
    shard.until(0, &["backup", "-P", "p1", "-o", "-"], &[]);
    let (directory, backup) = (shard.argument("drop-box"), shard.argument("drop-box/backup"));
    let set_mode =
        |mode| fs::set_permissions(&directory, fs::Permissions::from_mode(mode)).unwrap();
    fs::create_dir(&directory).unwrap();
    set_mode(0o1333);
    // Without these capabilities, the mode applies to root too.
    let limit = "--bounding-set=-dac_override,-dac_read_search";
    let mut command = Command::new("setpriv");
    command.args(rustix::process::geteuid().is_root().then_some(limit));
    command.args([
        env!("CARGO_BIN_EXE_mako-raft"),
        "backup",
        "-r",
        &shard.argument("p1"),
        "-o",
        &backup,
    ]);
    let output = command.output().unwrap();
    set_mode(0o700);
    assert!(output.status.success(), "{output:?}");
    shard.expect(0, &["log", "verify", &backup], "intact");
}

/// Returns when `removed` has saved the member table that completes its removal.
fn shard_without(removed: &str) -> (Shard, [Replica; 3]) {
    replicas::be_one_if_told();
    let shard = Shard::new();
    shard.set("log_disk_bytes: 8 MiB");
    let running = shard.create();
    shard.once(0, &["status", "--wait", "30"], &[]);
    shard.until(0, &["member", "remove", removed], &[]);
    let files = [shard.argument(removed) + "/members.yml"];
    wait_until(|| {
        let saved = mako_raft::config::load_shard(&files, &|_| None);
        saved.is_ok_and(|saved| saved.topology.member_table().named(removed).is_none())
    });
    (shard, running)
}

#[test]
fn a_removed_replica_is_not_backed_up_whether_it_runs_or_not() {
    let (shard, running) = shard_without("localhost");
    let backup = shard.argument("backup");
    shard.once(1, &["backup", "-P", "localhost", "-o", &backup], &["localhost was removed"]);
    shard.once(0, &["backup", "-o", &shard.argument("of-any-member")], &["Wrote a backup"]);
    drop(running);
    shard.expect(1, &["backup", "-r", &shard.argument("localhost"), "-o", &backup], "was removed");
    shard.expect(0, &["backup", "-r", &shard.argument("p1"), "-o", &backup], "Wrote a backup");

    fs::write(shard.path("p1").join("members.yml"), "damaged").unwrap();
    shard.expect(0, &["backup", "-r", &shard.argument("p1"), "-o", "-"], "warning: cannot tell");
}

#[test]
fn a_backup_of_a_stopped_replica_gives_the_age_of_its_log() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    shard.set("log_disk_bytes: 8 MiB");
    let running = shard.create();
    shard.until(0, &["backup", "-P", "p1", "-o", "-"], &[]);
    drop(running);
    let segment = fs::File::open(first_segment(&shard.path("p1"))).unwrap();
    segment.set_modified(SystemTime::now() - Duration::from_hours(5)).unwrap();
    shard.expect(0, &["backup", "-r", &shard.argument("p1"), "-o", "-"], "last modified 5 h");
}

#[test]
fn a_name_that_is_added_again_is_told_to_start_without_its_old_directory() {
    let (shard, [_first, _second, removed]) = shard_without("p2");
    drop(removed);
    let file = shard.file();
    let original = mako_raft::config::members::written_in(std::slice::from_ref(&file)).unwrap();
    let address = original.named("p2").unwrap().address.to_string();
    shard.until(0, &["member", "add", "p2", &address, "-o", &file], &[]);

    let mut command = process::replica(&["-f", &file, "-P", "p2", "-r", &shard.argument("p2")]);
    command.env("XDG_RUNTIME_DIR", shard.place.path());
    let mut refused = Replica::spawn(command.stdout(Stdio::null()).stderr(Stdio::piped()));
    wait_until(|| refused.try_wait().unwrap().is_some());
    let error = std::io::read_to_string(refused.stderr.take().unwrap()).unwrap();
    assert!(error.contains("was removed") && error.contains("start p2 with an empty"), "{error}");

    fs::remove_dir_all(shard.path("p2")).unwrap();
    let _third = shard.start("p2");
    shard.until(0, &["status"], &["p2         follower"]);
}
