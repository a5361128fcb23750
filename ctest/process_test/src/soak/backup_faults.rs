//! Backups at random moments among faults. Each that succeeds must restore with
//! every transfer that was acknowledged before it began, and no replica may stop.

use std::collections::BTreeMap;

use crate::backup::{self, Backup, Bank, Outcome, SNAPSHOT_BYTES};
use crate::harness::injector::Injector;
use crate::network::Network;
use crate::shard::{Plan, MIB};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    /// A replica restarts.
    Kill,
    /// The same with an empty disk.
    Wipe,
    /// Two replicas are down throughout the backup.
    LoseMajority,
    SlowLinks,
    /// The source's disk has no space but what a stalled backup holds.
    TightDisk,
    /// The command is killed.
    Interrupt,
}

struct Campaign {
    bank: Bank,
    injector: Injector<Fault>,
    network: Network,
}

/// Every fault strikes at least once, even if `count` is smaller.
pub fn run(plan: Plan, shards: u16, count: usize, seed: u64) {
    use Fault::*;
    let network = Network::start();
    println!("seed {seed}");
    let mut faults = vec![(Kill, 4), (Wipe, 4), (SlowLinks, 3), (Interrupt, 2)];
    if plan.is_on_disk() && shards == 1 {
        faults.extend([(TightDisk, 4), (LoseMajority, 1)]);
    }
    let mut injector = Injector::new(seed);
    let mut schedule = injector.each_once(&faults.iter().map(|it| it.0).collect::<Vec<_>>());
    schedule.extend((schedule.len()..count).map(|_| injector.pick(&faults)));
    let bank = Bank::start(&backup::plan(plan), shards);
    let (mut campaign, mut outcomes) = (Campaign { bank, injector, network }, BTreeMap::new());
    for fault in schedule {
        *outcomes.entry(campaign.round(fault)).or_insert(0) += 1;
    }
    let Campaign { mut bank, injector, .. } = campaign;
    bank.expect(bank.begin("--operator ops"), Outcome::Current, "");
    assert_eq!(bank.shards.settle(), bank.shards.money());
    assert!(bank.shards.replicas().all(|it| !it.log().contains("panicked")));
    bank.shards.say(&format!("passed: {outcomes:?} among {}", injector.summary()));
}

impl Campaign {
    fn round(&mut self, fault: Fault) -> Outcome {
        let shard = self.injector.between(0..=self.bank.shards.len() - 1);
        let victim = self.injector.between(0..=2);
        let options = self.options(fault, victim);
        self.bank
            .shards
            .say(&format!("{fault:?} at replica {victim} of shard {shard}: backup {options}"));
        let backup = self.strike(fault, (shard, victim), &options);
        let (outcome, text) = self.bank.finish(backup);
        self.bank.shards.say(&format!("{outcome:?}: {}", text.trim_end().replace('\n', " ")));
        match fault {
            Fault::LoseMajority => assert_eq!(outcome, Outcome::Unconfirmed),
            Fault::SlowLinks if !self.bank.is_cluster() => assert_ne!(outcome, Outcome::Failed),
            _ => {}
        }
        self.network.set_links(0, 0);
        let replicas = &mut self.bank.shards[shard];
        for i in replicas.all().filter(|&i| fault == Fault::LoseMajority && i != victim) {
            replicas.start(i);
        }
        // This fails if any replica has stopped.
        self.bank.await_health();
        outcome
    }

    fn options(&mut self, fault: Fault, victim: usize) -> String {
        let mut options = "--timeout 30".to_owned();
        if self.injector.chance(1, 2) {
            options += " --operator ops";
        }
        for option in [&format!(" -P {}", self.bank.shards[0][victim].name()), " -o -"] {
            if !self.bank.is_cluster() && (fault == Fault::TightDisk || self.injector.chance(1, 2))
            {
                options += option;
            }
        }
        options
    }

    fn strike(&mut self, fault: Fault, (shard, victim): (usize, usize), options: &str) -> Backup {
        let Self { bank, injector, network } = self;
        match fault {
            Fault::Kill | Fault::Wipe => {
                let early = injector.chance(1, 2).then(|| bank.begin(options));
                injector.idle(400);
                match fault {
                    Fault::Wipe => bank.wipe(shard, victim),
                    _ => bank.shards[shard][victim].kill(),
                }
                injector.idle(500);
                bank.shards[shard].start(victim);
                let replicas = &bank.shards[shard];
                replicas.wait("its status", || replicas[victim].report().replica.is_some());
                injector.idle(100);
                early.unwrap_or_else(|| bank.begin(options))
            }
            Fault::LoseMajority => {
                (1..=2).for_each(|offset| bank.shards[shard][(victim + offset) % 3].kill());
                bank.begin(options)
            }
            Fault::SlowLinks => {
                network.set_links(injector.between(20..=100), 0);
                injector.idle(500);
                bank.begin(options)
            }
            Fault::TightDisk => {
                bank.save(shard, victim);
                let mut backup = bank.begin(options);
                backup.await_output();
                bank.save(shard, victim);
                let replicas = &bank.shards[shard];
                replicas.wait("a pinned snapshot", || {
                    replicas[victim].backup_bytes() >= SNAPSHOT_BYTES
                });
                bank.disk(shard, victim).fill();
                replicas.await_commits(3 * MIB / 2);
                bank.disk(shard, victim).free();
                backup
            }
            Fault::Interrupt => {
                let mut backup = bank.begin(options);
                injector.idle(400);
                backup.interrupt();
                backup
            }
        }
    }
}
