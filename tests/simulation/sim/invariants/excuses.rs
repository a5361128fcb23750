//! Some reports exempt a replica from a demand: a witness receives no logs, and a database that is
//! not clean is no source and need not lead. Each needs a cause that the simulator has seen.

use mako_raft::types::snapshot::{DatabaseState, OnStepDown};

use crate::sim::life::Life;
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
    pub fn of(life: &Life) -> Self {
        let executed: u64 = life.intakes.iter().map(|intake| intake.tickets).sum();
        let [accepted, _, _, lost] = life.account.totals();
        let leaderships = life.account.announcements;
        Self { discarded: executed - accepted + lost, lost, leaderships }
    }

    fn since(self, earlier: Self) -> Self {
        Self {
            discarded: self.discarded.saturating_sub(earlier.discarded),
            lost: self.lost - earlier.lost,
            leaderships: self.leaderships - earlier.leaderships,
        }
    }
}

impl World {
    /// A host without snapshot callbacks has declared nothing.
    fn promise_of(&self, life: &Life) -> OnStepDown {
        life.host.as_ref().map_or(OnStepDown::Unknown, |_| self.plan.host.promise())
    }

    /// The events that a load has not erased. The workers of an undeclared host outlast a load.
    fn exposure(&self, life: &Life) -> Exposure {
        match self.promise_of(life) {
            OnStepDown::Unknown => Exposure::of(life),
            _ => Exposure::of(life).since(life.snapshots.exposure_at_load()),
        }
    }

    fn may_have_diverged(&self, life: &Life) -> bool {
        match self.promise_of(life) {
            OnStepDown::SavesAsLeader => false,
            OnStepDown::Undo => self.exposure(life).lost > 0,
            OnStepDown::Unknown | OnStepDown::Reload => self.exposure(life).discarded > 0,
        }
    }

    /// Whether the database may contain a transaction that has not been committed.
    pub(in crate::sim) fn may_be_speculative(&self, life: &Life) -> bool {
        let is_executing = life.account.announced || life.account.undecided_in_all() > 0;
        let has_led = self.exposure(life).leaderships > 0;
        let has_own_cause = match self.promise_of(life) {
            OnStepDown::SavesAsLeader => false,
            OnStepDown::Undo => is_executing,
            OnStepDown::Reload => is_executing || has_led,
            // An early log may have been executed on stale data, even if it was committed.
            OnStepDown::Unknown => has_led || life.account.totals()[0] > 0,
        };
        let may_inherit = life.snapshots.has_loaded()
            && self.lives.iter().any(|it| it.snapshots.has_saved_as_last_resort());
        has_own_cause || may_inherit || self.may_have_diverged(life)
    }

    /// Names a report of this replica for which there is no cause.
    pub(super) fn has_cause_for_reports(&self, life: &Life) -> Result<(), String> {
        let (process, status) = (life.process, life.replica.status());
        if status.is_witness && !self.may_be_witness(life) {
            return Err(format!("p{process} is a witness although its host has missed no log"));
        }
        if status.lost_accepted && self.exposure(life).lost == 0 {
            return Err(format!("p{process} reports a lost log, but its host was told of none"));
        }
        let state = status.snapshot.database;
        let has_cause = match state {
            DatabaseState::Clean => true,
            DatabaseState::Speculative => self.may_be_speculative(life),
            DatabaseState::Diverged => self.may_have_diverged(life),
            _ => self.may_be_witness(life),
        };
        if !has_cause {
            return Err(format!("p{process} is {state} after {:?}", self.exposure(life)));
        }
        Ok(())
    }

    /// Whether no leader will decide any more of the logs that this replica has accepted. It is
    /// asked once every process is shutting down, so a shard without a leader elects none.
    pub(super) fn is_stranded(&self, life: &Life) -> bool {
        self.leader().is_none_or(|leader| {
            let (theirs, own) = (self.status(leader), life.replica.status());
            leader != life.id && own.term == theirs.term && own.commit == theirs.last
        })
    }
}
