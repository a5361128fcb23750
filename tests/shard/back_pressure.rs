//! Bursts, standing queues, and the notification of space in the queue.

use std::assert_matches;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use harness::shard::Layout;
use harness::wait::wait_for;
use harness::SOON;
use mako_raft::config::Builder;
use mako_raft::replica::output::WaitsFor;
use mako_raft::{Error, Execution, Host, Log, Pending, Shard};

use super::fixture::{shut_down_all, Replica, Running};

/// Returns how many of 1,000 small logs are accepted.
fn burst(shard: &Shard) -> usize {
    (0..1_000).take_while(|_| shard.try_submit(0, b"log").is_ok()).count()
}

fn is_pending(watch: &Pending<()>) -> bool {
    matches!(watch.wait_timeout(Duration::ZERO), Err(Error::Unfinished(_)))
}

/// It queues logs, but commits none until its peers start.
fn first_member(layout: &Layout) -> Builder {
    layout.in_memory("a").set("drain_ms", "0")
}

#[test]
fn a_first_member_accepts_a_burst_before_its_peers_start() {
    for execution in [Execution::AfterCommit, Execution::BeforeSubmitWithPause] {
        let replica = Replica::start(&first_member(&Layout::new()), execution);
        assert_eq!(burst(&replica.shard), 1_000, "{execution:?}");
    }
}

#[test]
fn a_watch_ends_when_its_partition_has_space() {
    let layout = Layout::new();
    let builder = first_member(&layout).set("queue_bytes", "64KiB");
    let a = Replica::start(&builder, Execution::AfterCommit);
    a.shard.try_submit(0, &[0; 40_000]).unwrap();
    let watch = a.shard.watch_queue(0, 40_000);
    assert!(is_pending(&watch) && !is_pending(&a.shard.watch_queue(1, 3)));
    assert_matches!(a.shard.watch_queue(2, 3).wait(), Err(Error::Invalid(_)));
    let [b, c] = ["b", "c"].map(|it| Replica::start(&layout.in_memory(it), Execution::AfterCommit));
    assert_eq!(watch.wait_timeout(SOON), Ok(()));
    shut_down_all(&[a, b, c]);
}

#[test]
fn a_batch_under_the_hosts_own_lock_is_accepted_and_the_status_names_the_backlog() {
    let replica = Replica::start(&Layout::new().alone(), Execution::AfterCommit);
    let waits_for = |what| replica.shard.report().replica.is_some_and(|it| it.waits_for == what);
    replica.wait_until_leading();
    let lock = replica.host.lists[0].lock();
    for _ in 0..2_000 {
        replica.shard.submit(0, b"log").unwrap();
    }
    wait_for("the backlog in the status", || waits_for(WaitsFor::Callbacks));
    drop(lock);
    assert_eq!(replica.write(0, "last").map(|it| it.slot), Ok(2_001));
    wait_for("the end of the backlog", || waits_for(WaitsFor::Nothing));
}

#[test]
fn a_small_queue_does_not_limit_logs_that_wait_for_apply() {
    let builder = Layout::new().alone().set("queue_bytes", "64KiB");
    let replica = Replica::start(&builder, Execution::AfterCommit);
    replica.wait_until_leading();
    let lock = replica.host.lists[0].lock();
    for _ in 0..100 {
        replica.shard.submit(0, &[b'x'; 40_000]).unwrap();
    }
    drop(lock);
    assert_eq!(replica.write(0, "last").map(|it| it.slot), Ok(101));
}

#[test]
fn a_shutdown_commits_waiting_logs_even_if_that_takes_longer_than_its_drain() {
    let layout = Layout::new();
    let settings = [("link_bytes_per_s", "1MiB"), ("queue_bytes", "64KiB"), ("drain_ms", "1500")];
    let [a, b, c] = ["a", "b", "c"].map(|name| {
        let builder =
            settings.iter().fold(layout.in_memory(name), |it, (key, value)| it.set(key, value));
        Replica::start(&builder, Execution::AfterCommit)
    });
    a.wait_until_leading();
    let lock = a.host.lists[0].lock();
    for _ in 0..80 {
        a.shard.submit(0, &[b'x'; 40_000]).unwrap();
    }
    drop(lock);
    a.shard.shutdown().unwrap();
    assert_eq!(a.host.lists[0].lock().len(), 80);
    shut_down_all(&[b, c]);
}

/// Takes at least a millisecond for each log.
#[derive(Default)]
struct Slow {
    slot: AtomicU64,
    /// Gets a burst from the callback of the first log.
    shard: OnceLock<Weak<Shard>>,
}

impl Host for Slow {
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        std::thread::sleep(Duration::from_millis(1));
        self.slot.store(log.slot, SeqCst);
        let shard = self.shard.get().filter(|_| log.slot == 1).and_then(Weak::upgrade);
        shard.map_or(Vec::new(), |shard| burst(&shard).to_string().into())
    }

    fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
        Ok(())
    }

    fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_callback_submits_beyond_the_queue() {
    let builder = Layout::new().alone().set("drain_ms", "0").set("queue_bytes", "64KiB");
    let Running { shard, host } = Running::new(&builder, Slow::default());
    let shard = Arc::new(shard);
    host.shard.set(Arc::downgrade(&shard)).unwrap();
    assert_eq!(shard.submit(0, b"").unwrap().wait_timeout(SOON).unwrap().response, b"1000");
}

#[test]
fn a_standing_queue_refuses_logs_until_a_watch_ends_and_loses_none() {
    let builder = Layout::new().alone().set("apply_backlog_ms", "20");
    let Running { shard, host } = Running::new(&builder, Slow::default());
    let mut accepted = 0;
    // Each wait allows one log to be applied, so the queue stands long before it is full.
    while (0..5).all(|_| shard.try_submit(0, b"log").inspect(|_| accepted += 1).is_ok()) {
        let slot = host.slot.load(SeqCst).min(accepted - 1);
        wait_for("the next log", || host.slot.load(SeqCst) > slot);
        assert!(accepted < 50_000);
    }
    assert_eq!(shard.watch_queue(0, 3).wait_timeout(SOON), Ok(()));
    let last = shard.submit(0, b"last").unwrap().wait_timeout(SOON);
    assert_eq!(last.map(|it| it.slot), Ok(accepted + 1));
}

#[test]
fn no_form_of_submission_misses_a_wake_up_at_a_standing_queue() {
    let builder = Layout::new().alone().set("apply_backlog_ms", "2");
    let Running { shard, host } = Running::new(&builder, Slow::default());
    let submit = |form| match form {
        0 => shard.submit(0, b"thread"),
        1 => super::submission::block_on(shard.submit_async(0, b"task")),
        _ => loop {
            match shard.try_submit(0, b"event loop") {
                Err(Error::QueueFull(_)) => shard.watch_queue(0, 10).wait_timeout(SOON).unwrap(),
                result => break result,
            }
        },
    };
    std::thread::scope(|scope| {
        // The first bursts make the queue stand, and the second ones meet its limit.
        for form in [0, 0, 1, 1, 2, 2] {
            scope.spawn(move || {
                let receipts: Vec<_> = (0..40).map(|_| submit(form).unwrap()).collect();
                receipts[20].wait_timeout(SOON).unwrap();
                (0..40).for_each(|_| drop(submit(form).unwrap()));
            });
        }
    });
    wait_for("all logs", || host.slot.load(SeqCst) == 480);
}
