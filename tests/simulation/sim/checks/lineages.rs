//! How lineages arise, admit members and halt, whatever the operator does. Each check runs before
//! its event is recorded in the shard's history.

use std::sync::Arc;

use mako_raft::ids::{LogIndex, MemberId, ProcessId};
use mako_raft::replica::output::{Event, Gate, Leadership, Role};
use mako_raft::types::lineage::introduction::{BootstrapMode, Mandate};
use mako_raft::types::members::MemberTable;

use super::history::{LineageHistory, Origin};
use super::{ensure, Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::process::Process;
use crate::sim::world::files::{lists, machine_of, voters_in};
use crate::sim::world::{LifeId, World};

const ALL_VOTERS_ARE_EMPTY: &str = "a shard is created only while all voters are present and empty";

/// A voter counts as reachable once it has been so for this long.
const REACHABLE_US: u64 = 4_000_000;
/// The time to ask a voter at a new address.
const WARNING_US: u64 = 500_000;
/// `mako-raft init` has no effect later than this after its last repetition.
const INIT_US: u64 = 5_000_000;
/// The time within which an accidental lineage must be halted.
pub const HALT_US: u64 = 8_000_000;
/// The uncertainty of the moment at which a lineage was created.
const CREATION_US: u64 = 1_000_000;

fn has_lasted(world: &World, since: Option<u64>, us: u64) -> bool {
    since.is_some_and(|since| world.now() - since >= us)
}

/// The voters of any lineage at the addresses at which `life` expects voters.
fn reachable_voters<'a>(world: &'a World, life: &'a Process) -> impl Iterator<Item = &'a Process> {
    voters_in(&life.table).filter_map(|it| world.process(it)).filter(|it| {
        has_lasted(world, it.seen.voter_since, REACHABLE_US)
            && has_lasted(world, world.network.free_since(life.machine, it.machine), REACHABLE_US)
    })
}

/// Whether the two should answer each other's inquiries.
fn are_acquainted(one: &Process, other: &Process) -> bool {
    let may_gain_name = |it: &Process| !it.inquires || it.replica.has_lineage();
    let has_same_files = one.table.shard == other.table.shard;
    match (one.name, other.name) {
        (Some(its), Some(theirs)) => its == theirs,
        (Some(_), None) => has_same_files && may_gain_name(other),
        (None, Some(_)) => has_same_files && may_gain_name(one),
        (None, None) => has_same_files,
    }
}

pub fn count_start(world: &mut World, id: LifeId) {
    let life = &world.lives[id];
    let is_replaced =
        world.shard_of(life).history.lineages().any(|it| it.replaced.contains_key(&life.machine));
    let situation = reachable_voters(world, life).next().and_then(|voter| {
        let has_same_files = are_acquainted(life, voter) && life.table.shard == voter.table.shard;
        match (life.name, voter.name) {
            (Some(_), None) if has_same_files => Some(Count::NameGained),
            _ if !life.seen.is_empty => None,
            _ if has_same_files => Some(Count::EmptyBesideVoter),
            (Some(its), Some(theirs)) if its != theirs => Some(Count::EmptyBesideOtherName),
            _ => Some(Count::EmptyBesideOtherFiles),
        }
    });
    situation.into_iter().for_each(|it| world.cx.count(it));
    world.cx.count_if(is_replaced, Count::ReplacedMachineStarted);
}

/// It has returned with a disk from the time when it was the only voter, so it is a majority that has
/// lost what it had acknowledged.
fn has_forgotten_other_voters(world: &World, life: &Process) -> bool {
    // A process that is being removed may not have heard that it votes no longer.
    let stays = |it: &Process| world.shard_of(it).table.get(it.me).is_some_and(|it| !it.is_leaving);
    let knows_more =
        |it: &Process| it.lineage == life.lineage && it.status.voter_members.len() > 1 && stays(it);
    world.shard_of(life).has_forgotten
        && life.status.voter_members.len() == 1
        && world.running(life.shard).any(knows_more)
}

pub(super) fn check_event(world: &mut World, id: LifeId, event: &Event) -> Checked {
    let (now, life) = (world.now(), &world.lives[id]);
    let shard = life.shard;
    match *event {
        Event::Joined { lineage, member } => return join(world, id, lineage, member),
        Event::Members(ref table) => {
            check_table(world, life, table)?;
            world.cx.shards[shard].history.adopted(life, table);
            world.lives[id].seen.table_changed_us = Some(now);
        }
        Event::Renumbered(ref table, me) => {
            check_renumbering(world, life, table, me)?;
            world.cx.count(Count::Renumbering);
            world.lives[id].seen.lineage = None;
        }
        Event::Leadership(Leadership::Gained { .. }) => {
            check_leader(world, life)?;
            let has_rival = world
                .running(shard)
                .any(|it| it.gate() == Gate::Open && it.lineage != life.lineage);
            let is_first =
                world.cx.shards[shard].history.elected(life, now, &mut world.cx.coverage);
            world.cx.count_if(is_first && has_rival, Count::TwoLeaders);
        }
        // A sole voter leads without a message.
        Event::Leader { term, leader }
            if leader == Some(life.me) && life.status.role_kind == Role::Leader =>
        {
            // A crash may still undo a lineage that is not on disk, and nobody has seen it.
            let machine = &world.machines[life.machine];
            let is_lasting = !machine.has_disk || machine.disk().lineage() == life.lineage;
            if let Some((lineage, member)) = life.lineage.zip(life.member)
                && is_lasting
                && term == life.status.term
            {
                if has_forgotten_other_voters(world, life) {
                    world.cx.shards[shard].exceed_tolerance();
                    world.cx.shards[shard].log.let_replicas_differ();
                }
                world.cx.shards[shard].log.leads(lineage, term.0, member.get())?;
            }
        }
        _ => {}
    }
    Ok(())
}

fn join(world: &mut World, id: LifeId, lineage: u64, member: MemberId) -> Checked {
    let (now, life) = (world.now(), &world.lives[id]);
    let generation = life.status.lineage.map_or(0, |(generation, _)| generation);
    if !world.shard_of(life).history.knows(lineage) && generation > 1 {
        let shard = &mut world.cx.shards[life.shard];
        shard.history.forced(lineage, life);
        let kept = shard.audit.settled().through(LogIndex(life.account().commit));
        shard.audit.rewind(kept, life.seen.lineage);
        (shard.last_takeover, shard.has_seen_difference) = (None, false);
        world.cx.count(Count::ForcedCluster);
    } else if !world.shard_of(life).history.knows(lineage) {
        let creation = life.replica.introduction().standing.details.and_then(|it| it.creation);
        // It makes no claim until its seat is on disk.
        let is_commanded =
            creation.map_or(has_command(world, life), |it| it.mandate == Mandate::Commanded);
        let origin = if is_commanded { Origin::Initialized } else { Origin::Automatic };
        check_bootstrap(world, life, origin)?;
        world.cx.count_if(is_commanded, Count::Init);
        world.cx.shards[life.shard].history.bootstrapped(lineage, life, origin, now);
    }
    check_seat(world, life, lineage, member)?;
    world.cx.shards[life.shard].history.joined(lineage, life);
    world.cx.shards[life.shard].log.joined(generation, lineage);
    let seen = &mut world.lives[id].seen;
    (seen.lineage, seen.joined_us, seen.voter_since) = (Some(lineage), now, None);
    Ok(())
}

fn has_command(world: &World, life: &Process) -> bool {
    world.shard_of(life).history.last_init.is_some_and(|at| world.now() - at < INIT_US)
}

/// Every voter in the creator's table has had an empty incarnation that agreed, after a command if
/// it waits for one.
fn check_bootstrap(world: &World, creator: &Process, origin: Origin) -> Checked {
    let is_founder = |it: &&Process| creator.seen.founders.contains(&it.run);
    let founders: Vec<&Process> = world.incarnations(creator.shard).filter(is_founder).collect();
    let waits = |it: &&Process| world.bootstrap_mode(it.machine) == BootstrapMode::Manual;
    let needs_command = origin == Origin::Initialized || founders.iter().any(waits);
    ensure(
        has_command(world, creator) || !needs_command,
        "no lineage arises without its command",
        || format!("p{}: {origin:?}", creator.machine),
    )?;
    for voter in creator.table.members.iter().filter(|it| it.is_voter()) {
        let has_agreed = |it: &&Process| {
            it.me == voter.id && (it.id == creator.id || it.seen.has_accepted_lineage)
        };
        let text = || format!("p{} has bootstrapped without {}", creator.machine, voter.name);
        ensure(founders.iter().any(has_agreed), ALL_VOTERS_ARE_EMPTY, text)?;
    }
    for founder in founders.iter().filter(|it| it.is_alive()) {
        let text = || format!("p{} has data", founder.machine);
        ensure(founder.account().commit == 0, ALL_VOTERS_ARE_EMPTY, text)?;
        // The founder's own files may list other voters than those of the creator.
        let has_had_time =
            founder.seen.table_changed_us.is_none_or(|at| world.now() - at >= WARNING_US);
        let counts = |voter: &&Process| {
            let is_unknown = !voter.inquires && !are_acquainted(founder, voter);
            founder.inquires && has_had_time && !voter.replica.status().leaving && !is_unknown
        };
        if let Some(voter) = reachable_voters(world, founder).find(counts) {
            let text = format!("p{} can reach p{}", founder.machine, voter.machine);
            return Violation::new("no lineage arises while a voter can be reached", text);
        }
    }
    Ok(())
}

fn check_renumbering(world: &World, life: &Process, table: &MemberTable, me: ProcessId) -> Checked {
    let is_own = machine_of(table, me) == Some(life.machine)
        && table.get(me).is_some_and(|it| it.name == world.machines[life.machine].name);
    let is_allowed = is_own && life.name.is_some() && life.account().logs() == 0;
    ensure(is_allowed, "only an empty, named process takes an id, and only its own", || {
        format!("p{} becomes {me}", life.machine)
    })
}

fn check_seat(world: &World, life: &Process, id: u64, member: MemberId) -> Checked {
    let lineage = world.shard_of(life).history.lineage(id);
    let text = || format!("p{} becomes {member} of {id:016x}", life.machine);
    let has_left =
        life.seen.lineage.is_some_and(|old| old != id && !lineage.ancestors.contains(&old));
    ensure(!has_left || life.account().logs() == 0, "no member gives up its data", text)?;
    if !life.inquires || lineage.has_had_earlier_leader {
        return Ok(());
    }
    // An earlier release leaves no record against which the files could be checked.
    if lineage.has_led
        && !lineage.founders.contains(&life.run)
        && !lineage.earlier_members.contains(&life.me)
    {
        check_owner(world, life, lineage, &life.table)?;
    }
    let is_replaced = lineage.replaced.get(&life.machine).is_some_and(|&its| member > its);
    ensure(!is_replaced, "a replaced machine gets no seat", text)
}

/// `life` puts `table` into effect.
fn check_table(world: &World, life: &Process, table: &Arc<MemberTable>) -> Checked {
    let shard = world.shard_of(life);
    let Some(lineage) = shard.history.of(life).filter(|_| *table != life.table) else {
        return Ok(());
    };
    let is_rival =
        |it: &Arc<MemberTable>| it.version == table.version && !it.is_seed() && it != table;
    let is_unique =
        !shard.is_tolerated || shard.has_lost_majority || !lineage.tables.iter().any(is_rival);
    ensure(is_unique, "a version has one member table", || format!("{table:?}"))?;
    // A blank member may be on its way to another lineage, and is checked when it gets there.
    let has_left = life.status.lineage.map(|(_, id)| id) != life.seen.lineage;
    if has_left || !life.inquires || lineage.has_had_earlier_leader {
        return Ok(());
    }
    if shard.history.is_known_to(life, table) {
        return check_owner(world, life, lineage, table);
    }
    let changes = lineage
        .changed_by(table)
        .into_iter()
        .filter(|_| table.version.epoch == lineage.table().version.epoch);
    for changed in changes {
        let other = lineage.unfinished().find(|other| other.id != changed);
        ensure(other.is_none(), "one voter moves or joins at a time", || {
            format!("table {} changes {changed} before {other:?} has joined", table.version)
        })?;
    }
    Ok(())
}

fn check_owner(
    world: &World,
    life: &Process,
    lineage: &LineageHistory,
    table: &Arc<MemberTable>,
) -> Checked {
    let history = &world.shard_of(life).history;
    let mut family = lineage.ancestors.iter().map(|&id| history.lineage(id)).chain([lineage]);
    let is_own = table.is_seed() || family.any(|it| it.tables.contains(table));
    ensure(is_own, "a member adopts no table of another lineage", || {
        format!("p{} ({:?}) adopts table {}", life.machine, lineage.origin, table.version)
    })
}

/// The host of `leader` is told that it leads.
fn check_leader(world: &World, leader: &Process) -> Checked {
    let Some(lineage) = world.shard_of(leader).history.of(leader) else { return Ok(()) };
    let is_live = |it: &Process| {
        it.inquires
            && are_acquainted(leader, it)
            && has_lasted(world, it.seen.serving_since, REACHABLE_US)
    };
    let must_wait = lineage.origin == Origin::Restored && !lineage.has_led && leader.inquires;
    let mut voters = reachable_voters(world, leader).filter(|it| it.lineage != leader.lineage);
    let (has, inherited) = (leader.account().logs(), lineage.inherited_logs);
    let text = || format!("p{} leads with {has} of {inherited} logs", leader.machine);
    ensure(
        !(must_wait && voters.any(is_live)),
        "a restored process waits beside a live shard",
        text,
    )?;
    let may_lack = !world.shard_of(leader).log.must_agree();
    ensure(has >= inherited || may_lack, "a restored or forced lineage keeps its data", text)
}

/// Notes how long each process has had its role. Accidental lineages are halted, and no others.
pub(super) fn observe(world: &mut World, shard: usize) -> Checked {
    let now = world.now();
    for at in 0..world.cx.shards[shard].machines.len() {
        let Some(id) = world.machines[world.cx.shards[shard].machines[at]].process else {
            continue;
        };
        let life = &mut world.lives[id];
        let (role, term) = (life.status.role_kind, life.status.term.0);
        let is_active =
            matches!(role, Role::Follower | Role::Candidate | Role::Leader | Role::Suspended);
        let votes = is_active && life.has_vote() && life.status.commit.0 > 0;
        let serves = votes && life.status.leader.is_some() && life.is_running();
        let leads = life.gate() == Gate::Open && life.is_running();
        let seen = &mut life.seen;
        seen.serving_since = serves.then(|| seen.serving_since.unwrap_or(now));
        seen.voter_since = votes.then(|| seen.voter_since.unwrap_or(now));
        seen.leader_since =
            leads.then(|| seen.leader_since.filter(|it| it.1 == term).unwrap_or((now, term)));
        seen.lineage = life.status.lineage.map(|(_, id)| id);
        world.cx.shards[shard].history.observe(life, now, &mut world.cx.coverage);
    }
    let history = &world.cx.shards[shard].history;
    for life in world.running(shard) {
        let Some(lineage) = history.of(life) else { continue };
        let is_accidental = lineage.origin == Origin::Automatic
            && history.lineages().any(|it| it.has_led && it.created < lineage.created);
        let text = || format!("p{} ({:?})", life.machine, lineage.origin);
        ensure(
            is_accidental || life.status.role_kind != Role::Halted,
            "only an accidental lineage is halted",
            text,
        )?;
        let must_halt =
            is_accidental && !lineage.was_resumed && has_older_leader(world, life, lineage);
        ensure(!must_halt, "an accidental lineage is halted", text)?;
    }
    Ok(())
}

/// Whether `founder` leads within reach of a leader that has had the time to prove that its lineage
/// is older, by both the wall clocks and the monotonic clocks.
fn has_older_leader(world: &World, founder: &Process, ours: &LineageHistory) -> bool {
    let has_led = |it: &Process| has_lasted(world, it.seen.leader_since.map(|it| it.0), HALT_US);
    let is_older = |leader: &Process| {
        let Some(theirs) = world.shard_of(leader).history.of(leader) else { return false };
        !theirs.has_had_earlier_leader
            && are_acquainted(founder, leader)
            && theirs.created_unix_ms + CREATION_US / 1_000 < ours.created_unix_ms
            && leader.seen.joined_us.max(theirs.aging_since) + CREATION_US < founder.seen.started_us
            && lists(&leader.table, founder.machine)
            // A leader whose directory was moved does not dial its own former address.
            && machine_of(&leader.table, leader.me) != Some(founder.machine)
            && has_lasted(world, leader.seen.table_changed_us.or(Some(0)), HALT_US)
            && has_led(leader)
            && has_lasted(world, world.network.free_since(founder.machine, leader.machine), HALT_US)
    };
    ours.founders.contains(&founder.run)
        && !ours.has_had_earlier_leader
        && has_led(founder)
        && world.running(founder.shard).any(is_older)
}
