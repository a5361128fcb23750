//! Running replicas with their hosts. The default host keeps a list of logs for each partition.

use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::Arc;

use harness::shard::{shut_down, start_shard, wait_for_voters, Layout, NAMES, PARTITIONS};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::config::Builder;
use mako_raft::{Applied, Declarations, Error, Execution, Host, Log, Shard};
use parking_lot::Mutex;

#[derive(Default)]
pub struct Lists {
    pub execution: Execution,
    pub declarations: Declarations,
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

    fn declarations(&self) -> Declarations {
        self.declarations
    }

    fn pause(&self) {
        self.events.lock().push("pause");
    }

    fn resume(&self) {
        self.events.lock().push("resume");
    }
}

/// A replica and its host. This is not in the harness, so that a topic can add methods for its own
/// type of host.
pub struct Running<H> {
    pub shard: Shard,
    pub host: Arc<H>,
}

impl<H: Host> Running<H> {
    #[track_caller]
    pub fn new(builder: &Builder, host: H) -> Self {
        let host = Arc::new(host);
        Self { shard: start_shard(builder, host.clone()), host }
    }

    /// Returns once it has heard from the leader, and has applied all that is committed.
    pub fn catch_up(&self) {
        eventually(|| self.shard.read_barrier(SOON).wait());
    }
}

/// Starts each of [`NAMES`], and returns once each knows that all three vote.
pub fn start_voters<H>(start: impl Fn(&str) -> Running<H>) -> [Running<H>; 3] {
    let replicas = NAMES.map(start);
    for replica in &replicas {
        wait_for_voters(&replica.shard, &NAMES);
    }
    replicas
}

pub fn shut_down_all<'a, H: 'a>(replicas: impl IntoIterator<Item = &'a Running<H>>) {
    shut_down(replicas.into_iter().map(|replica| &replica.shard));
}

pub type Replica = Running<Lists>;

impl Replica {
    pub fn start(builder: &Builder, execution: Execution) -> Self {
        Self::new(builder, Lists { execution, ..Lists::default() })
    }

    /// Starts a shard on disk. Returns once `a` leads and all three vote.
    pub fn start_all(layout: &Layout, execution: Execution) -> [Self; 3] {
        let is_new = !layout.path("a").exists();
        let start = |name| Self::start(&layout.builder(name).set("bootstrap", "manual"), execution);
        let replicas = NAMES.map(start);
        if is_new {
            replicas[0].shard.init(SOON).unwrap();
        }
        replicas.iter().for_each(|replica| wait_for_voters(&replica.shard, &NAMES));
        replicas[0].wait_until_leading();
        replicas
    }

    /// A linearizable read.
    pub fn read(&self, partition: u32) -> Vec<String> {
        self.catch_up();
        self.host.lists[partition as usize].lock().clone()
    }

    pub fn write(&self, partition: u32, log: &str) -> Result<Applied, Error> {
        self.shard.submit(partition, log.as_bytes())?.wait_timeout(SOON)
    }

    pub fn wait_until_leading(&self) {
        eventually(|| self.shard.is_leader().then_some(()).ok_or_else(|| self.shard.status()));
    }
}
