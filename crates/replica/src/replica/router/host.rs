//! Routes events to the components in `host/`, and carries out their decisions.

use super::{shard_view, Replica};
use crate::ids::LogIndex;
use crate::replica::cluster::Cluster;
use crate::replica::control::Control;
use crate::replica::host::{
    Action, Claims, Host, Impediments, Overflow, OwnTerm, Retirement, Stop, View,
};
use crate::replica::lineage::Lineage;
use crate::replica::logs::dispatcher::{Pass, Release};
use crate::replica::logs::held::Marker;
use crate::replica::membership::host_format;
use crate::replica::message::Standing;
use crate::replica::milestone::Milestone;
use crate::replica::node::Node;
use crate::replica::notifier::HostReport;
use crate::replica::output::{Event, Severity};
use crate::replica::phase::Phase;
use crate::types::snapshot::HostProfile;
use crate::types::status::{HostFormatStatus, WatermarkStatus};

/// A new leader gets this long to start its host.
const WARN_AFTER_MS: u64 = 5_000;

/// Builds the [`View`] without keeping the host borrowed.
macro_rules! host_view {
    ($replica:expr) => {{
        let claims = $replica.policy().claims($replica.now());
        let check = $replica.checks.participant();
        View {
            shard: shard_view!($replica),
            moment: $replica.clock.moment(),
            node: $replica.phase.node(),
            leading: $replica.leading.as_ref().map(|it| OwnTerm {
                first_index: it.first_index(),
                led_ms: it.led_ms($replica.now()),
                processed_at_election: it.processed_at_election(),
                is_transfer: $replica.election.is_transfer(it.term()),
            }),
            dispatcher: &$replica.dispatcher,
            outbox: &$replica.outbox,
            peer_databases: $replica.snapshots.sources(),
            claims: Claims { holds_pause: claims.holds_pause || check.wants_pause(), ..claims },
            is_hashing: check.is_in_callbacks(),
            callback_stall_ms: $replica.callbacks.stalled_ms(),
            has_faulty_link: $replica.links.is_suspected(),
            has_stalled_links: $replica
                .link_report
                .stalls_without($replica.trimmer.predecessor(), &$replica.config.voters),
            disk: &$replica.judgement,
            is_on_hold: $replica.hold.is_some(),
            is_drained: $replica.drain.is_drained(),
            is_cut_off_from_shard: $replica.relocation.is_cut_off($replica.now()),
            is_transferring: $replica.transfer.is_active(),
            unelected: $replica.transfer.unelected(),
            cluster: $replica.cluster.as_deref(),
            is_misplaced: $replica.is_misplaced(),
        }
    }};
}

impl Replica {
    /// Sets the host's callbacks and declarations.
    pub fn set_host_profile(&mut self, profile: HostProfile) {
        let has_new_format = profile.format != self.host.format();
        self.host.set_profile(profile);
        if has_new_format {
            self.announce_standing();
        }
    }

    /// Which format the host may write. `None` if it has declared none.
    pub fn host_format(&self) -> Option<HostFormatStatus> {
        let declared = self.host.format();
        (declared > 0).then(|| host_format::status(&self.view(), self.node(), declared))
    }

    /// Takes a result of the notifier.
    pub fn host_reported(&mut self, report: HostReport) {
        self.with_host(|host, view| host.reported(report, view));
        self.poll_snapshots();
    }

    /// Whether `report` would complete a pause, so that the host's last logs must arrive first.
    pub fn completes_pause(&self, report: HostReport) -> bool {
        self.host.completes_pause(report)
    }

    /// Such a report is being held back, so a timeout is no fault of the callback.
    pub fn pause_awaits_queued_logs(&mut self) {
        self.host.pause_awaits_queued_logs();
    }

