//! Every clean ledger and each of its stored snapshots equals a replay of the committed log.
//!
//! An adoption and a last-resort save may accept a difference. The snapshot records that exact
//! difference, so the databases that descend from it are still checked.

use std::collections::BTreeMap;

use mako_raft::ids::{LogIndex, PartitionId, Slot};
use mako_raft::replica::milestone::Milestone;
use mako_raft::replica::output::{Event, Severity, Status};
use mako_raft::types::snapshot::{
    DatabaseState, Job, Manifest, OnStepDown, Provenance, SnapshotEvent, SnapshotId, SnapshotTask,
};

use super::completeness::adoption_ahead;
use super::excuses::Exposure;
use super::{ensure, Checked};
use crate::sim::coverage::Count;
use crate::sim::faults::growth::without_ballast;
use crate::sim::host::table::{Effect, Table};
use crate::sim::plan::Feature;
use crate::sim::plan::{partition_id, position};
use crate::sim::process::Process;
use crate::sim::world::{LifeId, MachineId, Shard, World};

/// What the clean databases of a shard have shown.
#[derive(Debug, Default)]
pub struct CleanDatabases {
    /// By lineage, entry and any later adoption that they descend from: the first that was clean
    /// there, and its difference from a replay.
    seen: BTreeMap<(u64, u64, Option<LogIndex>), (MachineId, Effect)>,
}

/// What one process has done with snapshots.
#[derive(Debug, Default)]
pub struct SnapshotAccount {
    /// The replica has accepted the operator's command to adopt its database.
    pub is_asked_to_adopt: bool,
    pub has_loaded: bool,
    /// What had happened to the database that the last load replaced.
    pub exposure_at_load: Exposure,
    /// The last entry of each snapshot that it has stored for an adoption.
    pub candidates: Vec<LogIndex>,
    adoption: Option<Job>,
    last_resort: Option<Job>,
}

impl SnapshotAccount {
    /// Whether the operator has asked for an adoption here, directly or by `force-new-cluster`.
    pub fn may_adopt(&self, status: &Status) -> bool {
        self.is_asked_to_adopt || status.restored
    }

    pub fn has_stored_candidate(&self) -> bool {
        !self.candidates.is_empty()
    }

    pub fn has_saved_as_last_resort(&self) -> bool {
        self.last_resort.is_some()
    }

    /// Whether this save may differ from a replay.
    pub fn excuses(&self, job: Job) -> bool {
        [self.adoption, self.last_resort].contains(&Some(job))
    }
}

/// Whether an adoption may have superseded the other databases at some time.
pub fn has_adopted(world: &World, shard: usize) -> bool {
    world.incarnations(shard).any(|it| it.snapshots.has_stored_candidate())
}

fn equals_replay(shard: &Shard, lineage: Option<u64>, partition: usize, table: Table) -> bool {
    !shard.log.must_agree()
        || shard.log.replay(lineage, partition, table.slot)
            == Some(table.excused.inverse().then(table.state))
}

/// The first partition in which a ledger differs from a replay.
fn first_difference(world: &World, life: &Process) -> Option<(usize, Table)> {
    let ledger = life.host.saving_ledger()?;
    let mut tables = (0..world.cx.plan.partitions).map(|at| (at, ledger.delivered_table(at)));
    tables.find(|&(partition, table)| {
        !equals_replay(world.shard_of(life), life.lineage, partition, table)
    })
}

