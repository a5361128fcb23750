//! Restores to a time or an entry, with the rules that the command applies to an archive.

use mako_raft::backup::archive::{ClusterCut, NoCut, Prefix};
use mako_raft::backup::Position;
use mako_raft::ids::LogIndex;
use mako_raft::replica::Replica;

use super::backup::Backup;
use crate::sim::checks::audit::Settled;
use crate::sim::checks::{ensure, Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::world::{MachineId, World};

const CONFIRMATION_MS: u64 = 2_000;

/// What each shard is restored from, unless the replicas cannot supply that.
pub fn choose_point(
    world: &mut World,
    source: MachineId,
) -> Result<Option<Vec<Backup>>, Violation> {
    check_position(world, source)?;
    match world.cx.plan.shards {
        1 => Ok(through_any_entry(world, source).map(|it| vec![it])),
        _ => at_one_time(world),
    }
}

fn through_any_entry(world: &mut World, source: MachineId) -> Option<Backup> {
    let backup = Backup::take(world, source, None)?;
    let (first, last) = backup.points().into_inner();
    let end = LogIndex(first + world.cx.random.number() % (last - first + 1));
    Some(backup.through(end, world.cx.shards[0].audit.settled().through(end)))
}

/// The shards are confirmed one after another, and must keep what was settled before the first.
fn at_one_time(world: &mut World) -> Result<Option<Vec<Backup>>, Violation> {
    let settled: Vec<Settled> =
        world.cx.shards.iter().map(|it| it.audit.settled().clone()).collect();
    let mut order: Vec<usize> = world.shards().collect();
    world.cx.random.shuffle(&mut order);
    let mut backups = vec![None; order.len()];
    for shard in order {
        backups[shard] = confirmed_backup(world, shard)?;
        world.run_up_to(1_000_000)?;
    }
    let Some(backups) = backups.into_iter().collect::<Option<Vec<_>>>() else { return Ok(None) };
    let prefix_of = |backup: &Backup| {
        let (start, entries) = backup.contents();
        let mut prefix = Prefix::new(backup.lineage(), start);
        entries.iter().for_each(|entry| prefix.add(entry));
        prefix
    };
    let prefixes: Vec<Prefix> = backups.iter().map(prefix_of).collect();
    let cut = match ClusterCut::of(&prefixes) {
        Ok(cut) => cut,
        // An archive would have an older backup.
        Err(NoCut::BeginsLate(_)) => return Ok(None),
        Err(NoCut::Unrelated) if world.cx.shards.iter().any(|it| it.has_lost_majority) => {
            return Ok(None)
        }
        Err(NoCut::Unrelated) => {
            return Violation::new("shards that run together have a cut", String::new())
        }
    };
    let mut shortened = Vec::new();
    for (backup, settled) in backups.iter().zip(settled) {
        let (mut position, entries) = backup.contents();
        let is_admitted = cut.admits(&position);
        let admitted = entries.iter().take_while(|entry| {
            position.advance(entry);
            cut.admits(&position)
        });
        let dropped = (entries.len() - admitted.count()) as u64;
        let end = backup.points().end() - dropped;
        if !is_admitted || !backup.points().contains(&end) {
            return Ok(None);
        }
        world.cx.count_if(dropped > 0, Count::ClusterCutShortened);
        shortened.push(backup.through(LogIndex(end), settled));
    }
    Ok(Some(shortened))
}

fn confirmed_backup(world: &mut World, shard: usize) -> Result<Option<Backup>, Violation> {
    let source = world.any_member(shard);
    let Some(life) = world.awake(source).map(|it| it.id) else { return Ok(None) };
    let Some(request) = world.ask(source, |it| it.confirm_commit(CONFIRMATION_MS)) else {
        return Ok(None);
    };
    let has_caught_up = |replica: &mut Replica| {
        let confirmed = replica.confirmed_commit(request).ok().flatten();
        confirmed.is_some() && replica.holdings().map(|it| it.commit) >= confirmed
    };
    let is_current = world.poll(CONFIRMATION_MS, |world| {
        world.awake(source).is_some_and(|it| it.id == life)
            && world.ask(source, has_caught_up) == Some(true)
    })?;
    Ok(if is_current { Backup::take(world, source, None) } else { None })
}

/// A replica's snapshot records where its dispatcher was, so [`Position`] must get there too.
fn check_position(world: &mut World, machine: MachineId) -> Checked {
    let Some(id) = world.awake(machine).map(|it| it.id) else { return Ok(()) };
    let replica = &mut world.lives[id].replica;
    let Some(holdings) = replica.holdings() else { return Ok(()) };
    let Some(start) = holdings.snapshot.map(|it| it.start) else { return Ok(()) };
    let (mut position, mut after) = (Position::new(None, &holdings.partitions), LogIndex(0));
    while after < start.index {
        let Ok(entries) = replica.committed_entries(holdings.lineage, after) else { return Ok(()) };
        for entry in entries.iter().filter(|entry| entry.index <= start.index.0) {
            position.advance(entry);
            after = LogIndex(entry.index);
        }
    }
    world.cx.count(Count::PositionCompared);
    let expected = Position::new(Some(&start), &holdings.partitions);
    ensure(position == expected, "a restore counts slots and timestamps as a replica does", || {
        format!("at entry {after}, it has {position:?} instead of {expected:?}")
    })
}
