//! A shard of three replicas whose host keeps a list of logs for each partition.

use std::fmt::Debug;
use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mako_raft::config::Builder;
use mako_raft::{Applied, Error, Execution, Host, Log, Shard};
use parking_lot::Mutex;
use tempfile::TempDir;

use crate::harness::address::own_address;
use crate::harness::SOON;

pub const NAMES: [&str; 3] = ["a", "b", "c"];
pub const PARTITIONS: u32 = 2;

/// Repeats an operation that may fail while the shard elects a leader.
pub fn eventually<T, E: Debug>(mut attempt: impl FnMut() -> Result<T, E>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(result) => return result,
            Err(error) => assert!(began.elapsed() < SOON, "{error:?}"),
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[derive(Default)]
pub struct Lists {
    pub execution: Execution,
    pub lists: [Mutex<Vec<String>>; PARTITIONS as usize],
    pub loads: AtomicUsize,
    pub panics_in_apply: AtomicBool,
    /// Every call on the election thread.
    pub events: Mutex<Vec<&'static str>>,
}

impl Host for Lists {
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        assert!(!self.panics_in_apply.load(Ordering::SeqCst), "the test asked for this panic");
        let mut list = self.lists[log.partition as usize].lock();
        if self.execution == Execution::AfterCommit || !log.is_own {
            list.push(String::from_utf8(log.bytes.to_vec()).unwrap());
        }
        format!("{} logs", list.len()).into_bytes()
    }

    fn save(&self, partition: u32, output: &mut dyn Write) -> io::Result<()> {
        output.write_all(self.lists[partition as usize].lock().join(" ").as_bytes())
    }

    fn load(&self, partition: u32, input: &mut dyn Read) -> io::Result<()> {
        let text = io::read_to_string(input)?;
        *self.lists[partition as usize].lock() = text.split_whitespace().map(Into::into).collect();
        self.loads.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    fn leadership_changed(&self, is_leader: bool) {
        self.events.lock().push(if is_leader { "leader" } else { "follower" });
    }

    fn execution(&self) -> Execution {
        self.execution
    }

    fn pause(&self) {
        self.events.lock().push("pause");
    }

    fn resume(&self) {
        self.events.lock().push("resume");
    }
}

pub struct Replica {
    pub shard: Shard,
    pub host: Arc<Lists>,
}

impl Replica {
    pub fn start(builder: &Builder, execution: Execution) -> Self {
        let host = Arc::new(Lists { execution, ..Lists::default() });
        Self { shard: Shard::start(builder.build().unwrap(), host.clone()).unwrap(), host }
    }

    /// A linearizable read.
    pub fn read(&self, partition: u32) -> Vec<String> {
        eventually(|| self.shard.read_barrier(SOON).wait());
        self.host.lists[partition as usize].lock().clone()
    }

    pub fn write(&self, partition: u32, log: &str) -> Result<Applied, Error> {
        self.shard.submit(partition, log.as_bytes())?.wait_timeout(SOON)
    }

    pub fn wait_until_leading(&self) {
        eventually(|| self.shard.is_leader().then_some(()).ok_or_else(|| self.shard.status()));
    }
}

/// The addresses and directories of one shard.
pub struct Layout {
    pub host: String,
    pub directory: TempDir,
}

impl Layout {
    pub fn new() -> Self {
        Self { host: own_address(), directory: tempfile::tempdir().unwrap() }
    }

    pub fn address(&self, number: usize) -> String {
        format!("{}:{}", self.host, 7001 + number)
    }

    pub fn socket(&self, name: &str) -> PathBuf {
        self.directory.path().join(format!("{name}.sock"))
    }

    pub fn builder(&self, name: &str) -> Builder {
        self.in_memory(name)
            .data_dir(self.directory.path().join(name))
            .set("log_disk_bytes", "1MiB")
    }

    /// The election timeout is so long that a busy machine causes no election.
    pub fn in_memory(&self, name: &str) -> Builder {
        let builder =
            Builder::new(name).partitions(PARTITIONS).election_timeout(Duration::from_secs(5));
        NAMES
            .iter()
            .enumerate()
            .fold(builder, |builder, (at, name)| builder.member(name, &self.address(at)))
    }

    /// Returns once `a` leads and all three vote.
    pub fn start(&self, execution: Execution) -> [Replica; 3] {
        let replicas = NAMES.map(|name| Replica::start(&self.builder(name), execution));
        replicas[0].wait_until_leading();
        replicas.iter().for_each(|replica| wait_for_voters(&replica.shard, &NAMES));
        replicas
    }
}

pub fn wait_for_voters(shard: &Shard, names: &[&str]) {
    eventually(|| {
        let status = shard.status().unwrap();
        (status.voters == names).then_some(()).ok_or(status)
    });
}

/// Shuts the replicas down at the same time, so that none waits to hand over to another.
pub fn shut_down<'a>(shards: impl IntoIterator<Item = &'a Shard>) {
    std::thread::scope(|scope| {
        shards.into_iter().for_each(|shard| drop(scope.spawn(|| shard.shutdown().unwrap())));
    });
}

pub fn shut_down_all(replicas: &[Replica]) {
    shut_down(replicas.iter().map(|replica| &replica.shard));
}
