//! A host with `end_batch`, and `Shard::fail`.

use std::assert_matches;
use std::io::{self, Read, Write};
use std::time::Duration;

use harness::shard::Layout;
use harness::wait::wait_for;
use harness::SOON;
use mako_raft::{Batch, Error, Host, HostError, Log};
use parking_lot::Mutex;

use super::fixture::Running;

#[derive(Default)]
struct Batching {
    /// The logs of the open batch.
    open: Mutex<Vec<Vec<u8>>>,
    /// The number of logs in each batch whose end has begun.
    sizes: Mutex<Vec<usize>>,
    /// A batch cannot end while the test holds this.
    gate: Mutex<()>,
    failure: Mutex<Option<String>>,
}

impl Host for Batching {
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        self.open.lock().push(log.bytes.to_vec());
        log.bytes.to_vec()
    }

    fn has_batches(&self) -> bool {
        true
    }

    fn end_batch(&self, batch: Batch<'_>) -> Result<(), HostError> {
        let logs = std::mem::take(&mut *self.open.lock());
        self.sizes.lock().push(logs.len());
        assert_eq!(batch.slot, self.sizes.lock().iter().sum::<usize>() as u64);
        drop(self.gate.lock());
        match logs.iter().any(|log| log == b"fail") {
            true => Err("the commit has failed".into()),
            false => Ok(()),
        }
    }

    fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
        assert!(self.open.lock().is_empty(), "a save has begun within a batch");
        Ok(())
    }

    fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }

    fn replica_failed(&self, reason: &str) {
        *self.failure.lock() = Some(reason.to_owned());
    }
}

fn start(layout: &Layout) -> Running<Batching> {
    let replica = Running::new(&layout.alone().set("apply_backlog_ms", "0"), Batching::default());
    replica.shard.wait_until(SOON, |state| state.is_leader).unwrap();
    replica
}

fn await_failure(host: &Batching) -> String {
    wait_for("the failure", || host.failure.lock().is_some());
    host.failure.lock().take().unwrap()
}

#[test]
fn receipts_and_barriers_wait_for_the_end_of_their_batch() {
    let layout = Layout::new();
    let Running { shard, host } = start(&layout);
    let gate = host.gate.lock();
    let first = shard.submit(0, b"first").unwrap();
    wait_for("the end of the batch", || host.sizes.lock().len() == 1);
    let barrier = shard.read_barrier(SOON);
    let later: Vec<_> =
        (0..3_000u32).map(|it| shard.submit(0, &it.to_le_bytes()).unwrap()).collect();
    wait_for("the commits", || shard.report().partitions[0].committed_slot == 3_001);
    assert_matches!(first.wait_timeout(Duration::ZERO), Err(Error::Unfinished(_)));
    assert_matches!(barrier.wait_timeout(Duration::ZERO), Err(Error::Unfinished(_)));
    assert_eq!(shard.report().partitions[0].delivered_slot, 0);

    drop(gate);
    barrier.wait().unwrap();
    for (number, receipt) in (0u32..).zip(later) {
        let applied = receipt.wait_timeout(SOON).unwrap();
        assert_eq!(
            (applied.slot, applied.response),
            (2 + u64::from(number), number.to_le_bytes().into())
        );
    }
    let sizes = host.sizes.lock().clone();
    assert!(sizes.len() < 100 && sizes.iter().all(|size| (1..=1_024).contains(size)), "{sizes:?}");
    shard.shutdown().unwrap();
}

#[test]
fn a_batch_ends_before_a_save_and_before_a_shutdown() {
    let layout = Layout::new();
    let Running { shard, host } = start(&layout);
    std::thread::scope(|scope| {
        scope.spawn(|| while shard.submit(0, b"log").is_ok() {});
        for _ in 0..5 {
            shard.snapshot(SOON).unwrap();
        }
        shard.shutdown().unwrap();
    });
    assert!(host.open.lock().is_empty() && !host.sizes.lock().is_empty());
}

#[test]
fn a_failed_batch_stops_the_replica_and_leaves_its_outcomes_unknown() {
    let layout = Layout::new();
    let Running { shard, host } = start(&layout);
    let outcome = shard.submit(0, b"fail").unwrap().wait_timeout(SOON);
    assert_eq!(outcome, Err(Error::OutcomeUnknown));
    let reason = await_failure(&host);
    assert!(reason.contains("slot 1: the host cannot end the batch: the commit has"), "{reason}");
}

#[test]
fn any_thread_can_fail_a_running_replica() {
    let layout = Layout::new();
    let Running { shard, host } = start(&layout);
    shard.fail("the database\nis locked");
    assert_matches!(shard.submit(0, b"log"), Err(Error::Internal(_)));
    assert_eq!(await_failure(&host), "the host has failed: the database is locked");
    assert_matches!(shard.shutdown(), Err(Error::Internal(_)));

    let Running { shard, .. } = start(&layout);
    shard.shutdown().unwrap();
    shard.fail("too late");
    shard.shutdown().unwrap();
}
