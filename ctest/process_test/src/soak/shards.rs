//! A cluster of the bank under random faults, with an audit after every few of them.

use std::time::{Duration, Instant};

use crate::harness::injector::Injector;
use crate::shard::Plan;
use crate::shards::{self, Shards};

const FAULTS_PER_AUDIT: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Kill,
    ShutDown,
    Freeze,
    Wipe,
    LoseRegion,
    /// Another shard's leader is killed during the recovery.
    KillTwoLeaders,
    Transfer,
    /// A machine is drained and restarted.
    Maintenance,
    Snapshot,
    Check,
    Backup,
    KillAll,
}

pub fn run(plan: Plan, count: u16, minutes: u64, seed: u64) {
    use Fault::*;
    println!("seed {seed}");
    let plan = shards::plan(plan).rate(10).patience(Duration::from_mins(2));
    let mut faults =
        vec![(Kill, 4), (Freeze, 2), (LoseRegion, 2), (KillTwoLeaders, 2), (Transfer, 2)];
    faults.extend([ShutDown, Maintenance, Wipe, Snapshot, Check, Backup].map(|fault| (fault, 1)));
    faults.extend(plan.is_on_disk().then_some((KillAll, 1)));
    let (mut shards, mut injector) = (Shards::start(&plan, count), Injector::new(seed));
    let end = Instant::now() + Duration::from_secs(60 * minutes);
    while Instant::now() < end {
        for _ in 0..FAULTS_PER_AUDIT {
            let fault = injector.pick(&faults);
            strike(&mut shards, fault, &mut injector);
            shards.start_all();
            injector.idle(1_000);
        }
        shards.audit();
        shards.say(&format!("the audit has passed in epoch {}", shards.epoch()));
        shards.start_all();
    }
    println!("passed {}", injector.summary());
}

fn strike(shards: &mut Shards, fault: Fault, injector: &mut Injector<Fault>) {
    let (region, epoch) = (shards.await_region(), shards.epoch());
    let number = injector.between(0..=shards.len() - 1);
    let follower = (region + injector.between(1..=2)) % 3;
    let victim = if injector.chance(2, 3) { region } else { follower };
    let name = shards[number][victim].name().to_owned();
    shards.say(&format!("{fault:?}: {name} of shard {number}, in epoch {epoch}"));
    let mut ends_epoch = victim == region;
    match fault {
        Fault::Kill => shards[number][victim].kill(),
        Fault::ShutDown => shards[number][victim].shut_down(),
        Fault::Wipe => shards[number][victim].wipe(),
        Fault::LoseRegion => shards.iter_mut().for_each(|shard| shard[victim].kill()),
        Fault::Freeze => {
            shards[number][victim].set_frozen(true);
            injector.idle(6_000);
            shards[number][victim].set_frozen(false);
            ends_epoch = false;
        }
        Fault::KillTwoLeaders => {
            shards[number][region].kill();
            injector.idle(300);
            let other = (number + 1) % shards.len();
            shards[other][region].kill();
            ends_epoch = true;
        }
        Fault::Transfer => {
            shards.tool(&format!("transfer -f cluster.yml --to {name}"), 0);
            ends_epoch = victim != region;
        }
        Fault::Maintenance => {
            shards.tool(&format!("drain -f cluster.yml -P {name} --timeout 120"), 0);
            shards.iter_mut().for_each(|shard| shard[victim].shut_down());
        }
        Fault::Snapshot => {
            shards[number].tool(victim, &format!("snapshot -f shard.yml -P {name}"), 0);
            ends_epoch = false;
        }
        Fault::Check => {
            shards.tool("check -f cluster.yml", 0);
            ends_epoch = false;
        }
        Fault::Backup => {
            shards.tool("backup -f cluster.yml -o backup", 0);
            std::fs::remove_dir_all(shards[0].path("backup")).unwrap();
            ends_epoch = true;
        }
        Fault::KillAll => {
            shards.iter_mut().for_each(|shard| shard.restart_all());
            ends_epoch = true;
        }
    }
    if ends_epoch {
        shards.await_service(epoch);
    }
}