/// Runs whenever the status of `id` is new.
pub(super) fn check_database(world: &mut World, id: LifeId) -> Checked {
    let life = &world.lives[id];
    let is_clean = life.status.snapshot.database == DatabaseState::Clean;
    let Some(ledger) = life.host.saving_ledger().filter(|_| is_clean) else { return Ok(()) };
    let difference = first_difference(world, life);
    ensure(difference.is_none(), "a clean database equals a replay of the log", || {
        format!("p{}: {difference:?}", life.machine)
    })?;
    // Each equals a replay apart from what was excused, so that has to be the same.
    let adoption = adoption_ahead(world, life);
    let shard = &mut world.cx.shards[life.shard];
    let is_compared = shard.log.must_agree();
    let Some(lineage) = life.lineage.filter(|_| is_compared) else { return Ok(()) };
    let tables = (0..world.cx.plan.partitions).map(|partition| ledger.delivered_table(partition));
    let (own, entry) =
        (tables.map(|table| table.excused).fold(Effect::NONE, Effect::then), life.status.delivered);
    let (first, its) =
        *shard.clean.seen.entry((lineage, entry.0, adoption)).or_insert((life.machine, own));
    ensure(its == own, "clean databases are equal", || {
        format!("p{first} and p{} at entry {entry}", life.machine)
    })
}

/// A save is excused only if it is permitted and the same turn tells the operator about it.
pub(super) fn note_excuses(world: &mut World, id: LifeId, events: &[Event]) {
    let (life, cx) = (&mut world.lives[id], &mut world.cx);
    let has_warning = || events.iter().any(|it| matches!(it, Event::Notice(Severity::Warning, _)));
    let warns = |milestone| has_warning() && events.contains(&Event::Milestone(milestone));
    for event in events {
        let Event::Snapshot(SnapshotTask::Save(job, _)) = event else { continue };
        let is_undeclared =
            life.host.ledger().is_some_and(|it| it.on_step_down() == OnStepDown::Unknown);
        if warns(Milestone::AdoptionSave) && life.snapshots.may_adopt(&life.status) {
            life.snapshots.adoption = Some(*job);
        } else if warns(Milestone::LastResortSave) && is_undeclared {
            life.snapshots.last_resort = Some(*job);
            cx.count(Count::LastResort);
        }
    }
}

/// The host is told to load `snapshot`.
pub(super) fn check_load(world: &mut World, id: LifeId, snapshot: SnapshotId) -> Checked {
    let life = &mut world.lives[id];
    life.holdings.database.begins_load(snapshot);
    let is_reload = life.account().totals.accepted > 0;
    world.cx.count_if(is_reload, Count::Reload);
    let is_undeclared =
        life.host.ledger().is_some_and(|it| it.on_step_down() == OnStepDown::Unknown);
    ensure(
        !(is_reload && is_undeclared),
        "an undeclared host never loads over its own logs",
        || format!("p{}", life.machine),
    )
}

/// Delivery continues after `slots`.
pub fn check_loaded(world: &mut World, id: LifeId, slots: &[(PartitionId, Slot)]) -> Checked {
    let number = world.lives[id].shard;
    let (is_superseded, is_sole_voter) =
        (has_adopted(world, number), world.voters(number).len() == 1);
    let (life, shard) = (&mut world.lives[id], &mut world.cx.shards[number]);
    let lineage = life.lineage.expect("only members load");
    // Only an earlier process has seen the slots in files that are replaced before any delivery.
    let totals = life.account().totals;
    let has_only_found_files = world.cx.plan.has(Feature::HostFiles)
        && !life.snapshots.has_loaded
        && totals.own + totals.foreign == 0;
    for &(partition, slot) in slots {
        let (partition, before) = (position(partition), life.account().slots(position(partition)));
        if let Some(ledger) = life.host.ledger() {
            let table = ledger.table(partition);
            let text = || {
                format!(
                    "p{}, partition {partition}: slot {slot} after {before}, {table:?}",
                    life.machine
                )
            };
            ensure(
                table.slot == slot.0,
                "delivery continues where the loaded snapshot ends",
                text,
            )?;
            let may_repeat = ledger.on_step_down() == OnStepDown::Reload
                || is_superseded
                || has_only_found_files
                || !shard.log.must_agree();
            ensure(
                slot.0 >= before || may_repeat,
                "only a host that reloads sees a slot twice",
                text,
            )?;
        }
        shard.log.loaded(lineage, partition, slot.0);
        life.continue_after(partition, slot);
    }
    life.holdings
        .database
        .has_loaded(life.status.first_in_memory.0 - 1, shard.log.logs(life.lineage));
    (life.snapshots.has_loaded, life.snapshots.exposure_at_load) = (true, Exposure::of(life));
    life.intakes.account.delivered = 0;
    if let Some(ledger) = life.host.ledger_mut() {
        ledger.database_replaced();
    }
    let has_led = life.account().announcements > 0 && life.host.bank().is_some();
    world.cx.count_if(is_sole_voter && has_led, Count::SoleVoterReloads);
    Ok(())
}

