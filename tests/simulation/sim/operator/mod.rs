//! The operator deploys the shards, gives commands, and does what the manual asks.
//!
//! - `status.rs`: what `mako-raft status` and its guard answer
//! - `members.rs`, `software.rs`: changes of members, and upgrades
//! - `rescue.rs`, `backup.rs`, `archive.rs`: `force-new-cluster`, restores and `accept-loss`
//! - `histories.rs`: the choice between contradicting histories
//! - `careless.rs`: the same commands in any order, and with any files

pub mod archive;
pub mod backup;
pub mod careless;
pub mod histories;
pub mod import;
pub mod members;
pub mod rescue;
pub mod software;
pub mod status;

use std::fmt::Debug;

use mako_raft::replica::output::Role;
use mako_raft::replica::Replica;
use mako_raft::types::digest::{CheckProgress, CheckVerdict, Comparison};
use mako_raft::types::lineage::introduction::BootstrapMode;
use mako_raft::types::members::Verdict;
use mako_raft::types::snapshot::{DatabaseState, OnStepDown};

use super::checks::audit::DATABASES_ARE_EQUAL;
use super::checks::bank::{is_wrong, WRONG_IS_REPORTED};
use super::checks::exemptions::Exemption;
use super::checks::recovery::bank::adopt_last_databases;
use super::checks::recovery::ledger::has_no_executor;
use super::checks::settling::Phase;
use super::checks::{ensure, reads, tolerance, Checked, Violation};
use super::coverage::Count;
use super::faults::{self, Fault, Scope, Struck};
use super::plan::Feature;
use super::process::Process;
use super::world::files::voters_in;
use super::world::{MachineId, World, LIVENESS_MS, POLL_US};

/// The operator reacts after no host could execute for this long.
const NO_EXECUTOR_US: u64 = 3_000_000;
/// After this many starts in a row that lose the host's early logs, the operator tries no further.
pub const RESTARTS_MAX: usize = 3;

/// Starts every process, and often waits for a leader before the faults begin.
pub fn deploy(world: &mut World) -> Checked {
    let plan = &world.cx.plan;
    let longest_us =
        if plan.features.has_any(&[Feature::LateStart, Feature::Careless]) { 2_500_000 } else { 0 };
    let must_wait =
        plan.features.has_any(&[Feature::Planned, Feature::ManualBootstrap, Feature::Cluster]);
    for machine in 0..world.machines.len() {
        let delay_us = world.cx.random.within(0, longest_us);
        world.start_after(delay_us, machine);
    }
    world.every(POLL_US, |world| {
        world.shards().for_each(|shard| tend(world, shard));
        true
    });
    if must_wait || world.cx.random.chance(600) {
        world.expect("a new shard elects a leader", |world| {
            world.shards().all(|it| world.leader(it).is_some())
        })?;
    } else if world.cx.plan.faults.has(Fault::Crash) {
        faults::aimed::during_bootstrap(world)?;
    }
    if world.cx.is_planned {
        let is_whole = world.poll(LIVENESS_MS, |world| {
            world.machines.iter().all(|it| it.process.is_some_and(|it| world.lives[it].has_seat()))
        })?;
        ensure(is_whole, "a new shard has all its members", || world.summary())?;
    }
    Ok(())
}

/// Repeats `mako-raft init` for each shard that needs it, until that shard has had a leader.
pub fn create(world: &mut World) {
    let is_new = |world: &World, shard: usize| {
        world.gives_init && world.cx.shards[shard].history.lineages().all(|it| !it.has_led)
    };
    world.every(POLL_US, move |world| {
        for shard in world.shards() {
            if is_new(world, shard) && !world.cx.shards[shard].is_recovering {
                initialize_if_needed(world, world.voters(shard));
            }
        }
        world.shards().any(|shard| is_new(world, shard))
    });
}

/// Gives `mako-raft init` to the first of these voters that runs and would wait for it.
pub fn initialize_if_needed(world: &mut World, voters: Vec<MachineId>) {
    let waits = |&it: &MachineId| {
        world.bootstrap_mode(it) == BootstrapMode::Manual && world.awake(it).is_some()
    };
    if let Some(machine) = voters.into_iter().find(waits) {
        initialize(world, machine);
    }
}

