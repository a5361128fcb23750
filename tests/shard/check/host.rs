//! A host of any kind that adds up numbers, and a shard of three of them.

use std::io::{self, Read, Write};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::Arc;
use std::time::Duration;

use harness::shard::{wait_for_voters, Layout, NAMES, PARTITIONS};
use harness::wait::{eventually, wait_for};
use harness::SOON;
use mako_raft::shard::report::{Checks, Comparison, Health, RequestPhase};
use mako_raft::{Cancellation, Digest, Execution, ExecutionStart, Host, HostError, Log, SaveMode};
use parking_lot::Mutex;

use crate::shard::fixture::Running;
use crate::shard::golden::exchange;
use crate::shard::network::{private_address, Network};

#[derive(Clone, Copy, Default)]
struct Row {
    sum: u64,
    /// The last slot, which makes the replay idempotent.
    slot: u64,
}

#[derive(Default)]
pub struct Sums {
    execution: Execution,
    lacks_snapshots: bool,
    save_mode: SaveMode,
    has_files: bool,
    rows: [Mutex<Row>; PARTITIONS as usize],
    /// The last timestamp, which is also the number that a transaction adds.
    clock: AtomicU64,
    /// Locked during a transaction.
    is_stopped: Mutex<bool>,
    pub version: AtomicU32,
    /// While set, digests end only if they are cancelled.
    pub is_slow: AtomicBool,
    pub digest_fails: AtomicBool,
    pub save_fails: AtomicBool,
    /// While set, saves end only if they are cancelled.
    pub saves_slowly: AtomicBool,
    /// The calls for partition 0.
    pub saves: AtomicU32,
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
        self.rows.each_ref().map(|row| row.lock().sum)
    }

    pub fn corrupt(&self) {
        self.rows[1].lock().sum += 1 << 40;
    }
}

impl Host for Sums {
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        let mut row = self.rows[log.partition as usize].lock();
        if self.save_mode == SaveMode::LiveScan && log.slot <= row.slot {
            return Vec::new();
        }
        if (self.execution == Execution::AfterCommit || !log.is_own) && log.cut.is_none() {
            row.sum += number(log.bytes);
        }
        row.slot = log.slot;
        if self.has_files {
            log.mark_persisted();
        }
        Vec::new()
    }

    fn persisted(&self, partition: u32) -> u64 {
        if self.has_files {
            self.rows[partition as usize].lock().slot
        } else {
            0
        }
    }

    fn save_mode(&self) -> SaveMode {
        self.save_mode
    }

    fn save(&self, partition: u32, output: &mut dyn Write) -> io::Result<()> {
        if self.save_fails.load(SeqCst) {
            return Err(io::Error::other("the test forbids saves"));
        }
        self.saves.fetch_add((partition == 0).into(), SeqCst);
        while self.saves_slowly.load(SeqCst) {
            output.flush()?;
            std::thread::sleep(Duration::from_millis(1));
        }
        let Row { sum, slot } = *self.rows[partition as usize].lock();
        output.write_all([sum, slot].map(u64::to_le_bytes).as_flattened())
    }

    fn load(&self, partition: u32, input: &mut dyn Read) -> io::Result<()> {
        let mut bytes = [0; 16];
        input.read_exact(&mut bytes)?;
        *self.rows[partition as usize].lock() =
            Row { sum: number(&bytes), slot: number(&bytes[8..]) };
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

pub type Member = Running<Sums>;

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
            host.rows[partition as usize].lock().sum += number;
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

    /// Returns the commit index once all its logs are delivered.
    pub fn wait_for_commit(&self) -> u64 {
        let is_done = || self.shard.report().partitions.iter().all(|it| it.outstanding == 0);
        eventually(|| is_done().then_some(()).ok_or("logs are outstanding"));
        self.shard.status().unwrap().commit_index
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
    pub save_mode: SaveMode,
    /// The rows stand in for the host's own files.
    pub has_files: bool,
    pub is_proxied: bool,
    pub settings: &'static [(&'static str, &'static str)],
}

impl Plan {
    pub fn new(execution: Execution) -> Self {
        let layout = Layout::new();
        Self {
            layout,
            execution,
            is_durable: true,
            lacks_snapshots: false,
            save_mode: SaveMode::Blocking,
            has_files: false,
            is_proxied: false,
            settings: &[],
        }
    }

    pub fn behind_proxies(self) -> (Self, Arc<Network>) {
        let network = Network::in_front_of(&self.layout);
        (Self { is_proxied: true, ..self }, network)
    }

    pub fn member(&self, name: &str) -> Member {
        self.launch(name, Default::default())
    }

    /// Restarts a member with the database that it has.
    pub fn resume(&self, old: &Member) -> Member {
        let name = old.shard.report().process;
        old.shard.shutdown().unwrap();
        self.launch(&name, old.host.rows.each_ref().map(|row| Mutex::new(*row.lock())))
    }

    pub fn is_compacted(&self, name: &str) -> bool {
        !self.layout.path(name).join("group-0/segment-0000000001.log").exists()
    }

    fn launch(&self, name: &str, rows: [Mutex<Row>; 2]) -> Member {
        let Self { ref layout, execution, lacks_snapshots, save_mode, has_files, .. } = *self;
        let mut builder =
            if self.is_durable { layout.builder(name) } else { layout.in_memory(name) };
        builder = builder.set("control_socket", self.layout.socket(name).to_str().unwrap());
        if self.is_proxied && NAMES.contains(&name) {
            builder = builder.set("listen", &private_address(layout, name));
        }
        for &(key, value) in self.settings {
            builder = builder.set(key, value);
        }
        let is_stopped = Mutex::new(execution == Execution::WithWatermark);
        let host = Sums {
            execution,
            lacks_snapshots,
            save_mode,
            has_files,
            rows,
            is_stopped,
            ..Sums::default()
        };
        Member::new(&builder, host)
    }

    /// Returns once `a` leads three voters, and has run a few transactions.
    pub fn start(&self) -> [Member; 3] {
        let members = NAMES.map(|name| self.member(name));
        (0..4).for_each(|_| members[0].execute(8));
        for member in &members {
            wait_for_voters(&member.shard, &NAMES);
            // A check leaves out a voter that has not joined yet, and it refuses snapshots.
            wait_for("the first entry", || member.shard.status().unwrap().applied_index > 0);
        }
        members
    }

    pub fn get(&self, name: &str, path: &str) -> String {
        String::from_utf8(exchange(&self.layout.socket(name), &format!("GET {path}"), "").1)
            .unwrap()
    }

    /// Does what `mako-raft snapshot --adopt` does.
    pub fn adopt(&self, member: &Member) -> Result<(), String> {
        let socket = self.layout.socket(&member.shard.report().process);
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
