//! Routes committed terms and the peers' histories to `bootstrap/histories.rs`, and isolates this
//! replica from another history.

use raft::eraftpb::{Entry, Message, MessageType};

use super::Replica;
use crate::ids::{LogIndex, ProcessId, Term};
use crate::replica::message::Standing;
use crate::replica::output::{Event, Severity};
use crate::types::lineage::history::TermStart;

impl Replica {
    /// Called before each committed entry is applied. Returns whether it begins a term.
    pub(super) fn note_term(&mut self, entry: &Entry) -> bool {
        let (term, first) = (Term(entry.term), LogIndex(entry.index));
        let is_new = term != self.dispatcher.head().last_applied().1;
        if is_new {
            debug_assert!(
                self.node().is_none_or(|it| !it.is_leader() || it.term() != term)
                    || self.leading.as_ref().is_some_and(|it| it.first_index() == first),
                "the election was not observed before its first entry"
            );
            self.histories.term_committed(term, first);
        }
        is_new
    }

    /// Called after an append that `leader` has sent in `term`.
    pub(super) fn note_uncommitted_term(&mut self, leader: ProcessId, term: Term) {
        let Some(node) = self.node().filter(|it| it.last_committed().0 < term) else { return };
        let uncommitted = (node.commit_index().0 + 1..=node.last_index().0).rev().map(LogIndex);
        let of_term = uncommitted.take_while(|&it| node.term_at(it) == Some(term));
        // A term begins with an empty entry, so two histories can differ only if it has another.
        let Some(first) = of_term.skip(1).last() else { return };
        if let Some(run) = self.peers.get(leader).and_then(|it| it.run) {
            self.histories.term_appended(TermStart { term, first, leader: run.tag() });
            self.store_history();
        }
    }

    /// A standing precedes every Raft message and every snapshot on its link.
    pub(super) fn on_history(&mut self, from: ProcessId, standing: &Standing) {
        let is_ours = standing.seat().map(|(lineage, _)| lineage) == self.lineage_id();
        let observations = standing.observations.as_ref().filter(|_| is_ours);
        self.histories.set_peer(from, observations.map(|it| &it.history));
        self.compare_histories();
        // Otherwise the status would be 0 until this leader's next heartbeat.
        let is_leader = standing.details.is_some_and(|it| it.quorum_checks.is_some());
        if is_leader && self.histories.contradicted_at().is_none() {
            self.leave_if_contradicted_by(from);
        }
    }

    /// Called when either side has news, and so before this leader proposes logs in a new term.
    pub(super) fn compare_histories(&mut self) {
        let leader = self.leader_process();
        let Some(node) = self.phase.node() else { return };
        let news = self.histories.compare(node, leader);
        if self.histories.take_new_terms() || !news.is_empty() {
            self.announce_observations();
        }
        for (peer, index) in news {
            let text = format!(
                "the committed history of {peer} differs from this one at entry {index}, so they \
                 exchange neither entries nor snapshots. A replica was started from an old copy \
                 of its data directory, or has lost synced writes; see `mako-raft status`"
            );
            self.log(Severity::Error, text);
            self.with_snapshots(|snapshots, _, view| snapshots.peer_disconnected(peer, view));
        }
        if self.has_foreign_snapshot() {
            self.poll_snapshots();
        }
        self.store_history();
    }

    /// A snapshot that was fetched before the Raft log reached it has turned out to belong to
    /// another history.
    pub(super) fn has_foreign_snapshot(&self) -> bool {
        let held = self.policy().catalog.held().filter(|_| !self.is_excluded());
        held.zip(self.node()).is_some_and(|(held, node)| {
            let (term, index) = (held.manifest.start.term, held.id.index);
            self.histories.contradiction(held.source).is_some_and(|at| at <= index)
                || self.histories.excludes((term, index), node)
        })
    }

    /// Returns whether the Raft message comes from another history, and must be dropped.
    pub(super) fn is_from_other_history(&mut self, from: ProcessId, message: &Message) -> bool {
        use MessageType::{MsgAppend, MsgHeartbeat, MsgSnapshot};
        let is_other = self.histories.contradiction(from).is_some();
        if is_other && matches!(message.get_msg_type(), MsgAppend | MsgHeartbeat | MsgSnapshot) {
            self.leave_if_contradicted_by(from);
        }
        is_other
    }

    /// `from` says that it leads.
    fn leave_if_contradicted_by(&mut self, from: ProcessId) {
        let Some(index) = self.histories.contradiction(from) else { return };
        // While this history has a leader too, the sender may just not know that it was deposed.
        if self.leader_process().is_none_or(|leader| leader == from) {
            self.histories.set_contradicted(index);
            self.record_conflict(from, index);
            self.store_history();
            self.step_down();
            self.poll_snapshots();
            self.announce_standing();
        }
    }

    /// Notices a leader whose log lacks entries that are committed here. That leader's own entries
    /// may never commit, and an earlier release sends no history, so this lasts only until the logs
    /// agree again.
    pub(super) fn is_contradicted_by(&mut self, leader: ProcessId, message: &Message) -> bool {
        let Some(node) = self.phase.node() else { return false };
        let Some(index) = node.contradiction(message) else {
            self.host.resolve_conflict(|index| node.is_confirmed_through(index, message));
            return false;
        };
        self.record_conflict(leader, index);
        true
    }

    fn record_conflict(&mut self, leader: ProcessId, index: LogIndex) {
        if self.host.record_conflict(index) {
            let text = format!(
                "the database has diverged: the log of the leader {leader} contradicts entry \
                 {index}, which is committed here. A replica was started from an old copy of its \
                 data directory, or has lost synced writes; see `mako-raft status`"
            );
            self.log(Severity::Error, text);
        }
    }

    /// Called on each tick of a member, and after each change.
    pub(super) fn store_history(&mut self) {
        if let Some(is_rejected) = self.policy().loader.was_rejected() {
            self.histories.set_failed_load(is_rejected);
        }
        let record = self.histories.take_unsaved().filter(|_| self.config.durable);
        self.out.events.extend(record.map(Event::SaveHistory));
    }
}
