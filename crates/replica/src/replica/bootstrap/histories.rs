//! Keeps this member's table of terms, and compares it with those of its peers.
//!
//! Two members whose committed histories differ exchange neither entries nor snapshots. The one that
//! meets the other history in a leader takes no further part in the shard, also after a restart.

use std::collections::BTreeMap;

use crate::ids::{LogIndex, ProcessId, Term};
use crate::replica::node::Node;
use crate::types::lineage::history::{HistoryRecord, TermStart, TermTable, TERMS_MAX};

#[derive(Debug, Default)]
pub struct Histories {
    record: HistoryRecord,
    /// The record differs from the one in the data directory.
    is_unsaved: bool,
    /// The terms have changed since the peers were told.
    has_new_terms: bool,
    /// The last table of each member of this lineage. It outlasts the link, because the stored
    /// snapshot may have come from there.
    peers: BTreeMap<ProcessId, TermTable>,
    contradictions: BTreeMap<ProcessId, LogIndex>,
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
    pub fn term_committed(&mut self, term: Term, first: LogIndex) {
        let uncommitted = &mut self.record.uncommitted;
        let known = uncommitted.iter().find(|it| (it.term, it.first) == (term, first)).copied();
        uncommitted.retain(|it| it.term > term);
        self.term_began(known.unwrap_or(TermStart { term, first, leader: 0 }));
    }

    fn term_began(&mut self, start: TermStart) {
        let terms = &mut self.record.terms;
        let adds_nothing = |it: &TermStart| {
            (it.term, it.first) == (start.term, start.first)
                && (it.leader != 0 || start.leader == 0)
        };
        if terms.iter().any(adds_nothing) || terms.len() == TERMS_MAX && start.term < terms[0].term
        {
            return;
        }
        terms.retain(|it| {
            it.term != start.term && it.contradiction((start.term, start.first)).is_none()
        });
        terms.retain(|it| it.first != start.first);
        terms.insert(terms.partition_point(|it| it.term < start.term), start);
        terms.drain(..terms.len().saturating_sub(TERMS_MAX));
        (self.is_unsaved, self.has_new_terms) = (true, true);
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
            self.term_committed(start.term, start.first);
        }
        let own = self.table(node);
        let found = self.peers.iter().filter_map(|(&it, its)| Some((it, own.contradiction(its)?)));
        let known = std::mem::replace(&mut self.contradictions, found.collect());
        let leader = leader.filter(|it| !self.contradictions.contains_key(it));
        let theirs = leader.and_then(|it| self.peers.get(&it)).map(|it| it.terms.clone());
        for start in theirs.into_iter().flatten().filter(|it| it.first <= own.commit.1) {
            self.term_began(start);
        }
        let all = self.contradictions.iter().map(|(&process, &index)| (process, index));
        all.filter(|(process, _)| !known.contains_key(process)).collect()
    }

    /// The first entry at which the history of `peer` is known to differ from this one.
    pub fn contradiction(&self, peer: ProcessId) -> Option<LogIndex> {
        self.contradictions.get(&peer).copied()
    }

    /// The same for a leader. It lasts as long as the data directory.
    pub fn contradicted_at(&self) -> Option<LogIndex> {
        self.record.contradicted_at
    }

    pub fn set_contradicted(&mut self, index: LogIndex) {
        (self.record.contradicted_at, self.is_unsaved) = (Some(index), true);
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
        std::mem::take(&mut self.is_unsaved).then(|| self.record.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_term_belongs_to_a_leader_only_at_the_index_where_that_began_it() {
        let mut histories = Histories::default();
        for term in [4, 6] {
            histories.term_appended(TermStart {
                term: Term(term),
                first: LogIndex(10 * term),
                leader: 7,
            });
        }
        for (term, first) in [(4, 40), (5, 50), (6, 61)] {
            histories.term_committed(Term(term), LogIndex(first));
        }
        let leaders: Vec<_> = histories.record.terms.iter().map(|it| it.leader).collect();
        assert_eq!(leaders, [7, 0, 0]);
    }

    #[test]
    fn the_latest_terms_are_kept_and_a_replay_changes_nothing() {
        let start =
            |term, leader| TermStart { term: Term(term), first: LogIndex(10 * term), leader };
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
