//! The replay floor on real threads, with a host whose callbacks the test can hold up.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use harness::shard::{shut_down, start_shard, wait_for_voters, Layout, NAMES};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::config::Builder;
use mako_raft::{Execution, ExecutionStart, Host, Log, SaveMode, Shard};
use parking_lot::Mutex;

/// Long enough for many turns of the event loop.
const A_WHILE: Duration = Duration::from_millis(300);

/// A transaction is its timestamp, and a log is a list of them.
#[derive(Default)]
struct Numbers {
    shard: OnceLock<Weak<Shard>>,
    all: Mutex<BTreeSet<u64>>,
    is_executing: AtomicBool,
    /// The log with this timestamp is not applied until the test changes it.
    blocked: AtomicU64,
    is_saving: AtomicBool,
    /// While the test holds this, a scan does not end.
    scan: Mutex<()>,
    floors_in_loads: Mutex<Vec<u64>>,
}

fn parse(log: &[u8]) -> impl Iterator<Item = u64> + '_ {
    std::str::from_utf8(log).unwrap().split_ascii_whitespace().map(|it| it.parse().unwrap())
}

impl Numbers {
    fn floor(&self) -> u64 {
        self.shard.get().and_then(Weak::upgrade).map_or(0, |shard| shard.replay_floor())
    }
}

impl Host for Numbers {
    fn execution(&self) -> Execution {
        Execution::WithWatermark
    }

    fn timestamp(&self, _: u32, log: &[u8]) -> Option<u64> {
        parse(log).last()
    }

    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        eventually(|| (log.timestamp != Some(self.blocked.load(SeqCst))).then_some(()).ok_or(()));
        assert!(parse(log.bytes).all(|it| it > self.floor()), "{log:?} is below the floor");
        self.all.lock().extend(parse(log.bytes).filter(|&it| it <= log.cut.unwrap_or(it)));
        Vec::new()
    }

    fn save_mode(&self) -> SaveMode {
        SaveMode::LiveScan
    }

    fn save(&self, _: u32, output: &mut dyn Write) -> io::Result<()> {
        self.is_saving.store(true, SeqCst);
        let _scan = self.scan.lock();
        self.all.lock().iter().try_for_each(|it| write!(output, "{it} "))
    }

    fn load(&self, _: u32, input: &mut dyn Read) -> io::Result<()> {
        *self.all.lock() = parse(io::read_to_string(input)?.as_bytes()).collect();
        self.floors_in_loads.lock().push(self.floor());
        Ok(())
    }

    fn start_executing(&self, _: ExecutionStart) {
        self.is_executing.store(true, SeqCst);
    }

    fn stop_executing(&self) {
        self.is_executing.store(false, SeqCst);
    }
}

struct Replica {
    shard: Arc<Shard>,
    host: Arc<Numbers>,
}

impl Replica {
    fn start(builder: Builder, blocked: u64) -> Self {
        let host = Arc::new(Numbers { blocked: blocked.into(), ..Numbers::default() });
        let shard = Arc::new(start_shard(&builder, host.clone()));
        host.shard.set(Arc::downgrade(&shard)).unwrap();
        Self { shard, host }
    }

    /// Commits a log in partition 0, while partition 1 only promises.
    fn commit(&self, timestamp: u64) {
        self.shard.promise(1, timestamp).unwrap();
        let receipt = self.shard.submit(0, timestamp.to_string().as_bytes()).unwrap();
        receipt.wait_timeout(SOON).unwrap();
    }

    fn wait_for_floor(&self, expected: u64) {
        eventually(|| {
            let floor = self.shard.replay_floor();
            (floor == expected).then_some(()).ok_or((floor, expected))
        });
    }

    fn wait_for_transaction(&self, timestamp: u64) {
        eventually(|| self.host.all.lock().contains(&timestamp).then_some(()).ok_or(timestamp));
    }
}

/// `a` executes.
fn start(builder: impl Fn(&str) -> Builder) -> [Replica; 3] {
    let replicas = NAMES.map(|name| Replica::start(builder(name), 0));
    replicas.iter().for_each(|replica| wait_for_voters(&replica.shard, &NAMES));
    eventually(|| replicas[0].host.is_executing.load(SeqCst).then_some(()).ok_or("not started"));
    replicas
}

fn stop(replicas: &[Replica]) {
    shut_down(replicas.iter().map(|replica| &*replica.shard));
}

#[test]
fn the_floor_waits_for_a_held_log_with_an_older_transaction() {
    let layout = Layout::new();
    let replicas @ [a, ..] = &start(|name| layout.in_memory(name));
    a.commit(1);
    replicas.iter().for_each(|it| it.wait_for_floor(1));
    a.shard.submit(0, b"2 4").unwrap();
    a.shard.promise(1, 3).unwrap();
    eventually(|| (a.shard.watermark() == 3).then_some(()).ok_or("the watermark is not 3"));
    std::thread::sleep(A_WHILE);
    assert!(replicas.iter().all(|it| it.shard.replay_floor() == 1));
    a.shard.promise(1, 4).unwrap();
    replicas.iter().for_each(|it| it.wait_for_floor(4));
    stop(replicas);
}

#[test]
fn the_floor_follows_the_replay_at_a_restart() {
    let layout = Layout::new();
    let alone = || {
        let builder = layout.alone().partitions(2);
        builder.data_dir(layout.path("a"))
    };
    let a = Replica::start(alone(), 0);
    eventually(|| a.host.is_executing.load(SeqCst).then_some(()).ok_or("not started"));
    (1..=20).for_each(|timestamp| a.commit(timestamp));
    stop(&[a]);

    let a = Replica::start(alone(), 15);
    a.wait_for_transaction(14);
    // The promise of 14 may have been committed after the log, and then counts with the next one.
    eventually(|| (a.shard.replay_floor() >= 13).then_some(()).ok_or("the floor lags"));
    a.host.blocked.store(0, SeqCst);
    a.wait_for_floor(20);
    stop(&[a]);
}

#[test]
fn the_floor_stands_still_during_a_live_scan() {
    let layout = Layout::new();
    let replicas @ [a, b, c] = &start(|name| layout.in_memory(name));
    a.commit(1);
    replicas.iter().for_each(|it| it.wait_for_floor(1));
    let scans = [b, c].map(|it| it.host.scan.lock());
    std::thread::scope(|scope| {
        scope.spawn(|| b.shard.snapshot(SOON).unwrap());
        let saver = || [b, c].into_iter().find(|it| it.host.is_saving.load(SeqCst));
        let saver = eventually(|| saver().ok_or("nobody saves"));
        a.commit(2);
        saver.wait_for_transaction(2);
        a.wait_for_floor(2);
        std::thread::sleep(A_WHILE);
        assert_eq!(saver.shard.replay_floor(), 1);
        drop(scans);
    });
    replicas.iter().for_each(|it| it.wait_for_floor(2));
    stop(replicas);
}

#[test]
fn the_floor_is_0_during_a_load_and_then_that_of_the_loaded_database() {
    let layout = Layout::new();
    let replicas @ [a, ..] = &start(|name| layout.in_memory(name).set("max_log_bytes", "1MiB"));
    a.commit(7);
    a.wait_for_floor(7);
    assert!(a.shard.submit(0, format!("8{}", " ".repeat(1 << 20)).as_bytes()).is_err());
    eventually(|| (a.host.floors_in_loads.lock().len() == 2).then_some(()).ok_or("no reload"));
    assert_eq!(*a.host.floors_in_loads.lock(), [0, 0]);
    a.wait_for_floor(7);
    stop(replicas);
}
