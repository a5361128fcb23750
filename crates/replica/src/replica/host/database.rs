//! Tracks whether the host's database may contain transactions that are not in the log.
//!
//! Events are recorded as facts and interpreted by the host's declaration only when the state is
//! read, because the host may register its callbacks at any time.

use super::trust::{Participation, Trust};
use super::undo::Undo;
use crate::ids::{LogIndex, PartitionId, RunId, Term};
use crate::replica::directive::Changes;
use crate::replica::log_start::LogStart;
use crate::types::digest::{CheckHistory, Finding};
use crate::types::snapshot::{
    DatabaseState, HostKind, HostProfile, OnStepDown, Provenance, RefusalKind, SaveAbility,
    SaveMode, SnapshotId, TimestampLimits,
};

/// The worst thing that has happened since the database was last known to be clean.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Taint {
    #[default]
    None,
    /// A process that never led was told "not leader".
    Probed,
    /// The host stepped down without a pause, so it may have held a batch.
    SteppedDown,
    /// A log was refused with an error code.
    Refused,
    /// A follower's log was refused, and the host was not told.
    Dropped,
    /// The same for a host that has led, or whose other logs are accepted.
    DroppedAsLeader,
    /// An accepted log was lost.
    Lost,
}

/// What restarts, snapshots and checks do to the database.
#[derive(Clone, Copy, Debug)]
pub enum DatabaseChange<'a> {
    /// The host continues with its own files, which have the entries up to this index.
    Resumed(LogIndex, CheckHistory),
    Loaded(SnapshotId, &'a LogStart),
    /// The database has been declared the truth, as it is in this snapshot.
    Adopted(SnapshotId),
    /// The loaded snapshot is the adopted one, so it no longer matters how it was marked.
    BaseAdopted,
    /// The finding that is recorded at this index.
    Finding(Finding, LogIndex, Participation),
    /// The sum of the findings so far.
    History(CheckHistory),
    /// Whether a confirmed snapshot is stored, and could be loaded now.
    Replacement(bool),
}

/// What is known about the contents of a database that has all delivered logs.
#[derive(Debug, Default)]
pub struct Database {
    host: HostProfile,
    taint: Taint,
    undo: Undo,
    is_leading: bool,
    /// Step-down callbacks that have not returned yet.
    pending_step_downs: u32,
    has_led: bool,
    has_accepted: bool,
    /// It descends from a snapshot that is marked as speculative.
    is_inherited_speculative: bool,
    trust: Trust,
    /// The committed entry at which the leader's log contradicts the local one.
    conflict: Option<LogIndex>,
    /// The last term in which the host was announced as leader on this database.
    executed_in: Option<Term>,
}

impl Database {
    pub fn new(run: RunId) -> Self {
        Self { trust: Trust::new(run), ..Self::default() }
    }

    pub fn set_host(&mut self, host: HostProfile) {
        if host.has_digest && host.partitions.is_empty() {
            self.trust.rule_out_copies();
        }
        self.host = host;
    }

    /// The partitions with snapshot callbacks.
    pub fn partitions(&self) -> &[PartitionId] {
        &self.host.partitions
    }

    pub fn save_mode(&self) -> SaveMode {
        self.host.save_mode
    }

    /// The host's snapshots may be usable only together with later entries.
    pub fn has_dependent_snapshots(&self) -> bool {
        self.save_mode() == SaveMode::LiveScan || self.uses_watermark()
    }

    pub fn has_snapshots(&self) -> bool {
        !self.host.partitions.is_empty()
    }

    pub fn has_digest(&self) -> bool {
        self.host.has_digest
    }

    /// Delivery may fall behind. The leader must then be told, or it would wait for this replica.
    pub fn uses_backlog(&self) -> bool {
        self.has_snapshots() || self.has_digest()
    }

    /// The database never contains a log before it is committed, so a lost log leaves no trace.
    pub fn applies_after_commit(&self) -> bool {
        self.host.kind == HostKind::AfterCommit
    }

    /// The host executes a transaction before it submits the log.
    pub fn executes_first(&self) -> bool {
        self.host.kind.executes_first()
    }

    pub fn uses_watermark(&self) -> bool {
        self.host.kind == HostKind::WithWatermark
    }

