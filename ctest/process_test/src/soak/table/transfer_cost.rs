//! Measures the throughput of two replicas while the third is down, and then while it loads their
//! table. `MAKO_RAFT_STATE_BYTES_PER_S` limits the difference.

use std::time::Instant;

use super::{HOST, LOADED};
use crate::harness::{programs, wait};
use crate::terminals::{others, Terminals, ALL, LEADS};

const REPEATS: usize = 5;
const LOGS: u128 = 1_000_000;

pub fn run(megabytes: u64) {
    let host = programs::path(HOST);
    let mut shard = super::create(megabytes, "64MiB", 60 + megabytes / 10);
    for i in ALL {
        shard.start(i, &host, &[]);
    }
    let leader = shard.await_any(&ALL, LEADS);
    let [_, third] = others(leader);
    shard.send(leader, "fill 7");
    logs_per_second(&shard, leader);

    let mut percentages = Vec::new();
    for _ in 0..REPEATS {
        shard[third].kill();
        let baseline = logs_per_second(&shard, leader);
        let offset = shard[third].log().len();
        shard.start(third, &host, &[]);
        let what = "a snapshot fetch; use a larger table, so that the Raft log is compacted";
        wait::until(what, shard.timeout(), || {
            shard[third].log()[offset..].contains("fetching the snapshot")
        });
        let rate = logs_per_second(&shard, leader);
        let has_loaded = shard.take_lines(third).any(|line| line.starts_with(LOADED));
        assert!(!has_loaded, "the transfer ended before the measurement; use a larger table");
        let percentage = rate * 100 / baseline;
        println!("{baseline} logs/s while it is down, {rate} while it loads: {percentage} %");
        percentages.push(percentage);
        shard.await_prefix(third, LOADED);
    }
    percentages.sort_unstable();
    println!("median {} %", percentages[REPEATS / 2]);
}

/// Submits logs of 16 bytes, and waits until the leader has applied them.
fn logs_per_second(shard: &Terminals, leader: usize) -> u128 {
    let began = Instant::now();
    shard.send(leader, &format!("write {LOGS}"));
    shard.send(leader, "sum");
    shard.await_prefix(leader, "slot ");
    LOGS * 1_000_000 / began.elapsed().as_micros()
}
