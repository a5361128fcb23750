//! Every clean database and every stored snapshot equals a replay of the committed log.
//!
//! An adoption and a last-resort save may accept a difference. The snapshot records that exact
//! difference, so the databases that descend from it are still checked.

use std::collections::HashMap;

use mako_raft::replica::milestone::Milestone;
use mako_raft::replica::output::{Event, Leadership, Severity, Status};
use mako_raft::types::snapshot::{
    DatabaseState, Job, Manifest, OnStepDown, Provenance, SnapshotCounters, SnapshotEvent,
    SnapshotTask,
};

use super::checks::{Checked, Violation};
use super::excuses::Exposure;
use crate::sim::plan::Fault;
use crate::sim::run::SNAPSHOT_FIGURES;
use crate::sim::schedule::LifeId;
use crate::sim::snapshot::database::{Effect, Table};
use crate::sim::world::World;

/// What the clean databases have shown so far.
#[derive(Debug, Default)]
pub struct CleanDatabases {
    /// By lineage and entry: the process that was first clean there, and its difference from a replay.
    seen: HashMap<(u64, u64), (u16, Effect)>,
    /// A speculative database was saved below the level that can mark it. Databases that load that
    /// snapshot cannot know of its difference, and the save has warned of this.
    has_unmarked_snapshot: bool,
}

/// What one process has done with snapshots.
#[derive(Debug, Default)]
pub struct SnapshotAccount {
    counters: SnapshotCounters,
    may_adopt: bool,
    adoption: Option<Job>,
    last_resort: Option<Job>,
    has_loaded: bool,
    exposure_at_load: Exposure,
    reloads: u64,
    pub pauses: u64,
    last_resorts: u64,
    adoptions: u64,
}

impl SnapshotAccount {
    /// The replica has accepted the operator's command to adopt its database.
    pub fn allow_adoption(&mut self) {
        self.may_adopt = true;
    }

    /// Whether the operator has asked for an adoption here, directly or by force-new-cluster.
    pub fn may_adopt(&self, status: &Status) -> bool {
        self.may_adopt || status.restored
    }

    /// Whether its host has loaded a snapshot.
    pub fn has_loaded(&self) -> bool {
        self.has_loaded
    }

    /// What had happened to the database that the last load replaced.
    pub fn exposure_at_load(&self) -> Exposure {
        self.exposure_at_load
    }

    /// Whether it has begun to save a speculative database.
    pub fn has_saved_as_last_resort(&self) -> bool {
        self.last_resorts > 0
    }

    /// Its share of [`SNAPSHOT_FIGURES`]. Compactions are counted by the disk.
    pub fn figures(&self) -> [u64; SNAPSHOT_FIGURES.len()] {
        let Self { counters, reloads, pauses, last_resorts, adoptions, .. } = *self;
        let SnapshotCounters { saves, fetches, loads, damaged, .. } = counters;
        let failed = counters.failed_saves + counters.failed_fetches + counters.failed_loads;
        [saves, fetches, loads, failed, damaged, reloads, pauses, last_resorts, adoptions, 0]
    }
}

impl World {
    /// Whether an adoption has superseded the other databases at some time.
    pub(in crate::sim) fn has_adopted(&self) -> bool {
        self.lives.iter().any(|life| life.snapshots.adoptions > 0)
    }

    fn equals_replay(&self, lineage: Option<u64>, partition: usize, table: Table) -> bool {
        let replay = self.checks.replay(lineage, partition, table.slot);
        !self.checks.must_agree() || replay == Some(table.excused.inverse().then(table.state))
    }

    /// The first partition in which the host's database differs from a replay.
    fn first_difference(&self, id: LifeId) -> Option<(usize, Table)> {
        let life = &self.lives[id];
        let host = life.host.as_ref()?;
        let mut tables = (0..life.workers.len()).map(|at| (at, host.delivered_table(at)));
        tables.find(|&(partition, table)| !self.equals_replay(life.lineage, partition, table))
    }

