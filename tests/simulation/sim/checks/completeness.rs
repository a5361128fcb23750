//! Whether a host's database has every log. This follows from the messages, disks and work items
//! that the simulator has seen. The replica's status only tells when a recovery has ended, and its
//! claim to be complete counts only once the host has received the logs.
//!
//! A database becomes incomplete in three ways: its Raft log restarts after logs that it lacks, its
//! host begins a load, or an adoption supersedes it.

use std::collections::BTreeMap;

use mako_raft::ids::{LogIndex, PartitionId};
use mako_raft::replica::control::Control;
use mako_raft::replica::log_start::{LogStart, StreamStart};
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::payload::Payload;
use mako_raft::types::snapshot::{Epoch, SnapshotId};
use raft::eraftpb::{Entry, Message, MessageType};

use crate::sim::host::files::HostFiles;
use crate::sim::plan::{position, AMPLE_BYTES};
use crate::sim::process::Process;
use crate::sim::world::{LifeId, Shard, World};

/// The adoptions and log starts that leaders have sent.
#[derive(Debug, Default)]
pub struct Milestones {
    /// By lineage and index: the term and contents of each adoption entry.
    adoptions: BTreeMap<u64, BTreeMap<u64, (u64, Control)>>,
    /// By lineage: the highest index of a log start.
    log_starts: BTreeMap<u64, u64>,
}

impl Milestones {
    /// A member of `lineage` sends `message`.
    pub fn sent(&mut self, lineage: u64, message: &Message) {
        if let Some(start) = log_start(message) {
            let highest = self.log_starts.entry(lineage).or_default();
            *highest = start.index.0.max(*highest);
        }
        for entry in message.entries.iter() {
            let adoptions = self.adoptions.entry(lineage).or_default();
            if adoptions.get(&entry.index).is_some_and(|&(term, _)| term < entry.term) {
                adoptions.remove(&entry.index);
            }
            if let Some(control) = adoption(entry) {
                adoptions.insert(entry.index, (entry.term, control));
            }
        }
    }

    /// `child` continues the Raft log of `parent`.
    pub fn inherit(&mut self, parent: u64, child: u64) {
        let inherited = self.adoptions.get(&parent).cloned().unwrap_or_default();
        self.adoptions.entry(child).or_insert(inherited);
    }

    /// The epoch that is in effect after the entry at `index`.
    pub fn epoch(&self, lineage: Option<u64>, index: u64) -> Epoch {
        let adoptions = lineage.and_then(|lineage| self.adoptions.get(&lineage));
        let adoptions = adoptions.into_iter().flat_map(|it| it.range(..=index));
        adoptions.fold(Epoch::default(), |epoch, (&entry, (_, control))| {
            control.epoch_after(LogIndex(entry), epoch)
        })
    }

    /// The highest index at which a member has been told to restart its Raft log, or 0.
    pub fn last_log_start(&self, lineage: Option<u64>) -> u64 {
        lineage.and_then(|lineage| self.log_starts.get(&lineage)).map_or(0, |&index| index)
    }
}

fn log_start(message: &Message) -> Option<LogStart> {
    let is_start = message.get_msg_type() == MessageType::MsgSnapshot;
    is_start.then(|| LogStart::decode(message.get_snapshot().data.clone()).ok()).flatten()
}

fn adoption(entry: &Entry) -> Option<Control> {
    let Ok(Payload::Control(body)) = Payload::parse(&entry.data) else { return None };
    let control = Control::decode(&body).ok()?;
    matches!(control, Control::Adopt(_) | Control::AdoptSnapshot(_)).then_some(control)
}

/// The first fragments of an open log lie before the log start, so that log is skipped too.
fn required_slot(stream: &StreamStart) -> u64 {
    stream.last_slot.0 + u64::from(stream.open.is_some())
}

/// Whether a database with the logs up to `slot` cannot continue from `start`.
fn skips_logs(start: &LogStart, slot: impl Fn(PartitionId) -> u64) -> bool {
    start.streams.iter().any(|stream| slot(stream.partition) < required_slot(stream))
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Complete,
    /// The Raft log begins after logs that the host has not received.
    Skipped,
    /// A load of this snapshot has begun, and has not succeeded yet.
    Loading(SnapshotId),
    /// A snapshot was loaded, and the host has not caught up with the shard since. The replica's own
    /// Raft log is sufficient once the host has this many logs.
    Replaying(u64),
}

