//! What happens to a cluster, and the checks at the end of a run.

use mako_raft::ids::ProcessId;
use mako_raft::types::digest::{CheckProgress, CheckVerdict};
use mako_raft::types::members::{MemberChange, MemberRequest};

use super::world::World;
use crate::sim::bank::audit::DATABASES_ARE_EQUAL;
use crate::sim::bank::backup::Backup;
use crate::sim::bank::cluster::{Cluster, Repair};
use crate::sim::bank::context::Activity;
use crate::sim::bank::coverage::Situation;
use crate::sim::bank::faults::Injector;
use crate::sim::bank::maintenance::{self, crash, tolerates_crash};
use crate::sim::bank::operator::{self, votes};
use crate::sim::bank::{floor, formats};
use crate::sim::invariants::checks::{Checked, Violation};

pub const SERVES_AGAIN: &str = "the cluster serves once every shard has a majority";
pub const LOSS_IS_NOT_HIDDEN: &str = "a cluster that has lost data halts";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    // These are planned, and drop nothing.
    Transfer,
    Shutdown,
    Save,
    Check,
    IdleShard,
    ChangeMembers,
    // These are failures.
    StrikeAny,
    StrikeLeader,
    DuringChange,
    DuringPlannedChange,
    DuringSave,
    LoseRegion,
    Isolate,
    Refusal,
    StalledPartition,
    FailedUndo,
    RestartAll,
    Restore,
    LoseShard,
}

const PLANNED: [(Fault, usize); 6] = [
    (Fault::Transfer, 3),
    (Fault::Shutdown, 1),
    (Fault::Save, 2),
    (Fault::Check, 2),
    (Fault::IdleShard, 2),
    (Fault::ChangeMembers, 2),
];

const FAILURES: [(Fault, usize); 13] = [
    (Fault::StrikeAny, 2),
    (Fault::StrikeLeader, 3),
    (Fault::DuringChange, 9),
    (Fault::DuringPlannedChange, 4),
    (Fault::DuringSave, 2),
    (Fault::LoseRegion, 2),
    (Fault::Isolate, 1),
    (Fault::Refusal, 1),
    (Fault::StalledPartition, 2),
    (Fault::FailedUndo, 1),
    (Fault::RestartAll, 1),
    (Fault::Restore, 2),
    (Fault::LoseShard, 1),
];

/// The steps of a change of epoch, at each of which a second failure may strike.
const STEPS: [Situation; 6] = [
    Situation::Election,
    Situation::EpochEnded,
    Situation::Seal,
    Situation::Takeover,
    Situation::Undo,
    Situation::Start,
];

/// One run in five has only planned events.
pub fn play(world: &mut World) -> Checked {
    let is_planned = world.random.chance(200);
    start(world)?;
    if is_planned || world.random.chance(700) {
        world.expect(SERVES_AGAIN, |it| it.leaders().is_some())?;
    }
    if !is_planned {
        world.loss_permille = world.random.pick(&[0, 0, 10]);
        world.late_permille = world.random.pick(&[0, 10]);
        let has_faulty_hosts = world.random.chance(250);
        world.shards.iter_mut().for_each(|it| it.cx.has_faulty_hosts = has_faulty_hosts);
    }
    let faults = PLANNED.iter().chain(FAILURES.iter().filter(|_| !is_planned));
    let weighted: Vec<_> = faults.flat_map(|&(it, weight)| vec![it; weight]).collect();
    for _ in 0..world.random.within(3, 7) {
        wait_up_to(world, 1_500_000)?;
        let fault = world.random.pick(&weighted);
        inject(world, fault)?;
    }
    wait_up_to(world, 1_000_000)?;
    finish(world, is_planned)
}

pub fn start(world: &mut World) -> Checked {
    world
        .shards
        .iter_mut()
        .try_for_each(|it| it.ids().into_iter().try_for_each(|id| it.start(id)))?;
    world.expect("every shard elects a leader", |it| {
        it.shards.iter().all(|it| it.cx.coverage.of(Situation::Start) > 0)
    })
}

fn wait_up_to(world: &mut World, us: u64) -> Checked {
    let us = world.random.within(0, us);
    world.run_us(us)
}

fn leader_or_any(shard: &mut Cluster) -> u16 {
    let leader = shard.running().find(|it| it.replica.wants_cluster_reports() && !it.is_frozen);
    leader.map(|it| it.id).unwrap_or_else(|| shard.any())
}

