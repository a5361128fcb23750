//! Keeps this member's table of terms, and compares it with those of its peers.
//!
//! Two members whose committed histories differ exchange nothing but their standings. `fork.rs`
//! decides which of them yields.

use std::collections::BTreeMap;

use crate::ids::{LogIndex, ProcessId, Term};
use crate::replica::node::Node;
use crate::types::checksum::crc32c;
use crate::types::lineage::history::{HistoryRecord, LastChange, TermStart, TermTable, TERMS_MAX};
use crate::types::snapshot::SnapshotId;

#[derive(Debug, Default)]
pub struct Histories {
    record: HistoryRecord,
    /// The record differs from the one in the data directory.
    is_unsaved: bool,
    /// The last change of members is not in the stored record. A restart finds it in the Raft log.
    has_unsaved_change: bool,
    /// The terms have changed since the peers were told.
    has_new_terms: bool,
    /// The last table of each member of this lineage. It outlasts the link, because a
    /// stopped replica still has its history.
    peers: BTreeMap<ProcessId, TermTable>,
    contradictions: BTreeMap<ProcessId, LogIndex>,
    /// The stored snapshot, and the table that its source had then. The source may since have
    /// returned from an old copy, which says nothing against the snapshot.
    snapshot: Option<(SnapshotId, Option<TermTable>)>,
    foreign_snapshot: Option<SnapshotId>,
}

impl Histories {
    /// The file is written separately from the Raft log, so it may know terms that the log lacks.
    pub fn resumed(record: Option<HistoryRecord>, node: &Node) -> Self {
        let mut record = record.unwrap_or_default();
        record.terms.retain(|it| {
            it.first <= node.last_index()
                && node.term_at(it.first).is_none_or(|term| term == it.term)
                && it.contradiction(node.last_committed()).is_none()
        });
        record.uncommitted.retain(|it| node.term_at(it.first) == Some(it.term));
        record.last_change.take_if(|it| it.index > node.last_index());
        Self { record, ..Self::default() }
    }

    /// This process is a member of `lineage` now.
    pub fn enter(&mut self, lineage: u64) {
        if self.record.lineage != lineage {
            *self = Self::default();
            self.record.lineage = lineage;
        }
    }

    pub fn table(&self, node: &Node) -> TermTable {
        TermTable { terms: self.record.terms.clone(), commit: node.last_committed() }
    }

    /// Whether the committed log cannot have an entry of this term at this index.
    pub fn excludes(&self, entry: (Term, LogIndex), node: &Node) -> bool {
        let committed = TermTable { terms: Vec::new(), commit: node.last_committed() };
        self.record.terms.iter().any(|it| it.contradiction(entry).is_some())
            || committed.excludes_entry(entry).is_some()
    }

    /// The Raft log has entries of this leader, and none of them is known to be committed.
    pub fn term_appended(&mut self, start: TermStart) {
        let terms = &mut self.record.uncommitted;
        if terms.last().is_none_or(|it| it.term < start.term) {
            terms.retain(|it| it.first < start.first);
            terms.push(start);
            terms.drain(..terms.len().saturating_sub(TERMS_MAX));
            self.is_unsaved = true;
        }
    }

    /// The first entry of a term has been committed. It belongs to the leader that appended it here,
    /// because the present one's history may have the same term at the same index.
    pub fn term_committed(&mut self, term: Term, first: LogIndex, node: &Node) {
        let uncommitted = &mut self.record.uncommitted;
        let known = uncommitted.iter().find(|it| (it.term, it.first) == (term, first)).copied();
        uncommitted.retain(|it| it.term > term);
        let previous = node.term_at(LogIndex(first.0.saturating_sub(1)));
        let skipped = previous.map_or(0, |it| term.0.saturating_sub(it.0).saturating_sub(1));
        let (leader, skipped) = (known.map_or(0, |it| it.leader), skipped.try_into());
        self.term_began(TermStart { term, first, leader, skipped: skipped.unwrap_or(u8::MAX) });
    }

    fn term_began(&mut self, mut start: TermStart) {
        let terms = &mut self.record.terms;
        let known = terms.iter().find(|it| (it.term, it.first) == (start.term, start.first));
        if let Some(known) = known {
            start.leader = if known.leader == 0 { start.leader } else { known.leader };
            start.skipped = start.skipped.max(known.skipped);
        }
        if known == Some(&start) || terms.len() == TERMS_MAX && start.term < terms[0].term {
            return;
        }
        let allows = |a: &TermStart, b: &TermStart| a.contradiction((b.term, b.first)).is_none();
        terms.retain(|it| it.term != start.term && allows(it, &start) && allows(&start, it));
        terms.insert(terms.partition_point(|it| it.term < start.term), start);
        terms.drain(..terms.len().saturating_sub(TERMS_MAX));
        (self.is_unsaved, self.has_new_terms) = (true, true);
    }

