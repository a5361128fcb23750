//! Where the logs are: in the hosts' databases, and in the members' Raft logs. What a leader says
//! about further failures must be true, and a database is given up only while there is another.

use std::collections::{BTreeMap, VecDeque};

use mako_raft::ids::{MemberId, ProcessId};
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::output::{Role, Status, Survives};
use mako_raft::types::assessment::Shortfall;
use mako_raft::types::snapshot::{Activity, Progress, SnapshotMessage};
use raft::eraftpb::{Message, MessageType};

use super::completeness::Completeness;
use super::exemptions::Exemption;
use super::recovery::ledger::can_save_as_leader;
use super::{durability, ensure, snapshots, Checked};
use crate::sim::host::ledger::Ledger;
use crate::sim::plan::Feature;
use crate::sim::process::Process;
use crate::sim::world::{LifeId, World};

/// A leader that has run for this long has heard of everything that happened before.
pub(super) const TOLD_US: u64 = 3_000_000;
/// A peer that is silent for this long may count as absent. It is below every `absent_ms`.
const HEARD_US: u64 = 700_000;
/// A leader's commit index is noted at this interval.
const MARK_US: u64 = 250_000;

/// What a member has shown of its Raft log and its database.
#[derive(Debug, Default)]
pub struct Holdings {
    pub database: Completeness,
    /// The term and the index through which it has last acknowledged a leader's log.
    pub acknowledged: (u64, u64),
    /// The entry after which its Raft log begins.
    pub start: u64,
    is_witness: bool,
    /// When it last had a complete database, if its host has snapshots and so may give that up.
    complete_us: Option<u64>,
    /// When it last held entries for a save or a load.
    backlog_us: Option<u64>,
    /// How far its Raft log reached while its leader could take it to hold such entries.
    backlog_end: u64,
    droppable: u64,
    /// Without a disk: the first entry of its Raft log when it last followed.
    first_as_follower: u64,
    /// Since when each peer has been heard without a long pause, and when last.
    heard: BTreeMap<ProcessId, (u64, u64)>,
    /// By member: its last acknowledgement that has arrived here, and since when.
    told: BTreeMap<u64, (u64, u64)>,
    /// By member: when a new acknowledgement last ended a long pause, and how long that was.
    resumed: BTreeMap<u64, (u64, u64)>,
    /// By process: when its acknowledgement last ended before the entries that may be dropped.
    lagged_us: BTreeMap<ProcessId, u64>,
    /// While it leads: since when, its voters, and its commit index at some moments.
    leads_since: Option<u64>,
    voters: Vec<MemberId>,
    marks: VecDeque<(u64, u64)>,
}

impl Holdings {
    pub fn hears(&mut self, from: ProcessId, message: &PeerMessage, now_us: u64) {
        self.database.hears(message);
        if let Some(answer) = acknowledgement(message) {
            self.lagged_us.extend((answer.index < self.droppable).then_some((from, now_us)));
            let told = self.told.entry(answer.from).or_insert((answer.index, now_us));
            if told.0 != answer.index {
                if now_us - told.1 > HEARD_US {
                    self.resumed.insert(answer.from, (now_us, now_us - told.1));
                }
                *told = (answer.index, now_us);
            }
        }
        let (since, last) = self.heard.entry(from).or_insert((now_us, now_us));
        *since = if now_us - *last > HEARD_US { now_us } else { *since };
        *last = now_us;
    }

    pub fn says(&mut self, message: &PeerMessage, now_us: u64) {
        if let Some(answer) = acknowledgement(message) {
            self.acknowledge(answer.term, answer.index);
        } else if let PeerMessage::Report(report) = message {
            self.start = report.start.0;
        } else if let PeerMessage::Snapshot(_, message) = message {
            // The status does not show a backlog that has begun but is still empty.
            if matches!(**message, SnapshotMessage::Advert(it) if it.holds_backlog()) {
                self.backlog_us = Some(now_us);
            }
        }
    }

    /// It was frozen, so what it says next was true before that.
    pub fn forget_claims(&mut self) {
        self.marks.clear();
    }

    /// Whether a message of this incarnation has arrived.
    pub(super) fn has_heard(&self, life: &Process) -> bool {
        self.heard
            .get(&life.me)
            .is_some_and(|&(_, last)| last > life.seen.started_us + HEARD_US / 2)
    }

