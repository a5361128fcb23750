//! Calls of `Shard::snapshot` that overlap.

use std::assert_matches;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::Arc;
use std::time::Duration;

use harness::shard::{shut_down, start_shard, wait_for_voters, Layout, NAMES};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::{Error, Host, Log, Shard};
use parking_lot::RwLock;

/// A host without state, which all replicas share.
#[derive(Default)]
struct Saves {
    begun: AtomicUsize,
    /// A save does not end while the test holds the write lock.
    gate: RwLock<()>,
}

impl Host for Saves {
    fn apply(&self, _: Log<'_>) -> Vec<u8> {
        Vec::new()
    }

    fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
        self.begun.fetch_add(1, Ordering::SeqCst);
        drop(self.gate.read());
        Ok(())
    }

    fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }
}

fn start(layout: &Layout, host: &Arc<Saves>) -> [Shard; 3] {
    let start = |name| start_shard(&layout.in_memory(name), host.clone());
    let shards = NAMES.map(start);
    eventually(|| shards[0].is_leader().then_some(()).ok_or("a does not lead"));
    wait_for_voters(&shards[0], &NAMES);
    // With all sources known, the leader leaves the saves to its followers.
    eventually(|| {
        let status: serde_json::Value = serde_json::from_str(&shards[0].status_json()).unwrap();
        (status["snapshot"]["sources"] == 3).then_some(()).ok_or(status)
    });
    shards
}

/// Returns the index that a snapshot must reach to include the log.
fn write(leader: &Shard) -> u64 {
    leader.submit(0, b"log").unwrap().wait_timeout(SOON).unwrap();
    leader.status().unwrap().applied_index
}

fn request_without_waiting(shard: &Shard) {
    let result = shard.snapshot(Duration::ZERO);
    assert_matches!(result, Ok(_) | Err(Error::Unfinished(_)));
}

#[test]
fn a_request_during_a_save_gets_a_snapshot_with_the_later_logs() {
    let (layout, host) = (Layout::new(), Arc::new(Saves::default()));
    let shards = start(&layout, &host);
    let leader = &shards[0];
    let gate = host.gate.write();
    request_without_waiting(leader);
    eventually(|| (host.begun.load(Ordering::SeqCst) > 0).then_some(()).ok_or("no save"));
    let applied = write(leader);
    request_without_waiting(leader);
    drop(gate);
    // This is what `mako-raft snapshot` waits for.
    let index = eventually(|| {
        let status: serde_json::Value = serde_json::from_str(&leader.status_json()).unwrap();
        status["snapshot"]["request"]["index"].as_u64().ok_or(status)
    });
    assert!(index >= applied, "entry {index} of {applied}");
    shut_down(&shards);
}

#[test]
fn a_stream_of_later_requests_does_not_hold_up_a_caller() {
    let (layout, host) = (Layout::new(), Arc::new(Saves::default()));
    let shards = start(&layout, &host);
    let leader = &shards[0];
    std::thread::scope(|scope| {
        let caller = scope.spawn(|| {
            for _ in 0..4 {
                let applied = write(leader);
                assert!(leader.snapshot(SOON).unwrap() >= applied);
            }
        });
        while !caller.is_finished() {
            write(leader);
            request_without_waiting(leader);
        }
    });
    shut_down(&shards);
}
