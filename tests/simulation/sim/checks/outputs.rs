//! The work items and the events of a turn, and the state that it leaves.

use mako_raft::ids::{PartitionId, ProcessId, Slot};
use mako_raft::replica::milestone::Milestone;
use mako_raft::replica::output::{Delivery, Event, Gate, Leadership, Outputs, Role, WorkItem};
use mako_raft::types::snapshot::SnapshotTask;

use super::audit::DATABASES_ARE_EQUAL;
use super::{
    bank, completeness, ensure, lineages, reads, snapshots, sole_executor, Checked, Violation,
};
use crate::sim::coverage::Count;
use crate::sim::host::Contents;
use crate::sim::plan::{position, Feature};
use crate::sim::process::Process;
use crate::sim::world::files::machine_at;
use crate::sim::world::{LifeId, World};

/// What a leader may have in flight to one follower: 48 messages of 1 MiB.
const LOG_BYTES_SLACK: usize = 48 << 20;
const EARLIER_LOGS_COME_FIRST: &str = "leadership is announced after all earlier logs";

/// Notes what the whole turn says before its parts are judged, since its lists have no common order.
pub fn look_ahead(world: &mut World, id: LifeId, out: &Outputs) {
    completeness::skip_logs_in_files(&mut world.lives[id]);
    if out.events.is_empty() {
        return;
    }
    let life = &mut world.lives[id];
    let role = life.replica.role();
    if role == Role::Unformed {
        (life.lineage, life.member) = (None, None);
    }
    for event in &out.events {
        match *event {
            Event::Leader { leader: Some(leader), .. }
                if leader != life.me || role != Role::Leader =>
            {
                life.threads.intakes.account.knew_other_leader = true;
            }
            Event::Joined { lineage, member } => {
                if let Some(parent) = life.lineage.filter(|&it| it != lineage) {
                    let slots = (0..world.cx.plan.partitions).map(|it| life.account().slots(it));
                    world.cx.shards[life.shard].log.continue_as(parent, lineage, slots);
                    life.seen.reads.require_nothing();
                    life.seen.met_descendant = false;
                }
                (life.lineage, life.member) = (Some(lineage), Some(member));
                let written = out.writes.iter().rev().find_map(|it| it.membership.clone());
                let seat = written.or_else(|| life.replica.introduction().standing.member);
                life.seen.founders =
                    seat.iter().flat_map(|it| &it.0.members).map(|it| it.run).collect();
            }
            _ => {}
        }
    }
    snapshots::note_excuses(world, id, &out.events);
}

pub fn loses_leadership(events: &[Event]) -> bool {
    events.contains(&Event::Leadership(Leadership::Lost))
}

/// Returns the logs in `item`. `is_deposed` says that this turn announces the loss of leadership.
pub fn check_item(
    world: &mut World,
    id: LifeId,
    item: &WorkItem,
    is_deposed: bool,
) -> Result<Contents, Violation> {
    match *item {
        WorkItem::Deliver(ref delivery) => return deliver(world, id, delivery, is_deposed),
        WorkItem::Lost { partition, logs } => lose(world, id, partition, logs, true)?,
        WorkItem::Unknown { partition, logs } => lose(world, id, partition, logs, false)?,
        WorkItem::Save { .. } | WorkItem::Load { .. } | WorkItem::Digest { .. } => {}
    }
    Ok(Contents::default())
}

fn deliver(
    world: &mut World,
    id: LifeId,
    delivery: &Delivery,
    is_deposed: bool,
) -> Result<Contents, Violation> {
    let (life, cx) = (&mut world.lives[id], &mut world.cx);
    let Some(lineage) = life.lineage else {
        return Violation::new("only members deliver", format!("{delivery:?}"));
    };
    let contents = Contents::of(&delivery.body, life.host.bank().is_some())?;
    let (partition, slot, logs) =
        (position(delivery.partition), delivery.first_slot.0, &contents.prints);
    if life.threads.intakes.account.replaces_open_log(partition, slot) {
        life.continue_after(partition, Slot(slot - 1));
    }
    let (threads, is_own) = (&mut life.threads, delivery.executed_here);
    let account = &mut threads.intakes.account;
    let accepted_us = account.deliver(partition, delivery, logs)?;
    cx.story(|| {
        let (callback, last) =
            (if is_own { "leader" } else { "follower" }, account.slots(partition));
        format!(
            "delivers partition {} slots {slot}..={last} to the {callback} callback",
            delivery.partition
        )
    });
    ensure(is_own || !account.announced || is_deposed, EARLIER_LOGS_COME_FIRST, || {
        format!("p{}, partition {partition}: slot {slot} of another run", life.machine)
    })?;
    if let Some(ledger) = threads.host.ledger_mut()
        && is_own
    {
        ledger.check_reads(logs, account.last_foreign(partition))?;
        cx.shard().served_us = cx.shard().served_us.max(accepted_us);
    }
    // After a load, the database lacks the logs of this incarnation like any others.
    let run = (is_own || !threads.snapshots.has_loaded).then_some(life.run);
    let new = cx.shard().log.deliver((lineage, partition), slot, logs, run, is_own)?;
    cx.coverage.count_many(Count::Delivered, new);
    Ok(contents)
}

