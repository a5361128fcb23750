//! Routes the observations of this replica's disk, callbacks and links to the monitors in `timing/`.

use super::Replica;
use crate::ids::ProcessId;
use crate::replica::node::Node;
use crate::replica::output::Severity;
use crate::replica::snapshot;
use crate::types::assessment::Health;

impl Replica {
    /// Whether each voter has a data directory. That is known only of connected ones.
    pub fn voters_on_disk(&self) -> Vec<(ProcessId, Option<bool>)> {
        let Some(node) = self.node() else { return Vec::new() };
        let has_disk = |voter| match voter == self.config.me {
            true => Some(self.config.durable),
            false => Some(self.peers.get(voter)?.observations()?.has_disk),
        };
        let voters = node.members().processes(&node.log().conf_state().voters);
        voters.into_iter().map(|voter| (voter, has_disk(voter))).collect()
    }

    /// What this replica reports about itself.
    pub(super) fn health(&self) -> Health {
        let (policy, view) = (self.policy(), self.snapshot_view());
        Health {
            database: policy.database_state(&view),
            is_unrecoverable: self.is_recoverable_in(&view) == Some(false),
            has_stuck_callbacks: self.has_stuck_log_callback()
                || policy.saver.is_hung(view.now)
                || self.checks.participant().is_hung(view.now),
            waits_for_disk: self.node().is_some_and(|node| !node.is_written()),
            has_faulty_link: self.links.is_suspected(),
            stored_voters: self.node().map_or(0, Node::stored_voters),
        }
    }

    pub(super) fn is_recoverable(&self) -> Option<bool> {
        self.node().and(self.is_recoverable_in(&self.snapshot_view()))
    }

    fn is_recoverable_in(&self, view: &snapshot::View) -> Option<bool> {
        Some(self.compactor.is_recoverable(self.policy(), view)? && !self.judgement.is_damaged())
    }

    /// This replica can neither save nor recover until its host or its disk continues.
    pub(super) fn is_stuck(&self) -> bool {
        self.has_stuck_log_callback() || self.disk.has_stalled_for(self.config.timing.stuck_ms())
    }

    // The callbacks.

    pub(super) fn has_stuck_log_callback(&self) -> bool {
        self.callbacks.stalled_ms() >= self.config.timing.stuck_ms()
    }

    // The links.

    pub(super) fn check_links(&mut self, elapsed_ms: u64) {
        let (election_ms, now) = (self.election_timeout.ms(), self.now());
        let Some(followers) = self.followers() else {
            // Witnesses that elect each other are no reason to keep abstaining.
            let has_leader = self.has_leader_with_database();
            let is_complete = |node: &Node| {
                self.peers.furthest_log_end(node) == node.log_end()
                    && node.commit_index() == node.last_index()
            };
            let is_current = self.links.is_suspected() && self.node().is_some_and(is_complete);
            return self.links.tick_follower(has_leader, is_current, election_ms, now);
        };
        let (seen, (faulty, voters)) = (followers.replication(), followers.faulty_links());
        let has_stalled_links = followers.has_stalled_links();
        self.links.observe_links(has_stalled_links);
        self.links.observe_voters(faulty, voters);
        if let Some(text) = self.links.tick_leader(seen, (elapsed_ms, election_ms), now) {
            self.log(Severity::Warning, text);
            self.step_down();
        }
    }

    /// Another replica leads, is connected, and has reported a complete database.
    pub(super) fn has_leader_with_database(&self) -> bool {
        let leader = self.leader_process().and_then(|it| self.peers.get(it));
        leader.and_then(|it| it.standing.as_ref()).is_some_and(|it| !it.is_witness)
    }

    /// No replica can save while a fragmented log is open, and only a new term discards one.
    pub(super) fn check_abandoned_log(&mut self) {
        let is_open = self.node().is_some_and(|node| self.outbox.has_abandoned_log(node.term()));
        let is_leaving = self.transfer.is_active() || self.incarnation.is_shutting_down;
        if is_open && self.leads() && !is_leaving {
            let text = "stepping down to discard the fragments of a log that was lost";
            self.log(Severity::Info, text.to_owned());
            self.step_down();
        }
    }

    // The disk.

    pub(super) fn has_stalled_disk(&self) -> bool {
        self.disk.has_stalled_for(self.election_timeout.ms())
    }

    pub(super) fn check_disk_writes(&mut self) {
        let Some(node) = self.node() else { return };
        let (held_up_at, outrun_at) = (node.held_up_at(), node.outrun_at());
        self.disk.tick(held_up_at.or(outrun_at));
        let minority_ms = held_up_at.is_none().then_some(self.config.timing.absent_ms);
        let reason = self.disk.reason_to_step_down(self.election_timeout.ms(), minority_ms);
        if let Some(text) = reason
            && self.leads()
        {
            self.log(Severity::Warning, text);
            self.step_down();
        }
    }

    /// Reports failed reads. A leader that cannot read entries for a follower can still serve, and
    /// the majority may need it, so it requests a transfer instead of stepping down.
    pub(super) fn check_disk_reads(&mut self) {
        let node = self.node().filter(|_| self.disk.may_retry_read(self.now()));
        if let Some(unread) = node.and_then(Node::take_unread) {
            let severity = if unread.is_passing { Severity::Warning } else { Severity::Error };
            let text = format!("cannot read the entries that a member needs: {}", unread.error);
            self.remind("read for member", "", severity, text);
            let voters = self.followers().map(|it| it.voters()).unwrap_or_default();
            if let Some(to) = self.disk.read_failed(&unread, &voters, self.now()) {
                let text = format!(
                    "requesting a leadership transfer to {to}, which has those entries; once \
                     another process leads and all replicas vote, stop this one, move its \
                     raft.data_dir away and start it again"
                );
                self.log(Severity::Error, text);
                self.set_preferred(Some(to));
            }
        }
        // Taking the error allows another attempt.
        if let Some(error) = self.node().and_then(|node| node.log().take_put_off()) {
            let text = format!(
                "cannot read the entries to deliver: {error}; retrying. If too many files are \
                 open, raise ulimit -n"
            );
            self.remind("read to deliver", "", Severity::Warning, text);
        }
    }
}