/// What the operator does whenever the status asks for it.
fn tend(world: &mut World, number: usize) {
    let shard = &world.cx.shards[number];
    if world.is_operator_away || shard.is_recovering || !shard.is_tolerated {
        return;
    }
    members::tend(world, number);
    let is_stopped = has_long_had_no_executor(world, number);
    if is_stopped && advises_adoption(world, number) {
        let leader = world.leader(number).filter(|it| !it.status.is_witness);
        let complete = leader.or_else(|| world.running(number).find(|it| !it.status.is_witness));
        if let Some(machine) = complete.map(|it| it.machine) {
            adopt(world, machine);
        }
        world.cx.shards[number].no_executor_us = None;
        return;
    }
    for machine in world.members(number) {
        // With a stale file that lists no other voter, a restart could bootstrap a second lineage.
        let file = world.machines[machine].file.as_ref();
        if world.is_calm && file.is_some_and(|it| voters_in(it).count() == 1) {
            refresh_file(world, machine);
        }
        software::tend(world, machine);
        let Some(life) = world.awake(machine).filter(|it| !it.is_leaving()) else { continue };
        let is_superseded = life.status.role_kind == Role::Superseded
            && world.shard_of(life).history.has_child(life.lineage);
        // Only a restart repairs a host that cannot load, and a leader that leaves needs a successor.
        let is_needed = match life.host.ledger() {
            // The program's run is over.
            Some(_) if world.cx.plan.has(Feature::SoleExecutor) => false,
            Some(ledger) if is_stopped && ledger.has_gap() => {
                (!ledger.has_snapshots() || !advises_adoption(world, number))
                    && !loses_early_logs_at_each_start(world, life)
            }
            Some(ledger) => {
                ledger.on_step_down() != OnStepDown::Reload
                    && world.is_calm
                    && !members::is_settled(world, number)
                    && !loses_early_logs_at_each_start(world, life)
            }
            None => !world.cx.plan.has(Feature::Snapshots) || needs_replay(world, number),
        };
        let snapshot = &life.status.snapshot;
        let needs_restart = match snapshot.database {
            DatabaseState::Diverged => is_needed,
            // A former leader that may not load has been left behind, for example by an adoption.
            DatabaseState::Missing => {
                is_stopped && snapshot.advice.is_some_and(|it| it.ends_with("restart this process"))
            }
            _ => false,
        };
        let blank = || tolerance::blank_voters(world, number, Some(life.id)).len();
        let is_safe = || blank() <= world.voters(number).len() / 2;
        // In a planned run, the operator restarts one voter at a time.
        let is_turn = || {
            let mut voters = world.voters(number).into_iter().filter_map(|it| world.process(it));
            !world.cx.is_planned || voters.all(|it| it.status.leader.is_some())
        };
        if is_superseded && is_safe() {
            world.wipe(machine);
            reinstall(world, machine);
        } else if needs_restart && is_turn() && tolerance::may_crash(world, life.id) {
            world.kill(machine, "its database has diverged");
            world.start(machine);
        }
    }
}

/// No ledger may execute, and none has reloaded by itself.
fn has_long_had_no_executor(world: &mut World, shard: usize) -> bool {
    let (now, plan) = (world.now(), &world.cx.plan);
    let is_stopped = !plan.features.has_any(&[Feature::Watermark, Feature::SoleExecutor])
        && has_no_executor(world);
    let since = &mut world.cx.shards[shard].no_executor_us;
    *since = is_stopped.then(|| since.unwrap_or(now));
    since.is_some_and(|at| now - at >= NO_EXECUTOR_US)
}

/// A restart could leave its replica without a database, because no snapshot source remains.
fn advises_adoption(world: &World, shard: usize) -> bool {
    let can_adopt = |it: &Process| it.host.saving_ledger().is_some();
    world.running(shard).all(can_adopt)
        && world.leader(shard).is_some_and(|it| it.status.snapshot.sources == 0)
}

