//! Routes events to the components in `host/`, and carries out their decisions.

use super::Replica;
use crate::ids::{LogIndex, Term};
use crate::replica::control::Control;
use crate::replica::host::{Claims, Impediments, Overflow, OwnTerm, View};
use crate::replica::logs::dispatcher::{Pass, Release};
use crate::replica::logs::held::Marker;
use crate::replica::membership::host_format;
use crate::replica::milestone::Milestone;
use crate::replica::notifier::HostReport;
use crate::replica::output::{Event, Severity};
use crate::replica::phase::Phase;
use crate::types::snapshot::HostProfile;
use crate::types::status::{HostFormatStatus, WatermarkStatus};

/// A new leader gets this long to start its host.
const WARN_AFTER_MS: u64 = 5_000;

impl Replica {
    /// Sets the host's callbacks and declarations.
    pub fn set_host_profile(&mut self, profile: HostProfile) {
        if profile.has_digest && profile.partitions.is_empty() {
            self.host.trust_mut().rule_out_copies();
        }
        let has_new_format = profile.format != self.host.database().format();
        self.host.set_profile(profile);
        if has_new_format {
            self.announce_standing();
        }
    }

    /// Which format the host may write. `None` if it has declared none.
    pub fn host_format(&self) -> Option<HostFormatStatus> {
        let declared = self.host.database().format();
        (declared > 0).then(|| host_format::status(&self.view(), declared, self.level()))
    }

    /// Takes a result of the notifier.
    pub fn host_reported(&mut self, report: HostReport) {
        let awaited_undo = self.host.database().awaits_undo();
        self.host.reported(report, self.dispatcher.head().timestamps(), self.clock.moment());
        if awaited_undo && !self.host.database().awaits_undo() {
            self.undo_ended("its undo callback has failed");
        }
        self.poll_snapshots();
    }

    /// Whether `report` would complete a pause, so that the host's last logs must arrive first.
    pub fn completes_pause(&self, report: HostReport) -> bool {
        matches!(report, HostReport::Paused(id) if self.host.pause().awaits(id))
    }

    /// The watermark, and the logs that wait for it.
    pub fn watermark(&self) -> WatermarkStatus {
        let (timestamps, held) = (self.dispatcher.head().timestamps(), self.dispatcher.held());
        let (impediments, limits) = (self.impediments(), self.host.database().timestamp_limits());
        WatermarkStatus {
            watermark: timestamps.watermark(),
            acknowledged: self.acknowledged(),
            highest: self.host.highest_timestamp(timestamps),
            held_logs: held.logs(),
            held_bytes: held.memory_bytes(),
            spilled_bytes: held.spilled_bytes(),
            waited_ms: held.waited_ms(self.now()),
            slowest: timestamps.slowest(),
            obstacle: impediments.obstacle(),
            awaited_voter: impediments.voter_without_watermark(),
            limit: self.node().zip(limits).map(|(node, it)| self.view().timestamp_limit(node, it)),
        }
    }

    /// The timestamp up to which the host may acknowledge its transactions.
    pub fn acknowledged(&self) -> u64 {
        self.host.acknowledged()
    }

    /// The timestamp up to which the host has applied every transaction, as of the last turn.
    pub fn replay_floor(&self) -> u64 {
        self.dispatcher.replay_floor()
    }

    /// Called at the end of a turn. The floor stays fixed during a save, because the logs after the
    /// snapshot's position are replayed on whatever the host has saved.
    pub(super) fn update_replay_floor(&mut self) {
        if self.dispatcher.streams().timestamps().is_empty() || self.node().is_none() {
            return;
        }
        let is_saving = self.dispatcher.held().has_save() || self.policy().saver.has_begun();
        let may_rise = self.uses_watermark() && !is_saving && !self.host.holds_replay_floor();
        self.dispatcher.update_floor(may_rise);
    }

    /// A shutdown waits for the stop callback, so no partition may be throttled any more.
    pub fn host_retires(&mut self) {
        self.host.retires();
    }

    /// The host has stopped executing for good, and all its logs and refusals have been reported.
    pub fn host_retired(&mut self) {
        self.host.retired();
    }

    pub(super) fn uses_watermark(&self) -> bool {
        self.host.database().uses_watermark()
    }

