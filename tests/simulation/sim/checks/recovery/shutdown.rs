//! All processes are shut down under load, one after the other. Each drain must end.

use crate::sim::checks::{ensure, Checked};
use crate::sim::process::Process;
use crate::sim::world::World;

const DRAIN_MS: u64 = 5_000;

pub(super) fn check(world: &mut World) -> Checked {
    (world.cx.has_load, world.cx.is_planned, world.is_operator_away) = (true, false, true);
    world.run_ms(200)?;
    let mut machines = world.members(0);
    world.cx.random.shuffle(&mut machines);
    for &machine in &machines {
        world.with(machine, |threads, _| threads.shut_down());
        let pause_us = world.cx.random.scale(100, 300_000);
        world.run_us(pause_us)?;
    }
    world.await_within("drains end", DRAIN_MS, |world| {
        let is_over = |it: &&Process| {
            it.account().undecided() == 0
                || it.replica.drain_is_hopeless() && is_stranded(world, it)
        };
        let late = world.all_running().find(|it| !is_over(it));
        late.map_or(Ok(()), |it| {
            Err(format!("p{} has {} undecided logs", it.machine, it.account().undecided()))
        })
    })?;
    machines.iter().for_each(|&machine| _ = world.with(machine, |threads, _| threads.end_drain()));
    world.run_ms(100)?;
    world.all_running().try_for_each(|life| {
        let text = || format!("p{}: {:?}", life.machine, life.account().totals);
        ensure(life.intakes.logs() == 0, "after the drain nothing waits to be proposed", text)?;
        // Its proposals were decided while it followed the leader, and the rest was abandoned.
        let follows = world.leader(0).is_some() && is_stranded(world, life);
        ensure(
            !follows || life.account().undecided() == 0,
            "after the drain a follower has no undecided log",
            text,
        )
    })
}

/// Whether no leader will decide any more of its logs. A shard that is shutting down elects none.
fn is_stranded(world: &World, life: &Process) -> bool {
    world.leader(life.shard).is_none_or(|leader| {
        let (theirs, own) = (leader.replica.status(), life.replica.status());
        leader.id != life.id && own.term == theirs.term && own.commit == theirs.last
    })
}
