//! A leader with back-pressure commits only what its host can soon apply, and slows submitters only
//! for a standing queue.

use super::{ensure, Checked};
use crate::sim::coverage::Count;
use crate::sim::faults::{Fault, FAST_CLOCK_PPM};
use crate::sim::plan::Feature;
use crate::sim::world::{LifeId, World};

pub const IS_BOUNDED: &str = "a leader with a long backlog commits no further log";

/// One second for the host, at most one for the commit, and a margin for the measurement.
const BACKLOG_US_MAX: u64 = 3_000_000;
/// A host that has applied nothing for longer may be blocked, or its logs may have just turned slow.
const MEASURED_US: u64 = 300_000;

#[derive(Debug, Default)]
pub struct Backlogs {
    /// The last slot that each apply worker had been given at the last check.
    slots: Vec<u64>,
    /// Whether each intake had an allowance then.
    is_limited: Vec<bool>,
    /// A transfer or a shutdown has lifted the pacing, and those logs are not all decided.
    is_lifted: bool,
}

pub(super) fn check(world: &mut World, id: LifeId) -> Checked {
    let (life, cx) = (&mut world.lives[id], &mut world.cx);
    if !cx.plan.has(Feature::Overload) {
        return Ok(());
    }
    let slots = (0..cx.plan.partitions).map(|it| life.account().slots(it)).collect();
    let is_limited = (0..cx.plan.partitions).map(|it| life.intakes.is_limited(it)).collect();
    let is_lifted = life.intakes.gate().holds()
        || life.is_leaving()
        || life.seen.backlogs.is_lifted && life.account().undecided() > 0;
    let before =
        std::mem::replace(&mut life.seen.backlogs, Backlogs { slots, is_limited, is_lifted });
    if !life.is_announced() || life.intakes.is_closed() {
        return Ok(());
    }
    let log_us = cx.log_us(&world.machines[life.machine].defects);
    for (partition, slot_before) in before.slots.into_iter().enumerate() {
        if life.intakes.is_limited(partition) && !before.is_limited[partition] {
            cx.count(Count::StandingQueue);
            let pace_ppm = if cx.plan.faults.has(Fault::Skew) { FAST_CLOCK_PPM } else { 1_000_000 };
            let horizon_ms = cx.plan.timing.apply_backlog_ms - cx.plan.timing.tick_ms;
            let horizon_us = 1_000 * horizon_ms * 1_000_000 / pace_ppm;
            let waited_us = life.account().longest_wait_us(partition, cx.now());
            ensure(waited_us >= horizon_us, "only a standing queue slows submitters", || {
                format!("p{}, partition {partition}: after {waited_us} us", life.machine)
            })?;
        }
        let Some(busy) = life.applier.busy_us(partition) else { continue };
        let is_measured = busy.end - busy.start >= MEASURED_US && cx.now() - busy.end < MEASURED_US;
        let new_logs = life.account().slots(partition).saturating_sub(slot_before);
        if is_measured && new_logs > 0 && !before.is_lifted && !is_lifted {
            let logs = life.applier.queued_logs(partition).saturating_sub(new_logs);
            ensure(logs * log_us <= BACKLOG_US_MAX, IS_BOUNDED, || {
                format!("p{}, partition {partition}: {logs} logs of {log_us} us", life.machine)
            })?;
        }
    }
    Ok(())
}