/// What has happened to the database of one incarnation.
#[derive(Debug, Default)]
pub struct Completeness {
    stage: Stage,
    /// The snapshot that the database descends from.
    base: Option<SnapshotId>,
    /// After a load: the last entry that its Raft log lacks. It may hold nothing but a promise.
    gap_end: u64,
    /// The snapshot that it has saved for an adoption.
    candidate: Option<SnapshotId>,
    /// The index of the last log start that was installed, and the number of logs that it skips.
    start: (u64, u64),
    /// The log starts that have arrived in this turn.
    arrived: Vec<LogStart>,
    /// As of the previous turn: the commit index, and the number of logs given to the host.
    commit: u64,
    received: u64,
    /// As of the previous turn: the first entry in memory.
    first: u64,
    /// As of the previous turn: the loads that the replica has given up.
    failed_loads: u64,
}

impl Completeness {
    /// The process has found this log start on its disk, beside these files of its host.
    pub fn recovers(&mut self, start: &LogStart, files: &HostFiles) {
        if skips_logs(start, |partition| files.slot(partition).0) {
            self.stage = Stage::Skipped;
        }
    }

    /// A message has arrived.
    pub fn hears(&mut self, message: &PeerMessage) {
        if let PeerMessage::Raft(_, message) = message {
            self.arrived.extend(log_start(message));
        }
    }

    /// A log start has arrived in this turn.
    pub fn has_news(&self) -> bool {
        !self.arrived.is_empty()
    }

    /// The replica has dropped held logs that the host was never given.
    pub fn is_given_up(&mut self) {
        self.stage = Stage::Skipped;
    }

    /// The host has been told to load `snapshot`.
    pub fn begins_load(&mut self, snapshot: SnapshotId) {
        self.stage = Stage::Loading(snapshot);
    }

    /// The load has succeeded. The Raft log in memory begins after the entry `dropped`, and the
    /// shard has delivered `logs` logs so far.
    pub fn has_loaded(&mut self, dropped: u64, logs: u64) {
        let Stage::Loading(snapshot) = self.stage else { return };
        let needed = match self.start {
            _ if snapshot.index.0 >= dropped => 0,
            (index, skipped) if index == dropped => skipped,
            _ => logs,
        };
        self.gap_end = if snapshot.index.0 >= dropped { 0 } else { dropped };
        (self.stage, self.base) = (Stage::Replaying(needed), Some(snapshot));
    }

    /// The database has been saved for an adoption.
    pub fn offers(&mut self, candidate: SnapshotId) {
        self.candidate = Some(candidate);
    }

    /// The host cannot be given further logs until it has loaded a snapshot.
    pub fn needs_load(&self) -> bool {
        matches!(self.stage, Stage::Skipped | Stage::Loading(_))
    }

    fn belongs_to(&self, epoch: Epoch) -> bool {
        epoch == Epoch::default() || self.base.is_some_and(|base| epoch.includes(base))
    }
}

/// Delivery continues after a log start that has just been installed, if the host's own files have
/// the logs that it skips.
pub(super) fn skip_logs_in_files(life: &mut Process) {
    let Some(ledger) = life.host.ledger().filter(|it| it.has_files()) else { return };
    let database = &life.holdings.database;
    let is_covered = |start: &&LogStart| {
        (database.commit + 1..life.status.first_in_memory.0).contains(&start.index.0)
            && !database.needs_load()
            && !skips_logs(start, |partition| {
                ledger
                    .table(position(partition))
                    .slot
                    .max(life.account().slots(position(partition)))
            })
    };
    let Some(start) = database.arrived.iter().rfind(is_covered).cloned() else { return };
    for stream in start.streams {
        let (partition, last_slot) = (position(stream.partition), stream.required_slot());
        if last_slot.0 > life.account().slots(partition) {
            life.threads.intakes.account.continue_after(partition, last_slot.0);
            life.threads.applier.skip_through(partition, last_slot);
            if stream.open.is_some() {
                life.threads.intakes.account.skip_open_log(partition);
            }
        }
    }
}

