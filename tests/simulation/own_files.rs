//! A ledger that keeps its tables in its own files, so that a snapshot is only a temporary copy.

use mako_raft::types::assessment::Shortfall;
use mako_raft::types::snapshot::DatabaseState;

use crate::script::{process, serving, status, step_until};
use crate::sim::checks::{Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::faults::links::{block, disconnect, unblock};
use crate::sim::operator::{
    self, import,
    status::{is_zero, problem},
};
use crate::sim::plan::Feature::{Batches, Discovery, Disks, HostFiles, SavesAsLeader, Snapshots};
use crate::sim::plan::Plan;
use crate::sim::trace::Detail;
use crate::sim::world::{MachineId, World};

fn plan() -> Plan {
    let features = [Snapshots, SavesAsLeader, Discovery, Disks, HostFiles, Batches];
    let mut plan = Plan { partitions: 2, part_bytes: 200_000, ..Plan::fixed(1, &features) };
    (plan.timing.tick_ms, plan.timing.heartbeat_ms, plan.load.gap_us) = (20, 100, 200_000);
    plan
}

fn entries_after(world: &World, machine: MachineId) -> u64 {
    process(world, machine).replica.holdings().unwrap().entries_after.0
}

fn compacted() -> Result<World, Violation> {
    let mut plan = plan();
    plan.limits.log_disk_bytes = 8 << 10;
    let mut world = serving(plan)?;
    step_until(&mut world, 30_000, |it| (0..3).all(|machine| entries_after(it, machine) > 0));
    Ok(world)
}

fn replace(world: &mut World, machine: MachineId) {
    world.wipe(machine);
    operator::reinstall(world, machine);
}

fn copies(world: &World) -> usize {
    world.machines.iter().filter(|it| it.disk().snapshot().is_some()).count()
}

#[test]
fn the_copies_of_a_rebuild_are_deleted_in_an_idle_shard_and_a_restart_needs_none() -> Checked {
    let mut world = compacted()?;
    assert_eq!(world.count(Count::Save), 0);
    world.cx.has_load = false;
    replace(&mut world, 2);
    step_until(&mut world, 20_000, |it| it.count(Count::Load) == 1 && is_zero(it, 0));
    assert_eq!(copies(&world), 2);
    assert!(world.poll(35_000, |it| copies(it) == 0)?);
    (0..3).for_each(|machine| world.kill(machine, "power failure"));
    (0..3).for_each(|machine| world.start(machine));
    step_until(&mut world, 20_000, |it| is_zero(it, 0));
    assert_eq!([Count::Save, Count::Load].map(|it| world.count(it)), [1, 1]);
    Ok(())
}

/// Its files are newer than its snapshot, and older than the start of its Raft log.
#[test]
fn a_rebuild_that_a_restart_interrupts_is_completed_without_peers() -> Checked {
    let mut world = compacted()?;
    replace(&mut world, 2);
    step_until(&mut world, 20_000, |it| it.count(Count::Load) == 1 && is_zero(it, 0));
    world.run_ms(3_000)?;
    world.cx.has_load = false;
    world.machines[2].defects.log_us = Some(200_000);
    replace(&mut world, 2);
    step_until(&mut world, 20_000, |it| it.count(Count::Load) == 2);
    step_until(&mut world, 20_000, |it| {
        let now = status(it, 2);
        now.snapshot.stored.unwrap().index < now.delivered && !now.is_witness
    });
    let before = status(&world, 2);
    assert_eq!(before.is_recoverable, Some(true));
    assert!(before.delivered.0 < entries_after(&world, 2), "{before:?}");

    (0..3).for_each(|machine| world.kill(machine, "power failure"));
    world.machines[2].defects.log_us = None;
    world.start(2);
    step_until(&mut world, 5_000, |it| it.count(Count::Load) == 3 && !status(it, 2).is_witness);
    Ok(())
}

#[test]
fn a_host_without_snapshots_keeps_only_committed_logs_in_its_files() -> Checked {
    let mut world = serving(Plan::fixed(1, &[Disks, HostFiles]))?;
    for _ in 0..200 {
        world.run_ms(5)?;
        for life in world.running(0) {
            let table = life.host.ledger().unwrap().delivered_table(0);
            let replay = world.shard_of(life).log.replay(life.lineage, 0, table.slot);
            assert_eq!(Some(table.state), replay, "p{}", life.machine);
        }
    }
    assert!(world.machines.iter().all(|it| !it.disk().host_files.slots().is_empty()));
    Ok(())
}

#[test]
fn a_snapshot_does_not_lengthen_the_distance_between_checkpoints() -> Checked {
    let mut world = compacted()?;
    world.ask(1, |replica| replica.request_snapshot(false).unwrap());
    step_until(&mut world, 5_000, |it| status(it, 1).snapshot.stored.is_some());
    assert_eq!(status(&world, 1).disk.unwrap().checkpoint_bytes, 8 << 10);
    Ok(())
}

#[test]
fn an_import_reaches_every_replica_without_a_write() -> Checked {
    let mut world = compacted()?;
    world.cx.has_load = false;
    world.run_ms(1_000)?;
    let files = world.machines[1].disk().host_files.slots();
    assert!(import::run(&mut world, 1)?);
    step_until(&mut world, 20_000, |it| is_zero(it, 0));
    assert!(world.machines.iter().all(|it| it.disk().host_files.slots() == files));
    Ok(())
}

#[test]
fn a_replica_without_space_for_a_snapshot_is_no_source() -> Checked {
    let mut world = compacted()?;
    let set_bytes = |world: &mut World, bytes| {
        for machine in 0..3 {
            world.machines[machine].limit_space(Some(1 << 20));
            world.ask(machine, |replica| replica.set_snapshot_bytes(bytes));
        }
    };
    set_bytes(&mut world, 1 << 50);
    step_until(&mut world, 2_000, |it| status(it, 0).snapshot.sources == 0);
    let voters = status(&world, 0).assessment.unwrap().voters;
    assert!(voters.iter().all(|it| it.shortfall == Some(Shortfall::CannotSave)), "{voters:?}");
    let before = world.count(Count::Delivered);
    world.run_ms(5_000)?;
    assert!(world.count(Count::Delivered) > before + 50 && world.count(Count::Save) == 0);
    set_bytes(&mut world, 100 << 10);
    step_until(&mut world, 2_000, |it| status(it, 0).snapshot.sources == 3 && is_zero(it, 0));
    Ok(())
}

#[test]
fn the_leader_keeps_serving_while_a_followers_blocking_save_is_silent() -> Checked {
    let mut world = compacted()?;
    world.machines[1].defects.saves_hang = true;
    replace(&mut world, 2);
    assert_eq!(world.run_to(Count::Save, 10_000)?, Some(1));
    assert_eq!(world.run_to(Count::Save, 60_000)?, None);
    world.machines[1].defects.saves_hang = false;
    step_until(&mut world, 20_000, |it| is_zero(it, 0));
    assert_eq!(status(&world, 0).snapshot.counters.saves, 0);
    Ok(())
}

#[test]
fn an_empty_replica_loads_a_snapshot_instead_of_a_long_replay() -> Checked {
    let mut plan = plan();
    plan.limits.long_replay_ms = Some(2_000);
    let mut world = serving(plan)?;
    world.run_ms(30_000)?;
    world.machines[2].defects.log_us = Some(20_000);
    replace(&mut world, 2);
    step_until(&mut world, 20_000, |it| it.count(Count::Shortcut) == 1);
    step_until(&mut world, 5_000, |it| status(it, 2).snapshot.database == DatabaseState::Clean);
    assert_eq!(entries_after(&world, 0), 0);
    Ok(())
}

#[test]
fn a_replica_that_is_replaced_again_and_again_does_not_keep_its_source_from_compacting() -> Checked
{
    let mut world = compacted()?;
    world.cx.plan.limits.fetched_bytes_per_ms = 8;
    let mut rebuild = |times| {
        for _ in 0..times {
            replace(&mut world, 2);
            world.run_ms(3_000)?;
        }
        Ok::<_, Violation>((entries_after(&world, 1), status(&world, 1).commit.0))
    };
    let (_, end) = rebuild(1)?;
    let (start, _) = rebuild(10)?;
    assert!(start > end, "its log still starts at entry {start}");
    Ok(())
}

/// Its last advert shows the backlog of a save, which would excuse a lag.
#[test]
fn a_saving_follower_stops_counting_as_soon_as_it_is_sent_a_log_start() -> Checked {
    let mut plan = Plan { latency_us: (25_000, 25_000), ..plan() };
    (plan.limits.log_disk_bytes, plan.timing.slow_member_ms) = (4 << 10, 300);
    (plan.load.gap_us, plan.load.log_bytes, plan.timing.election_ms) = (20_000, 1_000, 1_000);
    let mut world = serving(plan)?;
    world.cx.plan.table_us = 10_000_000;
    assert!(operator::request_snapshot(&mut world, 2)?);
    step_until(&mut world, 10_000, |it| status(it, 2).snapshot.backlog_entries > 0);
    world.run_ms(100)?;
    block(&mut world, &[(0, 2)]);
    step_until(&mut world, 10_000, |it| entries_after(it, 0) > status(it, 2).last.0 + 100);
    disconnect(&mut world, &[(0, 2)]);
    unblock(&mut world, &[(0, 2)]);
    step_until(&mut world, 1_000, |it| status(it, 2).is_witness);
    let voters = status(&world, 0).assessment.expect("it leads").voters;
    assert!(voters[2].shortfall.is_some(), "{voters:?}");
    Ok(())
}

/// After a crash the replica would be in the former lineage, which may never commit those entries.
#[test]
fn a_forced_cluster_delivers_uncommitted_entries_only_once_it_is_on_disk() -> Checked {
    let mut world = serving(plan())?;
    (1..3).for_each(|machine| world.kill(machine, "crash"));
    world.run_ms(5_000)?;
    let before = status(&world, 0);
    assert!(before.last > before.commit);
    world.machines[0].defects.is_disk_hung = true;
    assert!(operator::force(&mut world, 0));
    world.run_ms(200)?;
    assert_eq!(status(&world, 0).delivered, before.delivered);
    world.machines[0].defects.is_disk_hung = false;
    world.with(0, |_, _| ());
    world.expect("it delivers them", |it| status(it, 0).delivered >= before.last)
}

#[test]
fn a_host_that_declares_no_size_saves_once_its_logs_could_have_outgrown_the_disk() -> Checked {
    let mut plan = Plan { part_bytes: 100, has_equal_parts: true, ..plan() };
    (plan.load.gap_us, plan.load.log_bytes, plan.limits.log_disk_bytes) = (20_000, 1_000, 8 << 10);
    let mut world = World::new(plan, Detail::Nothing);
    world.machines.iter_mut().for_each(|it| it.storage.disk.segment_bytes = Some(16 << 10));
    operator::deploy(&mut world)?;
    world.run_ms(15_000)?;
    // One save is needed if the first checkpoint precedes the host's first report of its files.
    assert!(is_zero(&world, 0) && world.count(Count::Save) <= 1);
    world.cx.plan.part_bytes = 400_000;
    world.machines.iter_mut().for_each(|it| it.limit_space(Some(32)));
    world.run_ms(10_000)?;
    assert!(problem(&world, 0).contains("snapshot"), "{}", problem(&world, 0));
    let saves = world.count(Count::Save);
    world.run_ms(60_000)?;
    assert_eq!(world.count(Count::Save), saves, "no save is repeated in vain");
    world.machines.iter_mut().for_each(|it| it.limit_space(None));
    world.expect("the status is 0", |it| is_zero(it, 0))
}
