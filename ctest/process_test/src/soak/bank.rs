//! The bank under random faults, with an audit after every few of them.

use std::time::{Duration, Instant};

use mako_raft::shard::report::Role;

use crate::bank::{self, Acknowledged};
use crate::harness::injector::Injector;
use crate::shard::{Plan, Shard};

const FAULTS_PER_AUDIT: usize = 6;
/// The duration of a scan. It changes after every audit.
const SAVE_MS: [u64; 3] = [500, 50, 3_000];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Kill,
    ShutDown,
    Freeze,
    Transfer,
    /// `mako-raft check` under load.
    Check,
    /// The backup is restored into another shard.
    Backup,
    Wipe,
    /// The next leader is killed at about the time of its takeover.
    KillTwoLeaders,
    KillAll,
}

struct Soak {
    plan: Plan,
    shard: Shard,
    injector: Injector<Fault>,
    /// The target of the last transfer.
    preferred: Option<usize>,
}

pub fn run(plan: Plan, minutes: u64, seed: u64) {
    let undo = format!("undo={}", seed % 2);
    println!("seed {seed}, {undo}");
    let plan = bank::plan(plan).knobs(&undo).rate(40).patience(Duration::from_mins(2));
    let shard = plan.clone().start_compacted();
    let mut soak = Soak { plan, shard, injector: Injector::new(seed), preferred: None };
    let end = Instant::now() + Duration::from_secs(60 * minutes);
    for save_ms in SAVE_MS.into_iter().cycle() {
        soak.shard.set_knobs(&format!("save_ms={save_ms}"));
        for _ in 0..FAULTS_PER_AUDIT {
            soak.strike();
        }
        soak.await_preferred_leader();
        bank::audit(&mut soak.shard);
        let transfers = Acknowledged::read(&soak.shard).transfers();
        soak.shard.say(&format!("the audit has passed after {transfers} acknowledged transfers"));
        if Instant::now() >= end {
            break;
        }
        soak.shard.start_load();
    }
    println!("passed {}", soak.injector.summary());
}

impl Soak {
    fn strike(&mut self) {
        use Fault::*;
        let mut faults =
            vec![(Kill, 3), (ShutDown, 1), (Freeze, 1), (Transfer, 2), (Check, 1), (Backup, 1)];
        if self.plan.is_on_disk() {
            faults.extend([(Wipe, 1), (KillTwoLeaders, 2), (KillAll, 1)]);
        }
        let fault = self.injector.pick(&faults);
        // On disk, a fault that destroys no data may interrupt the recovery from the previous one.
        if !self.plan.is_on_disk() || matches!(fault, Wipe | Check | Backup) {
            self.shard.await_status();
        }
        let hits_leader =
            fault == KillTwoLeaders || fault != Transfer && self.injector.chance(2, 3);
        let victim = self.shard.roles()[if hits_leader { 0 } else { self.injector.between(1..=2) }];
        let role = if hits_leader { "leader" } else { "follower" };
        self.shard.say(&format!("{fault:?}: {} ({role})", self.shard[victim].name()));
        self.apply(fault, victim);
        bank::await_transfers(&self.shard, 100);
        self.injector.idle(1_000);
    }

    fn apply(&mut self, fault: Fault, victim: usize) {
        match fault {
            Fault::Kill => self.shard[victim].kill(),
            Fault::ShutDown => self.shard[victim].shut_down(),
            Fault::Wipe => self.shard[victim].wipe(),
            Fault::Freeze => {
                self.shard[victim].set_frozen(true);
                self.injector.idle(6_000);
                self.shard[victim].set_frozen(false);
            }
            Fault::Transfer => {
                self.shard.transfer(victim);
                self.preferred = Some(victim);
            }
            Fault::Check => {
                self.await_preferred_leader();
                bank::check(&self.shard, 0);
            }
            Fault::Backup => bank::audit_backup(&self.plan, &self.shard, victim),
            Fault::KillTwoLeaders => {
                self.shard[victim].kill();
                self.injector.idle(200);
                let survivors = [1, 2].map(|offset| (victim + offset) % 3);
                let leads = |&i: &usize| self.shard[i].report().role() == Some(Role::Leader);
                let next = survivors.into_iter().find(leads).unwrap_or(survivors[0]);
                self.shard.restart(next);
            }
            Fault::KillAll => self.shard.restart_all(),
        }
        if !self.shard[victim].is_up() {
            self.injector.idle(2_000);
            self.shard.start(victim);
        }
    }

    /// Leadership returns to it after a fault, and that transfer cancels a check by design.
    fn await_preferred_leader(&self) {
        if let Some(i) = self.preferred {
            self.shard.wait("the preferred leader", || self.shard[i].get("leads") == 1);
        }
    }
}
