//! The admission window, and the notification of space in the queue.

use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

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
fn only_a_host_that_executes_after_the_commit_has_a_window_and_a_setting_turns_it_off() {
    for (execution, setting, expected) in [
        (Execution::AfterCommit, "1000", 128),
        (Execution::AfterCommit, "0", 1_000),
        (Execution::BeforeSubmitWithPause, "1000", 1_000),
    ] {
        let builder = first_member(&Layout::new()).set("apply_backlog_ms", setting);
        let began = Instant::now();
        let replica = Replica::start(&builder, execution);
        let accepted = burst(&replica.shard);
        // The window doubles each second.
        let most = expected << (began.elapsed().as_millis() / 900).min(3);
        assert!((expected..=most).contains(&accepted), "{execution:?}: {accepted}");
    }
}

#[test]
fn a_first_member_accepts_more_than_its_window_before_its_peers_start() {
    let replica = Replica::start(&first_member(&Layout::new()), Execution::AfterCommit);
    for _ in 0..200 {
        replica.shard.submit(0, b"log").unwrap();
    }
}

#[test]
fn a_watch_ends_when_its_partition_has_space() {
    let layout = Layout::new();
    let builder = first_member(&layout).set("queue_bytes", "64KiB");
    let a = Replica::start(&builder, Execution::AfterCommit);
    assert!(burst(&a.shard) < 128, "unlike the window, the queue does not widen");
    let watch = a.shard.watch_queue(0, 3);
    assert!(is_pending(&watch) && !is_pending(&a.shard.watch_queue(1, 3)));
    assert!(matches!(a.shard.watch_queue(2, 3).wait(), Err(Error::Invalid(_))));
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
fn a_callback_submits_beyond_the_window() {
    let builder = Layout::new().alone().set("drain_ms", "0");
    let Running { shard, host } = Running::new(&builder, Slow::default());
    let shard = Arc::new(shard);
    host.shard.set(Arc::downgrade(&shard)).unwrap();
    assert_eq!(shard.submit(0, b"").unwrap().wait_timeout(SOON).unwrap().response, b"1000");
}

#[test]
fn no_form_of_submission_misses_a_wake_up_at_a_narrow_window() {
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
        for form in [0, 0, 1, 1, 2, 2] {
            scope.spawn(move || (0..80).for_each(|_| drop(submit(form).unwrap())));
        }
    });
    wait_for("all logs", || host.slot.load(SeqCst) == 480);
}
