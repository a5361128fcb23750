//! With a sole executor, no other process ever leads, and a stall costs no log. A restarted executor
//! stops instead of continuing the history of its predecessor.

use mako_raft::replica::output::{Event, Leadership};

use super::exemptions::Exemption;
use super::{ensure, tolerance, Violation};
use crate::sim::operator::status;
use crate::sim::plan::Feature;
use crate::sim::process::Process;
use crate::sim::world::{LifeId, World};

const SHARD: usize = 0;
/// The time in which a restarted executor has met its peers, and the status has noticed its end.
const DETECTION_MS: u64 = 10_000;

fn is_executor(world: &World, life: &Process) -> bool {
    world.cx.plan.designated == Some(life.me)
}

fn incarnations(world: &World) -> impl Iterator<Item = &Process> {
    world.incarnations(SHARD).filter(|it| is_executor(world, it))
}

/// What the library does in a real process.
fn exit(world: &mut World, id: LifeId, why: &'static str) {
    world.after(0, move |world| {
        if world.lives[id].is_alive() {
            // A shard in memory may not survive that, and its run is over anyway.
            world.cx.shards[SHARD].is_tolerated &= tolerance::may_crash(world, id);
            world.end(id, why);
        }
    });
}

/// Returns whether the event stops the replica, as it should.
pub fn check_event(world: &mut World, id: LifeId, event: &Event) -> Result<bool, Violation> {
    if !world.cx.plan.has(Feature::SoleExecutor) {
        return Ok(false);
    }
    let life = &world.lives[id];
    let name = || format!("p{}", life.machine);
    let has_gap = is_executor(world, life) && life.has_gap();
    match *event {
        Event::Leader { leader: Some(leader), .. } => {
            let is_right = world.cx.plan.designated == Some(leader);
            ensure(is_right, "only the sole executor is elected", name)?;
        }
        Event::Leadership(Leadership::Lost) if has_gap => exit(world, id, "it has lost a log"),
        Event::Leadership(_) => {
            let is_fresh = life.account().totals.foreign == 0 && !life.snapshots.has_loaded;
            ensure(is_fresh, "a sole executor continues no earlier history", name)?;
        }
        Event::Fatal(_)
            if has_gap || is_executor(world, life) && incarnations(world).count() > 1 =>
        {
            exit(world, id, "it has met logs that it has not executed");
            return Ok(true);
        }
        _ => {}
    }
    Ok(false)
}

/// Called once the faults have ended. Returns false if the program's run is over.
pub fn may_continue(world: &mut World) -> Result<bool, Violation> {
    if !world.cx.plan.has(Feature::SoleExecutor) {
        return Ok(true);
    }
    world.run_ms(DETECTION_MS)?;
    let executor = incarnations(world).last().expect("it has been started");
    let promises_failover = status::allows_loss(world, executor.machine);
    ensure(!promises_failover, "the status never spares the sole executor", || world.summary())?;
    let has_gap = executor.has_gap();
    let has_ended = !executor.is_alive() || executor.is_leaving() || has_gap;
    ensure(!has_ended || !status::is_zero(world, SHARD), "an ended run is reported", || {
        world.summary()
    })?;
    Ok(!world.cx.exempt_if(has_ended, Exemption::ExecutorEnded))
}