/// Every database has diverged before the first snapshot, so the disks still have the whole Raft log.
fn needs_replay(world: &World, shard: usize) -> bool {
    let has_no_source = |it: &Process| {
        it.status.snapshot.database == DatabaseState::Diverged
            && it.status.snapshot.stored.is_none()
    };
    world.is_calm && world.cx.plan.is_durable() && world.running(shard).all(has_no_source)
}

/// The host executes from its start, and cannot lead before it has caught up.
pub fn loses_early_logs_at_each_start(world: &World, life: &Process) -> bool {
    let starts = world.incarnations(life.shard).rev().filter(|it| it.machine == life.machine);
    let has_lost = |it: &&Process| it.account().announcements == 0 && it.status.lost_accepted;
    starts.take_while(has_lost).count() >= RESTARTS_MAX
}

/// Starts a member with the current file and software.
pub fn reinstall(world: &mut World, id: MachineId) {
    refresh_file(world, id);
    world.start(id);
}

pub fn refresh_file(world: &mut World, id: MachineId) {
    let machine = &mut world.machines[id];
    let shard = &world.cx.shards[machine.shard];
    machine.file = Some(shard.table.clone());
}

/// No procedure is under way, and no process is about to end.
pub fn is_idle(world: &World) -> bool {
    let is_busy = |shard: usize| {
        let it = &world.cx.shards[shard];
        it.is_replacing || !members::is_settled(world, shard)
    };
    !world.shards().any(is_busy)
        && world.machines.iter().all(|it| it.twin.is_none() && !it.is_held)
        && !world.all_running().any(|it| it.is_leaving())
}

/// Once the faults have stopped, completes every procedure and the upgrades that the shard needs.
/// Returns false if the manual says that this is impossible.
pub fn complete(world: &mut World) -> Struck {
    let began_us = world.now();
    let is_complete = await_procedures(world)?;
    // A restore follows a fixed wait, which says nothing about the shard.
    let is_restored = world.cx.exemptions().has(Exemption::UpgradeByRestore);
    if is_complete && !is_restored && world.now() > began_us {
        world.cx.settled(Phase::Procedures, began_us);
    }
    Ok(is_complete)
}

fn await_procedures(world: &mut World) -> Struck {
    let is_done = |world: &mut World| software::upgrade_blocking(world) & is_idle(world);
    if world.poll(LIVENESS_MS / 3, is_done)? {
        return Ok(true);
    }
    if software::upgrade_by_restore(world)? {
        world.cx.exempt(Exemption::UpgradeByRestore);
        return await_procedures(world);
    }
    let is_stuck =
        |shard| world.cx.exempt_if(software::is_stuck(world, shard), Exemption::StuckUpgrade);
    if world.shards().any(is_stuck) {
        return Ok(false);
    }
    if world.cx.plan.has(Feature::Watermark) {
        adopt_last_databases(world);
    } else {
        world.shards().for_each(|shard| members::restart_diverged_leader(world, shard));
    }
    // With little space to spill, a rebuild may need a pause of the load, and the replicas say so.
    world.cx.has_load =
        !world.cx.exempt_if(world.cx.plan.has(Feature::SmallSpill), Exemption::PausedLoad);
    world.expect("upgrades and changes of members complete", is_done)?;
    world.cx.has_load = true;
    Ok(true)
}

/// With little space to spill, a rebuild may need a pause of the load, and the replicas say so.
/// Returns whether there was such a rebuild, and it has completed.
pub fn pause_load_for_rebuild(world: &mut World) -> Struck {
    let is_whole = |world: &mut World| !world.all_running().any(|it| it.status.is_witness);
    if !world.cx.plan.has(Feature::SmallSpill) || is_whole(world) {
        return Ok(false);
    }
    world.cx.exempt(Exemption::PausedLoad);
    let had_load = std::mem::take(&mut world.cx.has_load);
    let is_rebuilt = world.poll(LIVENESS_MS, is_whole)?;
    world.cx.has_load = had_load;
    Ok(is_rebuilt)
}