    /// The watermark, and the logs that wait for it.
    pub fn watermark(&self) -> WatermarkStatus {
        let (timestamps, held) = (self.dispatcher.committed(), self.dispatcher.held());
        let (impediments, limits) = (self.impediments(), self.host.timestamp_limits());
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

    /// The same for readers, whom a save does not concern. It is 0 while the database is missing or
    /// diverged.
    pub fn applied_timestamp(&self) -> u64 {
        if self.host.database().is_diverged() {
            0
        } else {
            self.dispatcher.applied_timestamp()
        }
    }

    /// Called at the end of a turn. The floor stays fixed during a save, because the logs after the
    /// snapshot's position are replayed on whatever the host has saved.
    pub(super) fn update_replay_floor(&mut self) {
        if self.dispatcher.streams().timestamps().is_empty() || self.node().is_none() {
            return;
        }
        let is_saving = self.dispatcher.held().has_save() || self.policy().saver.has_begun();
        let may_rise = self.host.uses_watermark() && !self.host.holds_replay_floor();
        self.dispatcher.update_floor(may_rise, is_saving);
    }

    /// A shutdown waits for the stop callback, so no partition may be throttled any more.
    pub fn host_retires(&mut self) {
        self.host.retire(Retirement::Requested);
    }

    /// The host has stopped executing for good, and all its logs and refusals have been reported.
    pub fn host_retired(&mut self) {
        self.host.retire(Retirement::Complete);
    }

    /// Reports that a log without a timestamp was not accepted, before [`Replica::log_refused`].
    pub fn untimed_log_refused(&mut self) {
        self.give_up_undo("a log without a timestamp was refused");
    }

    pub(super) fn host_view(&self) -> View<'_> {
        host_view!(self)
    }

