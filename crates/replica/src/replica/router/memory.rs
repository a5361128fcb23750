//! Decides which entries of the Raft log leave memory, and when.

use super::{shard_view, Replica};
use crate::ids::LogIndex;
use crate::replica::logs::history::{self, Retained};
use crate::replica::logs::memory::Usage;
use crate::replica::logs::trimming::OwnNeeds;
use crate::replica::output::{Severity, WaitsFor};

impl Replica {
    /// Called on each tick of a member.
    pub(super) fn tick_log(&mut self) {
        let (view, droppable) = (shard_view!(self), self.retention.droppable());
        let Some(node) = self.phase.node_mut() else { return };
        let kept = self.leading.as_mut().and_then(|it| it.refused.update(node, droppable, &view));
        node.keep_after(kept, || self.history.another_spill());
        self.trimmer.observe(node, &self.peers, self.snapshots.sources().all());
        if let Some(leading) = &mut self.leading {
            leading.note_backlogs(node, &self.peers, self.snapshots.sources());
        }
        self.decide_retention();
        self.evict_entries();
        self.trim_log();
        if self.host.pause().is_active() && self.waits_for() == WaitsFor::SlowMember {
            self.host.extend_pause_for_member(self.clock.moment());
        }
        if let Some(node) = self.phase.node() {
            self.dispatcher.tick(node, self.clock.last_tick());
        }
    }

    /// A leader decides up to where all members may drop entries.
    fn decide_retention(&mut self) {
        // A witness takes no logs while it leads, and the last database may need all that is left.
        let Some(followers) = self.followers().filter(|_| self.has_database()) else { return };
        let (node, log) = (followers.node, followers.node.log());
        let (is_on_disk, dropped) = (log.has_older(), LogIndex(log.first_in_memory() - 1));
        let (gone, is_full) =
            self.dispatcher.memory(Some(node)).pressure(is_on_disk, dropped, followers.droppable);
        // Every member compacts its disk only as far as this allows, however much memory it has.
        let is_full = is_full
            || self.compactor.is_far_behind(followers.droppable)
            || self.compactor.is_nearly_full() && self.compactor.is_enabled(self.policy());
        let is_full = is_full && followers.may_give_up_slow_member();
        let mut others = followers.standpoints();
        let patience_ms = self.config.timing.slow_member_ms;
        let has_committed_reserve = !self.dispatcher.memory(Some(node)).has_reserve()
            && node.commit_index() == node.last_index();
        self.retention.probe(&mut others, is_on_disk || has_committed_reserve);
        let (own, now) = (self.dispatcher.held_index(), self.now());
        let abandoned = self.retention.decide(own, &others, gone, is_full, patience_ms, now);
        // With the log on disk, that member loses nothing.
        if let Some(member) = abandoned
            && !is_on_disk
        {
            let text = format!(
                "no longer waiting for {member}, which has kept the log at its memory limit for \
                 too long; it becomes a witness if it needs a compacted entry. Check its callbacks \
                 and network"
            );
            self.log(Severity::Warning, text);
            // The followers must make room before the logs that have been waiting reach them.
            self.reporter.expedite();
            self.send_reports();
        }
    }

    /// Drops the oldest entries from memory once it is nearly full.
    pub(super) fn evict_entries(&mut self) {
        let has_overflowed =
            self.evict_to_fit(self.dispatcher.memory(self.node()).beside(self.paced_bytes()));
        // Replayed entries count against the same limit, so the next load would overflow even in
        // an idle shard.
        if has_overflowed && !self.has_database() {
            self.evict_to_fit(self.dispatcher.memory(self.node()).during_replay());
        }
    }

    /// Returns whether entries that a save or a load needs did not fit.
    fn evict_to_fit(&mut self, memory: Usage) -> bool {
        let has_snapshots = self.host.has_snapshots();
        let uses_backlog = self.host.uses_backlog() || self.dispatcher.backlog().is_active();
        let may_spill = uses_backlog && !self.config.durable;
        let retained = if may_spill && (memory.is_nearly_full() || self.history.has_spilled()) {
            self.policy().retained(&self.snapshot_view())
        } else {
            Retained::default()
        };
        self.history.keep_after(retained.desired);
        if !memory.is_nearly_full() {
            return false;
        }
        let has_database = self.has_database();
        let Some(node) = self.phase.node_mut() else { return false };
        let through =
            self.dispatcher.evictable_through(node, self.retention.droppable(), has_database);
        let eviction = self.history.evict(node, through, memory.log_target(), retained);
        if let Some(limit) = eviction.dropped_desired {
            let text = format!("dropping entries that were kept for use with a snapshot: {limit}");
            self.remind("spill", "", Severity::Warning, text);
        }
        if let Some(limit) = &eviction.overflowed {
            self.checks.backlog_overflowed(limit);
            self.with_snapshots(|snapshots, host, view| {
                snapshots.backlog_overflowed(host, limit, view)
            });
        }
        if eviction.is_first {
            let elapsed_ms = self.now().millis_since(self.config.now);
            let (severity, text) = history::first_eviction_notice(elapsed_ms, has_snapshots);
            self.log(severity, text);
        }
        eviction.overflowed.is_some()
    }

    /// Without a data directory: the log has lost entries, or is long enough to lose some soon.
    pub(super) fn will_drop_entries(&self) -> bool {
        let Some(log) = self.node().map(|node| node.log()).filter(|_| !self.config.durable) else {
            return false;
        };
        let limits = &self.config.limits;
        let can_trim = self.host.can_save_as_leader();
        log.first_in_memory() > 1
            || log.bytes() >= limits.log_memory_bytes / 2
            || can_trim && log.bytes() >= limits.log_tail_bytes
    }

    /// Drops the entries that nobody needs, however much memory is left.
    fn trim_log(&mut self) {
        for (through, target) in self.trim_steps().into_iter().flatten() {
            let Some(node) = self.phase.node_mut() else { return };
            if self.history.evict(node, through, target, Retained::default()).is_first {
                let text = "compacting the log in memory for the first time (the leader can save \
                            a snapshot): from now on, a replica that restarts without data must \
                            load a snapshot";
                self.log(Severity::Info, text);
            }
        }
    }

    fn trim_steps(&self) -> Option<[(LogIndex, usize); 2]> {
        let node = self.node()?;
        // The spill file must join the log in memory without a gap.
        if node.log().bytes() < self.config.limits.log_tail_bytes || self.history.has_spilled() {
            return None;
        }
        let (policy, snapshots, view) = (self.policy(), self.snapshot_view(), self.view());
        let kept_after = if node.log().has_older() {
            snapshots.cursor
        } else if self.trimmer.can_all_load(&self.peers) && policy.can_replace_log(&snapshots) {
            policy.retained(&snapshots).desired
        } else {
            return None;
        };
        let own = OwnNeeds {
            delivered_everywhere: self.retention.droppable(),
            delivered: self.dispatcher.held_index(),
            kept_after,
        };
        let leaders_advert = self.leader_process().and_then(|it| policy.sources.get(it));
        Some(self.trimmer.unneeded(node, leaders_advert, &view)?.steps(own, &self.config.limits))
    }
}