    /// Further transactions could depend on one that is not in the log. A watermark would also pass
    /// a log whose refusal the host knows about.
    pub fn must_not_execute(&self) -> bool {
        if self.uses_watermark() {
            return self.taint != Taint::None || self.is_outvoted();
        }
        self.taint >= Taint::DroppedAsLeader && self.policy() != OnStepDown::SavesAsLeader
    }

    /// Only the designated process executes.
    pub fn has_sole_executor(&self) -> bool {
        self.host.has_sole_executor
    }

    /// The host has been told at least once that it leads.
    pub fn has_led(&self) -> bool {
        self.has_led
    }

    pub fn timestamp_limits(&self) -> Option<TimestampLimits> {
        self.host.timestamp_limits.filter(|_| self.uses_watermark())
    }

    /// The newest format of its own logs and snapshots that the host can read.
    pub fn format(&self) -> u32 {
        self.host.format
    }

    pub fn has_undo(&self) -> bool {
        self.host.has_undo
    }

    pub fn follows_at_once(&self) -> bool {
        self.host.follows_at_once
    }

    /// The host may still be executing for a leadership that has ended.
    pub fn is_stepping_down(&self) -> bool {
        self.pending_step_downs > 0
    }

    pub fn can_pause(&self) -> bool {
        self.host.kind.can_pause()
    }

    pub fn policy(&self) -> OnStepDown {
        self.host.kind.on_step_down()
    }

    pub fn became_leader(&mut self) {
        (self.is_leading, self.has_led) = (true, true);
    }

    pub fn lost_leadership(&mut self, was_paused: bool) {
        self.is_leading = false;
        self.pending_step_downs += 1;
        if !was_paused {
            self.taint = self.taint.max(Taint::SteppedDown);
        }
    }

    /// The host may have left transactions unfinished, even if it stops in an orderly way.
    pub fn distrust_stop(&mut self) {
        self.taint = self.taint.max(Taint::SteppedDown);
    }

    pub fn step_down_returned(&mut self) {
        self.pending_step_downs = self.pending_step_downs.saturating_sub(1);
    }

    /// Returns whether the submission invalidates a save or a load in progress.
    pub fn log_accepted(&mut self) -> bool {
        self.has_accepted = true;
        self.policy() != OnStepDown::SavesAsLeader
    }

    /// Returns whether the submission invalidates a save or a load in progress. A further probe
    /// does not, because the database is speculative before and after it.
    /// `keeps_logs`: other logs are accepted now.
    pub fn log_refused(&mut self, kind: RefusalKind, keeps_logs: bool) -> bool {
        // Only the transactions between a start and a stop callback can be undone.
        if !self.is_leading && !self.is_stepping_down() {
            self.give_up_undo();
        }
        let taint = match kind {
            _ if self.uses_watermark() => Taint::Dropped,
            RefusalKind::NotLeader if !self.has_led => Taint::Probed,
            RefusalKind::NotLeader | RefusalKind::Error => Taint::Refused,
            RefusalKind::Dropped if keeps_logs || self.has_led || self.has_accepted => {
                Taint::DroppedAsLeader
            }
            RefusalKind::Dropped => Taint::Dropped,
        };
        let is_further_probe = taint == Taint::Probed
            && self.taint >= Taint::Probed
            && self.policy() == OnStepDown::Unknown;
        self.taint = self.taint.max(taint);
        match self.policy() {
            OnStepDown::SavesAsLeader => false,
            OnStepDown::Undo => kind == RefusalKind::Dropped,
            OnStepDown::Unknown | OnStepDown::Reload => !is_further_probe,
        }
    }

    pub fn trust(&self) -> &Trust {
        &self.trust
    }

    /// Because of a check, a confirmed snapshot must replace the database.
    pub fn needs_repair(&self) -> bool {
        self.trust.needs_repair()
    }

    pub fn is_outvoted(&self) -> bool {
        self.trust.outvoted_at().is_some()
    }

    pub fn conflict(&self) -> Option<LogIndex> {
        self.conflict
    }

    pub fn set_conflict(&mut self, conflict: Option<LogIndex>) {
        self.conflict = conflict;
    }

    pub fn executed_in(&self) -> Option<Term> {
        self.executed_in
    }

