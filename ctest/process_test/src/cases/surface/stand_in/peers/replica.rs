//! Replicas that take the commands of `ctest/mako_stand_in/commands.h`.

use std::process::Command;

use crate::harness::{programs, wait};
use crate::terminals::Terminals;

/// Configures three replicas, and starts nothing.
pub fn create_shard() -> Terminals {
    let mut shard = Terminals::create();
    // A busy machine must not cause elections.
    shard.set("MAKO_RAFT_ELECTION_MS", 3000);
    shard.set("MAKO_RAFT_BUSY_POLL_US", 0);
    shard.configure(3, 2);
    shard
}

/// The replica has a data directory, and opens `tables`, which are separated by spaces.
pub fn command(shard: &Terminals, i: usize, tables: &str) -> Command {
    let mut command = shard.command(i, programs::path("mako_worker"));
    command.args([shard[i].name(), "shard.yml", "mako.txt"]).args(tables.split(' '));
    command.env("MAKO_RAFT_DATA_DIR", shard.data_dir(i));
    command
}

pub fn start(shard: &mut Terminals, i: usize, tables: &str) {
    let command = command(shard, i, tables);
    shard[i].start(&command);
}

#[track_caller]
pub fn run(shard: &Terminals, i: usize, line: &str) {
    assert_eq!(shard.ask(i, line), "done", "{line}");
}

#[track_caller]
pub fn number(shard: &Terminals, i: usize, line: &str) -> u64 {
    shard.ask(i, line).parse().unwrap()
}

#[track_caller]
pub fn assert_error(shard: &Terminals, i: usize, line: &str, text: &str) {
    let reply = shard.ask(i, line);
    assert!(reply.starts_with("error: ") && reply.contains(text), "{line}: {reply}");
}

#[track_caller]
pub fn await_reply(shard: &Terminals, i: usize, line: &str, reply: &str) {
    let what = format!("{} to answer {line:?} with {reply:?}", shard[i].name());
    wait::until(&what, shard.timeout(), || shard.ask(i, line) == reply);
}

/// Purging begins after the marker, so this waits until the replica has purged a row of `table`,
/// which must be empty.
#[track_caller]
pub fn await_marker(shard: &Terminals, leader: usize, table: &str) {
    run(shard, leader, &format!("fill {table} 1 0"));
    run(shard, leader, &format!("clear {table}"));
    await_reply(shard, leader, &format!("rows {table}"), "0");
}