/// A log whose outcome is not certain may still be delivered elsewhere.
fn lose(
    world: &mut World,
    id: LifeId,
    partition: PartitionId,
    count: u32,
    is_certain: bool,
) -> Checked {
    let life = &world.lives[id];
    let is_superseded = snapshots::has_adopted(world, life.shard) && life.status.is_witness
        || is_excluded(world, life);
    let (life, cx) = (&mut world.lives[id], &mut world.cx);
    let logs = life.threads.intakes.account.lose(position(partition), count as usize)?;
    cx.story(|| format!("loses {count} logs of partition {partition}"));
    let has_gap = life.has_gap();
    if let Some(ledger) = life.host.ledger_mut() {
        ledger.log_lost();
    }
    cx.coverage.count_many(Count::Lost, count.into());
    if life.account().queued_in_hope {
        cx.coverage.count_many(Count::LostEarly, count.into());
    }
    let (account, text) =
        (life.account(), || format!("p{}, partition {partition}: {count} logs", life.machine));
    // A host also loses the logs that follow a dropped one, and with a watermark any refused one.
    let has_cause =
        account.knew_other_leader || is_superseded || has_gap || life.host.has_watermark();
    ensure(
        !account.announced || has_cause || life.is_leaving(),
        "nothing is lost while no other run is known to lead",
        text,
    )?;
    ensure(
        !cx.is_planned || account.queued_in_hope || life.is_leaving(),
        "a hand-over loses nothing",
        text,
    )?;
    if is_certain {
        cx.shard().log.lose(life.lineage, position(partition), &logs)?;
    }
    Ok(())
}

/// Runs before `event` takes effect.
pub fn check_event(world: &mut World, id: LifeId, event: &Event) -> Checked {
    lineages::check_event(world, id, event)?;
    if sole_executor::check_event(world, id, event)? {
        return Ok(());
    }
    let life = &mut world.lives[id];
    match event {
        Event::Gate(Gate::Queue) if !life.is_announced() => {
            life.intakes.account.queued_in_hope = true
        }
        Event::Leader { leader, .. } => {
            world.cx.count_if(*leader == Some(life.me), Count::Election)
        }
        Event::Leadership(change) => return announce(world, id, *change),
        Event::Read(read, result) => return reads::end(world, id, *read, result),
        Event::Snapshot(SnapshotTask::Load(_, snapshot)) => {
            return snapshots::check_load(world, id, *snapshot)
        }
        Event::Milestone(milestone) => return reach(world, id, *milestone),
        Event::Fatal(text) => return Violation::new("nothing is fatal", text.clone()),
        _ => {}
    }
    Ok(())
}

/// The process has been halted, removed, or moved to another machine.
fn is_excluded(world: &World, life: &Process) -> bool {
    matches!(life.replica.role(), Role::Halted | Role::Removed)
        || world.shard_of(life).table.get(life.me).is_none()
        || life.table.get(life.me).is_some_and(|it| machine_at(it.address.port) != life.machine)
}

fn announce(world: &mut World, id: LifeId, change: Leadership) -> Checked {
    let life = &world.lives[id];
    // An adoption, a halt, a removal or the end of a host's execution needs no known successor.
    let adopts = world.incarnations(life.shard).any(|it| it.snapshots.may_adopt(&it.status));
    let has_gap = life.has_gap();
    let may_step_down = adopts || has_gap || life.host.has_watermark() || is_excluded(world, life);
    world.lives[id].intakes.account.announce(change, may_step_down)?;
    let life = &world.lives[id];
    let name = || format!("p{}", life.machine);
    if change == Leadership::Lost {
        let can_pause =
            world.cx.plan.has(Feature::Pause) && world.cx.is_planned && !life.is_leaving();
        let executes = life.host.saving_ledger().is_some_and(|it| !it.is_paused());
        return ensure(!(can_pause && executes), "the host is paused throughout a transfer", name);
    }
    let leadership = life.lineage.map(|it| (it, life.replica.status().term.0));
    ensure(
        life.seen.last_transfer != leadership,
        "no host is started after its successor was told to campaign",
        name,
    )?;
    world.cx.count(Count::Announcement);
    let shard = world.shard_of(life);
    // A leader that was frozen may not have heard yet that its term is over.
    let is_current = world.running(life.shard).all(|it| it.account().term <= life.status.term.0);
    let lineage = life.lineage.filter(|_| is_current && shard.is_tolerated);
    for partition in 0..world.cx.plan.partitions {
        let (has, told) = (life.account().slots(partition), life.applier.told(partition).0);
        let all = lineage.map_or(has, |it| shard.log.stream_len(it, partition));
        let text =
            || format!("{}, partition {partition}: {has} ({told} returned) of {all} logs", name());
        ensure(has == all, "a host that is announced as leader has every log", text)?;
        ensure(told >= life.account().last_foreign(partition), EARLIER_LOGS_COME_FIRST, text)?;
    }
    bank::check_announcement(world, id)
}

