//! An alarm ends with its cause. Once the faults have ended and every replica has caught up, the
//! status returns to 0, unless the simulator knows of a database that needs an operator.

use mako_raft::types::snapshot::DatabaseState;

use crate::sim::checks::excuses::has_cause_for_reports;
use crate::sim::checks::exemptions::Exemption;
use crate::sim::checks::settling::Phase;
use crate::sim::checks::Checked;
use crate::sim::operator::status;
use crate::sim::process::Process;
use crate::sim::world::World;

pub const ALARMS_END: &str = "the status returns to 0 once every replica has recovered";

/// A stalled link is remembered for ten seconds, and a failed save is repeated within that time.
const ALARM_MS: u64 = 15_000;
/// A former leader makes no calls that could show a repair, so it reports lost ones for a minute.
/// A call fails within two seconds of its loss.
const LOST_CALLS_MS: u64 = 62_000;

pub fn check(world: &mut World) -> Checked {
    world
        .poll(LOST_CALLS_MS, |it| !it.cx.exempt_if(reports_lost_calls(it), Exemption::LostCalls))?;
    let began_us = world.now();
    world.await_within(ALARMS_END, ALARM_MS, |world| {
        world.shards().try_for_each(|shard| is_explained(world, shard))
    })?;
    world.cx.settled(Phase::Alarms, began_us);
    let has_alarm = world.shards().any(|shard| !status::is_zero(world, shard));
    world.cx.exempt_if(has_alarm, Exemption::IncompleteLedger);
    Ok(())
}

/// Some replica reports failing calls, and the simulator has recently dropped calls of that replica.
fn reports_lost_calls(world: &World) -> bool {
    world.all_running().any(|life| {
        let lost_us = world.machines[life.machine].lost_call_us;
        lost_us.is_some_and(|at| world.now() - at < 1_000 * LOST_CALLS_MS)
            && life.status.cluster.as_ref().is_some_and(|it| it.failing_calls.is_some())
    })
}

/// The status is 0, or blames only databases that need an operator.
pub(super) fn is_explained(world: &World, shard: usize) -> Result<(), String> {
    if status::is_zero(world, shard) {
        return Ok(());
    }
    let incomplete: Vec<_> =
        world.running(shard).filter(|it| needs_operator(world, it)).map(|it| it.me).collect();
    let assessment = world.leader(shard).and_then(|it| it.replica.status().assessment);
    // Those databases excuse no alarm about a link or another voter.
    let blames_only_those = assessment.as_ref().is_some_and(|it| {
        let mut blamed = it.voters.iter().filter(|voter| voter.shortfall.is_some());
        it.missing_links.is_empty() && blamed.all(|voter| incomplete.contains(&voter.process))
    });
    // Only an operator can end such an alarm, so the status must not advise waiting.
    let advice = status::problem(world, shard);
    if blames_only_those && !incomplete.is_empty() && !advice.contains("Wait until") {
        return Ok(());
    }
    Err(format!("shard {shard}: {advice}; {}", world.summary()))
}

/// `ledger.rs` has already waited for every database that can recover by itself.
fn needs_operator(world: &World, life: &Process) -> bool {
    let is_incomplete =
        life.status.is_witness || life.status.snapshot.database == DatabaseState::Diverged;
    life.host.ledger().is_some() && is_incomplete && has_cause_for_reports(world, life).is_ok()
}
