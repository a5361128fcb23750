//! Random kills, wipes, freezes, failed saves, restarts of the whole shard and leadership transfers,
//! under a load that keeps the followers busy.
//!
//! A fault that destroys data waits only until `mako-raft status` exits with 0, as an operator would.

use std::time::{Duration, Instant};

use mako_raft::shard::report::{DatabaseState, Health};

use crate::harness::injector::Injector;
use crate::shard::{Plan, Shard, Storage, MIB};

/// For one replica. The load writes this much in about four minutes, and a busy follower needs up
/// to half of that to catch up after a rebuild.
const DISK_BYTES: u64 = 256 * MIB;
const FAULTS_PER_COMPARISON: usize = 8;
/// The time to save each of the two parts of a snapshot. It changes after every comparison.
const SAVE_MS: [u64; 4] = [2_500, 400, 10_000, 400];
/// With 16 logs per second and partition, a follower is 70 % busy.
const APPLY_MS: u64 = 44;
/// Such a follower gains 27 entries a second, so it replays this many well within the timeout.
const SHORT_BACKLOG: u64 = 4_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Transfer,
    Freeze,
    /// The next saves of one replica fail, whatever other faults come in between.
    FailSaves,
    /// The same on every replica.
    FailAllSaves,
    /// In memory every kill is a wipe.
    Wipe,
    /// The second wipe interrupts the recovery from the first.
    WipeTwice,
    Kill,
    KillAll,
    /// Like `KillAll`, and as many disks are lost as the status has just reported to be survivable.
    KillAllAndLoseDisks,
}

struct Soak {
    shard: Shard,
    injector: Injector<Fault>,
}

fn start(plan: Plan) -> Shard {
    plan.partitions(4)
        .rate(16)
        .knobs(&format!("parts=2 ballast=500000 save_ms=400 load_ms=800 apply_ms={APPLY_MS}"))
        .set("log_memory_bytes", "2MiB")
        .set("log_disk_bytes", "1MiB")
        .patience(Duration::from_mins(4))
        .start_compacted()
}

/// The same load without faults, with slow saves. The shard must never be degraded, and must keep its
/// leader with the default election timeout.
pub fn run_without_faults(plan: Plan, minutes: u64) {
    let mut shard = start(plan.unset(&["election_ms"]));
    shard.set_knobs(&format!("save_ms={}", SAVE_MS[0]));
    shard.await_status();
    let (leader, end) = (shard.leader(), Instant::now() + Duration::from_secs(60 * minutes));
    let term = || shard[leader].part(|it| it.replica).term;
    let first_term = term();
    while Instant::now() < end {
        shard.tool(0, "status -f shard.yml", 0);
        shard.assert_stays("a healthy shard", || {
            let report = shard[leader].report();
            assert!(report.health == Health::Healthy, "{:?}", report.problems);
            term() == first_term
        });
    }
    let saves = shard.total("saves");
    println!("passed: never degraded, with {saves} saves and {} logs", shard.converge());
}

pub fn run(plan: Plan, minutes: u64, seed: u64) {
    println!("seed {seed}");
    let shard = start(plan);
    let mut soak = Soak { shard, injector: Injector::new(seed) };
    let end = Instant::now() + Duration::from_secs(60 * minutes);
    let (mut disk, mut memory) = (0, 0);
    for save_ms in SAVE_MS.into_iter().cycle() {
        soak.shard.say(&format!("a save takes {} ms", 2 * save_ms));
        // A busy follower would need almost a minute to catch up after each of the longest saves.
        let apply_ms = if save_ms <= SAVE_MS[0] { APPLY_MS } else { 0 };
        soak.shard.set_knobs(&format!("save_ms={save_ms} apply_ms={apply_ms}"));
        for _ in 0..FAULTS_PER_COMPARISON {
            soak.strike();
            for replica in soak.shard.up() {
                disk = disk.max(replica.disk_bytes());
                memory = memory.max(replica.peak_memory_bytes());
                assert!(disk <= DISK_BYTES, "{} uses {disk} bytes of disk", replica.name());
            }
        }
        soak.await_status();
        let logs = soak.shard.converge();
        soak.shard.say(&format!("the databases are equal after {logs} logs"));
        if Instant::now() >= end {
            break;
        }
        soak.shard.start_load();
    }
    let [logs, disk, memory] = [soak.shard[0].get("log_bytes"), disk, memory].map(|it| it / MIB);
    println!("passed {}", soak.injector.summary());
    println!("{logs} MiB of logs; per replica at most {disk} MiB of disk, {memory} MiB of memory");
}