    /// Runs after every turn.
    pub(in crate::sim) fn check_database(&mut self, id: LifeId, status: &Status) -> Checked {
        let life = &mut self.lives[id];
        life.snapshots.counters = status.snapshot.counters;
        if status.snapshot.database != DatabaseState::Clean {
            return Ok(());
        }
        let Some((partition, table)) = self.first_difference(id) else {
            return self.compare_clean_databases(id, status);
        };
        let text = format!("p{}, partition {partition}: {table:?}", self.lives[id].process);
        Violation::new("a clean database equals a replay of the log", text)
    }

    /// Each equals a replay apart from what was excused, so that has to be the same.
    fn compare_clean_databases(&mut self, id: LifeId, status: &Status) -> Checked {
        let life = &self.lives[id];
        // Below level 6 a last-resort snapshot cannot be marked, so whoever loads it seems clean.
        let is_compared = self.checks.must_agree() && !self.clean_databases.has_unmarked_snapshot;
        let (Some(host), Some(lineage), true) = (&life.host, life.lineage, is_compared) else {
            return Ok(());
        };
        let tables = (0..life.workers.len()).map(|partition| host.delivered_table(partition));
        let own =
            (life.process, tables.map(|table| table.excused).fold(Effect::NONE, Effect::then));
        let first = *self.clean_databases.seen.entry((lineage, status.delivered.0)).or_insert(own);
        if first.1 != own.1 {
            let text = format!("p{} and p{} differ at entry {}", first.0, own.0, status.delivered);
            return Violation::new("clean databases are equal", text);
        }
        Ok(())
    }

    /// A save is excused only if it is permitted and the same pass tells the operator about it.
    pub(in crate::sim) fn note_excuses(&mut self, id: LifeId, events: &[Event]) {
        let has_warning = events.iter().any(|it| matches!(it, Event::Notice(Severity::Warning, _)));
        let warns = |milestone| has_warning && events.contains(&Event::Milestone(milestone));
        for event in events {
            let Event::Snapshot(SnapshotTask::Save(job, draft)) = event else { continue };
            let status = self.status(id);
            let account = &mut self.lives[id].snapshots;
            if warns(Milestone::AdoptionSave) && account.may_adopt(&status) {
                account.adoption = Some(*job);
            } else if warns(Milestone::LastResortSave)
                && self.plan.host.promise() == OnStepDown::Unknown
            {
                account.last_resort = Some(*job);
                account.last_resorts += 1;
                self.clean_databases.has_unmarked_snapshot |=
                    draft.start.provenance == Provenance::Clean;
            }
        }
    }

    /// What a save callback writes.
    pub(in crate::sim) fn table_to_save(
        &mut self,
        id: LifeId,
        job: Job,
        partition: usize,
    ) -> Table {
        let life = &mut self.lives[id];
        let table = life.host().table(partition);
        let is_excused = [life.snapshots.adoption, life.snapshots.last_resort].contains(&Some(job));
        match self.checks.replay(life.lineage, partition, table.slot) {
            Some(replay) if is_excused => {
                Table { excused: table.state.then(replay.inverse()), ..table }
            }
            _ => table,
        }
    }

    /// Checks a task against the host's declaration.
    pub(in crate::sim) fn check_snapshot_task(
        &mut self,
        id: LifeId,
        task: &SnapshotTask,
    ) -> Checked {
        let life = &mut self.lives[id];
        if let SnapshotTask::Load(_, snapshot) = task {
            life.holdings.database.begins_load(*snapshot);
        }
        let text = || format!("p{}: {task:?}", life.process);
        let [accepted, ..] = life.account.totals();
        if matches!(task, SnapshotTask::Load(..)) && accepted > 0 {
            life.snapshots.reloads += 1;
            if self.plan.host.promise() == OnStepDown::Unknown {
                return Violation::new("an undeclared host never loads over its own logs", text());
            }
        }
        Ok(())
    }

    /// If leadership changes only by transfers, a host that can pause steps down while it is paused.
    pub(in crate::sim) fn check_is_paused(&self, id: LifeId, change: Leadership) -> Checked {
        let (life, plan) = (&self.lives[id], &self.plan);
        let is_planned =
            change == Leadership::Lost && plan.leaders_change_in_order && !life.leaving;
        if is_planned && plan.host.can_pause && life.host.as_ref().is_some_and(|it| !it.is_paused())
        {
            return Violation::new(
                "the host is paused throughout a transfer",
                format!("p{}", life.process),
            );
        }
        Ok(())
    }

