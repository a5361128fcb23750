//! Every remote command, through port forwards, after `d` has replaced `c`.

use harness::wait::eventually;

use super::site::{Forwards, Site};
use crate::replicas::{outcome, said, tool};
use Scope::{Both, Cluster, Shard};

#[derive(Clone, Copy, PartialEq)]
enum Scope {
    Both,
    Shard,
    Cluster,
}

/// A command line with its exit status and a part of its output.
type Row = (Scope, &'static str, i32, &'static str);

/// Each of these begins with healthy replicas. `SPARE` is the host of no replica.
const ROUTINE: &[Row] = &[
    (Both, "status -f 0.yml", 0, "\nd  "),
    (Both, "status -f ALL --json", 0, r#"{"process":"d","shard""#),
    (Both, "status -f ALL --can-stop d", 0, "d can be stopped"),
    (Both, "init -f ALL -P d --if-not-exists", 0, "exists already"),
    (Both, "resume -f 0.yml -P d", 1, "Cannot resume d"),
    (Both, "member list -f 0.yml", 0, "\nd  "),
    (Both, "member list -f 0.yml -o current.yml", 0, "Wrote current.yml"),
    (Both, "snapshot -f 0.yml", 0, "has stored a snapshot"),
    (Both, "snapshot -f 0.yml -P d", 0, "d has stored a snapshot"),
    (Both, "snapshot -f 0.yml -P d --adopt", 3, "The database of d, which is clean"),
    (Both, "check -f ALL", 0, "are equal"),
    (Both, "check -f ALL -P d", 0, "are equal"),
    (Cluster, "transfer -f ALL --to b", 0, "b now leads every shard"),
    (Cluster, "transfer -f 0.yml --to d", 0, "d now leads every shard"),
    (Shard, "transfer -f 0.yml --to d", 0, "d is now the leader"),
    (Shard, "backup -f ALL -o any", 0, "Wrote a backup"),
    (Shard, "backup -f ALL -P d -o named", 0, "Wrote a backup"),
    (Cluster, "backup -f ALL -o any", 0, "is complete"),
    (Cluster, "accept-loss -f ALL --yes", 1, "not halted"),
    (Both, "drain -f ALL -P d --timeout 60", 0, "Drained d"),
    (Both, "drain -f ALL -P d --cancel", 0, "Cancelled the drain of d"),
];
/// The learner never starts, so the status is not 0 between these.
const CHANGES: &[Row] = &[
    (Both, "member add -f 0.yml learner SPARE:7001", 0, "Added learner"),
    (Both, "member update -f 0.yml learner SPARE:7002", 0, "Moved learner"),
    (Both, "member remove -f 0.yml learner", 0, "Removed learner"),
];
/// Only `d` is left in the first shard. Each of these is repeated until the replicas have noticed.
const RESCUE: &[Row] = &[
    (Both, "force-new-cluster -f 0.yml -P d", 3, "Not connected to it: a, b."),
    (Both, "force-new-cluster -f 0.yml -P d --yes", 0, "d continues as the only voter"),
    (Cluster, "accept-loss -f ALL --yes", 0, "The cluster serves again"),
    (Both, "status -f 0.yml", 3, "The shard accepts logs"),
];
/// These contact no replica, except for the archiver. That never exits, and has its own tests.
const OFFLINE: [&str; 8] =
    ["archive", "restore", "import", "log", "config", "certs", "convert", "prepare-mako"];

fn run_table(scope: Scope, forwards: Forwards) {
    let shards = if scope == Cluster { 2 } else { 1 };
    let mut site = Site::running(shards, forwards);
    for shard in 0..shards {
        site.expect(&format!("member remove -f {shard}.yml c"), 0, &[]);
        site.stop(shard, "c");
        site.expect(
            &format!("member add -f {shard}.yml d {}", site.peer_address(shard, "d")),
            0,
            &[],
        );
        site.start(shard, "d");
    }
    if forwards == Forwards::InFiles {
        site.write_files("laptop", &["a", "b", "d"]);
    }
    let spare = harness::address::own_address();
    let run = |site: &Site, &(_, line, status, part): &Row| {
        let (before, _) = site.connections();
        outcome(&mut site.operate(&line.replace("SPARE", &spare)), status, &[part]).map(|()| {
            let (forwarded, direct) = site.connections();
            assert!(forwarded > before, "{line} has used no forward");
            // An address in the files may be stale, so the member's own is tried too.
            assert!(direct == 0 || forwards == Forwards::InFiles, "{line} has bypassed a forward");
        })
    };
    let applies = |row: &&Row| [Both, scope].contains(&row.0);
    for row in ROUTINE.iter().filter(applies) {
        site.await_health();
        run(&site, row).unwrap();
    }
    outcome(tool().args(["log", "verify"]).arg(site.path("laptop/any")), 0, &[]).unwrap();
    site.await_health();
    for row in CHANGES {
        run(&site, row).unwrap();
    }
    site.stop(0, "a");
    site.stop(0, "b");
    for row in RESCUE.iter().filter(applies) {
        eventually(|| run(&site, row));
    }
}

#[test]
fn a_shard_with_forwards_in_the_options() {
    run_table(Shard, Forwards::InOptions);
}

#[test]
fn a_shard_with_forwards_in_the_files() {
    run_table(Shard, Forwards::InFiles);
}

#[test]
fn a_cluster_with_forwards_in_the_options() {
    run_table(Cluster, Forwards::InOptions);
}

#[test]
fn a_cluster_with_forwards_in_the_files() {
    run_table(Cluster, Forwards::InFiles);
}

#[test]
fn the_table_has_every_remote_command() {
    let lines = || [ROUTINE, CHANGES, RESCUE].into_iter().flatten().map(|row| row.1).chain(OFFLINE);
    for parent in ["", "member "] {
        let help = said(&tool().args(parent.split_whitespace()).arg("--help").output().unwrap());
        let list = help.split_once("Commands:\n").unwrap().1.split_once("\n\n").unwrap().0;
        for entry in list.lines().filter(|line| !line.starts_with("   ")) {
            let command = parent.to_owned() + entry.split_whitespace().next().unwrap();
            assert!(lines().any(|line| line.starts_with(&command)), "add a row for {command}");
        }
    }
}
