//! Who started the log: a lineage and its members.

pub mod history;
pub mod introduction;

use super::ids::{LogIndex, MemberId, ProcessId, RunId};


/// A shard's beginning, decided once among the runs of the voter sites.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lineage {
    /// 1 for the first; an operator's act lets a survivor begin generation + 1.
    pub generation: u32,
    /// Random.
    pub id: u64,
    /// The lineages that this one continues, the latest first: the parent, its parent, and so on. Empty for generation
    /// 1. No more than [`ANCESTORS_MAX`]: so many operator's acts later nothing is left to meet.
    pub ancestors: Vec<u64>,
    /// Log entries through this index were inherited from the parent: they are history, and membership
    /// changes among them are not applied. 0 in generation 1.
    pub inherited: u64,
    /// The members that the log starts with.
    pub members: Vec<Member>,
}

/// A lineage names no more lineages than this before it.
pub const ANCESTORS_MAX: usize = 256;

/// How another lineage stands to ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kinship {
    /// It continues ours, at once or through others: it wins.
    Descendant,
    /// Ours continues it.
    Ancestor,
    /// Both continue this one: two survivors went on alone.
    Sibling(u64),
    /// None that either of them knows of.
    Unrelated,
}

impl Lineage {
    /// The generation that `survivor` begins alone, from a log that ends with `last`.
    pub fn continued_by(&self, survivor: Member, id: u64, last: LogIndex) -> Self {
        let ancestors = std::iter::once(self.id).chain(self.ancestors.iter().copied());
        Self {
            generation: self.generation + 1,
            id,
            ancestors: ancestors.take(ANCESTORS_MAX).collect(),
            inherited: last.0,
            members: vec![survivor],
        }
    }

    /// Whether a snapshot that was saved at `index` in the lineage `saved_in` is part of this one's history.
    pub fn includes(&self, saved_in: u64, index: LogIndex) -> bool {
        saved_in == self.id || self.ancestors.contains(&saved_in) && index.0 <= self.inherited
    }

    /// How `other` stands to this one; the same lineage is nobody's kin.
    pub fn kinship_of(&self, other: &Lineage) -> Kinship {
        let continues = |child: &Lineage, id: u64| child.ancestors.iter().take(ANCESTORS_MAX).any(|&known| known == id);
        if continues(other, self.id) {
            Kinship::Descendant
        } else if continues(self, other.id) {
            Kinship::Ancestor
        } else {
            let common = self.ancestors.iter().find(|&&id| continues(other, id));
            common.map_or(Kinship::Unrelated, |id| Kinship::Sibling(*id))
        }
    }

    /// The Raft id that `run` of `process` has in this lineage from its start.
    pub fn member_of(&self, process: ProcessId, run: RunId) -> Option<MemberId> {
        self.members.iter().find(|m| m.process == process && m.run == run).map(|m| m.id)
    }
}

/// A process bound to a run and a Raft id. A Raft id is never used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    /// The process.
    pub process: ProcessId,
    /// The start of it that was admitted.
    pub run: RunId,
    /// Its Raft id.
    pub id: MemberId,
}