/// The operator completes what has begun, and then does nothing more. Returns whether that is so.
pub fn leave(world: &mut World) -> Struck {
    (world.is_calm, world.cx.plan.load.batch) = (true, 1);
    world.end_noise();
    if !is_idle(world) || software::is_blocking(world) {
        super::faults::stop(world);
        if !complete(world)? {
            return Ok(false);
        }
    }
    world.is_operator_away = true;
    let is_needed = world.cx.shards.iter().any(|it| !it.is_tolerated || it.has_wrong_replay);
    Ok(!world.cx.exempt_if(is_needed, Exemption::OperatorNeeded))
}

/// Returns whether every shard acknowledges a new transaction soon, with all its members.
pub fn await_service(world: &mut World) -> Struck {
    let began_us = world.now();
    world.poll(20_000, |world| {
        world.has_served_since(began_us) && world.all_running().all(|it| it.has_seat())
    })
}

// Commands.

/// Tells the trace about the command and its refusal. Returns whether the replica has agreed.
pub fn command<E: Debug>(
    world: &mut World,
    machine: MachineId,
    name: &str,
    ask: impl FnOnce(&mut Replica) -> Result<(), E>,
) -> bool {
    world.cx.tell(machine, || format!("is asked: {name}"));
    let answer = world.ask(machine, ask);
    if let Some(Err(why)) = &answer {
        world
            .cx
            .tell(machine, || format!("refuses that: {}", format!("{why:?}").trim_matches('"')));
    }
    matches!(answer, Some(Ok(())))
}

pub fn prefer(world: &mut World, via: MachineId, preferred: Option<MachineId>) -> bool {
    let name = |machine: MachineId| world.machines[machine].name.as_str();
    let id = preferred.and_then(|it| Some(world.process(via)?.table.named(name(it))?.id));
    world.cx.shards[world.machines[via].shard].has_new_preference = true;
    command(world, via, &format!("Prefer({:?})", id.map(|it| it.0)), |replica| {
        replica.set_preferred(id);
        Ok::<_, ()>(())
    })
}

pub fn prefer_any(world: &mut World, via: MachineId) -> Struck {
    let voters = world.voters(world.machines[via].shard);
    let preferred = world.cx.random.choose(voters).filter(|_| world.cx.random.chance(900));
    Ok(prefer(world, via, preferred))
}

/// `mako-raft transfer` to any other voter.
pub fn hand_over(world: &mut World, leader: MachineId) -> bool {
    let others = world.voters(world.machines[leader].shard).into_iter().filter(|&it| it != leader);
    world.cx.random.choose(others).is_some_and(|it| prefer(world, leader, Some(it)))
}

pub fn seek_leadership(world: &mut World, machine: MachineId) -> Struck {
    world.cx.shards[world.machines[machine].shard].has_new_preference = true;
    Ok(command(world, machine, "Seek", Replica::seek_leadership))
}

/// `mako-raft drain`, which the operator later cancels. The operator relies on the leader's grant alone.
pub fn drain(world: &mut World, machine: MachineId) -> Struck {
    let Some(id) = world.awake(machine).map(|it| it.id) else { return Ok(false) };
    let is_granted = |world: &mut World| {
        world.machines[machine].process == Some(id)
            && world.ask(machine, Replica::request_drain) == Some(Verdict::Done)
    };
    let cancel = move |world: &mut World| {
        world.lives[id].replica.set_drained(false);
        world.wake(id);
    };
    if !world.poll(1_000, is_granted)? {
        // The command withdraws a request that it gives up.
        cancel(world);
        return Ok(false);
    }
    world.until_repaired((500, 8_000), Scope::Drain(machine), cancel);
    Ok(true)
}

pub fn request_snapshot(world: &mut World, machine: MachineId) -> Struck {
    Ok(command(world, machine, "Snapshot", |replica| replica.request_snapshot(false)))
}

pub fn adopt(world: &mut World, machine: MachineId) -> bool {
    let Some(id) = world.machines[machine].process else { return false };
    // The turn that takes the command may already begin the save.
    let was_asked = std::mem::replace(&mut world.lives[id].snapshots.is_asked_to_adopt, true);
    let is_accepted = command(world, machine, "Adopt", |replica| replica.request_snapshot(true));
    world.lives[id].snapshots.is_asked_to_adopt = was_asked || is_accepted;
    // An adopted database may have its half of a transfer that another shard has dropped.
    world.cx.transfers.allows_partial |= is_accepted;
    is_accepted
}