    fn acknowledge(&mut self, term: u64, index: u64) {
        let (before, through) = self.acknowledged;
        self.acknowledged = (term, if term == before { through.max(index) } else { index });
    }

    /// Its Raft log matches the shard's through this entry.
    fn through(&self, status: &Status) -> u64 {
        let last = if status.role_kind == Role::Leader { status.last.0 } else { 0 };
        last.max(status.commit.0).max(self.acknowledged.1)
    }

    /// It needs no entries up to here from its leader: they are delivered, held, or in its backlog.
    /// Logs with timestamps are held for an old host too.
    fn secured(&self, status: &Status, has_timestamps: bool, now_us: u64) -> u64 {
        let has_backlog = status.snapshot.backlog_entries > 0
            || self.backlog_us.is_some_and(|at| now_us - at < HEARD_US);
        match has_backlog || has_timestamps || status.watermark.is_some() {
            true => self.through(status),
            false => status.delivered.0.max(self.backlog_end),
        }
    }
}

fn acknowledgement(message: &PeerMessage) -> Option<&Message> {
    let PeerMessage::Raft(_, answer) = message else { return None };
    (answer.get_msg_type() == MessageType::MsgAppendResponse && !answer.reject).then_some(answer)
}

fn through(life: &Process) -> u64 {
    life.holdings.through(&life.replica.status())
}

/// Whether a host that had a complete database is loading a stored snapshot.
fn is_reloading(life: &Process, status: &Status) -> bool {
    life.holdings.complete_us.is_some() && is_loading(status)
}

fn is_loading(status: &Status) -> bool {
    status.snapshot.progress.iter().any(|it| it.activity == Activity::Loading)
}

/// Whether it loads a snapshot that was stored for an adoption.
fn loads_candidate(world: &World, life: &Process) -> bool {
    let stored = life.status.snapshot.stored.map(|it| it.index);
    let mut candidates = world.incarnations(life.shard).flat_map(|it| &it.snapshots.candidates);
    is_loading(&life.status) && candidates.any(|&it| Some(it) == stored)
}

/// Runs whenever the status of `id` is new.
pub(super) fn check(world: &mut World, id: LifeId) -> Checked {
    let (now, life) = (world.now(), &mut world.lives[id]);
    let (shard, status, holdings) =
        (&world.cx.shards[life.shard], &life.status, &mut life.holdings);
    if status.role_kind == Role::Leader {
        // It keeps what it leads with when it is deposed.
        holdings.acknowledge(status.term.0, status.last.0);
    }
    if !shard.is_tolerated || world.cx.exempt_if(shard.has_lost_majority, Exemption::LostMajority) {
        return Ok(());
    }
    if world.cx.plan.has(Feature::Snapshots) && !status.is_witness {
        holdings.complete_us = Some(now);
    }
    let occupies_host = |it: &Progress| matches!(it.activity, Activity::Saving | Activity::Loading);
    let is_hashing = status.check.as_ref().is_some_and(|it| it.hashing_ms.is_some());
    if status.snapshot.backlog_entries > 0
        || is_hashing
        || status.snapshot.progress.iter().any(occupies_host)
    {
        holdings.backlog_us = Some(now);
    }
    if holdings.backlog_us.is_some_and(|at| now - at < HEARD_US) {
        holdings.backlog_end = holdings.through(status);
    }
    if status.role_kind != Role::Leader && !world.machines[life.machine].has_disk {
        holdings.first_as_follower = status.first_in_memory.0;
    }
    let dropped = std::mem::replace(&mut holdings.droppable, status.droppable.0);
    let becomes_witness =
        !std::mem::replace(&mut holdings.is_witness, status.is_witness) && status.is_witness;
    if !world.cx.plan.is_durable() {
        let life = &world.lives[id];
        check_cut(world, life, dropped)?;
        if becomes_witness && life.account().logs() > 0 {
            check_another_database(world, life)?;
        }
    }
    check_newcomers(world, id)?;
    check_claim(world, id)
}