    /// `node` has applied a change of members or a log start at `index`, perhaps in a replay.
    pub fn members_applied(&mut self, node: &Node, index: LogIndex) {
        let (founders, highest) = (&node.lineage().members, node.members().highest());
        let count = node.configured_members().len();
        let is_initial = count == founders.len() && founders.iter().any(|it| it.id == highest);
        // No id is used twice, so every change alters one of these.
        let facts = [node.voters_checksum().into(), highest.get(), count as u64];
        let checksum = crc32c(facts.map(u64::to_le_bytes).as_flattened());
        let is_new = |last: LastChange| last.index < index && last.checksum != checksum;
        if !is_initial && self.record.last_change.is_none_or(is_new) {
            self.record.last_change = Some(LastChange { index, checksum });
            self.has_unsaved_change = true;
        }
    }

    /// The Raft log on disk is about to lose its beginning.
    pub fn before_compaction(&mut self) {
        self.is_unsaved |= self.has_unsaved_change;
    }

    /// Where this history may have parted from `other`, which is known to differ at `index`. A table
    /// can lack terms, so a term that only one of them has proves no difference, but may begin it.
    pub fn earliest_fork(&self, other: &TermTable, index: LogIndex) -> LogIndex {
        let (ours, theirs) = (&self.record.terms, &other.terms);
        let is_common =
            |it: &&TermStart| it.first < index && theirs.iter().any(|its| its.term == it.term);
        let Some(common) = ours.iter().rfind(is_common) else { return index };
        let later = ours.iter().chain(theirs).filter(|it| it.term > common.term);
        later.map(|it| it.first).fold(index, Ord::min)
    }

    /// Whether this history may have changed its members since it parted from one that differs at
    /// `index`. A wrong yes only leaves the choice to the operator.
    pub fn has_changed_members_since(&self, index: LogIndex, node: &Node) -> bool {
        let terms = &self.record.terms;
        let may_be_earlier = terms.len() == TERMS_MAX && index <= terms[0].first;
        let is_admitted_later = node.knows_the_members() && node.id() > node.members().highest();
        is_admitted_later
            || self.record.last_change.is_some_and(|it| it.index >= index || may_be_earlier)
    }

    /// The stored snapshot has come from `source`.
    pub fn set_snapshot(&mut self, id: SnapshotId, source: ProcessId) {
        if self.snapshot.as_ref().is_none_or(|(known, _)| *known != id) {
            self.snapshot = Some((id, self.peers.get(&source).cloned()));
        }
    }

    /// Whether the last comparison has found that this snapshot belongs to another history.
    pub fn is_foreign(&self, id: SnapshotId) -> bool {
        self.foreign_snapshot == Some(id)
    }

    /// `None` if the peer has no table of this lineage.
    pub fn set_peer(&mut self, process: ProcessId, table: Option<&TermTable>) {
        match table {
            Some(table) => self.peers.insert(process, table.clone()),
            None => self.peers.remove(&process),
        };
    }

    /// Compares all tables, and takes from the leader's what this member cannot see in its log: who
    /// led each term, and the terms before a log start. Returns the peers that newly contradict it.
    pub fn compare(
        &mut self,
        node: &Node,
        leader: Option<ProcessId>,
    ) -> Vec<(ProcessId, LogIndex)> {
        // Entries are applied some time after their commit, and must not get the leader's name meanwhile.
        let is_committed = |it: &&TermStart| {
            it.first <= node.commit_index() && node.term_at(it.first) == Some(it.term)
        };
        while let Some(&start) = self.record.uncommitted.iter().find(is_committed) {
            self.term_committed(start.term, start.first, node);
        }
        let own = self.table(node);
        self.foreign_snapshot = self.snapshot.as_ref().and_then(|(id, table)| {
            (own.contradiction(table.as_ref()?)? <= id.index).then_some(*id)
        });
        let found = self.peers.iter().filter_map(|(&it, its)| Some((it, own.contradiction(its)?)));
        let known = std::mem::replace(&mut self.contradictions, found.collect());
        let leader = leader.filter(|it| !self.contradictions.contains_key(it));
        let theirs = leader.and_then(|it| self.peers.get(&it)).map(|it| it.terms.clone());
        for start in theirs.into_iter().flatten().filter(|it| it.first <= own.commit.1) {
            self.term_began(start);
        }
        self.contradictions().filter(|(process, _)| !known.contains_key(process)).collect()
    }

