//! A host with a watermark, whose transactions the test executes one at a time.

use std::assert_matches;
use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::time::Duration;

use harness::shard::{Layout, NAMES};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::config::Builder;
use mako_raft::shard::report::Watermark;
use mako_raft::shard::DatabaseState;
use mako_raft::{Applied, Error, Execution, ExecutionStart, Host, Log, Pending};
use mako_raft::{Cancellation, Digest, HostError};
use parking_lot::Mutex;

use super::fixture::{shut_down_all, start_voters, Running};
use super::network::{private_address, Network};

/// A transaction is its timestamp, and a log is a list of them.
#[derive(Default)]
struct Numbers {
    all: Mutex<BTreeSet<u64>>,
    executing: Mutex<Option<ExecutionStart>>,
    has_undo: bool,
    /// The cut of each undo.
    cuts: Mutex<Vec<u64>>,
}

fn parse(log: &[u8]) -> impl Iterator<Item = u64> + '_ {
    std::str::from_utf8(log).unwrap().split_ascii_whitespace().map(|it| it.parse().unwrap())
}

impl Host for Numbers {
    fn execution(&self) -> Execution {
        Execution::WithWatermark
    }

    fn timestamp(&self, _: u32, log: &[u8]) -> Option<u64> {
        parse(log).last()
    }

    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        assert_eq!(log.timestamp, parse(log.bytes).last());
        if !log.is_own {
            assert_eq!(*self.executing.lock(), None);
            self.all.lock().extend(parse(log.bytes).filter(|&it| it <= log.cut.unwrap_or(it)));
        }
        Vec::new()
    }

    fn save(&self, _: u32, output: &mut dyn Write) -> io::Result<()> {
        self.all.lock().iter().try_for_each(|it| write!(output, "{it} "))
    }

    fn load(&self, _: u32, input: &mut dyn Read) -> io::Result<()> {
        *self.all.lock() = parse(io::read_to_string(input)?.as_bytes()).collect();
        Ok(())
    }

    fn has_digest(&self) -> bool {
        true
    }

    fn digest(&self, _: u32, _: &Cancellation) -> Result<Digest, HostError> {
        Ok(Digest { value: self.all.lock().iter().sum(), version: 1 })
    }

    fn start_executing(&self, start: ExecutionStart) {
        assert_eq!(self.executing.lock().replace(start), None);
    }

    fn stop_executing(&self) {
        self.executing.lock().take().unwrap();
    }

    fn has_undo(&self) -> bool {
        self.has_undo
    }

    fn undo(&self, cut: u64) -> Result<(), HostError> {
        assert_eq!(*self.executing.lock(), None);
        self.all.lock().retain(|&it| it <= cut);
        self.cuts.lock().push(cut);
        Ok(())
    }
}

type Replica = Running<Numbers>;

impl Replica {
    fn start(builder: Builder) -> Self {
        Self::new(&builder, Numbers::default())
    }

    fn execute(&self, partition: u32, log: &str) -> Result<Pending<Applied>, Error> {
        self.host.all.lock().extend(parse(log.as_bytes()));
        self.shard.submit(partition, log.as_bytes())
    }

    fn wait_for(&self, expected: impl IntoIterator<Item = u64>) {
        let expected = BTreeSet::from_iter(expected);
        eventually(|| {
            let all = self.host.all.lock().clone();
            (all == expected).then_some(()).ok_or_else(|| (all, self.shard.status_json()))
        });
    }

    fn loads(&self) -> u64 {
        self.shard.report().snapshot.unwrap().counters.loads
    }

    fn wait_for_held(&self, condition: impl Fn(&Watermark) -> bool) -> Watermark {
        eventually(|| {
            let watermark = self.shard.report().watermark.unwrap();
            condition(&watermark).then(|| watermark.clone()).ok_or(watermark)
        })
    }
}

/// Waits until one of `replicas` executes.
fn leader(replicas: &[Replica]) -> (&Replica, ExecutionStart) {
    let executing = || replicas.iter().find_map(|it| Some((it, (*it.host.executing.lock())?)));
    eventually(|| executing().ok_or("no host executes"))
}