fn check_claim(world: &mut World, id: LifeId) -> Checked {
    let (now, life) = (world.now(), &mut world.lives[id]);
    let marks = &mut life.holdings.marks;
    // A member that has returned from an old copy has less than it had said.
    let has_forgotten = world.cx.shards[life.shard].has_forgotten;
    let Some(survives) = life
        .status
        .survives
        .filter(|_| !world.cx.exempt_if(has_forgotten, Exemption::ForgottenEntries))
    else {
        marks.clear();
        return Ok(());
    };
    let is_mark = marks.back().is_none_or(|&(at, _)| now - at >= MARK_US);
    marks.extend(is_mark.then_some((now, life.status.commit.0)));
    while marks.get(1).is_some_and(|&(at, _)| now - at >= TOLD_US) {
        marks.pop_front();
    }
    let told = marks.front().filter(|&&(at, _)| now - at >= TOLD_US).map(|&(_, commit)| commit);
    durability::check(world, id, told.unwrap_or(0), is_mark)?;
    told.filter(|_| is_mark)
        .map_or(Ok(()), |commit| check_survives(world, &world.lives[id], survives, commit))
}

/// A newcomer votes once the others that are heard have the Raft log through its start. Otherwise
/// entries could be lost while members are replaced one by one.
fn check_newcomers(world: &mut World, id: LifeId) -> Checked {
    let (now, Process { holdings, status, .. }) = (world.now(), &mut world.lives[id]);
    if status.role_kind != Role::Leader {
        (holdings.leads_since, holdings.voters) = (None, Vec::new());
        return Ok(());
    }
    let leads_since = *holdings.leads_since.get_or_insert(now);
    if holdings.voters == status.voter_members {
        return Ok(());
    }
    let before = std::mem::replace(&mut holdings.voters, status.voter_members.clone());
    let (leader, status) = (&world.lives[id], &world.lives[id].status);
    let life_of = |&member: &MemberId| world.life_of(leader, member);
    let is_new = |member: &&MemberId| !before.is_empty() && !before.contains(member);
    for newcomer in status.voter_members.iter().filter(is_new).filter_map(life_of) {
        let was_there = |since: u64| since <= newcomer.seen.started_us;
        let is_heard = |life: &&Process| {
            // What an earlier incarnation of the process has sent says nothing about this one.
            let speaks = |&(since, last): &(u64, u64)| {
                was_there(since) && now - last < HEARD_US && last >= life.seen.started_us
            };
            // The leader hears only one of two processes with the same id.
            let is_twin = |it: &Process| {
                it.me == life.me
                    && it.id != life.id
                    && it.seen.ended_us.is_none_or(|at| !was_there(at))
            };
            ![id, newcomer.id].contains(&life.id)
                && !world.incarnations(life.shard).any(is_twin)
                && was_there(life.seen.started_us)
                && life.is_running()
                && leader.holdings.heard.get(&life.me).is_some_and(speaks)
        };
        // A member that is behind the cut needs a log start itself, and one that has acknowledged
        // nothing for `absent_ms` is not waited for. Clocks are wrong by less than a fifth.
        let is_awaited = |life: &&Process| {
            let Some(member) = life.member.map(MemberId::get) else { return false };
            let absent_us = world.cx.plan.timing.absent_ms * 800;
            // It may have returned only after the promotion was proposed.
            let was_absent = |&(at, pause_us): &(u64, u64)| !was_there(at) && pause_us >= absent_us;
            leader.holdings.told.get(&member).is_some_and(|&(told, at)| {
                told + 1 >= status.first_in_memory.0 && now - at < absent_us
            }) && !leader.holdings.resumed.get(&member).is_some_and(was_absent)
        };
        let start = newcomer.holdings.start;
        for other in
            status.voter_members.iter().filter_map(life_of).filter(is_heard).filter(is_awaited)
        {
            let has = through(other);
            ensure(
                has >= start || !was_there(leads_since),
                "a newcomer votes once the others have what it lacks",
                || {
                    format!(
                        "p{} has the log after entry {start}, p{} through {has}",
                        newcomer.machine, other.machine
                    )
                },
            )?;
        }
    }
    Ok(())
}

