//! Declares the local database the truth when no snapshot source remains.
//!
//! The database is saved while its host does not lead and nothing is outstanding. The snapshot is a
//! candidate that nobody may load. The leader logs its adoption once a majority of the voters has
//! stored it, and nothing changes before that entry commits. The loss of the adopter therefore
//! leaves either the old state, or the adopted one on a majority.
//!
//! A database may also be adopted after a check has found a difference. The replicas then still have
//! snapshots that they need for a restart, so the one that replaces those is valid by itself.

use crate::ids::Time;
use crate::replica::host::{AdoptionClaim, Database, Pause};
use crate::types::snapshot::SnapshotId;

use super::catalog::Catalog;
use super::context::View;

/// Submissions that raced with the step-down callback have ended after this much silence.
const QUIET_MS: u64 = 200;
const TIMEOUT_MS: u64 = 10_000;

/// The time for the peers to sync the candidate after the last byte was sent, and for the commit.
const PUBLISH_MS: u64 = 30_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// After force-new-cluster: an intact snapshot would make the adoption unnecessary.
    Verifying,
    /// A leader that pauses stays clean, so it keeps its database even if the adoption fails.
    Pausing,
    /// Submitters wait while the accepted logs are committed.
    Draining,
    SteppingDown,
    Saving,
    /// The candidate is stored here, and is on its way to the peers.
    Publishing(SnapshotId),
}

/// What the adoption needs next.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    Wait,
    Save,
    Unnecessary,
    Fail(&'static str),
}

/// An adoption in progress.
#[derive(Debug)]
pub struct Adoption {
    stage: Stage,
    since: Time,
    last_submission: Option<Time>,
    /// Submitters are held, and no accepted log is left in an intake queue.
    are_intakes_drained: bool,
    /// Other databases exist in this lineage, and must learn that they are superseded.
    is_logged: bool,
    resolves_difference: bool,
}

impl Adoption {
    pub fn by_operator(view: &View) -> Self {
        Self {
            stage: Stage::Draining,
            since: view.now,
            last_submission: None,
            are_intakes_drained: false,
            is_logged: true,
            resolves_difference: false,
        }
    }

    pub fn after_force_new_cluster(view: &View) -> Self {
        Self { stage: Stage::Verifying, is_logged: false, ..Self::by_operator(view) }
    }

    pub fn after_difference(view: &View) -> Self {
        Self { stage: Stage::Pausing, resolves_difference: true, ..Self::by_operator(view) }
    }

    pub fn resolves_difference(&self) -> bool {
        self.resolves_difference
    }

    pub fn intakes_drained(&mut self) {
        self.are_intakes_drained = self.stage == Stage::Draining;
    }

    pub fn claim(&self) -> AdoptionClaim {
        match self.stage {
            Stage::Verifying | Stage::Pausing => AdoptionClaim::NoNewLeadership,
            Stage::Draining => AdoptionClaim::HeldSubmitters,
            Stage::SteppingDown | Stage::Saving | Stage::Publishing(_) => {
                AdoptionClaim::NoLeadership
            }
        }
    }

    pub fn is_saving(&self) -> bool {
        self.stage == Stage::Saving
    }

    pub fn is_logged(&self) -> bool {
        self.is_logged
    }

    pub fn candidate(&self) -> Option<SnapshotId> {
        match self.stage {
            Stage::Publishing(id) => Some(id),
            _ => None,
        }
    }

    /// A peer is fetching a snapshot from here.
    pub fn note_transfer(&mut self, view: &View) {
        if self.candidate().is_some() {
            self.since = view.now;
        }
    }

    pub fn log_submitted(&mut self, view: &View) {
        self.last_submission = Some(view.now);
    }

    /// The host has not submitted since the save began, so its database equals the snapshot.
    pub fn is_undisturbed(&self) -> bool {
        self.last_submission.is_none()
    }

    /// `can_save`: no other snapshot operation occupies the host or the store.
    pub fn poll(
        &mut self,
        database: &Database,
        catalog: &Catalog,
        pause: &Pause,
        can_save: bool,
        view: &View,
    ) -> Step {
        let is_quiet = self.last_submission.is_none_or(|at| view.ms_since(at) >= QUIET_MS);
        let is_at_rest = database.is_at_rest(view.has_undecided_logs) && view.workers_are_idle;
        let is_drained =
            !view.has_undecided_logs && (self.are_intakes_drained || !database.is_leading());
        match self.stage {
            Stage::Verifying if catalog.is_verifying() => {}
            Stage::Verifying if catalog.is_usable(view) => return Step::Unnecessary,
            // It may lack acknowledged transactions that its own lost ones have hidden.
            Stage::Verifying | Stage::Draining | Stage::SteppingDown
                if !self.is_logged && database.is_diverged() =>
            {
                return Step::Fail("it has diverged, so only the operator may adopt it");
            }
            Stage::Verifying => (self.stage, self.since) = (Stage::Draining, view.now),
            Stage::Pausing
                if pause.has_returned() || !(database.can_pause() && database.is_leading()) =>
            {
                (self.stage, self.since) = (Stage::Draining, view.now);
            }
            Stage::Pausing if pause.is_backing_off(view.now) => {
                return Step::Fail(
                    "the pause exceeded raft.pause_timeout_ms; raise that, or reduce the load",
                );
            }
            Stage::Draining if is_drained && view.leader.is_some() => {
                self.stage = Stage::SteppingDown;
                self.last_submission = database.is_leading().then_some(view.now);
            }
            Stage::SteppingDown if is_quiet && is_at_rest && can_save => {
                (self.stage, self.last_submission) = (Stage::Saving, None);
                return Step::Save;
            }
            Stage::Draining | Stage::SteppingDown if view.ms_since(self.since) >= TIMEOUT_MS => {
                return Step::Fail("the host did not stop submitting or delivering");
            }
            Stage::Publishing(id) if catalog.candidate() != Some(id) => {
                return Step::Fail(
                    "its snapshot is damaged, or another database was adopted first",
                );
            }
            // After a difference the snapshot is valid, so a peer may still fetch those entries.
            Stage::Publishing(_) if view.is_candidate_too_old && !self.resolves_difference => {
                return Step::Fail("the other voters' Raft logs are compacted past its snapshot");
            }
            Stage::Publishing(_) if view.ms_since(self.since) >= PUBLISH_MS => {
                return Step::Fail(if view.is_leader() || !self.resolves_difference {
                    "no majority of the voters has stored its snapshot"
                } else {
                    "no majority of the voters has stored its snapshot. Under load their Raft logs \
                     may have been compacted past it, so transfer leadership to this replica first"
                });
            }
            _ => {}
        }
        Step::Wait
    }

    /// The candidate is stored.
    pub fn saved(&mut self, id: SnapshotId, view: &View) {
        (self.stage, self.since) = (Stage::Publishing(id), view.now);
    }
}