    /// The first entry at which the history of `peer` is known to differ from this one.
    pub fn contradiction(&self, peer: ProcessId) -> Option<LogIndex> {
        self.contradictions.get(&peer).copied()
    }

    pub fn contradictions(&self) -> impl Iterator<Item = (ProcessId, LogIndex)> + '_ {
        self.contradictions.iter().map(|(&process, &index)| (process, index))
    }

    /// The same for the leader to which this member has yielded. It outlasts a restart.
    pub fn contradicted_at(&self) -> Option<LogIndex> {
        self.record.contradicted_at
    }

    pub fn set_contradicted(&mut self, index: Option<LogIndex>) {
        (self.record.contradicted_at, self.is_unsaved) = (index, true);
    }

    pub fn has_failed_load(&self) -> bool {
        self.record.has_failed_load
    }

    pub fn set_failed_load(&mut self, has_failed: bool) {
        self.is_unsaved |=
            std::mem::replace(&mut self.record.has_failed_load, has_failed) != has_failed;
    }

    /// Whether the peers should be told about the terms.
    pub fn take_new_terms(&mut self) -> bool {
        std::mem::take(&mut self.has_new_terms)
    }

    /// A record that should replace the stored one.
    pub fn take_unsaved(&mut self) -> Option<HistoryRecord> {
        self.has_unsaved_change &= !self.is_unsaved;
        std::mem::take(&mut self.is_unsaved).then(|| self.record.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::membership::admission::Change;
    use crate::replica::membership::fixture::{commit, lineage, World};

    #[test]
    fn a_change_of_members_keeps_its_index_after_compaction_and_a_restart() {
        let (mut histories, mut node) = (Histories::default(), World::new(0).lone_leader());
        commit(&mut node);
        histories.members_applied(&node, LogIndex(1));
        assert!(!histories.has_changed_members_since(LogIndex(1), &node));

        Change::Admit(lineage(7, 2).members[1]).propose(&mut node);
        let entry = commit(&mut node).remove(0);
        node.apply_change(&entry).unwrap();
        histories.members_applied(&node, LogIndex(2));
        histories.before_compaction();
        // Without the record, only the log start bounds the index.
        for (record, last) in [(histories.take_unsaved(), 2), (None, 9)] {
            let mut restarted = Histories::resumed(record, &node);
            restarted.members_applied(&node, LogIndex(9));
            let has_changed = |index| restarted.has_changed_members_since(LogIndex(index), &node);
            assert_eq!([last, last + 1].map(has_changed), [true, false]);
        }
    }

    #[test]
    fn a_snapshot_is_judged_by_the_history_that_its_source_had_when_it_sent_it() {
        let mut node = World::new(0).lone_leader();
        commit(&mut node);
        let (id, source) = (SnapshotId { index: LogIndex(1), digest: 5 }, ProcessId(1));
        let table = |term| TermTable { terms: Vec::new(), commit: (Term(term), LogIndex(1)) };
        for (then, now, is_foreign) in [(1, 2, false), (2, 1, true)] {
            let mut histories = Histories::default();
            for term in [then, now] {
                histories.set_peer(source, Some(&table(term)));
                histories.set_snapshot(id, source);
            }
            histories.compare(&node, None);
            assert_eq!(histories.is_foreign(id), is_foreign);
        }
    }

    #[test]
    fn a_term_belongs_to_a_leader_only_at_the_index_where_that_began_it() {
        let mut histories = Histories::default();
        for term in [4, 6] {
            histories.term_appended(TermStart::new(Term(term), LogIndex(10 * term), 7));
        }
        let node = World::new(0).lone_leader();
        for (term, first) in [(4, 40), (5, 50), (6, 61)] {
            histories.term_committed(Term(term), LogIndex(first), &node);
        }
        let leaders: Vec<_> = histories.record.terms.iter().map(|it| it.leader).collect();
        assert_eq!(leaders, [7, 0, 0]);
    }

    #[test]
    fn the_latest_terms_are_kept_and_a_replay_changes_nothing() {
        let start = |term, leader| TermStart::new(Term(term), LogIndex(10 * term), leader);
        let (mut histories, terms) = (Histories::default(), 1..=TERMS_MAX as u64 + 5);
        for leader in [0, 7] {
            terms.clone().for_each(|term| histories.term_began(start(term, leader)));
        }
        let expected: Vec<_> = terms.clone().skip(5).map(|term| start(term, 7)).collect();
        assert_eq!(histories.take_unsaved().map(|it| it.terms), Some(expected));
        terms.for_each(|term| histories.term_began(start(term, 0)));
        assert_eq!(histories.take_unsaved(), None);
    }
}
