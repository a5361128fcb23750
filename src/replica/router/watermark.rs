//! Routes the events of a host with a watermark: takeovers, clean stops and held logs.

use super::Replica;
use crate::ids::{Level, LogIndex};
use crate::replica::control::Control;
use crate::replica::logs::dispatcher::{Pass, Release};
use crate::replica::logs::held::Marker;
use crate::replica::output::Severity;
use crate::types::snapshot::SnapshotEvent;
use crate::types::status::WatermarkStatus;

/// A new leader gets this long to start its host.
const WARN_AFTER_MS: u64 = 5_000;

/// After it has throttled, a leader commits each queue once because it is in flight, and once more
/// to stop its host.
const LEADER_QUEUES: usize = 2;
/// A follower also gets what was in flight when its leader gave up.
const FOLLOWER_QUEUES: usize = LEADER_QUEUES + 1;
const OVERFLOW: &str = "the logs that wait for the watermark fit neither in memory nor on disk";

impl Replica {
    /// The watermark, and the logs that wait for it.
    pub fn watermark(&self) -> WatermarkStatus {
        let (timestamps, held) = (self.dispatcher.head().timestamps(), self.dispatcher.held());
        WatermarkStatus {
            watermark: timestamps.watermark(),
            acknowledged: self.acknowledged(),
            highest: self.execution.highest(timestamps),
            held_logs: held.logs(),
            held_bytes: held.memory_bytes(),
            spilled_bytes: held.spilled_bytes(),
            waited_ms: held.waited_ms(self.now()),
            slowest: timestamps.slowest(),
            obstacle: self.obstacle_to_execution(),
        }
    }

    /// The timestamp up to which the host may acknowledge its transactions.
    pub fn acknowledged(&self) -> u64 {
        self.execution.acknowledged()
    }

    /// A shutdown waits for the stop callback, so no partition may be throttled any more.
    pub fn host_retires(&mut self) {
        self.execution.begin_retiring();
    }

    /// The host has stopped executing for good, and all its logs and refusals have been reported.
    pub fn host_retired(&mut self) {
        self.execution.retired();
    }

    pub(super) fn uses_watermark(&self) -> bool {
        self.snapshots.database().uses_watermark()
    }

    // The takeover.

    /// The host must not be told that it leads.
    pub(super) fn awaits_takeover(&self) -> bool {
        let takeover = self.leading.as_ref().and_then(|leading| leading.takeover());
        self.uses_watermark() && takeover.is_none_or(|at| self.dispatcher.delivered_index() < at)
    }

    /// Every leader decides what its predecessor has left, even if its own host cannot execute.
    pub(super) fn propose_takeover(&mut self) {
        let leading = self.leading.as_ref().filter(|it| it.takeover().is_none());
        let Some(leading) = leading.filter(|_| !self.gate.is_announced()) else { return };
        let (head, database) = (self.dispatcher.head(), self.snapshots.database());
        let has_earlier_terms = head.applied() >= leading.first_index();
        let is_needed =
            self.uses_watermark() || has_earlier_terms && head.timestamps().slowest().is_some();
        // If this host was the last to execute and has lost nothing, nothing has to be dropped.
        let keeps_all = self.execution.has_tenure() && !database.must_not_execute();
        let is_known = has_earlier_terms && self.outbox.is_settled() && !self.awaits_step_down();
        if !is_needed || self.is_excluded() || keeps_all && !is_known || !self.can_use_watermark() {
            return;
        }
        let controls = [Control::CleanStop, Control::Takeover];
        let index = self.propose_controls(&controls[usize::from(!keeps_all)..]);
        if let Some(leading) = &mut self.leading {
            leading.set_takeover(index);
        }
    }

    fn can_use_watermark(&self) -> bool {
        self.node().is_some_and(|node| self.view().can_use(node, Level::WATERMARK))
    }

    pub(super) fn apply_takeover(&mut self, index: LogIndex, pass: Pass) {
        if pass == Pass::Commit {
            self.execution.end_tenure();
            let timestamps = self.dispatcher.head().timestamps();
            let (cut, highest) = (timestamps.watermark(), timestamps.highest());
            let text = format!(
                "takeover at entry {index}: transactions up to timestamp {cut} are kept, and the \
                 highest timestamp so far is {highest}"
            );
            self.log(Severity::Info, text);
        }
        let has_lost = self.dispatcher.take_over(pass);
        self.note_loss(has_lost);
    }

    // The clean stop.

