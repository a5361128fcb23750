//! A cluster of two shards with one replica each, whose transactions the test executes.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::sync::{Arc, OnceLock};

use mako_raft::config::Builder;
use mako_raft::{Cluster, Error, Execution, ExecutionStart, Host, HostError, Log, Shard};
use parking_lot::Mutex;

use crate::fixture::{eventually, shut_down, Layout, Lists};
use crate::harness::SOON;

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
        let path = layout.directory.path().join(name);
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
    let start =
        |it| Shard::start(builder(&layout, it).build().unwrap(), hosts[it].clone()).unwrap();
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

#[test]
fn a_host_that_cannot_undo_is_refused() {
    let layout = Layout::new();
    let started = Shard::start(builder(&layout, 0).build().unwrap(), Arc::new(Lists::default()));
    let error: Error = started.err().unwrap();
    assert!(error.to_string().contains("needs a host with a watermark and an undo"), "{error}");
}
