//! Faults under load, with Raft logs on disk that are compacted again and again. After each fault
//! all replicas must have the same table, and their disk and memory use must be within bounds.

use std::fs;
use std::os::unix::fs::{symlink, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::sums::Sums;
use crate::harness::injector::Injector;
use crate::harness::sandbox::{Sandbox, SmallDisk};
use crate::harness::{programs, wait};
use crate::shard::MIB;
use crate::terminals::{others, Terminals, ALL};

const LOG_BYTES: u64 = 64;
/// The replica whose disk can fill up.
const ON_SMALL_DISK: usize = 2;
/// A link to the library, because `LD_PRELOAD` takes no path with a space or a colon.
const PRELOAD: &str = "./failing_sync.so";
const NO_SPACE: &str = "No space left";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    KillFollower,
    KillLeader,
    KillAll,
    FailedSync,
    FullDisk,
}

/// Injects every fault at least once, and continues until the time is over.
pub fn run(minutes: u64, megabytes: u64, seed: u64) {
    let mut faults =
        vec![Fault::KillFollower, Fault::KillLeader, Fault::KillAll, Fault::FailedSync];
    let sandbox = Sandbox::enter();
    match &sandbox {
        Ok(_) => faults.push(Fault::FullDisk),
        Err(reason) => println!("Skipped the full disk: {reason}"),
    }
    println!("seed {seed}");
    let duration = Duration::from_secs(60 * minutes);
    let mut injector = Injector::new(seed);
    let mut soak = Soak::create(megabytes, sandbox.ok());
    soak.fill_table();
    loop {
        for fault in injector.each_once(&faults) {
            soak.inject(fault, &mut injector);
            soak.check(&format!("{fault:?}"));
        }
        if soak.began.elapsed() >= duration {
            break;
        }
    }
    // Restarts would hide a leak, so the last incarnations continue without faults.
    let end = Instant::now() + duration / 6;
    while Instant::now() < end {
        soak.write(soak.batch);
        soak.check("no fault");
    }
    for i in ALL {
        let first_segment = soak.shard.data_dir(i).join("group-0/segment-0000000001.log");
        assert!(!first_segment.exists(), "{} has never compacted", soak.shard[i].name());
    }
    soak.shard.shut_down_all();
    println!("passed: the tables are equal after {}", injector.summary());
}

struct Soak {
    /// Before `shard`, so that it is unmounted before the directory is removed.
    small_disk: Option<SmallDisk>,
    shard: Terminals,
    sums: Sums,
    records: u64,
    /// Enough logs to cause a snapshot.
    batch: u64,
    disk_limit_mib: u64,
    memory_limit_mib: u64,
    began: Instant,
}

impl Soak {
    fn create(megabytes: u64, sandbox: Option<Sandbox>) -> Self {
        let (log_disk, batch) =
            if megabytes < 64 { ("8MiB", 500_000) } else { ("64MiB", 5_000_000) };
        let mut shard = super::create(megabytes, "64MiB", 120 + megabytes);
        shard.set("MAKO_RAFT_LOG_DISK_BYTES", log_disk);
        symlink(programs::path("failing_sync"), shard.path(PRELOAD)).unwrap();
        shard.set("LD_PRELOAD", PRELOAD);
        // Two snapshots, the Raft log between three, and more for each save that a fault aborts.
        let disk_limit_mib = (8 * megabytes + 256).min(4 * megabytes + 1024);
        let directory = shard.data_dir(ON_SMALL_DISK);
        Self {
            small_disk: sandbox.map(|it| it.small_disk(&directory, 2 * disk_limit_mib * MIB)),
            shard,
            sums: Sums::default(),
            records: super::records(megabytes),
            batch,
            disk_limit_mib,
            // The table, one copy each for a save and a transfer, the Raft log and the queues.
            memory_limit_mib: 3 * megabytes + 384,
            began: Instant::now(),
        }
    }

    fn fill_table(&mut self) {
        for i in ALL {
            self.start(i);
        }
        self.sums.await_new(&self.shard, ALL.len());
        self.shard.send(self.sums.await_leader(&self.shard), "fill 7");
        self.sums.await_new(&self.shard, ALL.len());
    }