/// `a` executes.
fn start(builder: impl Fn(&str) -> Builder) -> [Replica; 3] {
    start_with(false, builder)
}

fn start_with(has_undo: bool, builder: impl Fn(&str) -> Builder) -> [Replica; 3] {
    let host = || Numbers { has_undo, ..Numbers::default() };
    let replicas = start_voters(|name| Replica::new(&builder(name), host()));
    assert!(leader(&replicas[..1]).1.is_takeover);
    replicas
}

#[test]
fn replay_receipts_and_reads_wait_for_the_promise_of_an_idle_partition() {
    let layout = Layout::new();
    let replicas @ [a, b, _] = &start(|name| layout.in_memory(name));
    assert!(a.execute(0, "").unwrap().wait_timeout(SOON).is_ok(), "it has no timestamp");
    let receipt = a.execute(0, "1 2").unwrap();
    a.shard.promise(1, 1).unwrap();
    let held = b.wait_for_held(|it| it.timestamp == 1);
    assert_eq!((held.held_logs, held.slowest_partition, held.highest_timestamp), (1, Some(1), 2));
    assert!(b.shard.read_barrier(Duration::from_millis(100)).wait().is_err());
    assert_matches!(receipt.wait_timeout(Duration::ZERO), Err(Error::Unfinished(_)));
    assert!(b.host.all.lock().is_empty());
    assert_matches!(b.shard.promise(1, 2), Err(Error::NotLeader { .. }));

    a.shard.promise(1, 2).unwrap();
    assert_eq!(receipt.wait_timeout(SOON).unwrap().slot, 2);
    b.shard.read_barrier(SOON).wait().unwrap();
    assert_eq!(*b.host.all.lock(), [1, 2].into());
    eventually(|| (a.shard.watermark() == 2).then_some(()).ok_or(a.shard.watermark()));
    assert_eq!(b.shard.watermark(), 0);
    shut_down_all(replicas);
}

#[test]
fn a_takeover_cuts_inside_a_log_and_the_former_leader_reloads() {
    let layout = Layout::new();
    let network = Network::in_front_of(&layout);
    let replicas @ [a, others @ ..] = &start(|name| {
        let builder = layout.in_memory(name).set("listen", &private_address(&layout, name));
        builder.election_timeout(Duration::from_secs(1))
    });
    let receipt = a.execute(0, "1 4").unwrap();
    a.execute(1, "2").unwrap();
    replicas.iter().for_each(|it| _ = it.wait_for_held(|it| it.timestamp == 2));
    network.isolate(Some(0));

    let (next, start) = leader(others);
    assert_eq!((start.after, start.is_takeover), (4, true));
    assert_eq!(*next.host.all.lock(), [1, 2].into());
    next.shard.promise(1, 5).unwrap();
    next.execute(0, "5").unwrap().wait_timeout(SOON).unwrap();
    network.isolate(None);
    assert_eq!(receipt.wait_timeout(SOON), Err(Error::OutcomeUnknown));
    assert_eq!(a.shard.watermark(), 2, "transaction 4 must not look acknowledged");
    replicas.iter().for_each(|it| it.wait_for([1, 2, 5]));
    shut_down_all(replicas);
}

#[test]
fn a_former_leader_undoes_before_it_replays_a_timestamp_that_it_had_used() {
    let layout = Layout::new();
    let network = Network::in_front_of(&layout);
    let replicas @ [a, others @ ..] = &start_with(true, |name| {
        let builder = layout.in_memory(name).set("listen", &private_address(&layout, name));
        builder.election_timeout(Duration::from_secs(1))
    });
    let committed = a.execute(0, "1 4").unwrap();
    a.execute(1, "2").unwrap();
    replicas.iter().for_each(|it| _ = it.wait_for_held(|it| it.timestamp == 2));
    network.isolate(Some(0));
    let lost = a.execute(1, "5 6").unwrap();

    let (next, _) = leader(others);
    next.shard.promise(1, 5).unwrap();
    next.execute(0, "5").unwrap().wait_timeout(SOON).unwrap();
    network.isolate(None);
    assert_eq!(committed.wait_timeout(SOON), Err(Error::OutcomeUnknown));
    assert_eq!(lost.wait_timeout(SOON), Err(Error::Lost));
    a.shard.read_barrier(SOON).wait().unwrap();
    assert_eq!(*a.host.all.lock(), [1, 2, 5].into());
    assert_eq!((a.host.cuts.lock().clone(), a.loads()), (vec![2], 0));
    shut_down_all(replicas);
}

