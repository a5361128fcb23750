//! A shard of default hosts. Its disks are simulated, because a slow one would cause elections.

use std::assert_matches;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use harness::cluster::Shard;
use harness::SOON;
use mako_raft::ids::ProcessId;
use mako_raft::replica::output::Status;
use mako_raft::runtime::{Bound, Runtime, RuntimeConfig, Storage};
use mako_raft::storage::disk::simulated::SimulatedFiles;
use mako_raft::storage::disk::FileSystem;
use mako_raft::types::snapshot::{OnStepDown, RequestState, StoredSnapshot};

use super::host::{Host, Replay, BATCH, PARTITIONS};

const SEGMENT_BYTES: u64 = 16 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Clone, Copy)]
pub struct Options {
    pub processes: u16,
    pub is_durable: bool,
    pub can_pause: bool,
    /// The argument of the election callback at a step-down.
    pub lost_code: Option<i32>,
    pub on_step_down: OnStepDown,
    pub ballast: usize,
    pub adjust: fn(&mut RuntimeConfig),
}

pub const IN_MEMORY: Options = Options {
    processes: 3,
    is_durable: false,
    can_pause: false,
    lost_code: Some(0),
    on_step_down: OnStepDown::Reload,
    ballast: 1_000,
    adjust: |_| (),
};
pub const ON_DISK: Options = Options { is_durable: true, ..IN_MEMORY };

pub struct Cluster {
    options: Options,
    shard: Shard,
    disks: Vec<SimulatedFiles>,
    replay: Arc<Replay>,
    running: BTreeMap<u16, (Runtime, Arc<Host>)>,
}

pub fn open_storage(config: &RuntimeConfig, disk: &SimulatedFiles) -> Storage {
    let files = Arc::new(disk.clone()) as Arc<dyn FileSystem>;
    Storage::open_on(config, SEGMENT_BYTES, &files).unwrap()
}

/// The files whose names begin with `prefix`.
pub fn files(disk: &SimulatedFiles, prefix: &str) -> Vec<PathBuf> {
    let mut paths = disk.paths();
    paths.retain(|path| path.file_name().unwrap().to_string_lossy().starts_with(prefix));
    // The gap file shares its prefix with the parts of a snapshot.
    paths.retain(|path| !path.ends_with("state-entries"));
    paths
}

pub fn is_compacted(disk: &SimulatedFiles) -> bool {
    files(disk, "segment-0000000001").is_empty()
}