/// `mako-raft force-new-cluster`.
pub fn force(world: &mut World, machine: MachineId) -> bool {
    command(world, machine, "RestoreAlone", Replica::restore_alone)
}

/// `mako-raft init`. Returns whether the command has ended.
pub fn initialize(world: &mut World, machine: MachineId) -> bool {
    if world.awake(machine).is_none() {
        return false;
    }
    let (shard, now) = (world.machines[machine].shard, world.now());
    let before = world.cx.shards[shard].history.last_init.replace(now);
    let has_ended = !matches!(world.ask(machine, Replica::initialize), Some(Verdict::Pending(_)));
    if has_ended {
        world.cx.shards[shard].history.last_init = before;
    }
    has_ended
}

/// `mako-raft check`. Returns `None` if it fails or takes longer than `ms`.
pub fn compare(
    world: &mut World,
    machine: MachineId,
    ms: u64,
) -> Result<Option<Comparison>, Violation> {
    let (request, mut result) = (world.cx.random.number(), None);
    world.poll(ms, |world| {
        let progress = world.ask(machine, |replica| replica.check(request));
        if let Some(CheckProgress::Done(comparison)) = &progress {
            result = Some(comparison.clone());
        }
        !matches!(progress, Some(CheckProgress::Pending(_)))
    })?;
    Ok(result)
}

/// The same, and judges the result by what the simulator knows about the databases.
pub fn check(
    world: &mut World,
    machine: MachineId,
    ms: u64,
) -> Result<Option<CheckVerdict>, Violation> {
    let Some(comparison) = compare(world, machine, ms)? else { return Ok(None) };
    let (number, verdict, outvoted) =
        (world.machines[machine].shard, comparison.verdict(), comparison.outvoted());
    let (shard, text) = (&world.cx.shards[number], || format!("{comparison:?}"));
    let is_leader_wrong =
        world.running(number).any(|it| it.me == comparison.leader && is_wrong(it));
    ensure(verdict != CheckVerdict::Different || shard.may_differ(), DATABASES_ARE_EQUAL, text)?;
    let is_just = !is_leader_wrong || outvoted.is_empty() || shard.has_confirmed_error;
    ensure(is_just, "a right database is never outvoted", text)?;
    ensure(
        !(is_leader_wrong && verdict == CheckVerdict::Equal && shard.knows_error()),
        WRONG_IS_REPORTED,
        text,
    )?;
    world.cx.count_if(verdict == CheckVerdict::Equal, Count::EqualCheck);
    world.cx.count_if(!outvoted.is_empty(), Count::Outvoting);
    world
        .cx
        .count_if(verdict == CheckVerdict::Different && outvoted.is_empty(), Count::UndecidedCheck);
    Ok(Some(verdict))
}

pub fn compare_digests(world: &mut World, machine: MachineId) -> Struck {
    Ok(check(world, machine, 4_000)?.is_some())
}

// Clients.

pub fn read_often(world: &mut World, machine: MachineId) -> Struck {
    let (shard, end_us) = (world.machines[machine].shard, world.now() + 3_000_000);
    world.every(30_000, move |world| {
        let reader = world.any_member(shard);
        reads::start(world, reader);
        world.now() < end_us
    });
    Ok(true)
}

/// A ledger executes transactions with logs of these lengths. Returns whether it has submitted them.
pub fn submit(world: &mut World, machine: MachineId, partition: usize, lengths: &[usize]) -> bool {
    let has_submitted = world.with(machine, |threads, cx| {
        let is_open = !threads.intakes.is_closed()
            && !threads.intakes.would_block(partition)
            && !threads.is_leaving();
        let ledger = threads.host.ledger_mut().filter(|it| is_open && it.is_idle())?;
        lengths.iter().for_each(|&length| ledger.execute(partition, length));
        Some(ledger.submit(partition, &mut threads.intakes, cx))
    });
    has_submitted == Some(Some(true))
}
