//! Runs the headers for Mako on `ctest/mako_stand_in`.
//!
//! - `failover.rs`: `dbtest` and the example bank. Start here
//! - `timed_runs.rs`: `dbtest` as Mako's scripts run it
//! - `own_startup.rs`: a program that uses Mako's own startup instead of a `Database`
//! - `settings.rs`: a missing data directory, and a cluster file that does not fit the data
//! - `growth.rs`: a restore that adds workers and shards
//! - `peers/`: replicas that take commands, and the calls of earlier versions, for the other tests
//! - `purging.rs`, `tables.rs`, `calls.rs`: deleted rows, the order of tables, and other shards

use std::fs;
use std::process::Command;

use super::Case;
use crate::harness::topology;
use crate::terminals::Terminals;

mod calls;
mod failover;
mod growth;
mod own_startup;
mod peers;
mod purging;
mod settings;
mod tables;
mod timed_runs;

pub fn all() -> impl Iterator<Item = &'static Case> {
    [
        failover::CASES,
        timed_runs::CASES,
        own_startup::CASES,
        settings::CASES,
        purging::CASES,
        tables::CASES,
        calls::CASES,
        growth::CASES,
    ]
    .into_iter()
    .flatten()
}

/// Configures shards with two partitions, and starts nothing. Mako's file is `mako.txt`.
pub(super) fn create_cluster<const SHARDS: usize>(replicas: usize) -> [Terminals; SHARDS] {
    let mut shards = [(); SHARDS].map(|()| Terminals::create());
    let files = shards.each_ref().map(|it| it.path("shard.yml"));
    for (number, shard) in (0..).zip(&mut shards) {
        shard.configure_shard(number, replicas, 2);
        let cluster = format!("cluster: {{name: bank, shards: {files:?}}}");
        fs::write(shard.path("cluster.yml"), cluster).unwrap();
        fs::write(shard.path("mako.txt"), format!("{SHARDS} {}", topology::loopback(1))).unwrap();
        shard.set("MAKO_RAFT_CLUSTER", "cluster.yml");
        shard.set("MAKO_RAFT_ELECTION_MS", 2000);
        shard.set("MAKO_RAFT_BUSY_POLL_US", 0);
    }
    shards
}

/// The replica must log the message and exit with status 1. Returns what it has logged.
#[track_caller]
fn assert_fails(shard: &mut Terminals, i: usize, command: &Command, message: &str) -> String {
    let (offset, timeout) = (shard[i].log().len(), shard.timeout());
    shard[i].start(command);
    assert_eq!(shard[i].await_exit(timeout).code(), Some(1));
    let log = shard[i].log()[offset..].to_owned();
    assert!(log.contains(message), "the message {message:?} is missing");
    log
}
