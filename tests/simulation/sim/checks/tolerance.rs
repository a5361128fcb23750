//! What may be lost now without losing more than the shard tolerates.
//!
//! A shard keeps its promises while a majority of its voters keep their memory, and one database
//! can become complete. Faults stay within that, unless the run is reckless.

use mako_raft::ids::MemberId;
use mako_raft::replica::output::{Role, Status};
use mako_raft::types::assessment::Shortfall;
use mako_raft::types::lineage::introduction::BootstrapMode;
use mako_raft::types::members::MemberChange;
use mako_raft::types::snapshot::{DatabaseState, OnStepDown};

use super::completeness::has_complete_database;
use super::durability::disk_rebuilds_through;
use super::excuses::promise_of;
use crate::sim::process::Process;
use crate::sim::world::files::voters_in;
use crate::sim::world::{LifeId, MachineId, World};

/// Whether the process may crash, which loses its memory unless all Raft logs are on disk.
pub fn may_crash(world: &World, id: LifeId) -> bool {
    let life = &world.lives[id];
    let is_seated = || world.machines[life.machine].disk().member().is_some();
    // After a rescue many may be empty, and those that could tell them of the shard must stay.
    let is_alone = || world.members(life.shard).len() == 1;
    let is_known = || {
        !world.shard_of(life).has_lost_majority
            || is_seated() && (is_alone() || !may_bootstrap(world, life))
    };
    world.cx.plan.is_durable() && is_known() || may_lose(world, id)
}

/// Whether a process that is shutting down may exit. It no longer campaigns, so the others may
/// need its restart, and they have been allowed to fail because its disk keeps its vote.
pub fn may_exit(world: &World, id: LifeId) -> bool {
    let life = &world.lives[id];
    let keeps_vote = world.cx.plan.is_durable()
        && world.machines[life.machine].disk().member().is_some()
        && blank_voters(world, life.shard, None).len() <= world.voters(life.shard).len() / 2;
    // A leader does not promote a learner that it knows to be leaving.
    let stays_learner = latest_leader(world, life.shard).is_some_and(|(_, status)| {
        let mut voters = status.assessment.iter().flat_map(|it| &it.voters);
        !status.changing_members
            && !status.voters.contains(&life.me)
            && voters
                .any(|it| it.process == life.me && it.shortfall == Some(Shortfall::ShuttingDown))
    });
    keeps_vote || stays_learner || may_crash(world, id)
}

/// Whether everything that the process remembers may be lost.
pub fn may_lose(world: &World, id: LifeId) -> bool {
    let (life, plan) = (&world.lives[id], &world.cx.plan);
    let (shard, machine) = (world.shard_of(life), &world.machines[life.machine]);
    if !shard.is_tolerated
        || !machine.is_voter() && (world.voters(life.shard).len() > 1 || life.host.bank().is_none())
    {
        return true;
    }
    if life.lineage.is_none() && machine.disk().member().is_none() {
        // What it has promised during a bootstrap may be what keeps two lineages apart.
        return !life.seen.took_part;
    }
    // A change from one twin to the other may need both, so nobody else can be missed.
    let has_twin = |&it: &MachineId| it != life.machine && world.machines[it].twin.is_some();
    let Some((leader, status)) = latest_leader(world, life.shard) else { return false };
    if shard.machines.iter().any(has_twin) || status.changing_members || may_bootstrap(world, life)
    {
        return false;
    }
    let keeping: Vec<MemberId> = status
        .voter_members
        .iter()
        .copied()
        .filter(|&it| keeps_its_vote(world, (leader, &status), it, life))
        .collect();
    let is_removing =
        shard.request.as_ref().is_some_and(|it| matches!(it.change, MemberChange::Remove(_)));
    let is_shrinking = is_removing || shard.table.members.iter().any(|it| it.is_leaving);
    // A new voter may be promoted just as it is lost.
    let is_joining = status.learners.contains(&life.me) && !status.voters.contains(&life.me);
    let needs_spare = awaits_upgrade(world, life)
        || (is_shrinking || is_joining) && status.voter_members.len() % 2 == 1;
    if keeping.len() <= status.voter_members.len() / 2 + usize::from(needs_spare) {
        return false;
    }
    let is_whole = |&member: &MemberId| {
        world
            .life_of(leader, member)
            .is_some_and(|it| it.is_alive() && has_complete_database(world, it))
    };
    let others = world.voters(life.shard).into_iter().filter(|&it| it != life.machine);
    let mut spares =
        usable_databases(world, leader, others.filter(|&it| !is_being_moved(world, it)).collect());
    // An old host that has stopped at a cut has no database left to lose.
    let has_spare = life.applier.has_met_cut() || spares.nth(is_shrinking.into()).is_some();
    !plan.may_compact() || keeping.iter().any(is_whole) && has_spare
}

