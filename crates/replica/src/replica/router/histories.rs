//! Routes committed terms and the peers' histories to `bootstrap/histories.rs`, and isolates this
//! replica from another history.

use raft::eraftpb::{Entry, Message};

use super::Replica;
use crate::ids::{LogIndex, ProcessId, Term};
use crate::replica::bootstrap::Fork;
use crate::replica::message::Standing;
use crate::replica::output::{Event, Severity};
use crate::types::introduction::Introduction;
use crate::types::lineage::history::{TermStart, TermTable};

impl Replica {
    /// Takes the tables that the members have sent before this process joined them. Only the
    /// leader's table tells who has appended the entries that arrive already committed.
    pub(super) fn enter_history(&mut self, lineage: u64) {
        self.histories.enter(lineage);
        let members = self.peers.connected().filter(|(_, it)| it.member_in(lineage).is_some());
        for (process, peer) in members {
            let observations = peer.standing.as_ref().and_then(|it| it.observations.as_ref());
            self.histories.set_peer(process, observations.map(|it| &it.history));
        }
    }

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
            if let Some(node) = self.phase.node() {
                self.histories.term_committed(term, first, node);
            }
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
            self.histories.term_appended(TermStart::new(term, first, run.tag()));
            self.store_history();
        }
    }

    /// Called after a change of members or a log start has been applied.
    pub(super) fn note_members(&mut self, index: LogIndex) {
        if let Some(node) = self.phase.node() {
            self.histories.members_applied(node, index);
        }
    }

    fn note_snapshot(&mut self) {
        if let Some((id, source)) = self.policy().catalog.held().map(|it| (it.id, it.source)) {
            self.histories.set_snapshot(id, source);
        }
    }

    fn fork(&self) -> Option<Fork<'_>> {
        Some(Fork { histories: &self.histories, node: self.node()?, view: self.view() })
    }

    /// A standing precedes every Raft message and every snapshot on its link.
    pub(super) fn on_history(
        &mut self,
        from: ProcessId,
        standing: &Standing,
        history: Option<&TermTable>,
    ) {
        // If the other history has forced a new cluster, the status must still ask for a backup.
        if self.incarnation.is_superseded && self.histories.contradiction(from).is_some() {
            return;
        }
        let is_ours = standing.seat().map(|(lineage, _)| lineage) == self.lineage_id();
        self.note_snapshot();
        self.histories.set_peer(from, history.filter(|_| is_ours));
        self.compare_histories();
        if let Some(index) = self.histories.contradiction(from) {
            self.meet_other_history(from, standing, history, index);
        }
    }

    /// An old copy refuses links from the members that were added later, so only inquiries reach it.
    pub(super) fn on_introduced_history(&mut self, from: ProcessId, introduction: &Introduction) {
        let Introduction { standing, history, .. } = introduction;
        let Some(fork) = self.fork() else { return };
        let Some(index) = fork.contradiction_of(introduction) else { return };
        match self.peers.get(from) {
            Some(peer) if peer.run.is_none() && !self.is_replaced_peer(from, standing) => {
                self.on_history(from, standing, history.as_ref());
            }
            None if fork.heeds_stranger(from) => {
                self.meet_other_history(from, standing, history.as_ref(), index);
            }
            _ => {}
        }
    }

    /// Called when either side has news, and so before this leader proposes logs in a new term.
    pub(super) fn compare_histories(&mut self) {
        self.note_snapshot();
        let leader = self.leader_process();
        let Some(node) = self.phase.node() else { return };
        let news = self.histories.compare(node, leader);
        for (process, peer) in self.peers.all_connected_mut() {
            peer.has_other_history =
                peer.standing.is_some() && self.histories.contradiction(process).is_some();
        }
        if news.iter().any(|&(peer, _)| Some(peer) == leader) {
            self.step_down();
        }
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
            self.histories.is_foreign(held.id) || self.histories.excludes((term, index), node)
        })
    }

    /// `from`, whose history differs at `index`, has just sent `standing`.
    fn meet_other_history(
        &mut self,
        from: ProcessId,
        standing: &Standing,
        history: Option<&TermTable>,
        index: LogIndex,
    ) {
        let is_undecided = self.histories.contradicted_at().is_none();
        let Some(node) = self.phase.node().filter(|_| is_undecided) else { return };
        let fork = history.map_or(index, |it| self.histories.earliest_fork(it, index));
        if self.histories.has_changed_members_since(fork, node) {
            // The other leader's first append may have arrived before its term was committed.
            self.host.resolve_conflict(|conflict| conflict >= fork);
        } else if self.rival_leaders.must_yield(node, from, standing) {
            self.record_conflict(from, index);
            self.set_contradicted(Some(index));
        }
    }

    /// Fails while another history has a leader or can elect one.
    pub(super) fn check_choice_of_history(&self) -> Result<(), String> {
        self.fork().map_or(Ok(()), |fork| fork.check_choice())
    }

    /// The operator has chosen the history of this excluded replica.
    pub(super) fn keep_own_history(&mut self) -> Result<(), String> {
        self.check_choice_of_history()?;
        self.log(Severity::Warning, "the operator has chosen the history of this replica");
        self.host.resolve_conflict(|_| true);
        self.set_contradicted(None);
        Ok(())
    }

    fn set_contradicted(&mut self, index: Option<LogIndex>) {
        self.histories.set_contradicted(index);
        self.store_history();
        self.step_down();
        self.poll_snapshots();
        self.announce_standing();
    }

    /// Notices a leader whose log lacks entries that are committed here. That leader's own entries
    /// may never commit, so this lasts only until the logs agree again.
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
