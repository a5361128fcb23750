//! A cluster of two shards with one replica each, whose transactions the test executes.

#[cfg(feature = "tls")]
mod certificates;
mod published;
mod slow_hosts;

use std::assert_matches;
use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use harness::shard::{shut_down, start_shard, Layout};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::config::Builder;
use mako_raft::{
    Channel, ChannelError, Cluster, Error, Execution, ExecutionStart, Host, HostError, Log, Shard,
};
use parking_lot::Mutex;

use super::fixture::Lists;
use super::golden::exchange;

/// A transaction is its timestamp.
#[derive(Default)]
struct Numbers {
    cluster: OnceLock<Cluster>,
    all: Mutex<BTreeSet<u64>>,
    executing: Mutex<Option<ExecutionStart>>,
}

impl Host for Numbers {
    fn execution(&self) -> Execution {
        Execution::WithWatermark
    }

    fn join_cluster(&self, cluster: Cluster) -> Result<(), HostError> {
        cluster.set_accepts_channels(true);
        self.cluster.set(cluster).map_err(|_| "it has joined twice".into())
    }

    fn timestamp(&self, _: u32, log: &[u8]) -> Option<u64> {
        log.try_into().ok().map(u64::from_le_bytes)
    }

    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        assert!(log.is_own);
        Vec::new()
    }

    fn has_snapshots(&self) -> bool {
        false
    }

    fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
        unreachable!()
    }

    fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
        unreachable!()
    }

    fn start_executing(&self, start: ExecutionStart) {
        if start.epoch == 0 {
            self.cluster.get().unwrap().finish_load();
        }
        *self.executing.lock() = Some(start);
    }

    fn stop_executing(&self) {
        *self.executing.lock() = None;
    }

    fn has_undo(&self) -> bool {
        true
    }

    fn undo(&self, cut: u64) -> Result<(), HostError> {
        self.all.lock().retain(|&it| it <= cut);
        Ok(())
    }
}