/// Runs whenever the status of `id` is new.
pub(super) fn track(world: &mut World, id: LifeId) {
    let (life, plan) = (&mut world.lives[id], &world.cx.plan);
    let (account, status, database) =
        (&life.threads.intakes.account, &life.status, &mut life.holdings.database);
    let log = &world.cx.shards[life.shard].log;
    let may_lose_backlog = !world.machines[life.machine].has_disk
        && (plan.spill_bytes < AMPLE_BYTES as u64 || plan.without_spill == Some(life.machine));
    let received = account.totals.own + account.totals.foreign;
    let has_received = std::mem::replace(&mut database.received, received) < received;
    let failed_loads = status.snapshot.counters.failed_loads;
    let has_given_up = std::mem::replace(&mut database.failed_loads, failed_loads) < failed_loads;
    match database.stage {
        // Nobody has provided the entries after the snapshot, and the host gets no later ones.
        Stage::Replaying(_) if has_given_up && database.gap_end > 0 => {
            database.stage = Stage::Skipped;
        }
        // The replica already had the first fragments of the open log.
        Stage::Skipped if has_received && !status.is_witness => database.stage = Stage::Complete,
        Stage::Replaying(_)
            if account.logs() >= log.logs(life.lineage)
                && status.delivered.0 >= database.gap_end =>
        {
            database.stage = Stage::Complete
        }
        // The entries that it still had to replay may be among those that have left its memory.
        Stage::Replaying(_) if may_lose_backlog && status.first_in_memory.0 > database.first => {
            database.stage = Stage::Replaying(log.logs(life.lineage));
        }
        _ => {}
    }
    database.first = status.first_in_memory.0;
    if database.candidate.is_some() && (has_received || account.announced) {
        // An adopter that has withdrawn its candidate is superseded like the others.
        let epoch = log.milestones.epoch(life.lineage, database.commit);
        let is_adopted =
            |it: &mut SnapshotId| epoch.adopted == Some(*it) || epoch.entry == it.index;
        database.base = database.candidate.take_if(is_adopted).or(database.base);
    }
    for start in std::mem::take(&mut database.arrived) {
        if (database.commit + 1..status.first_in_memory.0).contains(&start.index.0) {
            database.start = (start.index.0, start.streams.iter().map(required_slot).sum());
            let is_loading = matches!(database.stage, Stage::Loading(_));
            if !is_loading && skips_logs(&start, |partition| account.slots(position(partition))) {
                database.stage = Stage::Skipped;
            }
        }
    }
    database.commit = status.commit.0;
}

/// The epoch of the last adoption that any member of `lineage` knows to be committed.
pub(super) fn current_epoch(shard: &Shard, lineage: Option<u64>) -> Epoch {
    shard.log.milestones.epoch(lineage, shard.log.commit_index(lineage))
}

/// The entry of the adoption that this database descends from, if its replay has yet to reach it.
pub(super) fn adoption_ahead(world: &World, life: &Process) -> Option<LogIndex> {
    let epoch = current_epoch(world.shard_of(life), life.lineage);
    (epoch.entry > life.status.delivered && life.holdings.database.belongs_to(epoch))
        .then_some(epoch.entry)
}

/// Whether an adoption has replaced the history of this database.
fn is_superseded(world: &World, life: &Process) -> bool {
    !life.holdings.database.belongs_to(current_epoch(world.shard_of(life), life.lineage))
}

/// Whether the host's database and the replica's own Raft log together have every log up to the end
/// of that Raft log. The database may also contain uncommitted transactions.
pub fn has_complete_database(world: &World, life: &Process) -> bool {
    let is_continuous = match life.holdings.database.stage {
        Stage::Complete => true,
        Stage::Replaying(logs) => {
            life.account().logs() >= logs
                && life.status.delivered.0 >= life.holdings.database.gap_end
        }
        Stage::Skipped | Stage::Loading(_) => false,
    };
    is_continuous && !is_superseded(world, life)
}

/// Whether the replica has a reason to be a witness. A replay can fail until it has caught up.
pub fn may_be_witness(world: &World, life: &Process) -> bool {
    life.holdings.database.stage != Stage::Complete || is_superseded(world, life)
}
