//! A host of any kind that adds up numbers, and a shard of three of them.

use std::io::{self, Read, Write};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::Arc;
use std::time::Duration;

use mako_raft::shard::report::{Checks, Comparison, Health, RequestPhase};
use mako_raft::{Cancellation, Digest, Execution, ExecutionStart, Host, HostError, Log, Shard};
use parking_lot::Mutex;

use crate::fixture::{eventually, Layout, NAMES, PARTITIONS};
use crate::golden::exchange;
use crate::harness::SOON;

#[derive(Default)]
pub struct Sums {
    execution: Execution,
    lacks_snapshots: bool,
    sums: [AtomicU64; PARTITIONS as usize],
    /// The last timestamp, which is also the number that a transaction adds.
    clock: AtomicU64,
    /// Locked during a transaction.
    is_stopped: Mutex<bool>,
    pub version: AtomicU32,
    /// While set, digests end only if they are cancelled.
    pub is_slow: AtomicBool,
    pub digest_fails: AtomicBool,
    pub save_fails: AtomicBool,
    /// The calls for partition 0.
    pub digests: AtomicU32,
    pub cancellations: AtomicU32,
    pub loads: AtomicU32,
    pub stops: AtomicU32,
}

fn number(log: &[u8]) -> u64 {
    u64::from_le_bytes(*log.first_chunk().unwrap())
}

impl Sums {
    pub fn contents(&self) -> [u64; 2] {
        self.sums.each_ref().map(|sum| sum.load(SeqCst))
    }

    pub fn corrupt(&self) {
        self.sums[1].fetch_add(1 << 40, SeqCst);
    }
}

impl Host for Sums {
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        if (self.execution == Execution::AfterCommit || !log.is_own) && log.cut.is_none() {
            self.sums[log.partition as usize].fetch_add(number(log.bytes), SeqCst);
        }
        Vec::new()
    }

    fn save(&self, partition: u32, output: &mut dyn Write) -> io::Result<()> {
        if self.save_fails.load(SeqCst) {
            return Err(io::Error::other("the test forbids saves"));
        }
        output.write_all(&self.contents()[partition as usize].to_le_bytes())
    }

    fn load(&self, partition: u32, input: &mut dyn Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        input.read_exact(&mut bytes)?;
        self.sums[partition as usize].store(number(&bytes), SeqCst);
        self.loads.fetch_add((partition == 0).into(), SeqCst);
        Ok(())
    }

    fn has_snapshots(&self) -> bool {
        !self.lacks_snapshots
    }

    fn has_digest(&self) -> bool {
        true
    }

    fn digest(&self, partition: u32, cancellation: &Cancellation) -> Result<Digest, HostError> {
        self.digests.fetch_add((partition == 0).into(), SeqCst);
        while self.is_slow.load(SeqCst) && !cancellation.is_cancelled() {
            std::thread::sleep(Duration::from_millis(1));
        }
        self.cancellations
            .fetch_add((partition == 0 && cancellation.is_cancelled()).into(), SeqCst);
        if self.digest_fails.load(SeqCst) {
            return Err("the table is locked".into());
        }
        Ok(Digest {
            value: self.contents()[partition as usize],
            version: self.version.load(SeqCst),
        })
    }

    fn execution(&self) -> Execution {
        self.execution
    }

    fn pause(&self) {
        *self.is_stopped.lock() = true;
        self.stops.fetch_add(1, SeqCst);
    }

    fn resume(&self) {
        *self.is_stopped.lock() = false;
    }

    fn timestamp(&self, _: u32, log: &[u8]) -> Option<u64> {
        Some(number(log))
    }

    fn start_executing(&self, start: ExecutionStart) {
        self.clock.fetch_max(start.after, SeqCst);
        self.resume();
    }

    fn stop_executing(&self) {
        self.pause();
    }
}

pub struct Member {
    pub shard: Shard,
    pub host: Arc<Sums>,
}