pub fn inject(world: &mut World, fault: Fault) -> Checked {
    let number = world.random.below(world.shards.len());
    let (now, shard) = (world.now(), &mut world.shards[number]);
    let (any, leader) = (shard.any(), leader_or_any(shard));
    shard.cx.note(|| format!("{fault:?}, with p{any} or the leader p{leader}"));
    match fault {
        Fault::Transfer => _ = shard.ask(leader, |it| it.set_preferred(Some(ProcessId(any)))),
        Fault::Shutdown => shut_down(world, number, leader)?,
        Fault::Save => _ = shard.ask(any, |replica| replica.request_snapshot(false)),
        Fault::Check => _ = check(world, number, any, 3_000)?,
        Fault::IdleShard => {
            let ms = shard.cx.random.within(500, 5_000);
            for partition in 0..shard.cx.plan.partitions {
                shard.cx.activities[partition] = Activity::Idle;
                shard.repair_after(ms, Repair::ResumeWorker(partition));
            }
        }
        Fault::ChangeMembers if shard.cx.plan.changes_members => change_members(shard, leader),
        Fault::ChangeMembers => {}
        Fault::StrikeAny => Injector::new(shard).strike(any),
        Fault::StrikeLeader => Injector::new(shard).strike(leader),
        Fault::DuringChange => {
            Injector::new(shard).strike(leader);
            for _ in 0..world.random.within(1, 2) {
                strike_at_any_step(world)?;
            }
        }
        Fault::DuringPlannedChange => {
            shard.ask(leader, |it| it.set_preferred(Some(ProcessId(any))));
            strike_at_any_step(world)?;
        }
        Fault::DuringSave => {
            shard.ask(any, |replica| replica.request_snapshot(false));
            let job = world.random.pick(&[Situation::Save, Situation::Load]);
            strike_at(world, job)?;
        }
        Fault::LoseRegion => {
            for shard in world.shards.iter_mut().filter(|it| tolerates_crash(it, leader)) {
                crash(shard, leader);
            }
            world.note(Situation::RegionLost);
        }
        Fault::Isolate => {
            world.isolated_until[number] = now + world.random.scale(100_000, 4_000_000)
        }
        Fault::Refusal => _ = shard.with(leader, |it, _| it.executor.intakes.refuse_next()),
        Fault::StalledPartition => {
            Injector::new(shard).interrupt_worker(Activity::Stalled);
            wait_up_to(world, 4_000_000)?;
        }
        Fault::FailedUndo => {
            shard.with(leader, |process, _| process.executor.fail_next_undo());
            shard.with(leader, |process, _| process.executor.intakes.refuse_next());
        }
        Fault::RestartAll => {
            world.shards.iter_mut().for_each(|it| Injector::new(it).restart_shard())
        }
        Fault::Restore => back_up_and_restore(world)?,
        Fault::LoseShard => lose_shard(world, number)?,
    }
    Ok(())
}

/// Prefers to remove the leader, which must hand over between two epochs.
fn change_members(shard: &mut Cluster, leader: u16) {
    let table = shard.cx.roster.table();
    let name = table.staying().find(|it| it.id.0 == leader).map(|it| it.name.clone());
    let can_remove = table.staying().filter(|it| it.is_voter()).count() > 3;
    match name.filter(|_| can_remove && shard.member_request.is_none()) {
        Some(name) => {
            let change = MemberChange::Remove(name);
            shard.member_request = Some(MemberRequest { id: shard.cx.random.next(), change });
        }
        None => maintenance::begin_member_change(shard),
    }
}

fn strike_at_any_step(world: &mut World) -> Checked {
    let step = world.random.pick(&STEPS);
    strike_at(world, step)
}

/// Strikes the process that reaches `step`, or the leader of any shard, just after that.
fn strike_at(world: &mut World, step: Situation) -> Checked {
    let Some((mut number, mut id)) = world.run_to(step, 2_500)? else { return Ok(()) };
    if world.random.chance(700) {
        wait_up_to(world, 2 * world.shards[0].cx.plan.latency_us)?;
    }
    if world.random.chance(400) {
        number = world.random.below(world.shards.len());
        id = leader_or_any(&mut world.shards[number]);
    }
    if world.leaders().is_none() {
        world.note(Situation::FaultInEpochChange);
    }
    Injector::new(&mut world.shards[number]).strike(id);
    Ok(())
}

/// Like a real shutdown, it lasts until the host's logs have their outcomes.
fn shut_down(world: &mut World, number: usize, id: u16) -> Checked {
    if tolerates_crash(&world.shards[number], id) {
        world.shards[number].with(id, |process, cx| process.retire(cx));
        world.poll(10_000, |it| {
            let shard = &it.shards[number];
            let is_drained = shard.process(id).is_none_or(|it| {
                it.executor.is_retired()
                    && it.replica.undecided_logs() == 0
                    && it.replica.status().leaving
            });
            is_drained && shard.process(id).is_none_or(|it| !it.executor.is_announced())
        })?;
        world.expect("a replica can be stopped", |it| tolerates_crash(&it.shards[number], id))?;
        crash(&mut world.shards[number], id);
    }
    Ok(())
}

