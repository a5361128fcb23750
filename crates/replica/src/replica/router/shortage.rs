//! The ways out of a shortage of disk space, if a save cannot begin without further entries.

use super::Replica;
use crate::ids::{LogIndex, ProcessId};
use crate::replica::config::majority_of;
use crate::replica::disk::Claim;
use crate::replica::host::Impediment;
use crate::replica::milestone::Milestone;
use crate::replica::output::Severity;
use crate::replica::snapshot::lacks_database;
use crate::types::snapshot::Advert;

/// The logs that a grant has admitted have reached the watermark after this long.
const HELD_MS: u64 = 3_000;

impl Replica {
    /// Tells the budget who waits for further logs.
    pub(super) fn grant_allowance(&mut self) {
        let (policy, head) = (self.policy(), self.dispatcher.head());
        // No further log helps a save that cannot reach its entry, or waits for its own backlog. A
        // replica that the others have outrun needs its space for its own save.
        let is_outrun = policy.sources.newest() > Some(head.applied());
        let peers =
            policy.sources.reliable().filter(|(_, its)| its.backlog_after.is_none() && !is_outrun);
        let own = policy.saver.advert().filter(|_| !self.dispatcher.backlog().is_active());
        let saves =
            peers.map(|(process, its)| (process, its.saving)).chain([(self.config.me, own)]);
        let waiting = saves.filter(|(_, its)| its.is_some_and(|it| it.index.is_none()));
        let mut claimants = Vec::from_iter(waiting.map(|(process, _)| process));
        let is_save_waiting = !claimants.is_empty();
        let (held, is_overdue) = (self.dispatcher.held(), self.judgement.is_space_overdue());
        let awaits_end_of_log = match policy.saver.pending() {
            _ if self.leads() || head.is_between_logs() || held.has_save() => false,
            // A follower that is catching up would pass every point at which it could save.
            Some(index) => index <= head.applied(),
            // Another replica's save rarely needs this one for a majority.
            None => is_overdue && held.is_empty(),
        };
        // A leader proposes no logs before its takeover, so only those of earlier terms precede it.
        let awaits_takeover = is_overdue
            && !held.is_empty()
            && self.leader_process().is_some()
            && self.node().is_some_and(|node| head.last_applied().1 < node.term());
        let fetched = policy.receiver.index().is_some_and(|it| it <= head.applied());
        let awaits_entries = fetched && policy.receiver.last_needed() > Some(head.applied());
        let is_leaving = self.leads()
            && (self.transfer.is_active()
                || self.incarnation.is_shutting_down
                || self.snapshots.successor().is_some());
        let claim = match () {
            _ if awaits_entries => Claim::Essential,
            _ if is_save_waiting && (awaits_end_of_log || awaits_takeover) => Claim::Essential,
            _ if is_save_waiting && self.leads() && self.outbox.has_open_log() => Claim::OpenLogs,
            _ if is_leaving && self.impediments().has(Impediment::FailingDisk) => Claim::Queue,
            _ => Claim::Allowance,
        };
        claimants.extend(is_leaving.then_some(self.config.me));
        self.budget.set_claimants(claimants, claim);
    }

    /// The bytes that a leader may propose. Beyond the allowance, it begins no fragmented log.
    pub(super) fn proposable_bytes(&self) -> u64 {
        if self.budget.claim() == Claim::OpenLogs && self.outbox.has_open_log() {
            self.budget.essential_bytes()
        } else {
            self.budget.writable_bytes()
        }
    }

    /// A transfer needs the accepted logs to be committed. If they do not fit, only an election helps.
    pub(super) fn abandon_full_disk(&mut self) {
        let is_stranded = self.leads()
            && self.impediments().has(Impediment::FailingDisk)
            && self.budget.drainable_bytes() == 0
            && self.outbox.is_settled()
            && !self.outbox.is_queue_empty();
        if is_stranded {
            let text =
                "stepping down: the disk has no space for the accepted logs, and a majority \
                        of the voters has";
            self.log(Severity::Warning, text);
            self.step_down();
        }
    }