fn reach(world: &mut World, id: LifeId, milestone: Milestone) -> Checked {
    let (life, cx) = (&mut world.lives[id], &mut world.cx);
    let (machine, shard) = (life.machine, &mut cx.shards[life.shard]);
    let text = || format!("p{machine}: {milestone:?}");
    match milestone {
        Milestone::ReplaySkipped => {
            life.seen.has_skipped_replay = true;
            cx.count(Count::ReplaySkipped);
        }
        Milestone::ReplaySave => cx.count(Count::ReplaySave),
        Milestone::Shortcut => cx.count(Count::Shortcut),
        // A rebuild would otherwise hide a difference that an unattended check has found.
        Milestone::DigestsDiffer => ensure(shard.may_differ(), DATABASES_ARE_EQUAL, text)?,
        Milestone::DifferenceRecorded => {
            shard.has_seen_difference = true;
        }
        Milestone::TimestampDidNotRise => {
            Violation::new("a host is started above all timestamps", text())?
        }
        Milestone::DatabaseGivenUp => {
            life.holdings.database.is_given_up();
            cx.count(Count::Overflow);
        }
        Milestone::TransactionsDropped => cx.count(Count::LateStop),
        Milestone::Takeover(index) => {
            cx.count_if(life.is_undoing(), Count::TakeoverInUndo);
            bank::count_takeover(index.0, cx);
        }
        Milestone::Adopted => {
            // A follower may have applied the last finding after the operator's command.
            shard.has_seen_difference = false;
            cx.count(Count::Adoption);
            if let Some(ledger) = life.host.ledger_mut() {
                ledger.database_replaced();
            }
            let is_diverged = life.host.bank().is_some_and(|it| it.has_lost_log());
            ensure(
                !is_diverged || life.snapshots.is_asked_to_adopt,
                "only the operator adopts a diverged database",
                text,
            )?;
        }
        Milestone::UnlistedMemberRemoved => return check_removal(life),
        Milestone::LastResortSave | Milestone::AdoptionSave => {}
    }
    Ok(())
}

/// The leader removes a member that its files no longer name.
fn check_removal(life: &Process) -> Checked {
    let is_away = |id: &ProcessId| {
        *id != life.me
            && !life.status.connected.contains(id)
            && !life.seen.just_disconnected.contains(id)
    };
    let away = life.table.members.iter().filter(|it| it.is_voter()).map(|it| it.id).find(is_away);
    ensure(away.is_none(), "a member is removed only while all that remain are connected", || {
        format!("{away:?} is not")
    })
}

pub(super) fn check_account(life: &Process) -> Checked {
    let (held, account) = (life.intakes.logs() + life.replica.undecided_logs(), life.account());
    // The logs that a closing gate has surrendered are reported in the next turn.
    ensure(
        held == account.undecided() || life.replica.has_work(),
        "accepted = delivered + lost + undecided",
        || format!("p{} holds {held} logs after {:?}", life.machine, account.totals),
    )?;
    if life.is_leaving() {
        return Ok(());
    }
    account.check_gate(life.gate())
}

pub(super) fn check_status(world: &mut World, id: LifeId) -> Checked {
    let life = &mut world.lives[id];
    let (status, account) = (&life.status, &mut life.threads.intakes.account);
    world.cx.shards[life.shard].log.commits(life.lineage, status.commit.0);
    let text = || format!("p{}: {status:?}", life.machine);
    let progress = [status.term.0, status.commit.0, status.delivered.0];
    for (now, before) in
        progress.into_iter().zip([&mut account.term, &mut account.commit, &mut account.delivered])
    {
        ensure(now >= std::mem::replace(before, now), "progress never goes back", text)?;
    }
    let leads = status.role_kind == Role::Leader;
    ensure(
        !(life.seen.met_descendant && (leads || account.announced)),
        "a child generation wins over its parent",
        text,
    )?;
    ensure(
        !(status.is_witness && leads && account.announced),
        "a host without a complete database does not lead",
        text,
    )?;
    ensure(
        status.delivered <= status.commit && status.commit <= status.last,
        "delivered <= committed <= last",
        text,
    )?;
    let limit = world.cx.plan.limits.log_memory_bytes + LOG_BYTES_SLACK;
    ensure(status.log_bytes <= limit, "the log in memory is bounded", text)
}
