//! After a power failure, and the loss of as many disks as the leader reports that the shard
//! survives, the remaining directories rebuild every committed log. This is checked on copies.

use mako_raft::replica::log_start::StreamStart;
use mako_raft::replica::output::Survives;
use mako_raft::types::snapshot::{GapTask, Job, Provenance, SnapshotEvent, SnapshotId, StoreTask};

use super::completeness::current_epoch;
use super::databases::TOLD_US;
use super::{ensure, Checked, Violation};
use crate::sim::process::Process;
use crate::sim::random::Random;
use crate::sim::world::{LifeId, MachineId, World};

/// Each check opens every directory, so a run has only so many.
const CHECKS_MAX: u32 = 10;

/// Chooses the moments of the checks.
pub struct PowerFailures {
    random: Random,
    checks: u32,
    last_claim: Option<Survives>,
}

impl PowerFailures {
    pub fn new(seed: u64) -> Self {
        Self { random: Random::new(seed ^ 0x70_6f77_6572), checks: 0, last_claim: None }
    }

    /// At random marks, and whenever the leader begins to count on a replica that was rebuilt.
    fn is_due(&mut self, claim: Survives, is_mark: bool, has_rebuilt: bool) -> bool {
        let before = self.last_claim.replace(claim);
        let has_risen =
            before.is_some_and(|it| claim.databases > it.databases || claim.log > it.log);
        let is_due = has_risen && has_rebuilt || is_mark && self.random.chance(30);
        self.checks += u32::from(is_due);
        is_due && self.checks <= CHECKS_MAX
    }
}

/// What one directory holds.
#[derive(Debug)]
struct Remains {
    /// The entry up to which it has a database.
    database: u64,
    /// The stored snapshot, if it is intact.
    snapshot: Option<(SnapshotId, Provenance)>,
    /// Committed entries, each range as `(after, through)`.
    entries: Vec<(u64, u64)>,
}

/// The last entry up to which these directories together rebuild a database.
fn rebuilt_through(remains: &[&Remains]) -> u64 {
    let mut reach = remains.iter().map(|it| it.database).max().unwrap_or(0);
    let ranges = || remains.iter().flat_map(|it| &it.entries);
    while let Some(&(_, through)) =
        ranges().find(|&&(after, through)| after <= reach && reach < through)
    {
        reach = through;
    }
    reach
}

/// `earlier_commit` is what the leader had committed a while ago. A single replica that counts may
/// lag by that much, and a quorum has everything.
pub(super) fn check(world: &mut World, id: LifeId, earlier_commit: u64, is_mark: bool) -> Checked {
    let (shard, status) = (world.lives[id].shard, &world.lives[id].status);
    let Some(claim) = status.survives.filter(|_| world.cx.plan.is_durable()) else { return Ok(()) };
    let has_rebuilt = world.running(shard).any(|it| it.snapshots.has_loaded);
    // A deposed leader may not know yet. The status command asks the others too.
    if !world.cx.shards[shard].power.is_due(claim, is_mark, has_rebuilt)
        || world.running(shard).any(|it| it.replica.status().term > status.term)
    {
        return Ok(());
    }
    let (seed, leader) = (world.cx.shards[shard].power.random.number(), &world.lives[id]);
    let (mut remains, mut unnoticed) = (Vec::new(), 0);
    for &machine in
        world.cx.shards[shard].machines.iter().filter(|&&it| world.machines[it].is_voter())
    {
        if is_lost_unnoticed(world, machine, leader) {
            unnoticed += 1;
        } else {
            remains.extend(remains_on(world, machine, leader, seed + machine as u64)?);
        }
    }
    for (losses, commit) in
        [(claim.log.min(claim.databases), status.commit.0), (claim.databases, earlier_commit)]
    {
        let Some(losses) = losses.checked_sub(unnoticed) else { continue };
        for lost in (0..1u32 << remains.len()).filter(|lost| lost.count_ones() as usize == losses) {
            let left = (0..).zip(&remains).filter(|(at, _)| lost >> at & 1 == 0);
            let left: Vec<&Remains> = left.map(|(_, it)| it).collect();
            ensure(
                rebuilt_through(&left) >= commit,
                "the disks survive as many losses as the leader says",
                || format!("{claim:?}, and {left:?} do not rebuild entry {commit}"),
            )?;
        }
    }
    Ok(())
}