    /// A save waits for the watermark, and the host decides how many logs that takes. The takeover
    /// of the next leader needs none, because it drops the held logs.
    pub(super) fn abandon_held_logs(&mut self) {
        let (held, now) = (self.dispatcher.held(), self.now());
        let led_ms = self.leading.as_ref().map_or(0, |leading| leading.led_ms(now));
        if held.waited_ms(now).min(led_ms) < HELD_MS || self.space_wait().is_none() {
            return;
        }
        let (policy, view) = (self.policy(), self.snapshot_view());
        let waits_again = |its: &Advert| {
            its.has_failed_save && its.saving.is_some_and(|save| save.index.is_none())
        };
        let is_filled = self.budget.is_short() && self.budget.is_filled_by_log()
            || policy.sources.all().any(|(it, _)| self.need_beyond_log(it).is_some());
        // If another program has taken the reserve, the logs wait for the operator instead.
        let is_save_blocked = is_filled
            && self.budget.essential_bytes() > 0
            && (policy.sources.any(waits_again) || waits_again(&policy.advert(&view)))
            && !policy.scheduler.expects_snapshot(LogIndex(0), now);
        // Otherwise the logs wait for another shard, which a takeover here would not change.
        let is_cause = view.last_index > view.applied
            || self.host.is_announced()
                && self.dispatcher.committed().watermark() < held.awaited_timestamp();
        if is_save_blocked && is_cause && view.applied_term == view.term {
            let text = "stepping down, which drops the unacknowledged transactions: a snapshot \
                        waits for the watermark, and the logs that would advance it do not fit; \
                        add space for raft.data_dir";
            self.log(Severity::Warning, text);
            self.reach(Milestone::TransactionsDropped);
            self.note_loss(true);
            self.step_down();
        }
    }

    /// This replica can neither save nor complete its download without entries that do not fit, and
    /// would have space again without its Raft log.
    pub(super) fn is_filled_by_log(&self) -> bool {
        let policy = self.policy();
        let is_stuck = || match policy.receiver.last_needed() {
            Some(index) => {
                index > self.dispatcher.head().applied() && self.budget.essential_bytes() == 0
            }
            None => policy.saver.has_failed() && !policy.saver.has_begun(),
        };
        self.judgement.is_space_overdue() && self.budget.is_filled_by_log() && is_stuck()
    }

    /// On the leader: how a follower that is filled by its log shows that.
    fn need_beyond_log(&self, process: ProcessId) -> Option<LogIndex> {
        let (peer, need) = (self.peers.get(process)?, self.policy().sources.get(process)?.need?);
        let is_beyond =
            self.is_peer_short_of_space(process) && peer.report?.credit?.received < need.index;
        is_beyond.then_some(need.index)
    }

    /// The follower whose Raft log the leader should replace by a log start. It then has no database
    /// until it has loaded a snapshot, so all others must have theirs, and a majority must be able
    /// to restart.
    pub(super) fn follower_to_rebuild(&self) -> Option<ProcessId> {
        let (node, policy) = (self.node()?, self.policy());
        let newest = policy.sources.newest().max(policy.catalog.index())?;
        let covered = newest.min(self.dispatcher.head().applied());
        let (process, peer, need) = self.peers.connected().find_map(|(process, peer)| {
            let need = self.need_beyond_log(process).filter(|&it| it <= covered)?;
            // Until then, its report may be older than its need.
            let has_stopped =
                peer.progress.stopped_ms(self.now()) >= self.config.timing.slow_member_ms;
            has_stopped.then_some((process, peer, need))
        })?;
        let member = peer.member_in(node.lineage().id)?;
        let is_sent = peer.progress.log_start() >= need && node.has_sent(member, need);
        let is_recoverable = |&it: &ProcessId| {
            let health = self.peers.get(it).and_then(|peer| peer.report.as_ref()?.health);
            let health = if it == self.config.me { Some(self.health()) } else { health };
            it != process && health.is_some_and(|its| !its.is_unrecoverable)
        };
        let voters = &self.config.voters;
        let is_safe = voters.iter().filter(|it| is_recoverable(it)).count()
            >= majority_of(voters.len())
            && !policy.sources.any(|its| lacks_database(its.database));
        (is_safe && !is_sent).then_some(process)
    }
}
