//! `mako-raft snapshot` and `check`, and what `status` and `log verify` say about their subjects.

use std::fs::File;
use std::path::PathBuf;

use harness::wait::eventually;
use mako_raft::shard::report::Report;

use crate::replicas::database::{SAVE_FAILURE, SAVE_LOCK};
use crate::replicas::{self, Replica, Shard, PROCESSES};

fn running_shard() -> (Shard, [Replica; 3]) {
    replicas::be_one_if_told();
    let shard = Shard::with_snapshots();
    let running = shard.create();
    shard.until(0, &["status"], &["localhost  leader", "Snapshot sources: 2."]);
    wait_for_submission(&shard, "localhost");
    (shard, running)
}

#[track_caller]
fn snapshot(shard: &Shard, status: i32, options: &[&str], part: &str) {
    shard.expect(status, &[&["snapshot", "-f", &shard.file()], options].concat(), part);
}

/// Waits until the host of `process` has noticed that it leads.
fn wait_for_submission(shard: &Shard, process: &str) {
    wait_for_status(shard, process, |it| it.partitions.first().is_some_and(|it| it.submitted > 0));
}

fn wait_for_status(shard: &Shard, process: &str, holds: impl Fn(&Report) -> bool) {
    eventually(|| {
        let output = shard.command(&["status", "--json", "-f", &shard.file()]);
        let answers: Vec<Report> = serde_json::from_slice(&output.stdout).unwrap();
        let answer = answers.into_iter().find(|answer| answer.process == process).unwrap();
        holds(&answer).then_some(()).ok_or(Box::new(answer))
    });
}

fn snapshot_part(shard: &Shard, process: &str) -> PathBuf {
    let files = std::fs::read_dir(shard.path(process).join("group-0")).unwrap();
    let parts = files.flatten().filter(|it| it.file_name().to_string_lossy().starts_with("state-"));
    parts.max_by_key(|part| part.metadata().unwrap().len()).expect("a snapshot file").path()
}

#[test]
fn a_requested_snapshot_is_stored_and_log_verify_names_its_damaged_file() {
    let (shard, running) = running_shard();
    snapshot(&shard, 0, &["--timeout", "30"], "localhost has stored a snapshot through entry ");
    shard.until(0, &["status"], &["speculative  100.0 kB, "]);
    let data = shard.path("localhost").display().to_string();
    let verify = ["log", "verify", &data];
    shard.expect(0, &verify, "snapshot through entry ");
    drop(running);

    let part = snapshot_part(&shard, "localhost");
    let name = part.file_name().unwrap().to_str().unwrap();
    let intact = std::fs::read(&part).unwrap();
    let (mut flipped, mut zeroed) = (intact.clone(), intact.clone());
    flipped[50_000] ^= 1;
    zeroed[..512].fill(0);
    for damaged in [&flipped[..], &zeroed[..], &intact[..50_000]] {
        std::fs::write(&part, damaged).unwrap();
        shard.expect(1, &verify, name);
    }
    std::fs::remove_file(&part).unwrap();
    shard.expect(1, &verify, name);
}

