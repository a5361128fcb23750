//! Processes that were given no data directory in their files or their code.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::Arc;

use harness::process::{self, Process};
use harness::shard::{IgnoresLogs, Layout};
use mako_raft::config::Builder;

use crate::replicas::{self, outcome, Shard};

fn without_directory(shard: &Shard, name: &str) -> Command {
    let mut command = process::replica(&["-b", "-f", &shard.file(), "-P", name]);
    command.env("XDG_RUNTIME_DIR", shard.place.path()).env("XDG_STATE_HOME", shard.place.path());
    command
}

#[test]
fn the_directory_of_a_unit_reaches_a_shard_that_is_configured_in_code() {
    if let Some(arguments) = process::replica_arguments() {
        let configuration = Builder::new("a").member("a", &arguments[1]).build().unwrap();
        return mako_raft::Shard::start(configuration, Arc::new(IgnoresLogs)).map(drop).unwrap();
    }
    let layout = Layout::new();
    let mut host = process::replica(&[layout.address(0)]);
    outcome(&mut host, 101, &["raft.data_dir: not set"]).unwrap();
    outcome(host.env("MAKO_RAFT_DATA_DIR", layout.path("a")), 0, &[]).unwrap();
    assert!(layout.path("a/group-0").is_dir());
}

#[test]
fn makos_functions_do_not_start_in_memory_if_a_setting_asks_for_a_disk() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    shard.set("durability: fsync");
    let cause = "no directory, although the settings ask for a disk";
    outcome(&mut without_directory(&shard, "p1"), 101, &[cause]).unwrap();
    shard.expect(0, &["config", "check", &shard.file()], cause);
}

#[test]
fn a_process_in_memory_votes_in_a_shard_on_disk_only_by_choice() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    shard.set("bootstrap: auto");
    let mut running = replicas::PROCESSES.map(|name| Some(shard.start(name)));
    shard.until(0, &["status"], &["Failure tolerance: 1"]);
    running[2] = None;

    let mut by_default = Process::spawn(without_directory(&shard, "p2").stderr(Stdio::piped()));
    let mut lines = BufReader::new(by_default.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("this process has no data directory, but the voter")));
    shard.until(3, &["status"], &["Failure tolerance: 0"]);
    drop(by_default);

    let mut by_choice = without_directory(&shard, "p2");
    let _running = Process::spawn(by_choice.env("MAKO_RAFT_DURABILITY", "memory"));
    shard.until(0, &["status"], &["p2 votes without a data directory"]);
}