    pub fn log_lost(&mut self) {
        if self.undo.running().is_some() {
            self.undo.give_up();
        }
        self.taint = Taint::Lost;
    }

    pub fn undo(&self) -> Undo {
        self.undo
    }

    /// It may have transactions that are not in the log, and the host is expected to remove them.
    pub fn awaits_undo(&self) -> bool {
        self.taint != Taint::None && self.undo.is_promising()
    }

    /// The host has been announced in `term`, with this gain of leadership.
    pub fn announced(&mut self, term: Term, leadership: Changes) {
        self.became_leader();
        self.executed_in = Some(term);
        if self.uses_watermark() && self.has_undo() {
            self.undo = Undo::Possible(leadership);
        }
    }

    /// A takeover has decided the held logs.
    pub fn take_over(&mut self, cut: u64) {
        self.undo.take_over(cut);
    }

    /// Begins a due undo once the host has stepped down. Returns its cut. `is_unused`: no callback
    /// reads the database.
    pub fn poll_undo(&mut self, is_unused: impl FnOnce() -> bool) -> Option<u64> {
        let has_stepped_down = !self.is_leading && !self.is_stepping_down();
        match self.undo {
            // After a clean stop nothing is above the cut, and a live scan may already be running.
            Undo::Due(_) if has_stepped_down && self.taint == Taint::None => {
                self.undo = Undo::Impossible;
            }
            Undo::Due(request) if has_stepped_down && is_unused() => {
                self.undo = Undo::Running { request, is_sufficient: true };
                return Some(request.cut);
            }
            _ => {}
        }
        None
    }

    /// Returns whether the undo was awaited.
    pub fn undo_returned(&mut self, has_succeeded: bool) -> bool {
        let was_awaited = self.awaits_undo();
        if std::mem::take(&mut self.undo).is_promising() {
            self.taint = if has_succeeded { Taint::None } else { Taint::Lost };
        }
        was_awaited
    }

    /// Returns whether the undo was awaited.
    pub fn give_up_undo(&mut self) -> bool {
        let was_awaited = self.awaits_undo();
        if was_awaited {
            self.taint = Taint::Lost;
        }
        self.undo.give_up();
        was_awaited
    }

    /// A snapshot has replaced the database. The workers of an undeclared host may still run.
    pub fn loaded(&mut self, provenance: Provenance) {
        self.undo.give_up();
        self.is_inherited_speculative = provenance == Provenance::Speculative;
        let is_undeclared = self.policy() == OnStepDown::Unknown;
        self.taint = if is_undeclared { self.taint.min(Taint::SteppedDown) } else { Taint::None };
    }

    pub fn change(&mut self, change: DatabaseChange) {
        match change {
            DatabaseChange::Resumed(start, history) => self.trust.resumed(start, history),
            DatabaseChange::Loaded(snapshot, start) => {
                self.loaded(start.provenance);
                self.executed_in = None;
                self.trust.loaded(snapshot, start.database_origin());
            }
            DatabaseChange::Adopted(snapshot) => {
                self.loaded(Provenance::Candidate);
                self.trust.loaded(snapshot, self.trust.origin());
            }
            DatabaseChange::BaseAdopted => self.is_inherited_speculative = false,
            DatabaseChange::Finding(finding, entry, part) => self.trust.apply(finding, entry, part),
            DatabaseChange::History(history) => self.trust.set_history(history),
            DatabaseChange::Replacement(is_stored) => self.trust.set_replacement(is_stored),
        }
    }

    /// The state once the host has stopped executing and every log has its outcome.
    fn state_at_rest(&self) -> DatabaseState {
        use {DatabaseState::*, OnStepDown::*};
        let state = match (self.policy(), self.taint) {
            _ if self.is_outvoted() || self.conflict.is_some() => Diverged,
            _ if self.awaits_undo() => Speculative,
            (SavesAsLeader, _) | (_, Taint::None) => Clean,
            // A host cannot undo a refusal that it was not told about.
            (_, Taint::Lost | Taint::Dropped | Taint::DroppedAsLeader) => Diverged,
            (Undo, _) => Clean,
            (_, Taint::SteppedDown) | (Unknown, Taint::Probed) => Speculative,
            (_, Taint::Probed | Taint::Refused) if self.has_snapshots() => Diverged,
            (_, Taint::Probed | Taint::Refused) => Speculative,
        };
        if state == Clean && self.is_inherited_speculative {
            Speculative
        } else {
            state
        }
    }