#[test]
fn a_leader_undoes_a_refused_log_only_if_it_has_a_timestamp() {
    let layout = Layout::new();
    let replicas @ [a, ..] =
        &start_with(true, |name| layout.in_memory(name).set("max_log_bytes", "1MiB"));
    let padding = " ".repeat(1 << 20);
    a.execute(0, "1").unwrap();
    a.execute(1, "2").unwrap();
    a.wait_for_held(|it| it.timestamp == 1);
    assert!(a.execute(0, &format!("3{padding}")).is_err());
    eventually(|| (*a.host.cuts.lock() == [1]).then_some(()).ok_or("no undo"));
    assert!(leader(&replicas[..1]).1.is_takeover);
    replicas.iter().for_each(|it| it.wait_for([1]));
    assert_eq!(a.loads(), 0);

    assert!(a.execute(0, &format!(" {padding}")).is_err());
    eventually(|| (a.loads() == 1).then_some(()).ok_or("no reload"));
    assert_eq!(*a.host.cuts.lock(), [1]);
    shut_down_all(replicas);
}

#[test]
fn a_transfer_and_a_shutdown_drop_nothing() {
    let layout = Layout::new();
    let replicas @ [a, b, _] = &start(|name| layout.builder(name));
    let first = a.execute(0, "1").unwrap();
    a.shard.transfer_leadership("b", SOON).unwrap();
    assert_eq!(leader(&replicas[1..2]).1.after, 1);
    first.wait_timeout(SOON).unwrap();
    a.shard.wait_until(SOON, |state| state.database == DatabaseState::Clean).unwrap();
    assert!(a.shard.report().snapshot.unwrap().stored.is_none(), "it has not reloaded");

    let last = b.execute(1, "2").unwrap();
    b.shard.shutdown().unwrap();
    assert!(last.wait_timeout(SOON).is_ok() && b.host.executing.lock().is_none());
    shut_down_all(replicas);
    let restarted = NAMES.map(|name| Replica::start(layout.builder(name)));
    assert_eq!(leader(&restarted).1.after, 2);
    restarted.iter().for_each(|it| it.wait_for([1, 2]));
    shut_down_all(&restarted);
}

#[test]
fn a_host_that_stops_too_slowly_continues_above_its_last_log() {
    let layout = Layout::new();
    let replicas @ [a, ..] = &start(|name| layout.in_memory(name).set("pause_timeout_ms", "200"));
    let blocks_stop = a.host.executing.lock();
    let check = format!("{:?}", a.shard.check(SOON));
    assert!(check.contains("raft.pause_timeout_ms"), "{check}");
    a.execute(0, "7").unwrap();
    a.shard.promise(1, 8).unwrap();
    drop(blocks_stop);
    let restart = || a.host.executing.lock().filter(|start| !start.is_takeover);
    assert_eq!(eventually(|| restart().ok_or("it has not been started again")).after, 8);
    shut_down_all(replicas);
}

#[test]
fn a_repeated_promise_adds_no_entry() {
    let alone = Layout::new().alone().partitions(2);
    let replicas = [Replica::start(alone)];
    let (a, _) = leader(&replicas);
    let commit_after = |log| {
        a.shard.promise(1, 9).unwrap();
        a.execute(0, log).unwrap().wait_timeout(SOON).unwrap();
        a.shard.report().replica.unwrap().commit_index
    };
    assert_eq!(commit_after("1") + 1, commit_after("2"));
}