    /// Why this replica should not lead.
    pub(super) fn impediments(&self) -> Impediments<'_> {
        Impediments::new(&self.host, self.host_view())
    }

    /// Gives the host's components an input and carries out the actions that follow from it.
    /// Building the view is a noticeable part of a turn, so rare inputs are checked for beforehand.
    pub(super) fn with_host<T>(&mut self, input: impl FnOnce(&mut Host, &View) -> T) -> T {
        let view = host_view!(self);
        let result = input(&mut self.host, &view);
        self.run_host_actions();
        result
    }

    #[inline]
    pub(super) fn run_host_actions(&mut self) {
        if self.host.has_actions() {
            self.run_pending_host_actions();
        }
    }

    #[cold]
    fn run_pending_host_actions(&mut self) {
        for action in self.host.take_actions() {
            match action {
                Action::Emit(event) => self.out.events.push(event),
                Action::Log(severity, text) => self.log(severity, text),
                Action::DrawTimeout => self.draw_timeout(),
                Action::LoseQueued => self.lose_queued(),
                Action::SteppedDown => {
                    self.snapshots.lost_leadership();
                    self.with_cluster(|cluster, _| cluster.leave_epoch());
                }
                Action::PollSnapshots => self.poll_snapshots(),
                Action::InterruptEpoch => {
                    self.release_if_due(true);
                    self.with_cluster(Cluster::end_epoch);
                }
            }
        }
    }

    /// If accepted logs have been lost, the database has diverged.
    pub(super) fn note_loss(&mut self, has_lost: bool) {
        if has_lost {
            self.with_host(Host::logs_lost);
        }
    }

    pub(super) fn poll_undo(&mut self) {
        if self.host.database().awaits_undo() || self.host.is_undoing() {
            self.with_host(Host::poll_undo);
        }
    }

    pub(super) fn give_up_undo(&mut self, cause: &str) {
        self.with_host(|host, view| host.give_up_undo(cause, view));
    }

    /// Tells the host of changes of leadership, and opens or closes the gate for its logs.
    pub(super) fn update_gate(&mut self) {
        self.check_host_files();
        self.check_sole_executor();
        self.observe_role();
        if matches!(self.phase, Phase::Stopped) {
            return;
        }
        self.with_host(Host::update_gate);
        // The stop of an announced host has to follow its queued logs, so it is proposed later.
        if !self.host.is_announced() {
            self.propose_stop();
        }
        let is_shutting_down = self.incarnation.is_shutting_down;
        if let Some(is_throttled) = self.host.throttle(&self.dispatcher, is_shutting_down) {
            self.outbox.throttle(is_throttled);
        }
    }

    /// A sole executor builds its database from nothing, so it cannot continue an existing history.
    /// It may never be given that history, because no other process leads.
    fn check_sole_executor(&mut self) {
        let database = self.host.database();
        if !database.has_sole_executor()
            || self.config.designated != Some(self.config.me)
            || matches!(self.phase, Phase::Stopped)
        {
            return;
        }
        let own_end = self.node().map(Node::log_end).unwrap_or_default();
        let standings = || self.peers.connected().filter_map(|(_, peer)| peer.standing.as_ref());
        // Only a leader could admit this process to a lineage that its predecessor has founded.
        let is_excluded_from = |lineage: &Lineage| {
            self.node().is_none() && lineage.member_of(self.config.me, self.config.run).is_none()
        };
        let is_ahead = |its: &Standing| {
            let Some((lineage, _)) = &its.member else { return false };
            !its.leaving && (its.log_end > own_end || is_excluded_from(lineage))
        };
        let is_behind = !database.has_led()
            && self.node().and_then(Node::leader).is_none()
            && standings().any(is_ahead);
        if is_behind || self.dispatcher.streams().has_foreign_data() {
            self.stop(
                "the shard has the logs of an earlier run, and this program always starts with an \
                 empty database; stop all processes of the shard, move their data directories \
                 away if they have any, and start them again"
                    .to_owned(),
            );
        }
    }

    /// Called at the end of a turn, when the gate reflects every loss that is known.
    pub(super) fn direct_host(&mut self) {
        if !matches!(self.phase, Phase::Stopped) {
            let directive = self.host.take_directive(self.dispatcher.committed());
            self.out.events.extend(directive.map(Event::Direct));
        }
    }

    // Pauses and stops.

    /// `is_requested`: by the snapshot components.
    pub(super) fn poll_pause(&mut self, is_requested: bool) {
        let is_requested = is_requested || self.checks.stops_leader() || self.wants_planned_seal();
        if let Some(text) = self.with_host(|host, view| host.poll_pause(is_requested, view)) {
            self.warn("pause", text);
        }
    }

    /// Call this after the gate has been updated.
    pub(super) fn continue_stop(&mut self) {
        if self.host.pause().awaits_clean_stop() {
            self.with_host(Host::complete_pause);
        }
        self.propose_stop();
    }

    fn propose_stop(&mut self) {
        if !self.leads() {
            return;
        }
        let due_stop = || self.host.due_stop(&self.host_view(), self.wants_planned_seal());
        if !self.host.may_need_stop(self.cluster.is_some()) {
            debug_assert!(due_stop().is_none(), "a stop is due that was ruled out");
            return;
        }
        let stop = due_stop();
        self.release_if_due(stop.is_some());
        let Some(stop) = stop else { return };
        let Some(index) = self.propose_controls(stop.entries()) else { return };
        self.host.stop_proposed(&stop, index);
        if matches!(stop, Stop::Seal(_)) {
            // Nothing may be executed after it, whatever becomes of the pause.
            self.with_cluster(Cluster::end_epoch);
            self.update_gate();
        }
    }

    /// Applies a stop, or an entry of the cluster. A takeover or an opening decides the held logs.
    pub(super) fn apply_to_watermark(&mut self, control: &Control, index: LogIndex, pass: Pass) {
        // The leaders of a cluster gather during a planned stop.
        if (control, pass) == (&Control::CleanStop, Pass::Commit) && self.cluster_epoch().is_some()
        {
            self.setbacks.move_seen(self.now());
        }
        let Some(cut) = self.dispatcher.apply_to_timestamps(control, pass) else { return };
        if pass == Pass::Commit {
            self.with_host(|host, view| host.cut_committed(cut, index, view));
        }
        if let Some(has_lost) = self.dispatcher.cut_held_logs(cut, pass) {
            self.with_host(|host, view| host.logs_cut(cut, view));
            self.note_loss(has_lost);
        }
    }

    // Held logs.

    /// The host is busy with its whole database, and gets no logs.
    pub(super) fn holds_delivery(&self) -> bool {
        self.host.is_undoing()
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
                Ok(Some(Marker::Check(index))) => self.start_hashing(index),
                Ok(Some(Marker::Save(lineage, start))) => self.start_held_save(lineage, *start),
                Ok(None) => return,
                Err(error) => self.stop(format!("cannot read the held logs: {error}")),
            }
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
    pub(super) fn explain_host(&mut self) {
        let led_ms = self.leading.as_ref().map_or(0, |leading| leading.led_ms(self.now()));
        // After an undo, and in each cluster epoch, the host is announced again in the same term.
        let waited_ms = || self.impediments().unannounced_ms().unwrap_or(led_ms);
        let is_watched = self.host.uses_watermark() || self.host.database().must_not_execute();
        if !is_watched || waited_ms() < WARN_AFTER_MS {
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