/// The disk is lost or damaged, and the leader cannot know that yet. It uses up one of the losses
/// that were reported.
fn is_lost_unnoticed(world: &World, machine: MachineId, leader: &Process) -> bool {
    let disk = world.machines[machine].disk();
    let is_wiped = |life: &Process| {
        let is_recent = life.seen.ended_us.is_some_and(|at| world.now() - at < TOLD_US);
        life.machine == machine && is_recent && life.member != disk.member()
    };
    let is_noticed = world
        .process(machine)
        .is_some_and(|it| it.id == leader.id || leader.holdings.has_heard(it));
    disk.is_damaged() || world.lives.iter().any(is_wiped) && !is_noticed
}

/// The last entry up to which this directory alone would rebuild a database after a power failure.
/// `None` if the database would not reach the directory's own Raft log.
pub(super) fn disk_rebuilds_through(
    world: &World,
    machine: MachineId,
    leader: &Process,
) -> Option<u64> {
    let mut remains = remains_on(world, machine, leader, world.now()).ok()??;
    let epoch = current_epoch(world.shard_of(leader), leader.lineage);
    let is_usable = remains.snapshot.is_some_and(|(id, provenance)| match provenance {
        Provenance::Candidate => epoch.adopted == Some(id),
        _ => epoch.includes(id),
    });
    if !is_usable && epoch.entry.0 > 0 {
        return None;
    }
    if !is_usable && remains.snapshot.is_some() {
        remains.database = 0;
    }
    let (log_start, _) = remains.entries[0];
    Some(rebuilt_through(&[&remains])).filter(|&reach| reach >= log_start)
}

fn remains_on(
    world: &World,
    machine: MachineId,
    leader: &Process,
    seed: u64,
) -> Result<Option<Remains>, Violation> {
    let (disk, status) = (world.machines[machine].disk(), leader.replica.status());
    if disk.lineage() != leader.lineage {
        return Ok(None);
    }
    let (found, log) = match disk.open_after_power_failure(seed) {
        Ok((Some(found), log)) => (found, log),
        Ok((None, _)) => return Ok(None),
        Err(error) => {
            return Violation::new("a log survives its crashes", format!("p{machine}: {error}"))
        }
    };
    let (start, store) =
        (found.start.as_ref().map_or(0, |start| start.index.0), log.snapshot_store());
    let is_in_files = |it: &StreamStart| disk.host_files.slot(it.partition) >= it.last_slot;
    let from_files = found.start.as_ref().filter(|start| start.streams.iter().all(is_in_files));
    let snapshot = match store.run(StoreTask::Verify(Job(1))) {
        Some(SnapshotEvent::Verified(_, it)) => Some((it.id(), it.start.provenance)),
        _ => None,
    };
    let database = snapshot.map_or(0, |(id, _)| id.index.0).max(from_files.map_or(0, |_| start));
    let (reader, leaders) = (log.reader(), world.machines[leader.machine].disk());
    let is_committed = |&index: &u64| {
        let term = reader.term(index).ok();
        index <= found.hard_state.commit
            || term == Some(status.term.0)
            || term == leaders.written_term(index)
    };
    let through = (start + 1..=found.last_index.min(status.commit.0)).rfind(is_committed);
    let mut entries = vec![(start, through.unwrap_or(start))];
    if let Some(SnapshotEvent::GapStored(_, Some(span))) =
        store.run(StoreTask::Gap(Job(2), GapTask::Scan))
    {
        entries.push((span.after.0, span.through.0));
    }
    Ok(Some(Remains { database, snapshot, entries }))
}