#[test]
fn the_watermark_never_passes_a_refused_log() {
    let layout = Layout::new();
    let replicas @ [a, ..] = &start(|name| layout.in_memory(name).set("max_log_bytes", "1MiB"));
    a.shard.promise(1, 100).unwrap();
    a.execute(0, "1").unwrap().wait_timeout(SOON).unwrap();
    a.host.all.lock().extend([2, 3]);
    let too_long = "2".to_owned() + &" ".repeat(1 << 20);
    assert_matches!(a.shard.submit(0, too_long.as_bytes()), Err(Error::Invalid(_)));
    let after = a.shard.submit(0, b"3").and_then(|it| it.wait_timeout(SOON));
    assert_matches!(after, Err(Error::Lost | Error::NotLeader { .. }));
    replicas.iter().for_each(|it| it.wait_for([1]));
    assert!(leader(replicas).1.after >= 100);
    shut_down_all(replicas);
}

const LOGS: u64 = 100;

fn little_memory(layout: &Layout, name: &str, spill_bytes: &str) -> Builder {
    let builder = layout.builder(name).set("log_disk_bytes", "1GiB");
    let builder = builder.set("log_memory_bytes", "2MiB").set("fragment_bytes", "32KiB");
    builder.set("spill_bytes", spill_bytes)
}

/// Submits ten times the memory for held logs, in fragments, while partition 1 is idle.
fn execute_long_logs(leader: &Replica) {
    for timestamp in 1..=LOGS {
        leader.execute(0, &format!("{timestamp:50000}")).unwrap();
    }
}

fn stall(layout: &Layout, spill_bytes: &str) -> [Replica; 3] {
    let replicas = start(|name| little_memory(layout, name, spill_bytes));
    execute_long_logs(&replicas[0]);
    replicas
}

#[test]
fn held_logs_spill_and_do_not_stop_later_entries() {
    let layout = Layout::new();
    let replicas = stall(&layout, "1GiB");
    for replica in &replicas {
        let held = replica.wait_for_held(|it| it.held_logs == LOGS);
        assert!(held.held_bytes <= 512 << 10 && held.spilled_bytes > 4 << 20, "{held:?}");
    }
    replicas[0].shard.promise(1, LOGS).unwrap();
    for replica in &replicas {
        replica.wait_for_held(|it| (it.held_bytes, it.spilled_bytes) == (0, 0));
        replica.wait_for(1..=LOGS);
    }
    shut_down_all(&replicas);
}

#[test]
fn without_a_spill_only_the_partition_that_is_ahead_waits() {
    let layout = Layout::new();
    let replicas @ [a, ..] = &start(|name| little_memory(&layout, name, "0"));
    for timestamp in 1..=LOGS {
        a.execute(0, &format!("{timestamp:50000}")).unwrap();
        // Logs that are in flight together could fill the memory twice, which causes a clean stop.
        a.wait_for_held(|it| it.held_logs == timestamp || it.held_bytes > 512 << 10);
    }
    let held = a.wait_for_held(|it| it.held_bytes > 512 << 10 && it.waited_seconds > 1.0);
    assert!(held.held_bytes < 640 << 10, "{held:?}");
    a.shard.promise(1, LOGS).unwrap();
    replicas.iter().for_each(|it| it.wait_for(1..=LOGS));
    shut_down_all(replicas);
}

#[test]
fn a_shutdown_lets_a_waiting_partition_submit_its_last_logs() {
    let layout = Layout::new();
    let replicas @ [a, b, _] = &start(|name| {
        little_memory(&layout, name, "0").set("queue_bytes", "1MiB").set("drain_ms", "60000")
    });
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let _blocks_stop = a.host.executing.lock();
            execute_long_logs(a);
        });
        a.wait_for_held(|it| it.held_bytes > 512 << 10);
        a.shard.shutdown().unwrap();
    });
    b.wait_for(1..=LOGS);
    shut_down_all(replicas);
}
