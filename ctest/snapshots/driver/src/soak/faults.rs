//! Random kills, wipes, freezes and leadership transfers under load.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use crate::shard::{Plan, Shard, Storage, MIB};

/// For one replica. The load writes this much in about two minutes.
const DISK_BYTES: u64 = 128 * MIB;
const FAULTS_PER_COMPARISON: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Transfer,
    Freeze,
    /// In memory every kill is a wipe.
    Wipe,
    /// The second wipe interrupts the recovery from the first.
    WipeTwice,
    Kill,
    KillAll,
}

struct Soak {
    shard: Shard,
    random: SmallRng,
    /// The target of the last transfer, which takes leadership back after a fault.
    preferred: Option<usize>,
}

pub fn run(plan: Plan, minutes: u64, seed: u64) {
    println!("seed {seed}");
    let shard = plan
        .partitions(4)
        .rate(16)
        .knobs("parts=2 ballast=500000 save_ms=400 load_ms=800")
        .set("log_memory_bytes", "2MiB")
        .set("log_disk_bytes", "1MiB")
        .patience(Duration::from_secs(120))
        .start_compacted();
    let mut soak = Soak { shard, random: SmallRng::seed_from_u64(seed), preferred: None };
    let end = Instant::now() + Duration::from_secs(60 * minutes);
    let (mut counts, mut disk, mut memory) = (BTreeMap::new(), 0, 0);
    loop {
        for _ in 0..FAULTS_PER_COMPARISON {
            *counts.entry(soak.strike()).or_insert(0) += 1;
            for replica in soak.shard.up() {
                disk = disk.max(replica.disk_bytes());
                memory = memory.max(replica.peak_memory_bytes());
                assert!(disk <= DISK_BYTES, "{} uses {disk} bytes of disk", replica.name());
            }
        }
        soak.await_recovery();
        let logs = soak.shard.converge();
        soak.shard.say(&format!("the databases are equal after {logs} logs"));
        if Instant::now() >= end {
            break;
        }
        soak.shard.start_load();
    }
    let [logs, disk, memory] = [soak.shard[0].get("log_bytes"), disk, memory].map(|it| it / MIB);
    println!("passed {} faults {counts:?}", counts.values().sum::<u64>());
    println!("{logs} MiB of logs; per replica at most {disk} MiB of disk, {memory} MiB of memory");
}

impl Soak {
    fn strike(&mut self) -> Fault {
        use Fault::*;
        let storage = self.shard.storage();
        let faults: &[Fault] = match storage {
            Storage::Disk => &[Transfer, Transfer, Freeze, Wipe, WipeTwice, Kill, Kill, KillAll],
            Storage::Memory => &[Transfer, Transfer, Freeze, Wipe, Wipe, WipeTwice],
        };
        let fault = faults[self.random.gen_range(0..faults.len())];
        // Faults overlap with the last recovery, unless they could destroy the last source.
        if matches!((fault, storage), (Wipe | WipeTwice, _) | (Freeze, Storage::Memory)) {
            self.await_recovery();
        }
        let roles = self.shard.roles();
        let committed = self.shard[roles[0]].get("logs");
        let hits_leader = fault != Transfer && self.random.gen();
        let victim = roles[if hits_leader { 0 } else { self.random.gen_range(1..3) }];
        let role = if hits_leader { "leader" } else { "follower" };
        self.shard.say(&format!("{fault:?}: {} ({role})", self.shard[victim].name()));
        self.apply(fault, victim);
        self.shard.wait("a leader with all committed logs", || {
            self.shard[self.shard.leader()].get("logs") > committed
        });
        self.idle(2_000);
        fault
    }

    fn apply(&mut self, fault: Fault, victim: usize) {
        match fault {
            Fault::Transfer => {
                self.shard.transfer(victim);
                self.preferred = Some(victim);
            }
            Fault::Freeze => {
                self.shard[victim].set_frozen(true);
                self.idle(8_000);
                self.shard[victim].set_frozen(false);
            }
            Fault::Wipe => {
                self.shard[victim].wipe();
                self.idle(2_000);
                self.shard.start(victim);
            }
            Fault::WipeTwice => {
                self.shard[victim].wipe();
                self.shard.start_with(victim, "hold_load=1");
                self.idle(2_000);
                self.apply(Fault::Wipe, victim);
            }
            Fault::Kill => {
                self.shard[victim].kill();
                self.idle(5_000);
                self.shard.start(victim);
            }
            Fault::KillAll => self.shard.restart_all(),
        }
    }

    /// Lets the next step fall at a random point of the saves and loads.
    fn idle(&mut self, longest_ms: u64) {
        sleep(Duration::from_millis(self.random.gen_range(0..longest_ms)));
    }

    /// Waits until a majority and a snapshot source would survive the loss of any replica.
    fn await_recovery(&self) {
        let shard = &self.shard;
        shard.await_voters();
        shard.wait("two clean followers", || {
            let [leader, followers @ ..] = shard.roles();
            let logs = shard[leader].get("logs");
            let is_current = |i: usize| {
                shard[i].status("/database_state") == "clean" && shard[i].get("logs") >= logs
            };
            // In memory, a pending transfer would make one of the followers speculative.
            (shard.storage() == Storage::Disk || self.preferred.is_none_or(|i| i == leader))
                && followers.into_iter().all(is_current)
        });
    }
}
