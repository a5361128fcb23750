//! The outcome of each log, and the errors of a start and a submission.

use std::assert_matches;
use std::future::Future;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use harness::shard::{shut_down, Layout};
use harness::SOON;
use mako_raft::{Error, Execution, Shard};

use super::fixture::{shut_down_all, Lists, Replica};

/// The smallest executor: it polls again only when it is woken.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let (waker, mut future) = (Waker::from(Arc::new(Unpark(thread::current()))), Box::pin(future));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(result) => return result,
            Poll::Pending => thread::park(),
        }
    }
}

#[test]
fn each_submitter_gets_the_slot_and_the_response_of_its_own_log() {
    let layout = Layout::new();
    let replicas = Replica::start_all(&layout, Execution::AfterCommit);
    let submit = |writer| {
        let logs = (0..200).map(|number| format!("{writer}-{number}"));
        let submitted = logs.map(|log| (replicas[0].shard.submit(0, log.as_bytes()).unwrap(), log));
        let submitted: Vec<_> = submitted.collect();
        submitted
            .into_iter()
            .map(|(pending, log)| (block_on(pending).unwrap(), log))
            .collect::<Vec<_>>()
    };
    let results = thread::scope(|scope| {
        [0, 1, 2].map(|writer| scope.spawn(move || submit(writer))).map(|it| it.join().unwrap())
    });
    let list = replicas[2].read(0);
    assert_eq!(list.len(), 600);
    for (applied, log) in results.concat() {
        assert_eq!(list[applied.slot as usize - 1], log);
        assert_eq!(applied.response, format!("{} logs", applied.slot).into_bytes());
    }
    assert_eq!(replicas[1].read(0), list);
    assert_eq!(replicas[1].write(0, "x"), Err(Error::NotLeader { leader: Some("a".into()) }));
    assert_eq!(
        replicas[0].write(2, "x"),
        Err(Error::Invalid("this replica has no partition 2".into()))
    );
    shut_down_all(&replicas);
}

#[test]
fn without_a_quorum_nothing_completes_until_the_shutdown() {
    let layout = Layout::new();
    let alone = Replica::start(&layout.builder("a").set("drain_ms", "0"), Execution::AfterCommit);
    let read = alone.shard.read_barrier(Duration::from_millis(50)).wait();
    assert_matches!(read, Err(Error::Unavailable(_)));
    let waiting = alone.shard.read_barrier(SOON);
    shut_down([&alone.shard]);
    assert!(waiting
        .wait_timeout(Duration::ZERO)
        .is_err_and(|it| !matches!(it, Error::Unfinished(_))));
    assert_eq!(alone.shard.read_barrier(SOON).wait_timeout(SOON), Err(Error::ShutDown));
    assert_eq!(alone.shard.status(), Err(Error::ShutDown));
}

#[test]
fn a_port_or_a_directory_that_is_in_use_is_named() {
    let layout = Layout::new();
    let _running = Replica::start(&layout.builder("a"), Execution::AfterCommit);
    let other = layout.path("other");
    for (builder, cause) in [
        (layout.builder("a"), layout.path("a").display().to_string()),
        (layout.builder("a").data_dir(other), layout.address(0)),
    ] {
        let host = Arc::new(Lists::default());
        let error = Shard::start(builder.build().unwrap(), host.clone()).err().unwrap();
        assert_matches!(&error, Error::Io(text) if text.contains(&cause));
        assert_eq!(Arc::strong_count(&host), 1);
    }
}

#[test]
fn a_full_queue_refuses_one_form_of_submit_and_suspends_the_other() {
    fn sendable<T: Send>(future: T) -> std::pin::Pin<Box<T>> {
        Box::pin(future)
    }
    let layout = Layout::new();
    let builder =
        |name| layout.in_memory(name).set("queue_bytes", "1MiB").set("submit_wait_ms", "3600000");
    let start = |name| Replica::start(&builder(name), Execution::AfterCommit);
    let (a, logs) = (start("a"), ["1", "2", "3"].map(|it| it.repeat(700_000)));
    a.shard.try_submit(0, logs[0].as_bytes()).unwrap();
    assert_matches!(a.shard.try_submit(0, logs[1].as_bytes()), Err(Error::QueueFull(_)));

    let [mut dropped, mut kept] =
        [1, 2].map(|at| sendable(a.shard.submit_async(0, logs[at].as_bytes())));
    for future in [&mut dropped, &mut kept] {
        assert!(future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
    drop(dropped);
    let [b, c] = ["b", "c"].map(start);
    assert_eq!(block_on(async { kept.await?.await }).map(|applied| applied.slot), Ok(2));
    assert!(b.read(0) == [logs[0].as_str(), &logs[2]]);
    assert_eq!(a.shard.report().partitions[0].refused, 2);
    shut_down_all(&[a, b, c]);
}

#[test]
fn threads_and_tasks_share_a_queue_that_is_always_full() {
    let builder = Layout::new().alone().set("queue_bytes", "64KiB");
    let replica = Replica::start(&builder, Execution::AfterCommit);
    let log = |writer: usize, number: usize| {
        format!("{writer} {number} {}", "x".repeat(number % 5 * 9_000))
    };
    let submit = |writer| {
        let receipts = (0..100).map(|number| match log(writer, number) {
            log if writer < 2 => replica.shard.submit(0, log.as_bytes()),
            log => block_on(replica.shard.submit_async(0, log.as_bytes())),
        });
        for receipt in receipts.collect::<Vec<_>>() {
            receipt.unwrap().wait_timeout(SOON).unwrap();
        }
    };
    thread::scope(|scope| (0..6).for_each(|writer| drop(scope.spawn(move || submit(writer)))));
    let list = replica.read(0);
    for writer in 0..6 {
        let own = list.iter().filter(|log| log.starts_with(&writer.to_string())).cloned();
        assert!(own.eq((0..100).map(|number| log(writer, number))), "writer {writer}");
    }
}
