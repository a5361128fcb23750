//! The shards of a process share one memory budget.

use std::sync::Arc;

use harness::address::own_address;
use harness::shard::{start_shard, IgnoresLogs};
use harness::wait::wait_until;
use harness::SOON;
use mako_raft::config::Builder;
use mako_raft::Shard;
use rustix::process::{getrlimit, setrlimit, Resource, Rlimit};

use super::alone;

fn limit_data(mib: u64) {
    setrlimit(Resource::Data, Rlimit { current: Some(mib << 20), ..getrlimit(Resource::Data) })
        .unwrap();
}

/// A shard of one replica. Its log is kept for a learner that never starts, and so fills its share.
fn start(host: &str, number: u16) -> Shard {
    let address = |first| format!("{host}:{}", first + number);
    let builder = Builder::new("a").member("a", &address(7001)).member("learner", &address(7101));
    let shard = start_shard(&builder, Arc::new(IgnoresLogs));
    shard.transfer_leadership("a", SOON).unwrap();
    shard
}

fn write(shard: &Shard, mib: usize) {
    let log = vec![7; 256 << 10];
    let receipts: Vec<_> = (0..4 * mib).map(|_| shard.submit(0, &log).unwrap()).collect();
    for receipt in receipts {
        receipt.wait_timeout(SOON).unwrap();
    }
}

fn log_mib(shard: &Shard) -> u64 {
    let status: serde_json::Value = serde_json::from_str(&shard.status_json()).unwrap();
    status["replica"]["log_memory_bytes"].as_u64().unwrap() >> 20
}

#[test]
fn twelve_shards_that_each_fill_their_log_before_the_next_starts_fit_into_a_gigabyte() {
    alone(|_| {
        limit_data(1024);
        let (host, mut shards) = (own_address(), Vec::new());
        for number in 0..12 {
            shards.push(start(&host, number));
            write(&shards[usize::from(number)], 128);
            assert!(number > 0 || log_mib(&shards[0]) > 100, "a single shard gets an eighth");
        }
        wait_until(|| shards.iter().map(log_mib).sum::<u64>() <= 128);

        for shard in &shards[..11] {
            shard.shutdown().unwrap();
        }
        wait_until(|| {
            write(&shards[11], 16);
            log_mib(&shards[11]) > 100
        });
    });
}

#[test]
fn twelve_shards_that_are_busy_at_once_fit_into_a_gigabyte() {
    alone(|_| {
        limit_data(1024);
        let host = own_address();
        let shards: Vec<Shard> = (0..12).map(|number| start(&host, number)).collect();
        std::thread::scope(|scope| {
            for shard in &shards {
                scope.spawn(|| write(shard, 128));
            }
        });
    });
}