    /// `Clean`, `Speculative` or `Diverged`.
    pub fn state(&self, has_undecided_logs: bool) -> DatabaseState {
        let is_ahead =
            !self.is_at_rest(has_undecided_logs) && self.policy() != OnStepDown::SavesAsLeader;
        match self.state_at_rest() {
            DatabaseState::Clean if is_ahead => DatabaseState::Speculative,
            state => state,
        }
    }

    /// The host has been told that it leads.
    pub fn is_leading(&self) -> bool {
        self.is_leading
    }

    /// The host knows that it does not lead, every log has its outcome, and no undo is outstanding.
    pub fn is_at_rest(&self, has_undecided_logs: bool) -> bool {
        let has_undo_left = self.awaits_undo() || self.undo.running().is_some();
        !self.is_leading && self.pending_step_downs == 0 && !has_undecided_logs && !has_undo_left
    }

    pub fn has_lost_logs(&self) -> bool {
        self.taint == Taint::Lost && !self.awaits_undo()
    }

    pub fn reloads_after_step_down(&self) -> bool {
        self.has_snapshots() && self.policy() == OnStepDown::Reload
    }

    pub fn needs_reload(&self) -> bool {
        self.reloads_after_step_down() && self.taint != Taint::None && !self.awaits_undo()
            || self.needs_repair() && self.may_load()
    }

    /// How a diverged database becomes clean again.
    pub fn remedy(&self) -> &'static str {
        if self.needs_reload() {
            "it will be reloaded from a snapshot"
        } else if self.is_outvoted() {
            "delete the host's own files, if it has any, and restart this process"
        } else {
            "restart this process"
        }
    }

    /// The message for the first loss of an accepted log.
    pub fn loss_notice(&self) -> &'static str {
        if self.needs_reload() {
            "the database has diverged because accepted logs were lost; it will be reloaded from a \
             snapshot"
        } else if self.must_not_execute() {
            "the database has diverged: the host has executed logs that were accepted and then \
             lost; this process does not lead until it restarts"
        } else {
            "the database may have diverged: the host has executed logs that were accepted and \
             then lost; this process is not preferred as leader until it restarts"
        }
    }

    /// It is known to differ from the log.
    pub fn is_diverged(&self) -> bool {
        self.has_lost_logs() || self.state_at_rest() == DatabaseState::Diverged
    }

    /// The save callbacks write committed state only.
    pub fn can_execute_during_save(&self) -> bool {
        self.policy() == OnStepDown::SavesAsLeader
    }

    /// The host allows its database to be replaced while it is at rest.
    pub fn may_load(&self) -> bool {
        self.has_snapshots()
            && match self.policy() {
                OnStepDown::Unknown => !self.has_accepted,
                OnStepDown::Undo => self.taint < Taint::Dropped,
                OnStepDown::Reload | OnStepDown::SavesAsLeader => true,
            }
    }

    /// The database could be saved even while this replica leads.
    pub fn can_save_as_leader(&self) -> bool {
        (self.policy() == OnStepDown::SavesAsLeader || self.can_pause())
            && self.state_at_rest() == DatabaseState::Clean
    }

    /// The database will be clean after a planned leadership transfer.
    pub fn stays_clean_after_transfer(&self) -> bool {
        self.can_save_as_leader()
            || self.policy() == OnStepDown::Undo && self.taint < Taint::Dropped
    }

    /// Whether the contents of the database allow a save.
    pub fn save_ability(&self, has_undecided_logs: bool) -> SaveAbility {
        let is_last_resort = (self.policy() == OnStepDown::Unknown
            || self.is_inherited_speculative && !self.needs_reload())
            && self.is_at_rest(has_undecided_logs)
            && self.taint < Taint::Refused;
        match self.state(has_undecided_logs) {
            DatabaseState::Clean => SaveAbility::Now,
            _ if self.is_leading && self.can_save_as_leader() => SaveAbility::WithPause,
            DatabaseState::Speculative if is_last_resort => SaveAbility::LastResort,
            _ => SaveAbility::Unable,
        }
    }
}