    fn inject(&mut self, fault: Fault, injector: &mut Injector<Fault>) {
        // The fault falls anywhere between two saves, and does not wait for a lagging replica.
        self.write(self.batch / 2 + injector.between(0..=self.batch));
        self.sums.await_new(&self.shard, 1);
        self.write(self.batch);
        let leader = self.sums.await_leader(&self.shard);
        match fault {
            Fault::KillFollower => self.kill(injector.one_of(&others(leader))),
            Fault::KillLeader => {
                self.kill(leader);
                self.write(self.batch);
            }
            Fault::KillAll => {
                for i in ALL {
                    self.shard[i].set_frozen(true);
                }
                for i in ALL {
                    self.kill(i);
                }
            }
            Fault::FailedSync => {
                let victim = injector.one_of(&ALL);
                let trigger = self.sync_trigger(victim);
                self.break_disk(victim, "Input/output error", |_| fs::write(&trigger, "").unwrap());
                fs::remove_file(trigger).unwrap();
            }
            Fault::FullDisk => {
                self.break_disk(ON_SMALL_DISK, NO_SPACE, |soak| soak.small_disk().fill());
                self.small_disk().free();
            }
        }
        for i in ALL {
            if !self.shard[i].is_running() {
                self.start(i);
            }
        }
    }

    /// The victim must stop with this reason, unless it notices a full disk in time. Another replica
    /// must lead, and then the victim is killed.
    fn break_disk(&mut self, victim: usize, reason: &str, apply: impl Fn(&Self)) {
        let offset = self.shard[victim].log().len();
        let is_report = |line: &str| {
            line.split_once("this replica stops ").is_some_and(|(_, rest)| rest.contains(reason))
                || reason == NO_SPACE && line.contains("the disk is short of space")
        };
        let what = format!("{} to stop with {reason:?}", self.shard[victim].name());
        let mut last_write = Instant::now();
        wait::until(&what, self.shard.timeout(), || {
            // Repeatedly, because compaction frees space.
            apply(self);
            if last_write.elapsed() >= Duration::from_secs(1) {
                self.write(self.batch / 20);
                last_write = Instant::now();
            }
            self.shard[victim].log()[offset..].lines().any(is_report)
        });
        wait::until("another replica to lead", self.shard.timeout(), || {
            self.sums.await_leader(&self.shard) != victim
        });
        self.kill(victim);
    }

    fn check(&mut self, event: &str) {
        self.sums.await_new(&self.shard, ALL.len());
        let megabytes = self.sums.changes().saturating_sub(self.records) * LOG_BYTES / 1_000_000;
        print!("{} s, {megabytes} MB of logs, {event}", self.began.elapsed().as_secs());
        let Self { disk_limit_mib, memory_limit_mib, .. } = *self;
        for i in ALL {
            let name = self.shard[i].name();
            let disk = disk_bytes(&self.shard.data_dir(i)).div_ceil(MIB);
            let [memory, peak] = ["VmRSS", "VmHWM"].map(|it| self.shard[i].memory_bytes(it) / MIB);
            print!("; {name}: disk {disk} MiB, memory {memory} MiB (peak {peak})");
            assert!(disk <= disk_limit_mib, "{name} exceeds {disk_limit_mib} MiB on disk");
            assert!(peak <= memory_limit_mib, "{name} exceeded {memory_limit_mib} MiB of memory");
        }
        println!();
    }

    fn start(&mut self, i: usize) {
        let mut command = self.shard.replica_command(i, &programs::path(super::HOST));
        command.args(["-b", "-r"]).arg(self.shard.data_dir(i));
        command.env("MAKO_RAFT_TEST_FAILING_SYNC", self.sync_trigger(i));
        self.shard[i].start(&command);
    }

    fn kill(&mut self, i: usize) {
        self.sums.read(&self.shard);
        self.shard[i].kill();
        self.sums.forget_leader(i);
    }

    fn write(&mut self, logs: u64) {
        self.shard.send(self.sums.await_leader(&self.shard), &format!("write {logs} {LOG_BYTES}"));
    }

    /// The replica's syncs fail while this file exists.
    fn sync_trigger(&self, i: usize) -> PathBuf {
        self.shard.data_dir(i).with_extension("fails")
    }

    fn small_disk(&self) -> &SmallDisk {
        self.small_disk.as_ref().expect("the driver runs in a sandbox")
    }
}

/// Ignores files that are removed while it counts.
fn disk_bytes(path: &Path) -> u64 {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let below: u64 = entries.map(|entry| disk_bytes(&entry.path())).sum();
    below + path.metadata().map_or(0, |it| it.blocks() * 512)
}
