//! Routes the progress of the hosts to the back-pressure in `pressure/`.

use super::Replica;
use crate::ids::{LogIndex, PartitionId};
use crate::replica::config::majority_of;
use crate::replica::node::Node;
use crate::replica::output::WaitsFor;
use crate::replica::payload::Payload;
use crate::replica::pressure::{Allowance, Pressure, Successor, View};

/// The status names a backlog once it is one to two times this old.
const BACKLOG_MS: u64 = 250;

impl Replica {
    /// Turns back-pressure on, before the first turn. Each accepted log takes `receipt_bytes` until
    /// it is applied, which the `queued_bytes` of a chunk must include.
    pub fn enable_back_pressure(&mut self, receipt_bytes: usize) {
        let (partitions, timing) = (&self.config.own_partitions, &self.config.timing);
        self.pressure = Some(Pressure::new(partitions, timing.apply_backlog_ms, receipt_bytes));
    }

    /// With back-pressure, what the intake may accept. Pass it on before the events of each turn.
    pub fn allowance(&self, partition: PartitionId) -> Option<Allowance> {
        self.pressure.as_ref()?.allowance(partition)
    }

    /// An apply worker's progress may let submitters continue.
    pub fn submitters_await_delivery(&self) -> bool {
        self.pressure.as_ref().is_some_and(|it| !self.host.refuses_logs() && it.is_full())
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
        if let Some(pressure) = &mut self.pressure {
            pressure.tick(elapsed_ms);
        }
    }

    pub(super) fn update_pressure(&mut self) {
        let is_active = self.pressure.is_some() && !self.host.refuses_logs();
        let view = is_active.then(|| self.pressure_view());
        let Some(pressure) = &mut self.pressure else { return };
        match view {
            Some(view) => pressure.update(
                &view,
                |partition| self.dispatcher.progress(partition),
                |index| owner(self.phase.node()?, index),
            ),
            None => pressure.reset(),
        }
    }

    fn pressure_view(&self) -> View {
        let saver = self.policy().saver;
        View {
            now: self.clock.moment(),
            is_announced: self.host.is_announced(),
            delivered: self.dispatcher.delivered_index(),
            stalled_ms: self.callbacks.stalled_ms(),
            saved_bytes: saver.advert().filter(|_| saver.is_in_callbacks()).map(|it| it.bytes),
            is_hashing: self.checks.participant().is_in_callbacks(),
            successor: self.quickest_follower(),
            log_memory_bytes: self.config.limits.log_memory_bytes,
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
