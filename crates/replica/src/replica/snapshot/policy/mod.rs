//! The decisions that depend on several snapshot components. Nothing here changes any state.
//!
//! - `saving.rs`: whether this replica can save, and when it does
//! - `loading.rs`: which snapshot it fetches and loads
//! - `rebuilding.rs`: keeps a source from which a lost replica can be rebuilt
//! - `urgency.rs`: whether snapshots may be paced
//! - `replay.rs`: the snapshots that only shorten a replay

mod loading;
mod rebuilding;
mod replay;
mod saving;
mod urgency;

use crate::ids::{LogIndex, ProcessId, Time};
use crate::replica::host::{Claims, Database, Pause};
use crate::types::snapshot::{Advert, Candidate, DatabaseState, SaveMode, SnapshotId};

use super::adoption::Adoption;
use super::backfill::Backfill;
use super::candidate::CandidateHold;
use super::catalog::Catalog;
use super::context::{ReplayView, View};
use super::doubt::Doubt;
use super::loader::Loader;
use super::pacing::Pacer;
use super::recovery::Recovery;
use super::relay::Relay;
use super::replay_mark::ReplayMark;
use super::request::Request;
use super::restart::Restart;
use super::saver::Saver;
use super::scheduler::Scheduler;
use super::shortcut::Shortcut;
use super::sources::{can_save, Sources};
use super::transfer::receiver::Receiver;
use super::transfer::sender::Sender;

/// After this many failures in a row, a save or a load is not expected to succeed by repetition.
const PERSISTENT_FAILURES: u32 = 2;

/// Shared references to the components.
#[derive(Clone, Copy)]
pub struct Policy<'a> {
    pub database: &'a Database,
    pub catalog: &'a Catalog,
    pub sources: &'a Sources,
    pub pause: &'a Pause,
    pub saver: &'a Saver,
    pub scheduler: &'a Scheduler,
    pub pacer: &'a Pacer,
    pub sender: &'a Sender,
    pub receiver: &'a Receiver,
    pub relay: &'a Relay,
    pub recovery: &'a Recovery,
    pub restart: Option<&'a Restart>,
    pub replay: &'a ReplayView,
    pub mark: &'a ReplayMark,
    pub shortcut: &'a Shortcut,
    pub loader: &'a Loader,
    pub backfill: &'a Backfill,
    pub adoption: Option<&'a Adoption>,
    pub hold: &'a CandidateHold,
    pub request: &'a Request,
    /// The result of [`Policy::must_save_first`] at the last poll.
    pub is_last_database: bool,
    /// A leadership transfer is being prepared.
    pub has_successor: bool,
}

fn lowest<const N: usize>(indexes: [Option<LogIndex>; N]) -> Option<LogIndex> {
    indexes.into_iter().flatten().min()
}