/// Returns whether `holds` became true in time.
pub fn eventually(mut holds: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + SOON;
    while !holds() {
        if Instant::now() > deadline {
            return false;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    true
}

impl Cluster {
    /// Starts every process, and waits until process 0 leads and all of them vote.
    pub fn new(options: Options) -> Self {
        let disk = options.is_durable.then(|| "/data".into());
        let shard = Shard { disk, ..Shard::new(options.processes, PARTITIONS as u32) };
        let disks = (0..options.processes).map(|_| SimulatedFiles::new()).collect();
        let mut cluster =
            Self { options, shard, disks, replay: Arc::default(), running: BTreeMap::new() };
        (0..options.processes).for_each(|process| cluster.start(process));
        cluster.wait_for_leader(0);
        cluster.assert_converges();
        cluster
    }

    /// The same, after which the last process is killed and the log is compacted without it.
    pub fn compacted_without_last(options: Options) -> Self {
        let mut cluster = Self::new(options);
        if !options.is_durable {
            cluster.compact();
            cluster.work_until(|| cluster.is_past_snapshots());
        }
        cluster.kill(options.processes - 1);
        cluster.compact();
        cluster
    }

    /// A shard in memory saves once before it compacts. That snapshot can no longer rebuild anybody.
    fn is_past_snapshots(&self) -> bool {
        let all: Vec<_> = self.running.keys().map(|&process| self.status(process)).collect();
        let is_useless = |stored: StoredSnapshot| {
            all.iter().all(|it| {
                stored.index.0 + 1 < it.first_in_memory.0 && it.snapshot.spilled_bytes == 0
            })
        };
        all.iter()
            .all(|it| it.snapshot.progress.is_empty() && it.snapshot.stored.is_none_or(is_useless))
    }

    pub fn start(&mut self, process: u16) {
        self.start_prepared(process, |_| ());
    }

    pub fn start_prepared<T>(&mut self, process: u16, prepare: impl FnOnce(&Host) -> T) -> T {
        let mut config = self.shard.config(process);
        config.limits.log_memory_bytes = 256 << 10;
        config.limits.log_disk_bytes = 64 << 10;
        config.timing.election_ms = 1_000;
        config.snapshots.on_step_down = self.options.on_step_down;
        config.snapshots.spill_bytes = 1 << 30;
        (self.options.adjust)(&mut config);
        let host = Host::new(self.replay.clone(), self.options.ballast);
        let mut callbacks = host.callbacks();
        callbacks.election_codes.lost = self.options.lost_code;
        if self.options.can_pause {
            callbacks.step_down.register_pause(Some(host.clone()));
        }
        let prepared = prepare(&host);
        let storage = open_storage(&config, self.disk(process));
        let (runtime, threads) = Bound::new(config, storage, &callbacks).unwrap().split();
        host.connect(runtime.partitions());
        runtime.start(threads).unwrap();
        self.running.insert(process, (runtime, host));
        prepared
    }

    pub fn kill(&mut self, process: u16) {
        let (runtime, host) = self.running.remove(&process).unwrap();
        runtime.shutdown().expect("nothing is left running");
        assert_eq!((runtime.failure(), host.wrong_saves()), (None, 0), "process {process}");
    }

    pub fn kill_all(&mut self) {
        while let Some(&process) = self.running.keys().next_back() {
            self.kill(process);
        }
    }

    pub fn wipe(&mut self, process: u16) {
        self.disks[usize::from(process)] = SimulatedFiles::new();
    }

    pub fn disk(&self, process: u16) -> &SimulatedFiles {
        &self.disks[usize::from(process)]
    }

    pub fn runtime(&self, process: u16) -> &Runtime {
        &self.running[&process].0
    }

    pub fn host(&self, process: u16) -> &Arc<Host> {
        &self.running[&process].1
    }

    pub fn status(&self, process: u16) -> Status {
        let runtime = self.runtime(process);
        let groups = runtime.status();
        groups.unwrap_or_else(|error| panic!("{error}: {:?}", runtime.failure())).remove(0).1
    }

    #[track_caller]
    pub fn wait_until(&self, holds: impl FnMut() -> bool) {
        if !eventually(holds) {
            for (&process, (_, host)) in &self.running {
                eprintln!("{process}: {:?} {:?}", host.calls(), self.status(process));
            }
            panic!("the condition does not hold after {SOON:?}");
        }
    }

    #[track_caller]
    pub fn wait_for_leader(&self, process: u16) {
        self.wait_until(|| self.host(process).execute(0));
    }

    pub fn prefer(&self, process: u16) {
        self.runtime(process).set_preferred(Some(ProcessId(process))).unwrap();
    }

    /// Executes transactions on the leader, which usually leaves some in its batches.
    #[track_caller]
    pub fn work_until(&self, mut holds: impl FnMut() -> bool) {
        self.wait_until(|| {
            for (runtime, host) in self.running.values() {
                if runtime.partitions().iter().all(|port| port.outstanding() < 4) {
                    host.execute(BATCH + 1);
                }
            }
            holds()
        });
    }

    /// Works until partition 0 has committed this many more logs.
    #[track_caller]
    pub fn commit(&self, logs: u64) {
        let last_slot = || {
            let slots =
                self.running.values().map(|(runtime, _)| runtime.partitions()[0].delivered().0);
            slots.max().unwrap()
        };
        let target = last_slot() + logs;
        self.work_until(|| last_slot() >= target);
    }

    /// Works until no running process has the start of the log.
    #[track_caller]
    pub fn compact(&self) {
        self.work_until(|| {
            self.running.keys().all(|&process| {
                self.status(process).first_in_memory.0 > 20 && is_compacted(self.disk(process))
            })
        });
    }

    /// Runs the operator's snapshot command to its end.
    #[track_caller]
    pub fn snapshot(&self, process: u16) {
        // The request is refused while the process knows no leader.
        self.wait_until(|| self.runtime(process).request_snapshot(false).unwrap().is_ok());
        let request = || self.status(process).snapshot.request;
        self.wait_until(|| request() != RequestState::Running);
        assert_matches!(request(), RequestState::Done(..), "{:?}", request());
    }

    /// Waits until every process votes and its database equals a replay of the committed log.
    #[track_caller]
    pub fn assert_converges(&self) {
        self.running.values().for_each(|(_, host)| host.submit_batches());
        self.wait_until(|| {
            self.running.iter().all(|(&process, (_, host))| {
                let status = self.status(process);
                ["follower", "leader"].contains(&status.role)
                    && !status.changing_members
                    && !status.is_witness
                    && host.tables() == self.replay.latest()
            })
        });
    }

    /// Checks that the shard still works and that its databases are right, and stops it.
    #[track_caller]
    pub fn finish(mut self) {
        self.commit(5);
        self.assert_converges();
        self.kill_all();
    }
}
