//! Some reports exempt a ledger from a demand: a witness receives no logs, and a database that is
//! not clean is no source and need not lead. Each needs a cause that the simulator has seen.

use mako_raft::types::snapshot::{DatabaseState, OnStepDown};

use super::completeness::may_be_witness;
use crate::sim::process::Process;
use crate::sim::world::World;

/// Counts of the events that can make a database differ from a replay of the log.
#[derive(Clone, Copy, Debug, Default)]
pub struct Exposure {
    /// Transactions that were executed, and then refused, dropped, lost or not yet submitted.
    discarded: u64,
    /// Logs that were reported as lost, or as having an unknown outcome.
    lost: u64,
    leaderships: u64,
}

impl Exposure {
    /// The counts since the process started.
    pub fn of(life: &Process) -> Self {
        let (totals, leaderships) = (life.account().totals, life.account().announcements);
        let unaccepted = life.host.ledger().map_or(0, |it| it.executed() - totals.accepted);
        Self { discarded: unaccepted + totals.lost, lost: totals.lost, leaderships }
    }
}

/// What the host has declared. A bank reloads.
pub fn promise_of(life: &Process) -> OnStepDown {
    life.host.ledger().map_or(OnStepDown::Reload, |it| it.on_step_down())
}

/// The events that a load has not erased. The workers of an undeclared host outlast a load.
fn exposure(life: &Process) -> Exposure {
    let (all, erased) = (Exposure::of(life), life.snapshots.exposure_at_load);
    match promise_of(life) {
        OnStepDown::Unknown => all,
        _ => Exposure {
            discarded: all.discarded.saturating_sub(erased.discarded),
            lost: all.lost - erased.lost,
            leaderships: all.leaderships - erased.leaderships,
        },
    }
}

fn may_have_diverged(life: &Process) -> bool {
    match promise_of(life) {
        OnStepDown::SavesAsLeader => false,
        OnStepDown::Undo => exposure(life).lost > 0,
        OnStepDown::Unknown | OnStepDown::Reload => exposure(life).discarded > 0,
    }
}

/// Whether the database may contain a transaction that has not been committed.
pub fn may_be_speculative(world: &World, life: &Process) -> bool {
    let is_executing = life.is_announced() || life.account().undecided() > 0;
    let has_led = exposure(life).leaderships > 0;
    let has_own_cause = match promise_of(life) {
        OnStepDown::SavesAsLeader => false,
        OnStepDown::Undo => is_executing,
        OnStepDown::Reload => is_executing || has_led,
        OnStepDown::Unknown => is_executing || has_led,
    };
    let may_inherit = life.snapshots.has_loaded
        && world.incarnations(life.shard).any(|it| it.snapshots.has_saved_as_last_resort());
    has_own_cause || may_inherit || may_have_diverged(life)
}

/// Names a report of this replica for which there is no cause.
pub(super) fn has_cause_for_reports(world: &World, life: &Process) -> Result<(), String> {
    let (machine, status) = (life.machine, &life.status);
    if status.is_witness && !may_be_witness(world, life) {
        return Err(format!("p{machine} is a witness although its host has missed no log"));
    }
    if status.lost_accepted && exposure(life).lost == 0 {
        return Err(format!("p{machine} reports a lost log, but its host was told of none"));
    }
    let has_cause = match status.snapshot.database {
        DatabaseState::Clean => true,
        DatabaseState::Speculative => may_be_speculative(world, life),
        DatabaseState::Diverged => may_have_diverged(life),
        _ => may_be_witness(world, life),
    };
    has_cause.then_some(()).ok_or_else(|| {
        format!("p{machine} is {} after {:?}", status.snapshot.database, exposure(life))
    })
}
