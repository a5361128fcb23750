//! Kills and restarts each replica under load, with a Raft log in memory that is much smaller than
//! the table. In the end all have the table, although none has seen the first logs.

use std::time::Duration;

use super::{HOST, LOADED};
use crate::harness::{programs, wait};
use crate::terminals::{others, Terminals, ALL, LEADS};

pub fn run(megabytes: u64) {
    let host = programs::path(HOST);
    let mut shard = super::create(megabytes, "1MiB", 30 + megabytes / 10);
    for i in ALL {
        shard.start(i, &host, &["-b"]);
    }
    let leader = shard.await_any(&ALL, LEADS);
    shard.send(leader, "fill 7");
    compare(&shard, leader);
    println!("all three replicas have {megabytes} MB");

    for i in others(leader) {
        shard[i].kill();
        shard.send(leader, "write 100000");
        shard.start(i, &host, &["-b"]);
        shard.send(leader, "write 100000");
        let loaded = shard.await_prefix(i, LOADED);
        assert!(loaded.contains(" bytes, through slot "), "{loaded}");
        println!("{} restarted and {loaded}", shard[i].name());
        wait::until("all replicas to vote", Duration::from_secs(30), || shard.all_vote(leader));
        // The membership change is complete after this log.
        compare(&shard, leader);
    }

    shard[leader].kill();
    let successor = shard.await_any(&others(leader), LEADS);
    shard.start(leader, &host, &["-b"]);
    shard.await_prefix(leader, LOADED);
    shard.send(successor, "write 1000");
    compare(&shard, successor);
    shard.shut_down_all();
    println!("passed: every replica was rebuilt, and all have the same table");
}

#[track_caller]
fn compare(shard: &Terminals, leader: usize) {
    shard.agree(leader, "sum", "slot ");
}
