//! Every shard of banks serves again, with equal and correct databases.

use mako_raft::types::digest::CheckVerdict;
use mako_raft::types::snapshot::DatabaseState;

use super::{alarms, has_all_members};
use crate::sim::checks::audit::DATABASES_ARE_EQUAL;
use crate::sim::checks::bank::is_wrong;
use crate::sim::checks::exemptions::Exemption;
use crate::sim::checks::settling::Phase;
use crate::sim::checks::{ensure, floor, formats, tolerance, Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::host::bank::database::Database;
use crate::sim::host::bank::Activity;
use crate::sim::operator::{self, status};
use crate::sim::plan::Feature;
use crate::sim::process::Process;
use crate::sim::world::context::Place;
use crate::sim::world::{MachineId, World, LIVENESS_MS};

pub const SERVES_AGAIN: &str = "every shard serves again";

/// The operator adopts a database only after the shard has been down for this long.
const ADOPT_AFTER_MS: u64 = 20_000;
/// An adoption that nobody supports has failed after this time.
const ADOPTION_US: u64 = 30_000_000;

pub(super) fn finish(world: &mut World) -> Checked {
    for shard in world.shards() {
        if world.cx.shards[shard].has_wrong_replay && !repair_difference(world, shard)? {
            world.cx.exempt(Exemption::UnseenWrongReplay);
            return Ok(());
        }
    }
    let began_us = world.now();
    if !await_service(world, ADOPT_AFTER_MS)? {
        if world.cx.exempt_if(is_beyond_repair(world), Exemption::DivergedSmallShard) {
            return Ok(());
        }
        adopt_last_databases(world);
        ensure(await_service(world, LIVENESS_MS)?, SERVES_AGAIN, || world.summary())?;
    }
    // An idle shard must not hold back the others.
    world.cx.shards[0].activities.fill(Activity::Idle);
    world.run_ms(300)?;
    world.cx.has_load = false;
    if world.cx.exempt_if(is_beyond_repair(world), Exemption::DivergedSmallShard) {
        return Ok(());
    }
    world.await_within("every replica recovers", LIVENESS_MS, |it| is_healthy(it))?;
    world.cx.settled(Phase::Recovery, began_us);
    alarms::check(world)?;
    world.expect("the leaders gather", |it| have_gathered(it))?;
    world.expect("promises release every transaction", |world| {
        let waits = |it: &Process| {
            it.is_executing() && it.host.bank().is_some_and(|it| it.accounts.has_waiting_clients())
        };
        world.is_serving() && !world.all_running().any(waits)
    })?;
    world.expect(DATABASES_ARE_EQUAL, |world| {
        let is_equal = |it: &Process| {
            world.running(it.shard).take(1).all(|first| database(first) == database(it))
        };
        is_healthy(world).is_ok() && world.all_running().all(is_equal)
    })?;
    audit(world)?;
    world.cx.is_audited = true;
    if world.cx.plan.shards > 1 {
        await_lasting_epoch(world)?;
    }
    check_digests(world)?;
    world.expect(formats::ARE_AGREED, |it| formats::are_agreed(it))?;
    world.expect(floor::CATCHES_UP, |world| {
        let lags = |it: &Process| {
            world.shard_of(it).audit.kept_between(it.applier.floor.replay_floor(), u64::MAX).count()
                > 0
        };
        !world.all_running().any(lags)
    })
}

fn database(life: &Process) -> &Database {
    life.host.bank().expect("its host is a bank").accounts.database()
}

fn is_diverged(life: &Process) -> bool {
    life.replica.database_state() == DatabaseState::Diverged
}

/// Without snapshots only a restart repairs a database, and one or two voters in memory survive none.
fn is_beyond_repair(world: &World) -> bool {
    let plan = &world.cx.plan;
    let is_stuck = |it: &Process| {
        is_diverged(it) && world.voters(it.shard).len() < 3 && !tolerance::may_crash(world, it.id)
    };
    !plan.has(Feature::Snapshots) && world.all_running().any(is_stuck)
}

/// Waits until every shard has acknowledged a new transaction, which in a cluster spans shards.
pub fn await_service(world: &mut World, ms: u64) -> Result<bool, Violation> {
    let (began_us, executed): (_, Vec<_>) =
        (world.now(), world.cx.shards.iter().map(|it| it.audit.executed()).collect());
    world.poll(ms, |world| {
        let has_crossed = |shard: usize| {
            let mut transfers = world.cx.transfers.from(shard as u16, executed[shard]);
            transfers.any(|id| world.cx.shards[shard].audit.is_acknowledged(id))
        };
        world.has_served_since(began_us)
            && (world.cx.plan.shards == 1 || world.shards().all(has_crossed))
    })
}

/// In each shard one host executes, and all others follow it with a clean database.
pub fn is_healthy(world: &World) -> Result<(), String> {
    world.shards().try_for_each(|shard| has_all_members(world, shard))?;
    let is_well = |it: &Process| match it.replica.database_state() {
        DatabaseState::Clean => !it.is_executing(),
        state => state == DatabaseState::Speculative && it.is_executing(),
    };
    (world.is_serving() && world.all_running().all(is_well))
        .then_some(())
        .ok_or_else(|| world.summary())
}

/// All leaders are in one region, if one has a voter of every shard.
pub fn have_gathered(world: &World) -> bool {
    let name = |id: usize| &world.machines[id].name;
    let is_common = |&id: &usize| {
        world.shards().all(|shard| world.voters(shard).iter().any(|&it| name(it) == name(id)))
    };
    let regions: Vec<_> = world.shards().map(|shard| world.executing(shard).map(name)).collect();
    world.is_serving()
        && (!world.voters(0).iter().any(is_common) || regions.iter().all(|it| *it == regions[0]))
}

/// The leaders may still be on their way to the preferred region. That takes one epoch, or two if the
/// shards do not move together.
fn await_lasting_epoch(world: &mut World) -> Checked {
    let epoch = |world: &World| {
        world
            .all_running()
            .filter_map(|it| Some(it.status.cluster.as_ref()?.epoch))
            .max()
            .unwrap_or(0)
    };
    let first = epoch(world);
    loop {
        let before = epoch(world);
        world.run_ms(2_000)?;
        let now = epoch(world);
        ensure(now <= first + 2, "a cluster without faults keeps its epoch", || {
            format!("it went from {first} to {now}")
        })?;
        if now == before {
            return Ok(());
        }
    }
}

/// In memory, the last clean database can diverge before the others are rebuilt. The library refuses
/// the command if any snapshot source remains. A shard on disk must recover by itself, unless the saves
/// of the last database kept failing, in which case it executes without a snapshot.
pub fn adopt_last_databases(world: &mut World) {
    for shard in world.shards().collect::<Vec<_>>() {
        let could_not_save = |it: &&Process| it.status.snapshot.counters.failed_saves >= 2;
        let last_term = |it: &&Process| it.host.bank().and_then(|it| it.accounts.last_term());
        if let Some(machine) = world
            .running(shard)
            .filter(|it| is_diverged(it))
            .max_by_key(last_term)
            .filter(|it| !world.cx.plan.is_durable() || could_not_save(it))
            .map(|it| it.machine)
        {
            let is_accepted = operator::adopt(world, machine);
            world.cx.count_if(is_accepted, Count::LastSourceLost);
            world.cx.exempt_if(is_accepted, Exemption::AdoptedBank);
            if is_accepted && world.cx.shards[shard].has_lost_majority {
                note_survivor(world, shard, machine);
            }
        }
    }
}

/// The host that executed last may have been lost with the majority.
fn note_survivor(world: &mut World, shard: usize, machine: MachineId) {
    let Some(life) = world.process(machine) else { return };
    let Some(term) = life.host.bank().and_then(|it| it.accounts.last_term()) else { return };
    let database = database(life).clone();
    let is_inconsistent = world.cx.shards[shard].audit.adopt_survivor(machine, &database, term);
    world.cx.exempt_if(is_inconsistent, Exemption::InconsistentSurvivor);
}

fn audit(world: &World) -> Checked {
    for life in world.all_running() {
        let place = Place { machine: life.machine, shard: life.shard, lineage: life.lineage };
        world.shard_of(life).audit.check_end(place, database(life))?;
    }
    let databases: Vec<_> =
        world.shards().filter_map(|shard| world.running(shard).next()).map(database).collect();
    let is_partial = world.cx.transfers.allows_partial && databases.len() > 1;
    world.cx.exempt_if(is_partial, Exemption::PartialTransfers);
    world.cx.transfers.check(&databases)?;
    if world.cx.is_planned {
        world.cx.transfers.check_nothing_dropped(&databases)?;
    }
    Ok(())
}

fn check_digests(world: &mut World) -> Checked {
    let shard = world.cx.random.below(world.cx.shards.len());
    // A callback that a fault has delayed may still make the first check incomplete.
    for _ in 0..2 {
        let machine = world.any_member(shard);
        if !world.cx.plan.has(Feature::Digests)
            || operator::check(world, machine, 30_000)? == Some(CheckVerdict::Equal)
        {
            return Ok(());
        }
        world.run_ms(2_000)?;
    }
    Violation::new("a check of a healthy shard completes", format!("shard {shard}"))
}

/// Follows the manual: checks, and adopts a database if further checks do not pass. The operator
/// chooses a right one if there is any. Returns false if nobody can know which databases are wrong.
fn repair_difference(world: &mut World, shard: usize) -> Result<bool, Violation> {
    for _ in 0..3 {
        world.run_ms(5_000)?;
        let machine = world.any_member(shard);
        if operator::check(world, machine, 15_000)? == Some(CheckVerdict::Equal) {
            return Ok(true);
        }
    }
    // A forced cluster may have inherited a difference.
    let check = world.leader(shard).and_then(|it| it.status.check);
    let is_reported = check.is_some_and(|it| it.difference.is_some());
    if std::mem::take(&mut world.cx.shards[shard].has_seen_difference) || is_reported {
        let (adoptions, had_load) = (world.count(Count::Adoption), world.cx.has_load);
        // The error of a failed adoption says to transfer leadership first, or to reduce the load.
        let mut transfer_at_us = Some(world.now() + ADOPTION_US);
        world.expect("a database can be adopted", |world| {
            let complete = world.running(shard).filter(|it| !it.status.is_witness && it.has_vote());
            if let Some(machine) =
                complete.min_by_key(|it| (is_diverged(it), is_wrong(it))).map(|it| it.machine)
            {
                if transfer_at_us.take_if(|at| world.now() >= *at).is_some() {
                    world.cx.has_load &= world.executing(shard) != Some(machine);
                    operator::prefer(world, machine, Some(machine));
                }
                operator::adopt(world, machine);
            }
            world.count(Count::Adoption) > adoptions
        })?;
        world.cx.has_load = had_load;
        world.expect("the status returns to 0", |world| status::is_zero(world, shard))?;
        return Ok(true);
    }
    Ok(!world.running(shard).any(is_wrong))
}