    /// Delivery is about to continue after `slot`.
    pub(in crate::sim) fn check_loaded(
        &mut self,
        id: LifeId,
        partition: usize,
        slot: u64,
    ) -> Checked {
        let (is_superseded, logs) = (self.has_adopted(), self.logs_of_shard(&self.lives[id]));
        let life = &mut self.lives[id];
        let (table, before) = (*life.host().table_mut(partition), life.account.slots(partition));
        let text = format!(
            "p{}, partition {partition}: slot {slot} after {before}, {table:?}",
            life.process
        );
        if table.slot != slot {
            return Violation::new("delivery continues where the loaded snapshot ends", text);
        }
        if slot < before && self.plan.host.promise() != OnStepDown::Reload && !is_superseded {
            return Violation::new("only a host that reloads sees a slot twice", text);
        }
        life.snapshots.has_loaded = true;
        life.snapshots.exposure_at_load = Exposure::of(life);
        life.holdings.database.has_loaded(life.replica.status().first_in_memory.0 - 1, logs);
        life.account.delivered = 0;
        self.checks.loaded(life.lineage.expect("only members load"), partition, slot);
        Ok(())
    }

    /// Reads back every snapshot that the store commits or verifies.
    pub(in crate::sim) fn check_store_result(
        &mut self,
        id: LifeId,
        event: &SnapshotEvent,
    ) -> Checked {
        let process = self.lives[id].process;
        let disk = &mut self.processes[process as usize].disk;
        match event {
            SnapshotEvent::Stored(job, manifest) | SnapshotEvent::Verified(job, manifest) => {
                // A candidate that was never adopted is of no use, whatever its index.
                if disk.snapshot() > Some(manifest.start.index.0) && !disk.holds_candidate {
                    let text =
                        format!("p{process}: {} after {:?}", manifest.start.index, disk.snapshot());
                    return Violation::new(
                        "a snapshot on disk is not replaced by an older one",
                        text,
                    );
                }
                disk.set_snapshot(Some(manifest.start.index.0));
                disk.holds_candidate = manifest.start.provenance == Provenance::Candidate;
                self.check_snapshot(id, *job, manifest)
            }
            SnapshotEvent::Damaged(_, why)
                if disk.snapshot().is_some() && !self.plan.faults.has(Fault::SnapshotDamage) =>
            {
                Violation::new("a stored snapshot survives a crash", format!("p{process}: {why}"))
            }
            _ => Ok(()),
        }
    }

    fn check_snapshot(&mut self, id: LifeId, job: Job, manifest: &Manifest) -> Checked {
        let is_adopted = self.lives[id].snapshots.adoption == Some(job);
        self.lives[id].snapshots.adoptions += u64::from(is_adopted);
        if is_adopted {
            self.lives[id].holdings.database.offers(manifest.id());
        }
        for (partition, stream) in manifest.start.streams.iter().enumerate() {
            let part = self.lives[id].jobs().read(manifest.id(), partition);
            let table = part.as_ref().map_or(Table::GARBAGE, |&(table, _)| table);
            if table.slot != stream.last_slot.0
                || !self.equals_replay(Some(manifest.lineage), partition, table)
            {
                let (process, index) = (self.lives[id].process, manifest.start.index);
                let text = format!("p{process}, entry {index}, {stream:?}: {part:?}");
                return Violation::new("a snapshot equals a replay of the log", text);
            }
            if is_adopted {
                self.lives[id].host().table_mut(partition).excused = table.excused;
            }
        }
        Ok(())
    }

    /// A line for a transcript: what the replica reports, and what its host really has.
    pub(in crate::sim) fn describe_database(&self, id: LifeId) -> String {
        let (life, status) = (&self.lives[id], self.status(id).snapshot);
        let table = life.host.as_ref().map(|host| host.delivered_table(0)).unwrap_or_default();
        let contents = match self.first_difference(id) {
            Some(_) => " and uncommitted transactions",
            None if table.excused != Effect::NONE => " and adopted transactions",
            None => "",
        };
        let stored = status
            .stored
            .map_or("no snapshot".into(), |it| format!("snapshot at entry {}", it.index));
        format!("p{}  {}: {} logs{contents}; {stored}", life.process, status.database, table.slot)
    }
}
