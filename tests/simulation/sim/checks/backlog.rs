//! A leader with back-pressure accepts only what its host can soon apply.

use super::{ensure, Checked};
use crate::sim::coverage::Count;
use crate::sim::plan::Feature;
use crate::sim::world::{LifeId, World};

pub const IS_BOUNDED: &str = "a leader with a long backlog accepts no further log";

/// One second for the host, at most one for the commit, and a margin for the measurement.
const BACKLOG_US_MAX: u64 = 3_000_000;
/// A host that has applied nothing for longer may be blocked, or its logs may have just turned slow.
const MEASURED_US: u64 = 300_000;

pub(super) fn check(world: &mut World, id: LifeId) -> Checked {
    let (life, cx) = (&world.lives[id], &mut world.cx);
    if !cx.plan.has(Feature::Overload) || !life.is_announced() || life.intakes.is_closed() {
        return Ok(());
    }
    let log_us = cx.log_us(&world.machines[life.machine].defects);
    for partition in 0..cx.plan.partitions {
        let Some(busy) = life.applier.busy_us(partition) else { continue };
        if busy.end - busy.start < MEASURED_US || cx.now() - busy.end >= MEASURED_US {
            continue;
        }
        let is_allowed = life.intakes.is_allowed(partition);
        cx.count_if(!is_allowed, Count::FullWindow);
        let logs = life.account().undecided_in(partition) + life.applier.queued_logs(partition);
        ensure(!is_allowed || logs * log_us <= BACKLOG_US_MAX, IS_BOUNDED, || {
            format!("p{}, partition {partition}: {logs} logs of {log_us} us", life.machine)
        })?;
    }
    Ok(())
}
