//! Whether a host's database has every log. This follows from the messages, disks and work items
//! that the simulator has seen, and never from what a replica says about its database.
//!
//! A database becomes incomplete in three ways: its Raft log restarts after logs that it lacks, its
//! host begins a load, or an adoption supersedes it.

use std::collections::BTreeMap;

use mako_raft::ids::{LogIndex, PartitionId, Slot};
use mako_raft::replica::control::Control;
use mako_raft::replica::log_start::{LogStart, StreamStart};
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::output::Status;
use mako_raft::replica::payload::Payload;
use mako_raft::types::snapshot::{Epoch, SnapshotId};
use raft::eraftpb::{Entry, Message, MessageType};

use crate::sim::life::Life;
use crate::sim::schedule::LifeId;
use crate::sim::world::{World, FIRST_PARTITION};

/// No backlog of a simulated run exceeds this.
const AMPLE_SPILL_BYTES: u64 = 1 << 30;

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
}

impl Completeness {
    /// The process has found this log start on its disk, beside these files of its host.
    pub fn recovers(&mut self, start: &LogStart, files: &[(PartitionId, Slot)]) {
        let slot = |partition| files.iter().find(|it| it.0 == partition).map_or(0, |it| it.1 .0);
        if skips_logs(start, slot) {
            self.stage = Stage::Skipped;
        }
    }

    /// A message has arrived.
    pub fn hears(&mut self, message: &PeerMessage) {
        if let PeerMessage::Raft(_, message) = message {
            self.arrived.extend(log_start(message));
        }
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

/// The number of logs that the host has loaded or been given.
fn logs_in(life: &Life) -> u64 {
    (0..life.workers.len()).map(|partition| life.account.slots(partition)).sum()
}

impl World {
    /// The number of logs that any host in the lineage of `life` has been given.
    pub(super) fn logs_of_shard(&self, life: &Life) -> u64 {
        let logs = |lineage| (0..life.workers.len()).map(move |at| (lineage, at));
        life.lineage.into_iter().flat_map(logs).map(|(id, at)| self.checks.stream_len(id, at)).sum()
    }

    /// Runs after every turn.
    pub(super) fn track_completeness(&mut self, id: LifeId, status: &Status) {
        let life = &self.lives[id];
        let epoch = self.checks.milestones.epoch(life.lineage, life.holdings.database.commit);
        let logs = self.logs_of_shard(life);
        let has_caught_up = logs_in(life) >= logs;
        let may_lose_backlog =
            !self.plan.has_disk(life.process) && self.plan.host.spill_bytes < AMPLE_SPILL_BYTES;
        let life = &mut self.lives[id];
        let (account, database) = (&life.account, &mut life.holdings.database);
        let [_, own, foreign, _] = account.totals();
        let has_received = std::mem::replace(&mut database.received, own + foreign) < own + foreign;
        match database.stage {
            // The replica already had the first fragments of the open log.
            Stage::Skipped if has_received => database.stage = Stage::Complete,
            Stage::Replaying(_) if has_caught_up => database.stage = Stage::Complete,
            // The entries that it still had to replay may be among those that have left its memory.
            Stage::Replaying(_)
                if may_lose_backlog && status.first_in_memory.0 > database.first =>
            {
                database.stage = Stage::Replaying(logs);
            }
            _ => {}
        }
        database.first = status.first_in_memory.0;
        // An adopter that has withdrawn its candidate is superseded like the others.
        let is_adopted = |it: &SnapshotId| epoch.adopted == Some(*it) || epoch.entry == it.index;
        if has_received || account.announced {
            database.base = database.candidate.take_if(|it| is_adopted(it)).or(database.base);
        }
        let slot = |partition: PartitionId| account.slots((partition.0 - FIRST_PARTITION) as usize);
        for start in std::mem::take(&mut database.arrived) {
            let is_installed =
                (database.commit + 1..status.first_in_memory.0).contains(&start.index.0);
            let is_loading = matches!(database.stage, Stage::Loading(_));
            if is_installed {
                database.start = (start.index.0, start.streams.iter().map(required_slot).sum());
            }
            if is_installed && !is_loading && skips_logs(&start, slot) {
                database.stage = Stage::Skipped;
            }
        }
        database.commit = status.commit.0;
    }

    /// The epoch of the last adoption that any member of `lineage` knows to be committed.
    pub(super) fn current_epoch(&self, lineage: Option<u64>) -> Epoch {
        self.checks.milestones.epoch(lineage, self.checks.commit_index(lineage))
    }

    /// Whether an adoption has replaced the history of this database.
    pub(super) fn is_superseded(&self, life: &Life) -> bool {
        !life.holdings.database.belongs_to(self.current_epoch(life.lineage))
    }

    /// Whether the host's database and the replica's own Raft log together have every log up to
    /// the end of that Raft log. The database may also contain uncommitted transactions.
    pub fn has_complete_database(&self, life: &Life) -> bool {
        let is_continuous = match life.holdings.database.stage {
            Stage::Complete => true,
            Stage::Replaying(logs) => logs_in(life) >= logs,
            Stage::Skipped | Stage::Loading(_) => false,
        };
        is_continuous && !self.is_superseded(life)
    }

    /// Whether the replica has a reason to be a witness. A replay can fail until it has caught up.
    pub(in crate::sim) fn may_be_witness(&self, life: &Life) -> bool {
        life.holdings.database.stage != Stage::Complete || self.is_superseded(life)
    }
}