/// The leader in the highest term, unless another process knows more than it does.
fn latest_leader(world: &World, shard: usize) -> Option<(&Process, Status)> {
    let alive = || world.incarnations(shard).filter(|it| it.is_alive());
    let leader =
        alive().filter(|it| it.replica.role() == Role::Leader).max_by_key(|it| it.status.term)?;
    let status = leader.replica.status();
    let is_behind = |it: Status| it.term <= status.term && it.commit <= status.commit;
    alive().map(|it| it.replica.status()).all(is_behind).then_some((leader, status))
}

/// Whether `member` could vote as the leader expects once `lost` is gone.
fn keeps_its_vote(
    world: &World,
    (leader, status): (&Process, &Status),
    member: MemberId,
    lost: &Process,
) -> bool {
    let is_durable = world.cx.plan.is_durable();
    let is_written = |machine: MachineId| {
        let disk = world.machines[machine].disk();
        (disk.lineage(), disk.member()) == (leader.lineage, Some(member))
    };
    let Some(life) = world.life_of(leader, member).filter(|it| it.is_alive()) else {
        let mut others = world.shard_of(lost).members.iter().filter(|&&it| it != lost.machine);
        return is_durable && others.any(|&it| is_written(it) && !world.machines[it].is_held);
    };
    // A member votes by the configuration that it has applied, and needs what others may have dropped.
    let view = life.replica.status();
    let family =
        world.incarnations(life.shard).filter(|it| it.lineage == leader.lineage && !is_durable);
    life.id != lost.id
        && (is_written(life.machine) || !world.machines[life.machine].has_disk)
        && (is_durable || !life.is_leaving() && !life.applier.has_met_cut())
        && world.shard_of(lost).members.contains(&life.machine)
        && !is_being_moved(world, life.machine)
        && (&view.voter_members, view.changing_members) == (&status.voter_members, false)
        && family
            .map(|it| it.status.droppable)
            .all(|it| it <= view.delivered.max(held_through(&view)))
}

/// The others will dial its new address, so it keeps only the links that it has.
fn is_being_moved(world: &World, id: MachineId) -> bool {
    let machine = &world.machines[id];
    let request = world.cx.shards[machine.shard].request.as_ref();
    request.is_some_and(
        |it| matches!(&it.change, MemberChange::Update(name, _) if *name == machine.name),
    )
}

/// A bank's replica keeps the committed entries that it holds back.
fn held_through(status: &Status) -> mako_raft::ids::LogIndex {
    status.watermark.as_ref().map_or_else(Default::default, |_| status.commit)
}

/// The voters from whose database the shard could continue. One that is unreachable or lags counts,
/// as long as no entry that it needs may be compacted. So does a diverged ledger, which can be adopted.
pub fn usable_databases<'a>(
    world: &'a World,
    leader: &'a Process,
    voters: Vec<MachineId>,
) -> impl Iterator<Item = MachineId> + 'a {
    let (status, lineage, shard) =
        (leader.replica.status(), leader.lineage, world.shard_of(leader));
    let family = world.incarnations(leader.shard).filter(|it| it.lineage == lineage);
    let compacted = family.map(|it| it.replica.status().droppable.0.max(it.holdings.start)).max();
    let needed = shard.log.milestones.last_log_start(lineage).max(compacted.unwrap_or(0));
    voters.into_iter().filter(move |&id| {
        let (machine, life) = (&world.machines[id], world.process(id));
        let member = life.map_or(machine.disk().member(), |it| it.member);
        if !member.is_some_and(|it| status.voter_members.contains(&it))
            || machine.disk().is_damaged()
        {
            return false;
        }
        let is_complete =
            |life: &Process| life.lineage == lineage && has_complete_database(world, life);
        if world.cx.plan.is_durable() {
            // The process may crash at any time, so its directory must be sufficient too.
            let is_there = life.map_or(!machine.is_held, is_complete);
            let keeps_all = !world.cx.plan.may_compact();
            return is_there
                && (keeps_all || disk_rebuilds_through(world, id, leader) >= Some(needed));
        }
        life.is_some_and(|life| {
            let (term, acknowledged) = life.holdings.acknowledged;
            let matched = if term == status.term.0 { acknowledged } else { 0 };
            // An old host stops at the next cut.
            let is_usable = life.host.ledger().is_some()
                || life.replica.database_state() == DatabaseState::Clean
                    && !(life.software.is_old_host && shard.has_timestamps);
            // A replica needs every entry after its snapshot, even if none of them has a log.
            is_complete(life)
                && !life.status.is_witness
                && is_usable
                && (life.id == leader.id || !reloads_with_entries_of_others(world, life))
                && !life.is_leaving()
                && matched.max(life.account().commit) >= needed
        })
    })
}