/// A leader drops what a running host still needs only while two others have it, including itself.
fn check_cut(world: &World, leader: &Process, before: u64) -> Checked {
    let (now, after) = (world.now(), leader.status.droppable.0);
    let grows = leader.status.role_kind == Role::Leader && after > before;
    // After a fault the leader's view may lag, and an old report may overtake a newer one.
    // Its own twin keeps taking its connections, so its followers appear to crash.
    let is_calm = world.is_quiet() && world.machines[leader.machine].twin.is_none();
    if !grows || world.cx.plan.has(Feature::Datagrams) || !is_calm {
        return Ok(());
    }
    let has_timestamps = world.shard_of(leader).has_timestamps;
    // A faulty host's callback may be so late that it cannot be told from a hung one.
    let seems_stuck = |life: &Process| {
        let mut voters = leader.status.assessment.iter().flat_map(|it| &it.voters);
        voters.any(|it| it.process == life.me && it.shortfall == Some(Shortfall::StuckCallbacks))
    };
    let has_hung = |it: &Process| {
        let is_late = world.cx.plan.has(Feature::FaultyHosts) && seems_stuck(it);
        it.applier.is_blocked() || it.applier.has_met_cut() || is_late
    };
    // The leader takes a process for dead once its twin, or its successor on another machine, has
    // connected. So it need not wait for either of them, but may rely on the one that has the entries.
    let has_namesake = |life: &Process| {
        let is_namesake = |it: &Process| it.me == life.me && it.id != life.id && it.is_alive();
        world.incarnations(life.shard).any(is_namesake)
    };
    let has_entries =
        |it: &Process| it.holdings.secured(&it.replica.status(), has_timestamps, now) >= after;
    // A hung callback or save looks like a long one at first, and its backlog may keep all that is dropped.
    let seems_reliable = |it: &Process| !seems_stuck(it) && has_entries(it);
    let counts = |it: &&Process| {
        it.lineage == leader.lineage
            && it.member.is_some_and(|it| leader.status.voter_members.contains(&it))
            && (!has_namesake(it) || has_entries(it))
            && !world.machines[it.machine].defects.is_disk_hung
            && !(it.id != leader.id
                && has_hung(it)
                && !seems_reliable(it)
                && can_save_as_leader(world, leader))
    };
    let twins = world.running(leader.shard).filter_map(|it| world.machines[it.machine].twin);
    let voters = world.running(leader.shard).chain(twins.map(|id| &world.lives[id])).filter(counts);
    // The cached status may not show a promotion yet.
    let statuses = voters.map(|it| (it, it.replica.status())).filter(|(_, status)| {
        !status.is_witness && status.member.is_some_and(|it| status.voter_members.contains(&it))
    });
    let databases: Vec<_> = statuses
        .map(|(it, status)| (it.me, it.holdings.secured(&status, has_timestamps, now)))
        .collect();
    let is_cut = |(process, has): &(ProcessId, u64)| {
        let speaks = |&(since, last): &(u64, u64)| now - last < HEARD_US && now - since > HEARD_US;
        // A follower without a disk cannot keep all that a leader with one keeps for a slow member.
        let was_gone =
            world.cx.plan.has(Feature::MixedDisks) && has + 1 < leader.holdings.first_as_follower;
        // The status is seen late, so it may have been catching up from the leader's disk by then.
        let was_behind = world.machines[leader.machine].has_disk
            && leader.holdings.lagged_us.get(process).is_some_and(|at| now - at < HEARD_US);
        leader.holdings.heard.get(process).is_some_and(speaks)
            && (before..after).contains(has)
            && !was_gone
            && !was_behind
    };
    let holds = databases.len() > 2 || !databases.iter().any(is_cut);
    ensure(holds, "the last database beside the leader's is waited for", || {
        format!(
            "p{} drops entries {before} to {after}, and databases are at {databases:?}",
            leader.machine
        )
    })
}

fn check_another_database(world: &World, gives_up: &Process) -> Checked {
    // A reload may start just after the leader has crashed, or has given up its database for an
    // adopted one, before anyone can know that.
    let is_unheard =
        |at: u64| is_reloading(gives_up, &gives_up.status) && world.now() - at < HEARD_US;
    let has_one = |life: &Process| {
        let status = life.replica.status();
        let is_superseded_leader =
            status.role_kind == Role::Leader && snapshots::has_adopted(world, life.shard);
        life.id != gives_up.id
            && life.lineage == gives_up.lineage
            && world.machines[life.machine].is_voter()
            && life.seen.ended_us.is_none_or(is_unheard)
            && (!status.is_witness
                || is_superseded_leader && life.holdings.complete_us.is_some_and(is_unheard))
            && life.account().logs() > 0
    };
    // A database that has diverged is of no use, and it reloads as soon as there is a snapshot.
    let may_have_diverged =
        gives_up.host.ledger().is_none_or(Ledger::has_gap) || gives_up.account().totals.lost > 0;
    let has_snapshot = may_have_diverged && is_reloading(gives_up, &gives_up.status);
    // The adopter may have crashed, and left its database with those that load its snapshot.
    let is_adopted =
        world.running(gives_up.shard).any(|it| it.id != gives_up.id && loads_candidate(world, it));
    let holds = has_snapshot || is_adopted || world.incarnations(gives_up.shard).any(has_one);
    ensure(holds, "the last complete database is never thrown away", || {
        format!("p{}", gives_up.machine)
    })
}

