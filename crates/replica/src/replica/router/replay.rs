//! Routes the measured cost of a replay to the snapshots and the compaction.

use super::Replica;
use crate::ids::{LogIndex, PartitionId, ProcessId, Slot};
use crate::replica::membership::peers::Peer;
use crate::replica::output::Event;
use crate::replica::snapshot::ReplayView;
use crate::replica::timing::replay_meter::Sample;
use crate::types::snapshot::{ReplayProgress, SaveMode, SnapshotTask};

impl Replica {
    /// Reports the slot whose log callback is running in each partition. Call it after each turn with
    /// a tick, before the apply workers get that turn's items.
    pub fn sample_callbacks(&mut self, calls: impl Iterator<Item = (PartitionId, Option<Slot>)>) {
        let streams = self.dispatcher.streams();
        if !streams.is_complete() {
            return;
        }
        let samples = calls.map(|(partition, calling)| Sample {
            partition,
            calling,
            delivered: streams.progress(partition).0,
        });
        let processed = self.dispatcher.processed_index();
        let us = self.replay_meter.observe(samples, processed, self.clock.moment());
        self.snapshots.add_replay_time(us, processed);
    }

    /// Called on each tick of a member.
    pub(super) fn tick_replay(&mut self) {
        let is_enabled = self.host.has_snapshots();
        let saves_block =
            !matches!(self.host.database().save_mode(), SaveMode::Captured | SaveMode::LiveScan);
        // A save waits for the logs before it, and a blocking one would add to the lag.
        let is_lagging = |(_, peer): &(ProcessId, &Peer)| {
            let is_slow = saves_block && peer.progress.delivery().is_lagging();
            self.leads() && (is_slow || !peer.progress.has_replayed())
        };
        let replay = ReplayView {
            long_replay_ms: self.config.limits.long_replay_ms.filter(|_| is_enabled),
            backlog: self.replay_progress(),
            lags: self.own_progress.lags(self.now()),
            can_load: self.host.may_skip_replay()
                && !self.histories.has_failed_load()
                && !self.replay_meter.has_blocked_callback(),
            hears_all_voters: self.hears_voters_of_leader(),
            schedules: self.leads(),
            saves_block,
            lagging: self.peers.connected().filter(is_lagging).map(|it| it.0).collect(),
        };
        self.snapshots.set_replay_view(replay);
        // An undeclared host may be unable to load after a restart, so it keeps its Raft log.
        let mark = self.host.may_skip_replay().then_some(self.policy().mark.index());
        let unneeded = self.unneeded_by_all_members().unwrap_or_default();
        self.compactor.set_replay_mark(mark.unwrap_or_default(), unneeded);
    }

    /// The committed entries that the host has yet to apply, if it can be given them.
    fn replay_progress(&self) -> Option<ReplayProgress> {
        let node = self.node().filter(|_| self.dispatcher.streams().is_complete())?;
        let end = self.own_position(node).map_or(node.commit_index(), |it| it.commit);
        let index = self.dispatcher.processed_index();
        let [entries, read] =
            [end, self.dispatcher.head().applied()].map(|it| it.0.saturating_sub(index.0));
        (entries > 0).then(|| {
            let progress = |partition| self.dispatcher.progress(partition);
            let remaining_ms = self.replay_meter.estimate_ms(entries, read, progress);
            ReplayProgress { index, end, remaining_ms }
        })
    }

    /// Every voter that the leader hears, and that could take a shortcut, advertises to this replica.
    fn hears_voters_of_leader(&self) -> bool {
        let is_known = |process: &ProcessId| {
            *process == self.config.me
                || !self.config.voters.contains(process)
                || self.snapshots.sources().get(*process).is_some()
        };
        let observations = self.leader_peer().and_then(|leader| leader.observations());
        observations.is_none_or(|its| its.links.heard.iter().all(is_known))
    }

    /// No member lacks the entries up to here, however long it has been away. A follower cannot
    /// tell, so it keeps whatever its leader keeps.
    fn unneeded_by_all_members(&self) -> Option<LogIndex> {
        let node = self.node().filter(|_| self.policy().mark.index() > LogIndex(0))?;
        if node.is_leader() {
            node.configured_members().iter().map(|member| node.matched(member.id)).min()
        } else {
            Some(self.snapshots.sources().get(self.leader_process()?)?.entries_after)
        }
    }

    /// Gives up the database and the logs of the suspended apply workers, for the snapshot at `index`.
    pub(super) fn skip_to(&mut self, index: LogIndex) {
        let reason = "a snapshot is quicker than the replay";
        self.out.events.push(Event::Snapshot(SnapshotTask::DiscardLogs));
        self.give_up_undo(reason);
        self.dispatcher.forget_queued();
        let has_lost = self.dispatcher.stop_delivering(&mut self.out);
        self.note_loss(has_lost);
        self.database_dropped(index, reason);
    }
}