/// A former leader may give up its database at any moment, for a snapshot whose later entries it no
/// longer has. It cannot know at once that the replica which has them is lost.
fn reloads_with_entries_of_others(world: &World, life: &Process) -> bool {
    let mut stored = world.running(life.shard).filter_map(|it| it.status.snapshot.stored);
    promise_of(life) == OnStepDown::Reload
        && life.replica.database_state() != DatabaseState::Clean
        && stored.any(|it| it.index.0 + 1 < life.status.first_in_memory.0)
}

/// An old host will stop at a cut. The shard must then be able to do without that process too.
fn awaits_upgrade(world: &World, lost: &Process) -> bool {
    let plan = &world.cx.plan;
    let is_old = |it: &Process| it.software.is_old_host && !lost.software.is_old_host;
    // No upgrade can count on a machine that has been replaced.
    !plan.is_durable()
        && world.shard_of(lost).members.contains(&lost.machine)
        && world.running(lost.shard).any(|it| it.id != lost.id && is_old(it))
}

/// Whether a majority without `machine` has on disk all that it has acknowledged, and nobody will
/// ask again for a vote that it has given. It may then return with less.
pub fn others_have_all_of(world: &World, machine: MachineId) -> bool {
    let (shard, disk) = (world.machines[machine].shard, world.machines[machine].disk());
    if !world.machines[machine].is_voter() {
        return true;
    }
    let (Some(term), Some((leader, status))) = (disk.settled_term(), latest_leader(world, shard))
    else {
        return false;
    };
    let voters = world.voters(shard);
    let others = || voters.iter().copied().filter(|&it| it != machine);
    let disks = || others().map(|it| world.machines[it].disk());
    let keeping = disks().filter(|it| {
        it.member().is_some_and(|it| status.voter_members.contains(&it)) && it.has_all_of(disk)
    });
    // Compacted entries survive only in a database or a snapshot.
    let has_database = |other: MachineId| {
        let last = world.lives.iter().rev().find(|it| it.machine == other);
        last.is_some_and(|it| has_complete_database(world, it))
            || disk_rebuilds_through(world, other, leader).is_some()
    };
    disks().all(|it| it.remembers_term(term))
        && keeping.count() > status.voter_members.len() / 2
        && others().any(has_database)
        && !status.changing_members
        && blank_voters(world, shard, None).len() < voters.len() / 2
}

/// The voters that have no memory of a lineage, or would have none without `lost`.
pub fn blank_voters(world: &World, shard: usize, lost: Option<LifeId>) -> Vec<MachineId> {
    let is_blank = |&id: &MachineId| {
        let machine = &world.machines[id];
        let mut lives = [machine.process, machine.twin]
            .into_iter()
            .flatten()
            .filter(|&it| Some(it) != lost)
            .peekable();
        match lives.peek() {
            Some(_) => lives.any(|it| world.lives[it].member.is_none()),
            None => {
                machine.disk().member().is_none()
                    || lost.is_some_and(|it| world.lives[it].machine == id)
            }
        }
    };
    world.voters(shard).into_iter().filter(is_blank).collect()
}

/// Whether, without `lost`, a file would list only blank voters, which could then bootstrap a second
/// lineage.
pub fn may_bootstrap(world: &World, lost: &Process) -> bool {
    let blank = blank_voters(world, lost.shard, Some(lost.id));
    let is_automatic = |&&id: &&MachineId| world.bootstrap_mode(id) == BootstrapMode::Auto;
    let machines = blank.iter().filter(is_automatic).map(|&it| &world.machines[it]);
    let mut tables = machines.flat_map(|it| it.file.iter().chain(&it.storage.table));
    blank.len() == world.voters(lost.shard).len()
        || tables.any(|it| voters_in(it).all(|voter| blank.contains(&voter)))
}