#[test]
fn a_slow_save_outlasts_the_timeout_and_shows_its_progress() {
    let (shard, _running) = running_shard();
    let lock = File::create(shard.place.path().join(SAVE_LOCK)).unwrap();
    lock.lock().unwrap();
    snapshot(&shard, 3, &["-P", "p1", "--timeout", "0"], "The request is still running");
    shard.until(0, &["status"], &["saving a snapshot: ", "entries in the backlog"]);
    lock.unlock().unwrap();
    shard.until(0, &["status", "--json"], &[r#""request":{"state":"done""#]);
}

#[test]
fn a_failed_save_is_reported_with_the_reason_of_the_host() {
    let (shard, _running) = running_shard();
    std::fs::write(shard.place.path().join(SAVE_FAILURE), "the table is locked").unwrap();
    snapshot(&shard, 1, &["-P", "p1", "--timeout", "30"], "the table is locked");
}

#[test]
fn diverged_replicas_are_reported_and_a_database_is_adopted_once_no_source_is_left() {
    let (shard, [first, second, _third]) = running_shard();
    let adopt = ["--adopt", "-P", "p2", "--yes", "--timeout", "30"];
    snapshot(&shard, 1, &adopt, "nothing needs to be adopted");

    // These hosts submit their last batch after they have stepped down.
    shard.until(0, &["transfer", "--to", "p1"], &[]);
    shard.until(4, &["status"], &["diverged from the log on localhost."]);
    wait_for_submission(&shard, "p1");
    shard.until(0, &["transfer", "--to", "p2"], &[]);
    shard.until(4, &["status"], &["diverged from the log on localhost, p1."]);
    wait_for_submission(&shard, "p2");
    shard.until(3, &["snapshot", "--adopt", "-P", "p2"], &["repeat the command with --yes"]);

    snapshot(&shard, 0, &adopt, "Its database is adopted.");
    // One at a time: without a majority, p2 could be replaced and lose the logs that it accepts.
    drop(first);
    let _first = shard.start("localhost");
    wait_for_status(&shard, "localhost", |answer| {
        answer.snapshot.as_ref().is_some_and(|it| it.counters.loads == 1)
    });
    drop(second);
    let _second = shard.start("p1");
    shard.until(0, &["status", "--json"], &[r#""loads":1"#]);
    let data = shard.path("p2").display().to_string();
    shard.expect(0, &["log", "show", &data, "--count", "100000"], "is adopted");

    shard.expect(0, &["log", "verify", &data], "intact");
    let [backup, restored] = ["backup", "restored"].map(|it| shard.path(it).display().to_string());
    shard.once(0, &["backup", "-P", "p2", "-o", &backup], &["a snapshot of 100.0 kB"]);
    shard.once(0, &["restore", "-P", "p2", "-r", &restored, &backup], &[]);
    shard.expect(0, &["log", "verify", &restored], "intact");
    let earlier = ["restore", "-P", "p2", "-r", &shard.argument("earlier"), "--entry", "2", &data];
    shard.once(0, &earlier, &["through entry 2: no snapshot"]);
}

#[test]
fn check_exits_with_0_only_if_all_voters_agree_and_status_reports_a_difference() {
    replicas::be_one_if_told();
    let shard = Shard::with_snapshots();
    shard.set("election_ms: 5000");
    let [_first, _second, third] = PROCESSES.map(|process| {
        shard.set_digest(process, 0xa);
        shard.start(process)
    });
    shard.init();
    shard.until(0, &["status"], &["localhost  leader"]);
    shard.once(0, &["check", "-P", "p1"], &["3  000000000000000a", "all voters are equal"]);

    shard.set_digest("p2", 0xb);
    shard.once(4, &["check"], &["000000000000000b (diverged)", "agree, and differ from p2."]);
    shard.once(4, &["status"], &["The databases differed"]);
    shard.set_digest("p2", 0xa);
    shard.once(0, &["check", "--json"], &[r#"{"verdict":"equal","#]);
    shard.until(0, &["status", "--json"], &[r#""loads":1"#]);

    shard.set_digest("localhost", 0xc);
    shard.once(4, &["check"], &["No replica is rebuilt"]);
    shard.once(4, &["status"], &["The databases differed"]);
    shard.once(3, &["status", "--can-stop", "localhost"], &["The databases differed"]);
    snapshot(&shard, 3, &["--adopt", "-P", "localhost"], "repeat the command with --yes");
    snapshot(&shard, 0, &["--adopt", "-P", "localhost", "--yes"], "Its database is adopted.");
    shard.until(0, &["status"], &[]);
    let [data, backup] = ["localhost", "backup"].map(|it| shard.path(it).display().to_string());
    shard.expect(0, &["log", "verify", &data], "intact");
    shard.expect(0, &["log", "show", &data], "the digests differ at entry");
    shard.once(0, &["backup", "-o", &backup], &["a snapshot of 100.0 kB"]);

    shard.set_digest("p1", 0xc);
    drop(third);
    shard.once(3, &["check"], &["there is no digest of p2."]);
    shard.set_digest("p1", replicas::database::NO_DIGEST);
    shard.once(3, &["check"], &["the table is locked", "Nothing was compared"]);
}

#[test]
fn a_host_without_snapshot_callbacks_refuses() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    let _running = shard.create();
    shard.until(0, &["status"], &[]);
    snapshot(&shard, 1, &[], "callbacks");
    shard.once(1, &["check"], &["no digest callback"]);
}

#[test]
fn a_command_is_not_sent_to_another_replica_that_owns_the_socket() {
    replicas::be_one_if_told();
    let shard = Shard::with_snapshots();
    let socket = shard.place.path().join("shared.sock");
    let settings = format!("raft: {{control_socket: {}}}\n", socket.display());
    std::fs::write(shard.file(), std::fs::read_to_string(shard.file()).unwrap() + &settings)
        .unwrap();
    let _running = shard.start("p1");
    shard.until(1, &["snapshot", "--adopt", "-P", "p2", "--yes"], &["belongs to p1, not to p2"]);
}

#[test]
fn arguments_are_checked_and_documented() {
    let shard = Shard::new();
    snapshot(&shard, 2, &["--adopt", "--yes"], "--process");
    snapshot(&shard, 2, &["-P", "p1", "--yes"], "--adopt");
    snapshot(&shard, 2, &["-P", "p4"], "expected one of localhost, p1, p2");
    snapshot(&shard, 1, &[], "Run this on a replica's machine");
    shard.expect(0, &["generate", "man"], "RAFT SNAPSHOT");
    for shell in ["bash", "fish", "zsh"] {
        shard.expect(0, &["generate", "completions", shell], "adopt");
    }
}
