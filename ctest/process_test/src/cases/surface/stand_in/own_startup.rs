//! A program that uses Mako's own startup, which ignores results and executes in one process only.

use std::net::TcpListener;
use std::process::Command;
use std::thread;
use std::time::Duration;

use super::assert_fails;
use super::failover::{command, DBTEST, OLDER_DBTEST};
use crate::harness::{topology, wait};
use crate::terminals::{Terminals, ALL};

cases! {
    makos_startup_ends_the_process_if_it_fails,
    makos_startup_keeps_a_stalled_leader,
    makos_startup_begins_no_takeover_in_an_old_tree,
    makos_startup_ends_a_restarted_leader,
    makos_startup_ends_a_leader_that_loses_logs,
}

const ELECTION: Duration = Duration::from_millis(300);

fn create_shard() -> Terminals {
    let mut shard = Terminals::create();
    shard.set("TIMED", 1);
    shard.set("MAKO_RAFT_ELECTION_MS", ELECTION.as_millis());
    shard.configure(3, 2);
    shard
}

fn replication_only(shard: &Terminals, i: usize) -> Command {
    let mut command = command(shard, i, DBTEST);
    command.env("REPLICATION_ONLY", "1");
    command
}

/// `dbtest` leaves several shards without a cluster file to Mako's own code.
fn without_cluster_file(shard: &Terminals, i: usize) -> Command {
    let mut command = command(shard, i, OLDER_DBTEST);
    command.args(["2", "2"]);
    command
}

fn start_shard(program: fn(&Terminals, usize) -> Command) -> Terminals {
    let mut shard = create_shard();
    for i in ALL {
        let command = program(&shard, i);
        shard[i].start(&command);
    }
    shard.tool("status --wait 60");
    shard.send(0, "first");
    for i in ALL {
        shard.await_line(i, "applied first");
    }
    shard
}

/// No process may print anything else first, such as an election.
#[track_caller]
fn replicate(shard: &Terminals, log: &str) {
    shard.send(0, log);
    for i in ALL {
        assert_eq!(shard.await_prefix(i, ""), format!("applied {log}"));
    }
}

fn makos_startup_ends_the_process_if_it_fails() {
    let mut shard = create_shard();
    for i in [0, 1] {
        let mut misspelt = replication_only(&shard, i);
        assert_fails(&mut shard, i, misspelt.env("MAKO_RAFT_ELECTION_MS", "soon"), "soon");
    }
    let _taken = TcpListener::bind((topology::loopback(1), 17_101)).unwrap();
    for command in [replication_only(&shard, 0), without_cluster_file(&shard, 0)] {
        assert_fails(&mut shard, 0, &command, "already in use");
    }
}

fn stall_the_leader(mut shard: Terminals) {
    for stall in 0..3 {
        shard[0].set_frozen(true);
        // The followers must do nothing, so there is no event to wait for.
        thread::sleep(5 * ELECTION);
        shard[0].set_frozen(false);
        replicate(&shard, &format!("after stall {stall}"));
    }
    shard.shut_down_all();
}

fn makos_startup_keeps_a_stalled_leader() {
    stall_the_leader(start_shard(replication_only));
}

fn makos_startup_begins_no_takeover_in_an_old_tree() {
    stall_the_leader(start_shard(without_cluster_file));
}

fn makos_startup_ends_a_restarted_leader() {
    let mut shard = start_shard(replication_only);
    shard[0].kill();
    let (command, timeout) = (replication_only(&shard, 0), shard.timeout());
    shard[0].start(&command);
    // It may have ended already.
    _ = shard[0].send("from an empty database");
    assert_eq!(shard[0].await_exit(timeout).code(), Some(1));
    assert!(shard[0].log().contains("the logs of an earlier run"));
    for i in [1, 2] {
        shard[i].close_input();
        assert_eq!(shard[i].read_line(timeout).ok(), None);
        shard.shut_down(i);
    }
}

fn makos_startup_ends_a_leader_that_loses_logs() {
    let mut shard = start_shard(replication_only);
    shard[1].kill();
    shard[2].kill();
    shard.send(0, "unreplicated");
    shard[0].close_input();
    let status = wait::for_value("the leader to exit", shard.timeout(), || shard[0].try_reap());
    assert_eq!(status.code(), Some(1));
}