/// `mako-raft check` on one shard. Returns whether all its replicas were compared.
fn check(world: &mut World, number: usize, id: u16, ms: u64) -> Result<bool, Violation> {
    let (request, mut verdict) = (world.random.next(), None);
    world.poll(ms, |world| {
        let progress = world.shards[number].ask(id, |replica| replica.check(request));
        if let Some(CheckProgress::Done(comparison)) = &progress {
            verdict = Some(comparison.verdict());
        }
        !matches!(progress, Some(CheckProgress::Pending(_)))
    })?;
    if verdict == Some(CheckVerdict::Different) {
        return Violation::new(DATABASES_ARE_EQUAL, format!("shard {number}")).map(|()| false);
    }
    let is_equal = verdict == Some(CheckVerdict::Equal);
    world.shards[number].cx.coverage.count_if(is_equal, Situation::EqualCheck);
    Ok(is_equal)
}

/// Starts the empty processes one at a time, so that they cannot bootstrap a shard of their own.
fn admit_others(world: &mut World, number: usize) -> Checked {
    world.shards[number].cx.last_takeover = None;
    for id in world.shards[number].ids() {
        world.shards[number].start(id)?;
        world.expect("a new lineage admits the empty processes", |it| {
            it.shards[number].running().all(|it| votes(&it.replica.status()))
        })?;
    }
    Ok(())
}

fn wipe(shard: &mut Cluster) -> Checked {
    shard.repair_all()?;
    shard.ids().into_iter().for_each(|id| shard.wipe(id));
    Ok(())
}

/// Ends an epoch by plan, backs up every shard through the next opening, and later restores all.
fn back_up_and_restore(world: &mut World) -> Checked {
    let is_fixed = world.shards.iter().all(|it| !it.cx.plan.changes_members);
    let Some(leaders) = world.leaders().filter(|_| is_fixed) else { return Ok(()) };
    let epoch_of = |shard: &Cluster, id| Some(shard.process(id)?.replica.status().cluster?.epoch);
    let Some(epoch) = epoch_of(&world.shards[0], leaders[0]) else { return Ok(()) };
    world.shards[0].ask(leaders[0], |replica| replica.request_cluster_backup());
    world.poll(3_000, |world| {
        let prepare = |(shard, &id): (&mut Cluster, &u16)| {
            shard.ask(id, |it| it.cluster_backup_ready(epoch + 1))
        };
        world.shards.iter_mut().zip(&leaders).map(prepare).filter(|&it| it != Some(true)).count()
            == 0
    })?;
    let take = |(shard, &id): (&mut Cluster, &u16)| {
        shard.with(id, |process, cx| Backup::take_through(process, cx, Some(epoch + 1))).flatten()
    };
    let Some(backups) = world.shards.iter_mut().zip(&leaders).map(take).collect::<Option<Vec<_>>>()
    else {
        return Ok(());
    };
    wait_up_to(world, 500_000)?;
    world.shards.iter_mut().try_for_each(wipe)?;
    // The calls and reports of the old processes do not reach the new ones.
    world.run_us(3_100_000)?;
    world.history.forget_starts();
    for (number, backup) in backups.iter().enumerate() {
        let shard = &mut world.shards[number];
        let disk = backup.restore(0, &mut shard.cx);
        shard.disks[0] = Some(disk.or_else(|why| Violation::new("a backup can be restored", why))?);
        admit_others(world, number)?;
    }
    world.note(Situation::ClusterRestored);
    Ok(())
}

/// One shard loses everything. The cluster must halt, until the operator accepts that.
fn lose_shard(world: &mut World, number: usize) -> Checked {
    if world.shards[number].cx.plan.changes_members || world.leaders().is_none() {
        return Ok(());
    }
    world.shards.iter_mut().try_for_each(Cluster::repair_all)?;
    let shard = &mut world.shards[number];
    wipe(shard)?;
    shard.cx.audit.rewind(Default::default());
    shard.cx.last_takeover = None;
    shard.ids().into_iter().try_for_each(|id| shard.start(id))?;
    world.history.allows_partial = true;
    calm(world)?;
    world.expect(LOSS_IS_NOT_HIDDEN, |it| !it.halted().is_empty())?;
    if world.poll(2_000, |it| it.leaders().is_some())? {
        return Violation::new(LOSS_IS_NOT_HIDDEN, "it has opened an epoch".into());
    }
    // What was acknowledged and not yet released is given up.
    world.shards.iter_mut().for_each(|it| it.cx.audit.accept_loss());
    world.expect("an operator can accept a loss", |world| {
        adopt_last_databases(world);
        for (number, id) in world.halted() {
            world.shards[number].ask(id, |replica| replica.accept_cluster_loss());
        }
        world.leaders().is_some()
    })?;
    world.note(Situation::LossAccepted);
    Ok(())
}