    pub(super) fn host_view(&self) -> View<'_> {
        let claims = self.policy().claims();
        let holds_pause = claims.holds_pause || self.checks.participant().wants_pause();
        View {
            shard: self.view(),
            node: self.node(),
            leading: self.leading.as_ref().map(|it| OwnTerm {
                first_index: it.first_index(),
                led_ms: it.led_ms(self.now()),
                processed_at_election: it.processed_at_election(),
            }),
            dispatcher: &self.dispatcher,
            outbox: &self.outbox,
            peer_databases: self.snapshots.sources(),
            claims: Claims { holds_pause, ..claims },
            callback_stall_ms: self.callbacks.stalled_ms(),
            has_faulty_link: self.links.is_suspected(),
            is_on_hold: self.hold.is_some(),
            is_drained: self.incarnation.is_drained,
            is_transferring: self.transfer.is_active(),
            unelected: self.transfer.unelected(),
            cluster: self.cluster_facts(),
        }
    }

    /// Why this replica should not lead.
    pub(super) fn impediments(&self) -> Impediments<'_> {
        Impediments::new(&self.host, self.host_view())
    }

    // The gate.

    /// Tells the host of changes of leadership, and opens or closes the gate for its logs.
    pub(super) fn update_gate(&mut self) {
        self.check_host_files();
        self.observe_role();
        let term = match &self.phase {
            Phase::Bootstrapping(_) => Term(0),
            Phase::Member(node) => node.term(),
            Phase::Stopped => return,
        };
        let input = self.host.gate_input(self.host_view());
        let (committed, events) = (self.dispatcher.head().timestamps(), &mut self.out.events);
        let outcome = self.host.update_gate(input, term, committed, events);
        if outcome.has_stepped_down {
            self.snapshots.lost_leadership();
            self.cluster_host_stepped_down();
        }
        if outcome.is_newly_announced {
            self.cluster_host_announced();
        }
        if outcome.loses_queued && !self.outbox.is_queue_empty() {
            self.lose_early_logs();
        }
        if self.leads() {
            self.propose_takeover();
        }
        // A takeover raises the level itself. Any other host could be saved before the next tick.
        if !self.uses_watermark() {
            self.raise_level_for_scans();
        }
        let is_shutting_down = self.incarnation.is_shutting_down;
        if let Some(is_throttled) = self.host.throttle(&self.dispatcher, is_shutting_down) {
            self.outbox.throttle(is_throttled);
        }
    }

    /// The queued logs are lost, unless they are all no-ops for a leadership that is still sought.
    pub(super) fn lose_early_logs(&mut self) {
        if !self.host.gate().keeps_no_ops() || self.outbox.has_queued_transactions() {
            self.lose_queued();
        }
    }

    /// Called at the end of a turn, when the gate reflects every loss that is known.
    pub(super) fn direct_host(&mut self) {
        if !matches!(self.phase, Phase::Stopped) {
            let directive = self.host.take_directive(self.dispatcher.head().timestamps());
            self.out.events.extend(directive.map(Event::Direct));
        }
    }

    // Pauses, takeovers and clean stops.

    /// `is_requested`: by the snapshot components.
    pub(super) fn poll_pause(&mut self, is_requested: bool) {
        let is_requested = is_requested || self.checks.stops_leader() || self.wants_planned_seal();
        let is_wanted = self.host.wants_pause(&self.host_view(), is_requested);
        if let Some(text) = self.host.poll_pause(is_wanted, self.clock.moment()) {
            self.warn("pause", text);
        }
    }

    fn propose_takeover(&mut self) {
        let Some(controls) = self.host.due_takeover(|| self.host_view()) else { return };
        if let Some(index) = self.propose_controls(controls) {
            self.host.takeover_proposed(index);
        }
    }

    pub(super) fn apply_takeover(&mut self, index: LogIndex, pass: Pass) {
        let Some(cut) = self.dispatcher.take_over(pass) else { return };
        if pass == Pass::Commit {
            self.host.end_tenure();
            let highest = self.dispatcher.head().timestamps().highest();
            let text = format!(
                "takeover at entry {index}: transactions up to timestamp {cut} are kept, and the \
                 highest timestamp so far is {highest}"
            );
            self.log(Severity::Info, text);
            self.reach(Milestone::Takeover(index));
        }
        self.cut_held_logs(cut, pass);
    }

    pub(super) fn cut_held_logs(&mut self, cut: u64, pass: Pass) {
        let Some(has_lost) = self.dispatcher.cut_held_logs(cut, pass) else { return };
        if cut < self.acknowledged() && self.cluster.is_some() && self.host.can_undo() {
            self.give_up_undo("the cluster has lost transactions that it had acknowledged");
        }
        self.host.logs_cut(cut);
        self.note_loss(has_lost);
    }

    /// Call this after the gate has been updated.
    pub(super) fn continue_clean_stop(&mut self) {
        let is_in_cluster = self.cluster_epoch().is_some();
        // In a cluster a clean stop would end the epoch, so a pause waits for a release instead.
        let is_committed = if is_in_cluster {
            self.host.has_stopped(&self.outbox) && self.undecided_logs() == 0
        } else {
            self.host.is_clean_stop_applied(self.dispatcher.head().applied())
        };
        if self.host.poll_clean_stop(is_committed) {
            self.poll_snapshots();
        }
        if !is_in_cluster && self.host.needs_clean_stop(&self.outbox) {
            if let Some(index) = self.propose_controls(&[Control::CleanStop]) {
                self.host.clean_stop_proposed(index);
            }
        }
        self.continue_cluster_stop();
    }

    // Undo.

    /// Reports that a log without a timestamp was not accepted, before [`Replica::log_refused`].
    pub fn untimed_log_refused(&mut self) {
        self.give_up_undo("a log without a timestamp was refused");
    }

    pub(super) fn give_up_undo(&mut self, cause: &str) {
        if self.host.give_up_undo() {
            self.undo_ended(cause);
        }
    }

    /// `cause` explains why the database has diverged, if it has.
    fn undo_ended(&mut self, cause: &str) {
        self.draw_timeout();
        let database = self.host.database();
        if !database.has_lost_logs() {
            self.log(Severity::Info, "the host has undone its dropped transactions".to_owned());
        } else if !self.incarnation.is_shutting_down {
            let text = format!(
                "the database has diverged, and the host cannot undo that, because {cause}; {}",
                database.remedy()
            );
            self.log(Severity::Warning, text);
        }
    }

    /// Called at the end of a turn.
    pub(super) fn poll_undo(&mut self) {
        if !self.host.database().undo().is_promising() {
            return;
        }
        if self.host.is_undo_overtaken(&self.dispatcher) {
            return self.give_up_undo("another leader has committed logs without a takeover");
        }
        let is_unused = self.dispatcher.streams().is_idle()
            && !self.policy().claims().is_saving
            && !self.checks.participant().is_in_callbacks();
        if let Some(cut) = self.host.poll_undo(is_unused) {
            self.log(Severity::Info, format!("undoing the transactions above timestamp {cut}"));
        }
    }

    // Held logs.

    /// The host is busy with its whole database, and gets no logs.
    pub(super) fn holds_delivery(&self) -> bool {
        self.host.database().undo().holds_delivery()
            || self.policy().holds_delivery()
            || self.checks.participant().is_in_callbacks()
    }

    pub(super) fn release_rule(&self) -> Release {
        self.host.release_rule(self.holds_delivery())
    }

    /// Passes on whatever the watermark and the host allow.
    pub(super) fn release_held(&mut self) {
        while !self.dispatcher.held().is_empty() && self.node().is_some() {
            match self.dispatcher.release(self.release_rule(), &mut self.out) {
                Ok(Some(marker)) => self.marker_reached(marker),
                Ok(None) => return,
                Err(error) => self.stop(format!("cannot read the held logs: {error}")),
            }
        }
    }

    fn marker_reached(&mut self, marker: Marker) {
        match marker {
            Marker::Check(index) => self.start_hashing(index),
            Marker::Save(lineage, start) => self.start_held_save(lineage, *start),
        }
    }

    pub(super) fn limit_held_logs(&mut self) {
        if !self.dispatcher.needs_watermark() {
            return;
        }
        let has_clean_peer = || self.policy().has_clean_peer(&self.snapshot_view());
        let Some(overflow) = self.host.overflow(&self.host_view(), has_clean_peer) else { return };
        self.log(Severity::Warning, overflow.warning());
        match overflow {
            Overflow::DropTransactions => {
                self.reach(Milestone::TransactionsDropped);
                self.note_loss(true);
                self.update_gate();
            }
            Overflow::DropDatabase => {
                self.reach(Milestone::DatabaseGivenUp);
                self.drop_database(Overflow::CAUSE);
            }
        }
    }

    // The operator.

    /// Called on each tick of a leader.
    pub(super) fn explain_watermark(&mut self) {
        let led_ms = self.leading.as_ref().map_or(0, |leading| leading.led_ms(self.now()));
        // After an undo, and in each cluster epoch, the host is announced again in the same term.
        let waited_ms = || self.impediments().unannounced_ms().unwrap_or(led_ms);
        if !self.uses_watermark() || waited_ms() < WARN_AFTER_MS {
            return;
        }
        let status = self.watermark();
        if let Some(text) = status.obstacle.map(str::to_owned).or_else(|| status.problem()) {
            self.remind("watermark", status.obstacle.unwrap_or_default(), Severity::Warning, text);
        } else if let Some(text) = status.warning() {
            self.remind("timestamp limit", "", Severity::Warning, text);
        }
    }
}