impl Member {
    /// Runs one transaction with a log of this length, once this replica leads and is not stopped.
    pub fn execute(&self, length: usize) {
        let host = &self.host;
        let _transaction = eventually(|| {
            let is_stopped = host.is_stopped.lock();
            (!*is_stopped && self.shard.is_leader()).then_some(is_stopped).ok_or("stopped")
        });
        let number = host.clock.fetch_add(1, SeqCst) + 1;
        let partition = number as u32 % PARTITIONS;
        if host.execution != Execution::AfterCommit {
            host.sums[partition as usize].fetch_add(number, SeqCst);
        }
        let mut log = number.to_le_bytes().to_vec();
        log.resize(length, 0);
        drop(self.shard.submit(partition, &log).unwrap());
    }

    /// Runs transactions for as long as `action` takes.
    pub fn under_load<T: Send>(&self, action: impl FnOnce() -> T + Send) -> T {
        self.execute(8);
        std::thread::scope(|scope| {
            let action = scope.spawn(action);
            while !action.is_finished() {
                self.execute(8);
                std::thread::sleep(Duration::from_millis(1));
            }
            action.join().unwrap()
        })
    }

    pub fn check(&self) -> Comparison {
        self.shard.check(SOON).unwrap()
    }

    #[track_caller]
    pub fn assert_equal(&self) {
        let comparison = self.check();
        assert!(comparison.is_equal(), "{comparison:#?}");
    }

    pub fn checks(&self) -> Checks {
        self.shard.report().checks.unwrap()
    }

    pub fn wait_until_healthy(&self) {
        eventually(|| {
            let report = self.shard.report();
            (report.health == Health::Healthy).then_some(()).ok_or(report.problems)
        });
    }
}

pub struct Plan {
    pub layout: Layout,
    pub execution: Execution,
    pub is_durable: bool,
    pub lacks_snapshots: bool,
    pub settings: &'static [(&'static str, &'static str)],
}

impl Plan {
    pub fn new(execution: Execution) -> Self {
        let layout = Layout::new();
        Self { layout, execution, is_durable: true, lacks_snapshots: false, settings: &[] }
    }

    fn socket(&self, name: &str) -> std::path::PathBuf {
        self.layout.directory.path().join(format!("{name}.sock"))
    }

    pub fn member(&self, name: &str) -> Member {
        let Self { ref layout, execution, lacks_snapshots, .. } = *self;
        let mut builder =
            if self.is_durable { layout.builder(name) } else { layout.in_memory(name) };
        builder = builder.set("control_socket", self.socket(name).to_str().unwrap());
        for &(key, value) in self.settings {
            builder = builder.set(key, value);
        }
        let is_stopped = Mutex::new(execution == Execution::WithWatermark);
        let host = Arc::new(Sums { execution, lacks_snapshots, is_stopped, ..Sums::default() });
        Member { shard: Shard::start(builder.build().unwrap(), host.clone()).unwrap(), host }
    }

    /// Returns once `a` leads a healthy shard, and has run a few transactions.
    pub fn start(&self) -> [Member; 3] {
        let members = NAMES.map(|name| self.member(name));
        (0..4).for_each(|_| members[0].execute(8));
        members[0].wait_until_healthy();
        members
    }

    pub fn get(&self, name: &str, path: &str) -> String {
        String::from_utf8(exchange(&self.socket(name), &format!("GET {path}"), "").1).unwrap()
    }

    /// Does what `mako-raft snapshot --adopt` does.
    pub fn adopt(&self, member: &Member) -> Result<(), String> {
        let socket = self.socket(&member.shard.report().process);
        let (head, body) = exchange(&socket, "POST /snapshot/adopt", "");
        if !head.contains(" 200 ") {
            return Err(String::from_utf8(body).unwrap());
        }
        eventually(|| {
            let request = member.shard.report().snapshot.unwrap().request;
            match request.state.known() {
                Some(RequestPhase::Done) => Ok(Ok(())),
                Some(RequestPhase::Failed) => Ok(Err(request.reason.unwrap())),
                _ => Err(request),
            }
        })
    }
}
