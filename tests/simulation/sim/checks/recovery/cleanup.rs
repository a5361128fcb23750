//! The end of a run that has lost more than it tolerates. The operator keeps one lineage, which must
//! then become a complete shard.

use std::sync::Arc;

use mako_raft::replica::output::{Gate, Role};
use mako_raft::types::members::MemberTable;

use crate::sim::checks::exemptions::Exemption;
use crate::sim::checks::lineages::HALT_US;
use crate::sim::checks::{ensure, Checked, Violation};
use crate::sim::operator::{self, careless};
use crate::sim::plan::Feature;
use crate::sim::process::Process;
use crate::sim::world::files::{lists, machine_at, machines_in, voters_in};
use crate::sim::world::{MachineId, Software, World};

/// A cluster is never reckless.
const SHARD: usize = 0;
const TIMEOUT_MS: u64 = 30_000;
/// A leader that has lost its quorum has noticed within this time.
const STABLE_US: u64 = 2_000_000;

fn accepts_logs(life: &Process) -> bool {
    life.gate() == Gate::Open
}

pub fn run(world: &mut World) -> Checked {
    world.is_operator_away = true;
    for id in world.cx.shards[SHARD].machines.clone() {
        careless::end_staging(world, id);
        world.machines[id].software = Software::CURRENT;
        world.machines[id]
            .twin
            .into_iter()
            .for_each(|twin| world.end(twin, "the older twin is stopped"));
    }
    world.run_us(STABLE_US)?;
    if world.all_running().filter(|it| accepts_logs(it)).count() > 1 {
        world.run_us(HALT_US)?;
    }
    // Otherwise the losses may have taken the last database, or left replicas that contradict each other.
    let plan = &world.cx.plan;
    if plan.may_compact() || plan.has(Feature::Watermark) || world.cx.shards[SHARD].has_forgotten {
        world.cx.exempt(Exemption::NoCleanup);
        return world.run_ms(3_000);
    }
    resume_halted_lineage(world)?;
    let table = keep_one_lineage(world)?;
    world.cx.note(|| "the operator starts the missing members".to_owned());
    for id in machines_in(&table) {
        if world.process(id).is_none() {
            world.wipe(id);
            let machine = &mut world.machines[id];
            machine.file = Some(table.clone());
            world.start(id);
        }
    }
    await_complete_shard(world)
}

/// The operator may decide to keep a halted lineage instead of the older one.
fn resume_halted_lineage(world: &mut World) -> Checked {
    let halted = world
        .all_running()
        .find(|it| it.status.role_kind == Role::Halted)
        .map(|it| (it.machine, it.lineage));
    let Some((kept, lineage)) = halted.filter(|_| world.cx.random.chance(500)) else {
        return Ok(());
    };
    stop(world, |it| it.lineage != lineage);
    world.run_us(HALT_US)?;
    ensure(careless::lift_halt(world, kept), "a halt can be lifted", || {
        format!("p{kept} refuses")
    })?;
    world.run_us(STABLE_US)
}

/// Returns whether there were any.
fn stop(world: &mut World, is_unwanted: impl Fn(&Process) -> bool) -> bool {
    let machines: Vec<MachineId> =
        world.all_running().filter(|it| is_unwanted(it)).map(|it| it.machine).collect();
    machines.iter().for_each(|&it| world.kill(it, "the operator stops it"));
    !machines.is_empty()
}

/// Stops all processes but one leader and its followers, and returns their table. If no voter is
/// left, it stops all, and returns the original table.
fn keep_one_lineage(world: &mut World) -> Result<Arc<MemberTable>, Violation> {
    let mut last_stop = world.now();
    while world.now() < last_stop + 1_000 * TIMEOUT_MS {
        let is_candidate = |it: &&Process| {
            it.seen.voter_since.is_some()
                && !it.has_gap()
                && it.table.staying().any(|member| machine_at(member.address.port) == it.machine)
        };
        let rank = |it: &&Process| (accepts_logs(it), it.status.term, it.status.last);
        let Some(best) = world.all_running().filter(is_candidate).max_by_key(rank) else {
            stop(world, |_| true);
            return Ok(world.cx.shards[SHARD].history.tables()[0].clone());
        };
        let (kept, me, lineage, table, since) =
            (best.id, best.me, best.lineage, best.table.clone(), best.seen.leader_since);
        let belongs = |it: &Process| {
            let is_linked = it.id == kept || it.status.connected.contains(&me);
            let is_excluded =
                matches!(it.status.role_kind, Role::Superseded | Role::Halted | Role::Replaced);
            !is_excluded
                && it.lineage == lineage
                && lists(&table, it.machine)
                && is_linked
                && !it.is_leaving()
        };
        if stop(world, |it| !belongs(it)) {
            last_stop = world.now();
        } else if since.is_some_and(|(since, _)| world.now() >= since.max(last_stop) + STABLE_US) {
            return Ok(table);
        }
        _ = machines_in(&table).any(|it| operator::force(world, it));
        world.run_ms(200)?;
    }
    Violation::new("the remaining lineage gets a leader", world.summary())
}

/// The time that a new member may need for the lineage's log. It gets at most
/// `raft.log_memory_bytes` per round trip, and the leader lets the log grow at half that rate.
fn catch_up_ms(world: &World, lineage: Option<u64>) -> u64 {
    let plan = &world.cx.plan;
    let entries = world.cx.shards[SHARD].log.commit_index(lineage);
    let bytes = entries * plan.load.fragment_bytes as u64;
    let round_trips = bytes / plan.limits.log_memory_bytes as u64;
    2 * round_trips * 2 * plan.latency_us.1 / 1_000
}

fn await_complete_shard(world: &mut World) -> Checked {
    let kept = world.all_running().find(|it| accepts_logs(it)).and_then(|it| it.lineage);
    let logs = world.cx.shards[SHARD].log.logs(kept);
    let ms = TIMEOUT_MS + catch_up_ms(world, kept);
    world.await_within("all members join and logs commit", ms, |world| {
        if kept.is_none() {
            let voters = voters_in(&world.cx.shards[SHARD].history.tables()[0]).collect();
            operator::initialize_if_needed(world, voters);
        }
        let leads = |it: &&Process| accepts_logs(it) && (kept.is_none() || it.lineage == kept);
        let leader = world.all_running().find(leads).ok_or("nobody leads")?;
        // With an earlier release on either side, an admitted process may keep its own table.
        let is_mixed = world
            .shard_of(leader)
            .history
            .of(leader)
            .is_some_and(|it| !it.earlier_members.is_empty());
        let has_joined = |it: &Process, should_vote: bool| {
            it.lineage == leader.lineage
                && (is_mixed || it.table == leader.table)
                && it.account().logs() > logs
                && it.seen.voter_since.is_some() == should_vote
        };
        let late = leader.table.members.iter().find(|member| {
            member.is_leaving
                || !world
                    .awake(machine_at(member.address.port))
                    .is_some_and(|it| has_joined(it, member.is_voter()))
        });
        late.map_or(Ok(()), |it| {
            Err(format!("the shard waits for {} on {}", it.name, it.address.host))
        })
    })
}