    /// Call this after the gate has been updated, so that an announced host has lost no log.
    pub(super) fn continue_clean_stop(&mut self) {
        let is_announced = self.gate.is_announced();
        if let Some(job) = self.execution.pause() {
            let is_cancelled = !is_announced || !self.snapshots.policy().pause.awaits(job);
            if is_cancelled || self.execution.has_stopped_cleanly(self.dispatcher.head().applied())
            {
                self.execution.end_pause();
                self.with_snapshots(|it, view| it.handle_event(SnapshotEvent::Paused(job), view));
            }
        }
        if is_announced && self.execution.needs_clean_stop() && self.outbox.is_queue_empty() {
            if let Some(index) = self.propose_controls(&[Control::CleanStop]) {
                self.execution.clean_stop_proposed(index);
            }
        }
    }

    /// The host is being stopped, so all its logs must be committed whatever memory they need.
    pub(super) fn is_stopping_host(&self) -> bool {
        self.uses_watermark()
            && (self.snapshots.policy().pause.is_active()
                || self.execution.is_retiring()
                || self.incarnation.is_shutting_down)
    }

    // Held logs.

    /// The host is busy with its whole database, and gets no logs.
    pub(super) fn holds_delivery(&self) -> bool {
        self.snapshots.policy().holds_delivery() || self.checks.participant().is_in_callbacks()
    }

    pub(super) fn release_rule(&self) -> Release {
        let database = self.snapshots.database();
        if self.holds_delivery() {
            Release::Nothing
        } else if self.uses_watermark() && !database.is_at_rest(false) {
            Release::OwnLogs
        } else {
            Release::Everything
        }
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

    /// If the held logs fit nowhere, only the partitions that can release them may continue. If
    /// that does not help, all wait for the clean stop that `View::needs_clean_stop` asks for.
    pub(super) fn throttle_partitions(&mut self) {
        if self.uses_watermark() {
            let (held, timestamps) = (self.dispatcher.held(), self.dispatcher.head().timestamps());
            let throttles = held.is_full() && !self.is_stopping_host();
            let is_ahead = |partition| timestamps.of(partition) >= held.awaited_timestamp();
            self.outbox.throttle(|it| throttles && (held.is_overfull() || is_ahead(it)));
        }
    }

    /// The last resorts, if throttling has not bounded the held logs.
    pub(super) fn limit_held_logs(&mut self) {
        if !self.dispatcher.has_overflowed(LEADER_QUEUES, &self.config) {
            return;
        }
        let warning = |event| {
            format!("{event}, because {OVERFLOW}; free disk space or raise raft.spill_bytes")
        };
        let policy = self.snapshots.policy();
        if self.leads() {
            // The host keeps submitting instead of stopping, so only a takeover can release them.
            if self.gate.is_announced() && self.execution.pause().is_none() {
                self.log(Severity::Warning, warning("dropping the unacknowledged transactions"));
                self.note_loss(true);
                self.update_gate();
            }
        } else if self.dispatcher.has_overflowed(FOLLOWER_QUEUES, &self.config)
            && (policy.has_clean_peer(&self.snapshot_view()) || !policy.database.has_snapshots())
        {
            // The leader can spill more. The last source of a snapshot is never given up.
            self.log(Severity::Warning, warning("giving up the database"));
            self.drop_database(OVERFLOW);
        }
    }

    // The operator.

    fn obstacle_to_execution(&self) -> Option<&'static str> {
        Some(match () {
            _ if !self.leads() || self.gate.is_announced() => return None,
            _ if !self.can_use_watermark() => {
                "the host cannot execute, because the watermark needs level 7 on every member; \
                 start and upgrade all replicas, and remove raft.level_max"
            }
            _ if self.snapshots.database().must_not_execute() => {
                "the host cannot execute, because its database has transactions that are not in \
                 the log; if no other replica takes over and no snapshot is loaded, start a \
                 replica with a clean database or run `mako-raft snapshot --adopt`"
            }
            _ => "the host cannot execute until the takeover is committed and applied",
        })
    }

    /// Called on each tick of a leader.
    pub(super) fn explain_watermark(&mut self) {
        let led_ms = self.leading.as_ref().map_or(0, |leading| leading.led_ms(self.now()));
        if !self.uses_watermark() || led_ms < WARN_AFTER_MS {
            return;
        }
        let status = self.watermark();
        if let Some(text) = status.obstacle.map(str::to_owned).or_else(|| status.problem()) {
            self.remind("watermark", status.obstacle.unwrap_or_default(), Severity::Warning, text);
        }
    }
}
