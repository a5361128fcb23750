//! Kills and restarts each replica of `ctest/last_tree`. Its host must receive the database of
//! another replica with the logs that were not yet replayed there, even if callbacks fail at first.

use std::path::Path;

use crate::harness::{programs, wait};
use crate::terminals::{others, Terminals, ALL};

cases! {
    the_last_tree_in_cxx_helper,
    the_last_tree_in_cxx_raft_impl,
}

const ARGUMENTS: [&str; 3] = ["--replication=raft", "--raft-groups", "shard"];
const PARTITIONS: usize = 2;
const SAVE_FAILED: &str =
    "snapshot save failed: the host's snapshot callback returned an empty string";
const LOAD_FAILED: &str = "partition 0: the host failed to load the snapshot";

fn the_last_tree_in_cxx_helper() {
    run(&programs::path("last_tree_helper"));
}

fn the_last_tree_in_cxx_raft_impl() {
    run(&programs::path("last_tree_raft_impl"));
}

fn run(host: &Path) {
    let mut shard = Terminals::create();
    shard.configure(ALL.len(), PARTITIONS);
    shard.set("MAKO_RAFT_LOG_MEMORY_BYTES", "1MiB");
    shard.set("MAKO_RAFT_FORM_WAIT_MS", 1000);
    // Leadership must move only if the leader is killed, even on a busy machine.
    shard.set("MAKO_RAFT_PREFERRED_LEADER", "none");
    shard.set("MAKO_RAFT_ELECTION_MS", 3000);
    shard.set("REFUSES", "create");
    for i in ALL {
        shard.start(i, host, &ARGUMENTS);
    }
    let leader = shard.await_any(&ALL, "leads");
    let [first, second] = others(leader);
    send_to_partitions(&shard, leader, "write", 1000);
    send_to_partitions(&shard, leader, "wait", 3);
    compare(&shard, leader, 3);
    shard.send(first, "write 1 1");
    // The sites of partition 1 are numbered after those of partition 0.
    shard.await_line(first, &format!("is refused: site {} leads", ALL.len() + leader));

    shard[first].kill();
    rejoin(&mut shard, host, first, leader, "");
    shard.await_log(second, SAVE_FAILED);

    shard[second].kill();
    rejoin(&mut shard, host, second, leader, "prepare commit");
    shard.await_log(second, &format!("{LOAD_FAILED}: null"));
    shard.await_log(second, &format!("{LOAD_FAILED}: Commit returned false"));

    shard[leader].kill();
    let successor = shard.await_any(&[first, second], "leads");
    rejoin(&mut shard, host, leader, successor, "throw");
    shard.await_log(leader, &format!("{LOAD_FAILED}: no room for it"));
    shard.shut_down_all();

    let data_dir = shard.data_dir(0).display().to_string();
    shard.set("REFUSES", "");
    shard.start(0, host, &[&ARGUMENTS[..], &["-r", &data_dir]].concat());
    shard.await_log(0, &format!("the log is in {data_dir}"));
    shard.shut_down(0);
}

/// Starts replica `i`, which must load a snapshot and vote. Each of the `failing` steps fails once.
fn rejoin(shard: &mut Terminals, host: &Path, i: usize, leader: usize, failing: &str) {
    let offset = shard[leader].log().len();
    shard.send(leader, "write 0 300");
    shard.set("REFUSES", failing);
    shard.start(i, host, &ARGUMENTS);
    shard.send(leader, "write 1 300");
    shard.await_line(i, "has loaded another's database");
    let promotion = format!("of process {} to voter", shard[i].name());
    wait::until(&format!("the promotion {promotion}"), shard.timeout(), || {
        shard[leader].log()[offset..].contains(&promotion)
    });
    // The joint configuration begins before the first comparison, and ends before the second.
    compare(shard, leader, 3);
    send_to_partitions(shard, leader, "replay", 1);
    compare(shard, leader, 0);
    send_to_partitions(shard, leader, "wait", 3);
    compare(shard, leader, 3);
}

fn send_to_partitions(shard: &Terminals, leader: usize, command: &str, logs: usize) {
    for partition in 0..PARTITIONS {
        shard.send(leader, &format!("{command} {partition} {logs}"));
    }
}

/// All databases must be equal, with this many unreplayed logs in each partition.
#[track_caller]
fn compare(shard: &Terminals, leader: usize, unreplayed: usize) {
    let expected = format!("and {unreplayed} logs wait");
    for partition in 0..PARTITIONS {
        let prefix = format!("partition {partition}, slot ");
        let line = shard.agree(leader, &format!("show {partition} 1"), &prefix);
        assert!(line.ends_with(&expected), "{line:?} should end with {expected:?}");
    }
}