impl Policy<'_> {
    pub fn doubt(&self) -> Doubt<'_> {
        Doubt { database: self.database, catalog: self.catalog, sources: self.sources }
    }

    pub fn database_state(&self, view: &View) -> DatabaseState {
        let is_installing = || {
            self.receiver.is_active()
                || self.catalog.is_verifying()
                || self.is_store_unknown(view)
                || self.usable_stored(view).is_some()
        };
        match view.has_gap {
            _ if self.loader.is_active() => DatabaseState::Loading,
            true if self.is_recovering(view) && is_installing() => DatabaseState::Loading,
            true => DatabaseState::Missing,
            false => self.database.state(view.has_undecided_logs),
        }
    }

    pub fn advert(&self, view: &View) -> Advert {
        // Peers keep no entries for a snapshot that does not arrive, if a newer one can be saved.
        let is_stalled = self.receiver.withheld().is_some()
            && self.lacks_usable_snapshot(view)
            && self.sources.any(can_save);
        let target = self.recovery_target(view).filter(|_| !is_stalled);
        let needed_after = lowest([view.cursor, target]).map(|index| self.backfill.reach(index));
        let database = self.database_state(view);
        // A clean database can be saved again. Otherwise the stored snapshot may be the last source.
        let offers_gap = matches!(database, DatabaseState::Speculative | DatabaseState::Diverged)
            && self.has_restart_point(view);
        let gap_after = self.catalog.index().filter(|_| offers_gap);
        // No entry records this adoption, so a peer that loaded the older snapshot would keep it.
        let may_be_superseded = self.adoption.is_some_and(|it| !it.is_logged());
        let is_withheld = may_be_superseded
            || self.database.conflict().is_some()
            || self.doubt().withholds_snapshot(view);
        let offered = self.catalog.current().filter(|_| !is_withheld);
        Advert {
            database,
            ability: self.ability(view),
            saving: self.saver.advert(),
            last_save_ms: self.saver.last_duration_ms(),
            snapshot: offered.map(|stored| stored.id),
            snapshot_confirmed: offered.and_then(|it| Some(it.manifest.start.origin?.confirmed)),
            is_in_doubt: self.doubt().has_database_in_doubt(),
            has_failed_save: self.saver.has_failed(),
            leeway: self.leeway(view),
            entries_after: gap_after.into_iter().fold(view.entries_after, Ord::min),
            need: self.need(view),
            pin: needed_after.filter(|&index| {
                index < view.entries_after && !view.is_stuck && !view.is_space_overdue
            }),
            backlog_after: view.cursor,
            replay: self.replay_advert(view),
            // Without the entries after it, the snapshot would not let this replica take the adopter's place.
            candidate: self
                .catalog
                .candidate()
                .filter(|&id| id.index >= view.entries_after && self.hold.supports(id))
                .map(|id| Candidate {
                    id,
                    is_own: self.adoption.and_then(Adoption::candidate) == Some(id),
                }),
            is_snapshot_speculative: self.catalog.is_speculative(),
        }
    }

    /// This replica's database is being adopted, or will be once the replica is free.
    fn is_adopting(&self) -> bool {
        self.adoption.is_some() || self.request.is_deferred()
    }

    /// The snapshot whose adoption is being prepared, here or on a peer.
    pub fn pending_adoption(&self) -> Option<SnapshotId> {
        self.adoption.and_then(Adoption::candidate).or(self.sources.adopter().map(|(_, id)| id))
    }

    /// The same, if that snapshot is valid whether or not it is adopted.
    pub fn nominee(&self) -> Option<SnapshotId> {
        let own = self.adoption.filter(|it| it.resolves_difference()).and_then(Adoption::candidate);
        let offers = |&(adopter, id): &(ProcessId, SnapshotId)| {
            self.sources.get(adopter).is_some_and(|its| its.snapshot == Some(id))
        };
        own.or(self.sources.adopter().filter(offers).map(|(_, id)| id))
    }

    /// An entry may still adopt the stored snapshot, so nothing may replace it.
    pub fn holds_candidate(&self) -> bool {
        self.catalog.candidate().is_some_and(|id| !self.hold.has_released(id))
    }

    /// Something is in progress that needs every tick.
    pub fn is_busy(&self) -> bool {
        self.expects_no_submissions() || !self.sender.is_idle() || self.receiver.is_active()
    }

    pub fn holds_delivery(&self) -> bool {
        self.saver.is_in_callbacks()
            || self.loader.installing().is_some()
            || self.restart.is_some()
            || self.shortcut.holds_delivery()
    }

    pub fn expects_no_submissions(&self) -> bool {
        self.pause.is_active()
            || !self.saver.is_idle()
            || self.loader.is_active()
            || self.restart.is_some()
            || self.adoption.is_some()
    }

    /// What saves and adoptions need from the host.
    pub fn claims(&self, now: Time) -> Claims {
        Claims {
            is_saving: self.saver.reads_database(),
            is_scanning: self.saver.is_scanning(),
            is_save_stalled: self.saver.stalls_host(now),
            holds_pause: self.saver.wants_pause(),
            adoption: self.adoption.map(Adoption::claim),
            is_last_database: self.is_last_database,
        }
    }

    pub fn is_successor_ready(&self, to: ProcessId, view: &View) -> bool {
        // The replicas of a shard run the same host.
        let blocks = self.database.save_mode() == SaveMode::Blocking;
        let is_saving =
            |advert: &Advert| advert.saving.is_some() || self.scheduler.awaits_answer(to, view);
        let is_behind = |advert: &Advert| advert.holds_backlog() || blocks && is_saving(advert);
        // Its save would wait for this leader to end the open log, which only a new term discards.
        let waits_in_vain = view.is_stuck_within_log
            && self
                .sources
                .get(to)
                .is_some_and(|its| its.saving.is_some_and(|it| it.index.is_none()));
        let is_ready =
            !self.sources.get(to).is_some_and(is_behind) && !self.is_last_source(to, view);
        (is_ready || waits_in_vain) && self.adoption.is_none()
    }

    pub fn check_request(&self, adopt: bool, view: &View) -> Result<(), &'static str> {
        Err(match () {
            _ if !self.database.has_snapshots() => "the host has no snapshot callbacks",
            _ if view.is_retired => "this process is not an active member of the shard",
            _ if view.leader.is_none() || view.applied == LogIndex(0) => "the shard has no leader",
            _ if self.is_adopting() || self.pending_adoption().is_some() => {
                "an adoption is already in progress"
            }
            _ if !adopt => return Ok(()),
            _ if view.has_gap || self.loader.is_active() || !view.has_all_partitions => {
                "this replica has no complete database; adopt the database of another replica"
            }
            _ if view.check.has_difference => return Ok(()),
            _ if self.has_clean_source(view)
                || self.sources.any(|its| its.saving.is_some())
                || !self.saver.is_idle() =>
            {
                "a clean database or a usable snapshot exists, so nothing needs to be adopted"
            }
            _ => return Ok(()),
        })
    }
}
