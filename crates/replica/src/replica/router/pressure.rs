//! Routes the progress of the hosts to the back-pressure in `pressure/`.

use super::Replica;
use crate::ids::{LogIndex, PartitionId};
use crate::replica::config::majority_of;
use crate::replica::node::Node;
use crate::replica::output::{Event, WaitsFor};
use crate::replica::payload::Payload;
use crate::replica::pressure::{Pressure, Successor, View};

/// The status names a backlog once it is one to two times this old.
const BACKLOG_MS: u64 = 250;

impl Replica {
    /// Turns back-pressure on, before the first turn. Each accepted log takes `receipt_bytes` until
    /// it is applied, which the `queued_bytes` of a chunk must include.
    pub fn enable_back_pressure(&mut self, receipt_bytes: usize) {
        let (partitions, timing) = (&self.config.own_partitions, &self.config.timing);
        self.pressure = Some(Pressure::new(partitions, timing.apply_backlog_ms, receipt_bytes));
    }

    /// An apply worker's progress may let logs be proposed, or submitters continue.
    pub fn submitters_await_delivery(&self) -> bool {
        self.pressure
            .as_ref()
            .is_some_and(|it| it.awaits_delivery() || !self.outbox.is_queue_empty())
    }

    /// The undecided logs that count against `raft.log_memory_bytes`, because pacing has held them up.
    pub fn paced_bytes(&self) -> usize {
        self.pressure.as_ref().map_or(0, Pressure::borrowed_bytes)
    }

    /// Whose callbacks are behind. The replica may still be serving, unlike in
    /// [`Replica::waits_for`].
    pub fn backlog_cause(&self) -> Option<WaitsFor> {
        let committed = self.commit_marks.recent_end()?.min(self.node()?.commit_index());
        if self.has_database() && self.dispatcher.processed_index() < committed {
            return Some(WaitsFor::Callbacks);
        }
        self.pressure.as_ref()?.waits_for_successor().then_some(WaitsFor::SlowMember)
    }

    pub(super) fn tick_pressure(&mut self, elapsed_ms: u64) {
        if let Some(commit) = self.node().map(|node| node.commit_index()) {
            self.commit_marks.note(self.now(), BACKLOG_MS, commit, commit);
        }
        if self.pressure.is_some() {
            *self.pressure_tick_ms.get_or_insert(0) += elapsed_ms;
        }
    }

    /// Some accepted log waits for a commit, and not merely for its turn to be proposed.
    pub(super) fn awaits_commit(&self) -> bool {
        let outbox = &self.outbox;
        let is_paced = self.pressure.is_some() && outbox.is_settled() && !outbox.has_proposals();
        outbox.undecided_logs() > 0 && !is_paced
    }

    /// Ends a turn that has had a tick, and has therefore emptied the intakes.
    pub(super) fn finish_pressure_tick(&mut self) {
        let Some(elapsed_ms) = self.pressure_tick_ms.take() else { return };
        let view = (!self.host.refuses_logs()).then(|| self.pressure_view(elapsed_ms));
        let Some(pressure) = &mut self.pressure else { return };
        match view {
            Some(view) => pressure.tick(&view, |index| owner(self.phase.node()?, index)),
            None => pressure.reset(),
        }
        self.apply_pressure();
    }

    /// Passes what has changed to the outbox and the intakes.
    pub(super) fn apply_pressure(&mut self) {
        let Some(pressure) = &mut self.pressure else { return };
        let (events, memory_bytes) = (&mut self.out.events, self.config.limits.log_memory_bytes);
        while let Some((partition, update)) = pressure.take_update(memory_bytes) {
            self.outbox.set_quota(partition, update.quota);
            // A limit takes effect before the space that it applies to.
            if let Some(allowance) = update.allowance {
                events.push(Event::Allowance(partition, allowance));
            }
            if update.released_bytes > 0 {
                events.push(Event::Released { partition, bytes: update.released_bytes });
            }
        }
    }

    fn pressure_view(&self, elapsed_ms: u64) -> View {
        // A leader resigns only once it has committed everything.
        let must_resign =
            || !self.outbox.is_queue_empty() && self.impediments().reason_to_resign().is_some();
        let used_bytes = self.dispatcher.memory(self.node()).bytes();
        View {
            now: self.clock.moment(),
            elapsed_ms,
            commit: self.dispatcher.head().applied(),
            delivered: self.dispatcher.delivered_index(),
            successor: self.quickest_follower(),
            is_draining: self.incarnation.is_shutting_down
                || self.transfer.is_active()
                || must_resign(),
            free_bytes: self.config.limits.log_memory_bytes.saturating_sub(used_bytes),
        }
    }

    fn quickest_follower(&self) -> Option<Successor> {
        self.leading.as_ref()?;
        let (voters, timing) = (&self.config.voters, &self.config.timing);
        let is_recent = |at| self.now().millis_since(at) < self.election_timeout.ms();
        let (mut heard, mut delivered) = (0, None);
        for (process, peer) in self.peers.connected() {
            if voters.contains(&process) && peer.heard.is_some_and(is_recent) {
                // A burst can begin before the first report.
                let report = peer.report.unwrap_or_default();
                heard += 1;
                delivered = delivered.max((!report.is_witness).then_some(report.delivered));
            }
        }
        Some(Successor {
            delivered: delivered?,
            delay_ms: self.peers.round_trip_ms() + timing.heartbeat_ms + timing.tick_ms,
            could_be_elected: heard >= majority_of(voters.len()),
        })
    }
}

/// The partition whose logs a committed entry holds. This never reads the disk.
fn owner(node: &Node, LogIndex(index): LogIndex) -> Option<PartitionId> {
    let log = node.log();
    if !(log.first_in_memory()..=log.last()).contains(&index) {
        return None;
    }
    let entry = log.read_committed(index, index + 1, 0).ok()?.pop()?;
    match Payload::parse(&entry.data).ok()? {
        Payload::Logs { partition, .. } | Payload::Fragment { partition, .. } => Some(partition),
        Payload::Control(_) | Payload::Promise { .. } => None,
    }
}
