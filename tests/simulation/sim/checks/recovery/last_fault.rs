//! The audit after a fault that strikes once the usual audit has passed. Committed logs may be gone,
//! so it demands only that the status leads the operator back to 0, with equal databases.

use mako_raft::replica::Replica;
use mako_raft::types::cluster::ClusterState;
use mako_raft::types::snapshot::DatabaseState;

use super::alarms;
use crate::sim::checks::audit::DATABASES_ARE_EQUAL;
use crate::sim::checks::Checked;
use crate::sim::operator::{self, status};
use crate::sim::process::Process;
use crate::sim::world::{MachineId, World};

pub const ADVICE_ENDS_ALARMS: &str =
    "the advice of the status leads back to 0 after the last fault";

/// The operator gives each remedy this long.
const REMEDY_MS: u64 = 20_000;
const REMEDIES: usize = 8;

pub fn check(world: &mut World) -> Checked {
    let is_well = |world: &World| world.shards().try_for_each(|it| alarms::is_explained(world, it));
    for _ in 0..REMEDIES {
        if world.poll(REMEDY_MS, |it| is_well(it).is_ok())? {
            break;
        }
        world.shards().for_each(|shard| follow_advice(world, shard));
    }
    world.await_within(ADVICE_ENDS_ALARMS, REMEDY_MS, |it| is_well(it))?;
    world.cx.has_load = false;
    world.expect(DATABASES_ARE_EQUAL, |world| {
        world.shards().all(|shard| has_equal_databases(world, shard))
    })
}

/// Does what the status says, and nothing if it says to wait.
fn follow_advice(world: &mut World, shard: usize) {
    let advice = status::problem(world, shard);
    world.cx.note(|| format!("the status of shard {shard} is {advice}"));
    let find = |world: &World, is_meant: &dyn Fn(&Process) -> bool| -> Option<MachineId> {
        world.running(shard).find(|it| is_meant(it)).map(|it| it.machine)
    };
    if let Some(machine) = find(world, &is_halted) {
        world.ask(machine, Replica::accept_cluster_loss);
    } else if advice.contains("--adopt") {
        let complete = world.running(shard).filter(|it| !it.status.is_witness);
        if let Some(machine) = complete.max_by_key(|it| it.is_announced()).map(|it| it.machine) {
            operator::adopt(world, machine);
        }
    } else if let Some(machine) = find(world, &|it| advises_restart(it, &advice)) {
        world.close(machine);
        world.start(machine);
    }
}

fn advises_restart(life: &Process, advice: &str) -> bool {
    is_diverged(life) && advice.contains("Restart the process")
        || life.is_announced() && advice.contains("restart it with its data directory")
}

fn is_halted(life: &Process) -> bool {
    life.status.cluster.as_ref().is_some_and(|it| it.state == ClusterState::Halted)
}

fn is_diverged(life: &Process) -> bool {
    life.status.snapshot.database == DatabaseState::Diverged
}

/// A ledger that has led may have executed logs that were refused, so only its slots are compared.
fn has_equal_databases(world: &World, shard: usize) -> bool {
    let is_clean = |it: &Process| it.replica.database_state() == DatabaseState::Clean;
    let are_equal = |a: &Process, b: &Process| match (a.host.ledger(), b.host.ledger()) {
        (Some(one), Some(other)) => (0..world.cx.plan.partitions).all(|partition| {
            let (one, other) = (one.table(partition), other.table(partition));
            one.slot == other.slot && (one == other || !is_clean(a) || !is_clean(b))
        }),
        _ => {
            a.host.bank().map(|it| it.accounts.database())
                == b.host.bank().map(|it| it.accounts.database())
        }
    };
    let usable = world.running(shard).filter(|it| !it.status.is_witness && !is_diverged(it));
    usable.clone().all(|a| usable.clone().all(|b| are_equal(a, b)))
}