impl Soak {
    /// While saves fail, each rebuild replays from the same snapshot and takes three times as long
    /// as the one before. A long backlog therefore has a timeout of its own.
    fn await_status(&self) {
        self.shard.wait("a short backlog", || {
            let mut snapshots = self.shard.up().filter_map(|replica| replica.report().snapshot);
            snapshots.all(|it| it.backlog_entries <= SHORT_BACKLOG)
        });
        self.shard.await_status();
    }

    fn strike(&mut self) {
        use Fault::*;
        let storage = self.shard.storage();
        let mut faults = vec![(Transfer, 2), (Freeze, 1), (Wipe, 2), (WipeTwice, 1)];
        faults.extend([(FailSaves, 2), (FailAllSaves, 1)]);
        if storage == Storage::Disk {
            faults.extend([(Kill, 2), (KillAll, 1), (KillAllAndLoseDisks, 2)]);
        }
        let fault = self.injector.pick(&faults);
        let hits_leader = fault != Transfer && self.injector.chance(1, 2);
        let position = if hits_leader { 0 } else { self.injector.between(1..=2) };
        // Other faults overlap with the last recovery. In memory a frozen replica can lose its
        // database, because the others compact past it.
        let needs_status = match fault {
            Wipe | WipeTwice => true,
            Freeze => storage == Storage::Memory,
            KillAllAndLoseDisks => self.injector.chance(1, 2),
            Transfer | FailSaves | FailAllSaves | Kill | KillAll => false,
        };
        if needs_status {
            self.await_status();
        }
        let roles = self.shard.roles();
        let (committed, victim) = (self.shard[roles[0]].get("logs"), roles[position]);
        let role = if hits_leader { "leader" } else { "follower" };
        self.shard.say(&format!("{fault:?}: {} ({role})", self.shard[victim].name()));
        self.apply(fault, victim);

        let inherited = self.shard.wait_for("a leader that commits", || {
            let state = self.shard[self.shard.leader()].tell("");
            let [logs, inherited] =
                ["logs", "inherited_logs"].map(|it| state[it].as_u64().unwrap());
            (logs > committed.max(inherited)).then_some(inherited)
        });
        // Under load the number of logs would soon hide a loss.
        let is_fatal = matches!(fault, Wipe | WipeTwice | Kill);
        if matches!(fault, KillAll | KillAllAndLoseDisks) || hits_leader && is_fatal {
            assert!(
                inherited >= committed,
                "the leader began with {inherited} of {committed} logs"
            );
        }
        self.injector.idle(2_000);
    }

    fn apply(&mut self, fault: Fault, victim: usize) {
        match fault {
            Fault::Transfer => {
                // The command refuses a former leader for as long as every save fails.
                self.shard.wait("a snapshot for the target", || {
                    let state = self.shard[victim].report().database_state;
                    state != DatabaseState::Diverged && state != DatabaseState::Speculative
                });
                self.shard.transfer(victim);
            }
            Fault::Freeze => {
                self.shard[victim].set_frozen(true);
                self.injector.idle(8_000);
                self.shard[victim].set_frozen(false);
            }
            Fault::FailSaves => drop(self.shard[victim].tell("fail_saves=8")),
            Fault::FailAllSaves => self.shard.tell_all("fail_saves=6"),
            Fault::Wipe => {
                self.shard[victim].wipe();
                self.injector.idle(2_000);
                self.shard.start(victim);
            }
            Fault::WipeTwice => {
                self.shard[victim].wipe();
                self.shard.start_with(victim, "hold_load=1");
                self.injector.idle(2_000);
                self.apply(Fault::Wipe, victim);
            }
            Fault::Kill => {
                self.shard[victim].kill();
                self.injector.idle(5_000);
                self.shard.start(victim);
            }
            Fault::KillAll => self.shard.restart_all(),
            Fault::KillAllAndLoseDisks => {
                let count = self.shard.status().failure_tolerance();
                let lost: Vec<_> = self.shard.all().cycle().skip(victim).take(count).collect();
                self.shard.say(&format!("losing {count} of the disks"));
                self.shard.restart_all_without_disks(&lost);
            }
        }
    }
}