fn builder(layout: &Layout, number: usize) -> Builder {
    let write = |name: &str, text: &str| {
        let path = layout.path(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    for (name, port) in [("0.yml", 7001), ("1.yml", 7002)] {
        let host = &layout.host;
        let site = format!("site: {{server: [[\"s:{port}\"]]}}\nprocess: {{s: a}}");
        write(name, &format!("mode: {{cc: none, ab: raft}}\n{site}\nhost: {{a: {host}}}"));
    }
    let file = write("cluster.yml", "cluster: {name: numbers, shards: [0.yml, 1.yml]}");
    Builder::new("a").member("a", &layout.address(number)).set("cluster", file.to_str().unwrap())
}

/// Returns the timestamp above which the host executes that epoch.
fn await_epoch(host: &Numbers, epoch: u64) -> u64 {
    eventually(|| host.executing.lock().filter(|it| it.epoch == epoch).ok_or(epoch)).after
}

#[test]
fn a_transaction_is_acknowledged_once_every_shard_has_passed_it_and_undone_otherwise() {
    let (layout, hosts) = (Layout::new(), [(); 2].map(|()| Arc::<Numbers>::default()));
    let start = |it| start_shard(&builder(&layout, it), hosts[it].clone());
    let shards = [0, 1].map(start);
    let execute = |timestamp: u64| {
        hosts[0].all.lock().insert(timestamp);
        let receipt = shards[0].submit(0, &timestamp.to_le_bytes()).unwrap();
        shards[0].promise(0, timestamp).unwrap();
        receipt
    };
    assert_eq!(hosts.each_ref().map(|it| await_epoch(it, 1)), [0, 0]);
    let cluster = shards[1].cluster().unwrap();
    assert_eq!((cluster.shard(), cluster.shards(), cluster.epoch().leaders[0].port), (1, 2, 7001));

    let (kept, dropped) = (execute(10), execute(20));
    eventually(|| (cluster.clock() == 20).then_some(()).ok_or(cluster.clock()));
    assert_eq!(shards[0].watermark(), 0);
    shards[1].promise(0, 15).unwrap();
    kept.wait_timeout(SOON).unwrap();
    eventually(|| (shards[0].watermark() == 15).then_some(()).ok_or(shards[0].watermark()));

    cluster.call_failed(1);
    assert!(!cluster.is_running(1));
    assert_eq!(hosts.each_ref().map(|it| await_epoch(it, 2)), [20, 20]);
    assert!(dropped.wait_timeout(SOON).is_err());
    assert_eq!(*hosts[0].all.lock(), [10].into());
    assert_eq!(shards[0].report().cluster.unwrap().epoch, 2);
    shut_down(&shards);
}

/// Two shards in epoch 1.
fn running_pair(layout: &Layout) -> ([Shard; 2], [Cluster; 2], [Arc<Numbers>; 2]) {
    let hosts = [(); 2].map(|()| Arc::<Numbers>::default());
    let start = |it| {
        let builder = builder(layout, it)
            .set("control_socket", layout.socket(&it.to_string()).to_str().unwrap())
            .set("pause_timeout_ms", "600000");
        start_shard(&builder, hosts[it].clone())
    };
    let shards = [0, 1].map(start);
    hosts.iter().for_each(|it| _ = await_epoch(it, 1));
    let clusters = shards.each_ref().map(|it| it.cluster().unwrap().clone());
    (shards, clusters, hosts)
}

#[test]
fn a_channel_carries_whole_messages_of_any_allowed_length() {
    let layout = Layout::new();
    let (shards, [near, far], _) = running_pair(&layout);
    for shard in [0, 2] {
        assert_matches!(near.open_channel(shard, 1, 0), Err(ChannelError::Invalid(_)));
    }
    let caller = near.open_channel(1, 1, 7).unwrap();
    let echo = std::thread::spawn(move || {
        let helper = far.accept_channel().unwrap();
        assert_eq!((helper.shard(), helper.epoch(), helper.tag()), (0, 1, 7));
        while let Ok(call) = helper.next_call() {
            helper.send(&call, SOON).unwrap();
        }
        assert!(far.accept_channel().is_none());
    });
    let bytes: Vec<u8> = (0..=Channel::MESSAGE_BYTES_MAX).map(|it| (it % 251) as u8).collect();
    assert_matches!(caller.send(&bytes, SOON), Err(ChannelError::Invalid(_)));
    for length in [100_000, 0, 1, (16 << 10) - 8, Channel::MESSAGE_BYTES_MAX, 5] {
        caller.send(&bytes[..length], SOON).unwrap();
        assert!(caller.receive(Duration::MAX).unwrap() == bytes[..length], "{length}");
        assert_eq!(caller.receive(Duration::ZERO), Err(ChannelError::TimedOut));
    }
    shut_down(&shards);
    echo.join().unwrap();
}

#[test]
fn a_channel_wakes_its_thread_when_the_epoch_ends_and_closes_once_all_shards_have_left() {
    let layout = Layout::new();
    let (shards, [near, far], hosts) = running_pair(&layout);
    let (caller, helper) = (near.open_channel(1, 1, 0).unwrap(), far.accept_channel().unwrap());
    // A planned end, unlike a takeover, waits for the stop callback, which waits for this lock.
    let stop = hosts[0].executing.lock();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| helper.receive(SOON));
        exchange(&layout.socket("1"), "POST /cluster/backup", "");
        assert_eq!(waiting.join().unwrap(), Err(ChannelError::EpochEnded));
    });
    caller.send(b"late", SOON).unwrap();
    assert_eq!(helper.next_call().unwrap(), b"late");
    drop(stop);
    assert_eq!(helper.next_call(), Err(ChannelError::Closed));
    await_epoch(&hosts[0], 2);
    assert_eq!(near.open_channel(1, 1, 0).unwrap_err(), ChannelError::EpochEnded);

    far.set_accepts_channels(false);
    let refusal = near.open_channel(1, 2, 0).unwrap().receive(SOON).unwrap_err();
    assert!(refusal.to_string().contains("the host accepts no channels"), "{refusal}");
    shut_down(&shards);
}

#[test]
fn a_failed_call_ends_the_wait_on_a_channel() {
    let layout = Layout::new();
    let (shards, [near, far], _) = running_pair(&layout);
    let (_caller, helper) = (near.open_channel(1, 1, 0).unwrap(), far.accept_channel().unwrap());
    let waiting = std::thread::spawn(move || helper.receive(SOON));
    far.call_failed(1);
    // All shards may have left the epoch by the time that the thread runs.
    let result = waiting.join().unwrap();
    assert_matches!(result, Err(ChannelError::EpochEnded | ChannelError::Closed));
    shut_down(&shards);
}

#[test]
fn a_host_that_cannot_undo_is_refused() {
    let layout = Layout::new();
    let started =
        Shard::start(builder(&layout, 0).in_memory().build().unwrap(), Arc::new(Lists::default()));
    let error: Error = started.err().unwrap();
    assert!(error.to_string().contains("needs a host with a watermark and an undo"), "{error}");
}