fn calm(world: &mut World) -> Checked {
    (world.loss_permille, world.late_permille) = (0, 0);
    world.isolated_until.fill(0);
    world.shards.iter_mut().try_for_each(|shard| {
        shard.cx.has_faulty_hosts = false;
        shard.repair_all()
    })
}

/// In memory, failed undos can leave a shard without a clean database, as they can a single shard.
fn adopt_last_databases(world: &mut World) {
    for shard in world.shards.iter_mut().filter(|it| it.cx.coverage.of(Situation::FailedUndo) > 0) {
        operator::adopt_last_database(shard);
    }
}

/// Waits until every shard has acknowledged a new transfer to another.
pub fn await_service(world: &mut World, ms: u64) -> Result<bool, Violation> {
    let executed: Vec<_> = world.shards.iter().map(|it| it.cx.audit.executed()).collect();
    world.poll(ms, |world| {
        (0..).zip(&world.shards).zip(&executed).all(|((number, shard), &first)| {
            world.history.transfers_from(number, first).any(|id| shard.cx.audit.is_acknowledged(id))
        })
    })
}

/// Ends the faults, and checks that the cluster recovers with equal, correct databases.
pub fn finish(world: &mut World, is_planned: bool) -> Checked {
    world.shards[0].cx.note(|| "the faults end".into());
    calm(world)?;
    if !await_service(world, 20_000)? {
        adopt_last_databases(world);
        if !await_service(world, 90_000)? {
            world.expect(SERVES_AGAIN, |_| false)?;
        }
    }
    // An idle shard must not hold back the others.
    world.shards[0].cx.activities.fill(Activity::Idle);
    world.run_us(300_000)?;
    world.shards.iter_mut().for_each(|it| it.cx.activities.fill(Activity::Idle));
    world.expect("every replica recovers", |it| it.shards.iter().all(operator::is_healthy))?;
    world.expect("the leaders gather", |world| {
        let voters: Vec<_> = world.shards.iter().map(|it| it.cx.roster.voters()).collect();
        let has_region = voters[0].iter().any(|id| voters.iter().all(|it| it.contains(id)));
        world.leaders().is_some_and(|all| !has_region || all.iter().all(|&id| id == all[0]))
    })?;
    world.expect("every transaction is released", |world| {
        let is_done = |shard: &Cluster| {
            let mut pairs = shard.running().zip(shard.running().skip(1));
            operator::is_healthy(shard)
                && shard
                    .running()
                    .all(|it| !it.host.is_executing() || !it.host.has_waiting_clients())
                && pairs.all(|(a, b)| a.host.database() == b.host.database())
        };
        world.leaders().is_some() && world.shards.iter().all(is_done)
    })?;
    let settled = world.count(Situation::Seal);
    world.run_us(2_000_000)?;
    if world.count(Situation::Seal) > settled + 2 * world.shards.len() as u64 {
        return Violation::new("a cluster without faults keeps its epoch", String::new());
    }
    world.expect(SERVES_AGAIN, |it| it.leaders().is_some())?;
    let mut databases = Vec::new();
    for shard in &world.shards {
        shard.running().try_for_each(|it| shard.cx.audit.check_end(it.id, it.host.database()))?;
        databases.extend(shard.running().next().map(|it| it.host.database()));
    }
    world.history.check(&databases)?;
    if is_planned {
        world.history.check_nothing_dropped(&databases)?;
    }
    let number = world.random.below(world.shards.len());
    let id = world.shards[number].ids()[0];
    // A callback that a fault has delayed may still make the first check incomplete.
    if check(world, number, id, 30_000)?
        || world.run_us(2_000_000).and(check(world, number, id, 30_000))?
    {
        world.expect(formats::ARE_AGREED, |it| it.shards.iter().all(formats::are_agreed))?;
        let have_caught_up = |it: &mut World| it.shards.iter().all(operator::have_floors_caught_up);
        return world.expect(floor::CATCHES_UP, have_caught_up);
    }
    Violation::new("a check of a healthy shard completes", format!("shard {number}"))
}