/// What was committed up to `commit` a while ago is held as often as the leader says.
fn check_survives(world: &World, leader: &Process, survives: Survives, commit: u64) -> Checked {
    let (now, voters) = (world.now(), &leader.status.voter_members);
    // A process that has just ended may still be counted.
    let is_counted = |it: &&Process| it.seen.ended_us.is_none_or(|at| now - at < TOLD_US);
    let counted = voters.iter().filter_map(|&it| world.life_of(leader, it)).filter(is_counted);
    let (mut logs, mut databases) = (0, 0);
    for life in counted {
        let starts = || {
            world
                .incarnations(life.shard)
                .filter(|it| (it.lineage, it.member) == (life.lineage, life.member))
        };
        // A restarted member has shown nothing yet, but has recovered what it had acknowledged.
        let has_recovered =
            || life.replica.status().last.0 >= commit && starts().any(|it| through(it) >= commit);
        logs += usize::from(life.holdings.through(&life.status) >= commit || has_recovered());
        let was_complete =
            |it: &Process| it.holdings.complete_us.is_some_and(|at| now - at < TOLD_US);
        databases += usize::from(!life.status.is_witness || starts().any(was_complete));
    }
    let text = || {
        format!("{survives:?}, and of {voters:?}, {logs} have entry {commit} and {databases} a database")
    };
    ensure(
        survives.log == 0 || logs > voters.len() / 2 + survives.log,
        "the log survives as many failures as its leader says",
        text,
    )?;
    ensure(
        survives.databases == 0 || databases > survives.databases,
        "a database survives as many failures as the leader says",
        text,
    )
}

/// Some database or snapshot can still get every committed log from the members' Raft logs. With all
/// voters on disk, `durability.rs` demands more.
pub(super) fn check_every_log_is_somewhere(world: &World, number: usize) -> Checked {
    let shard = &world.cx.shards[number];
    if !shard.is_tolerated || shard.has_lost_majority || world.cx.plan.is_durable() {
        return Ok(());
    }
    let (lineage, committed) = (shard.log.newest(), shard.log.commit_index(shard.log.newest()));
    let is_there = |it: &&Process| {
        it.is_alive() && it.lineage == lineage && world.machines[it.machine].is_voter()
    };
    let log_of = |life: &Process| {
        let (has_disk, status) = (world.machines[life.machine].has_disk, life.replica.status());
        let first = if has_disk { life.holdings.start + 1 } else { status.first_in_memory.0 };
        // Between two attempts at a reload, the spill has what is to be replayed after it.
        let snapshot = &status.snapshot;
        let will_retry = life.holdings.complete_us.is_some() && snapshot.load_error.is_some();
        let spilled_after = snapshot.stored.filter(|_| will_retry && snapshot.spilled_bytes > 0);
        let first = spilled_after.map_or(first, |it| first.min(it.index.0 + 1));
        // A member that has restarted from its disk still has what it acknowledged before.
        let is_same = |it: &&Process| (it.lineage, it.member) == (life.lineage, life.member);
        let acknowledged =
            world.incarnations(number).filter(is_same).map(|it| it.holdings.acknowledged.1);
        let last =
            life.holdings.through(&status).max(acknowledged.max().unwrap_or(0).min(status.last.0));
        // The status that the process has kept may be from before the load.
        (first, last, status.is_witness && !is_reloading(life, &status))
    };
    let logs: Vec<(u64, u64, bool)> =
        world.incarnations(number).filter(is_there).map(log_of).collect();
    let stored =
        world.incarnations(number).filter(is_there).flat_map(|it| it.status.snapshot.stored);
    let databases = logs.iter().filter(|it| !it.2).map(|it| it.1);
    let mut reach = databases.chain(stored.map(|it| it.index.0)).max().unwrap_or(0);
    while let Some(&(_, further, _)) =
        logs.iter().find(|&&(first, last, _)| first <= reach + 1 && last > reach)
    {
        reach = further;
    }
    ensure(reach >= committed, "every committed log is somewhere", || {
        format!("entry {} of {committed} is in no log: {logs:?}", reach + 1)
    })
}