/// Reads back every snapshot that the store commits or verifies.
pub fn check_store_result(world: &mut World, id: LifeId, event: &SnapshotEvent) -> Checked {
    let life = &world.lives[id];
    let (machine, shard) = (life.machine, &world.cx.shards[life.shard]);
    let disk = &mut world.machines[machine].storage.disk;
    match event {
        SnapshotEvent::Stored(job, manifest) | SnapshotEvent::Verified(job, manifest) => {
            // A candidate that was never adopted is of no use, whatever its index, and nor is a
            // snapshot that a check has discredited.
            let (index, before) = (manifest.start.index.0, disk.snapshot());
            let holds = before <= Some(index) || disk.holds_candidate || shard.may_differ();
            ensure(holds, "a snapshot on disk is not replaced by an older one", || {
                format!("p{machine}: {index} after {before:?}")
            })?;
            disk.set_snapshot(Some(index));
            disk.holds_candidate = manifest.start.provenance == Provenance::Candidate;
            check_snapshot(world, id, *job, manifest)
        }
        SnapshotEvent::Damaged(_, why) => {
            let holds = disk.snapshot().is_none() || shard.has_damaged_snapshot;
            world.cx.count(Count::DamageFound);
            ensure(holds, "a stored snapshot survives a crash", || format!("p{machine}: {why}"))
        }
        _ => Ok(()),
    }
}

fn check_snapshot(world: &mut World, id: LifeId, job: Job, manifest: &Manifest) -> Checked {
    let life = &mut world.lives[id];
    let is_candidate = life.snapshots.adoption == Some(job);
    if is_candidate {
        life.snapshots.candidates.push(manifest.start.index);
        life.holdings.database.offers(manifest.id());
        world.cx.count(Count::Candidate);
    }
    let Some(ledger) = life.threads.host.ledger_mut() else { return Ok(()) };
    for (partition, stream) in manifest.start.streams.iter().enumerate() {
        let part = life.threads.applier.read_part(manifest.id(), partition_id(partition));
        let table =
            part.ok().and_then(|it| Table::decode(without_ballast(&it))).unwrap_or(Table::GARBAGE);
        let holds = table.slot == stream.last_slot.0
            && equals_replay(
                &world.cx.shards[life.shard],
                Some(manifest.lineage),
                partition,
                table,
            );
        ensure(holds, "a snapshot equals a replay of the log", || {
            format!("p{}, entry {}, {stream:?}: {table:?}", life.machine, manifest.start.index)
        })?;
        if is_candidate {
            ledger.table_mut(partition).excused = table.excused;
        }
    }
    Ok(())
}

/// A line for a transcript: what the replica reports, and what its host really has.
pub fn describe_database(world: &World, life: &Process) -> String {
    let status = life.replica.status().snapshot;
    let table = life.host.saving_ledger().map(|it| it.delivered_table(0)).unwrap_or_default();
    let contents = match first_difference(world, life) {
        Some(_) => " and uncommitted transactions",
        None if table.excused != Effect::NONE => " and adopted transactions",
        None => "",
    };
    let stored =
        status.stored.map_or("no snapshot".into(), |it| format!("snapshot at entry {}", it.index));
    format!("p{}  {}: {} logs{contents}; {stored}", life.machine, status.database, table.slot)
}
