//! Combines what the replicas know about contradicting histories of their lineage.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::{leader, printable, reached, Answer, Answers};
use crate::shard::report::{Role, WaitsFor};

type Names = BTreeSet<String>;

/// The replicas whose committed entries contradict each other. It displays as the operator's advice.
#[derive(Debug)]
pub struct Fork {
    /// The first entry that is known to differ.
    index: u64,
    /// Each replica with those that it contradicts. An earlier release names none.
    opponents: BTreeMap<String, Names>,
    excluded: Names,
}

impl Fork {
    /// `None` unless a replica knows of a contradiction.
    pub fn find(answers: &Answers<'_, impl Answer>) -> Option<Self> {
        let mut fork = Self { index: u64::MAX, opponents: BTreeMap::new(), excluded: Names::new() };
        for (name, answer) in reached(answers) {
            let known = answer.replica.as_ref().and_then(|it| it.contradiction.as_ref());
            let conflict = answer.snapshot.as_ref().and_then(|it| it.conflict_index);
            let Some(index) = known.map(|it| it.index).or(conflict) else { continue };
            fork.index = fork.index.min(index);
            let others: Names =
                known.iter().flat_map(|it| &it.processes).map(|it| printable(it)).collect();
            for other in &others {
                fork.opponents.entry(other.clone()).or_default().insert(name.clone());
            }
            let waits = answer.replica.as_ref().is_some_and(|it| it.waits_for == WaitsFor::Restart);
            if known.map_or(waits, |it| it.excluded) {
                fork.excluded.insert(name.clone());
            }
            fork.opponents.entry(name).or_default().extend(others);
        }
        (!fork.opponents.is_empty()).then_some(fork)
    }

    /// The replicas that the operator is told to back up.
    pub fn replicas(&self) -> impl Iterator<Item = &str> {
        self.opponents.keys().map(String::as_str)
    }

    /// Replicas are named together if they contradict the same ones. There may be more than two
    /// histories, and not all replicas need have met.
    fn pairs(&self) -> BTreeSet<[String; 2]> {
        let mut sides: BTreeMap<&Names, Names> = BTreeMap::new();
        for (name, opponents) in &self.opponents {
            sides.entry(opponents).or_default().insert(name.clone());
        }
        let pair = |(opponents, side): (&Names, Names)| match opponents.is_empty() {
            true => [list(&side), "a leader".to_owned()],
            false => [list(opponents.min(&side)), list(opponents.max(&side))],
        };
        sides.into_iter().map(pair).collect()
    }
}

/// A voter of which the leader knows nothing. The two need not have met, and the leader's assessment
/// would be healthy.
pub(super) fn unknown_voter(answers: &Answers<'_, impl Answer>) -> Option<String> {
    let leader = leader(answers)?;
    let (name, _) = reached(answers).find(|(_, it)| {
        matches!(it.role(), Some(Role::Leader | Role::Follower))
            && it.replica.as_ref().is_some_and(|own| own.voters.contains(&it.process))
            && leader.replica.as_ref().is_some_and(|known| {
                !known.voters.contains(&it.process) && !known.learners.contains(&it.process)
            })
    })?;
    Some(format!(
        "{name} considers itself a voter, but is no member for the leader, {}. Unless it was \
         removed, one of them runs from an old copy: back up both, and check the network between \
         them.",
        printable(&leader.process)
    ))
}

fn list(names: &Names) -> String {
    names.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

impl fmt::Display for Fork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for [one, other] in self.pairs() {
            write!(f, "The history of {one} contradicts that of {other}. ")?;
        }
        if !self.excluded.is_empty() {
            write!(f, "Excluded: {}. ", list(&self.excluded))?;
        }
        write!(
            f,
            "The committed entries differ from entry {} on, so either side may have the only copy \
             of acknowledged logs. First back up each of these replicas, and keep their data \
             directories. Then choose a history; see \"If histories contradict each other\" in \
             docs/recovery.md.",
            self.index
        )
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use crate::shard::report::{Contradiction, Replica, Report, Snapshot, WaitsFor};
    use crate::shard::verdict::{health, Problem};

    #[test]
    fn one_report_names_both_sides_whether_or_not_the_shard_serves() {
        let processes = vec!["a".to_owned(), "c".to_owned()];
        let contradiction = Some(Contradiction { index: 7, processes, excluded: false });
        let replica = Some(Replica { contradiction, ..Replica::default() });
        let mut report = Report { replica, ..Report::default() };
        let expected = "The history of a, c contradicts that of b. The committed entries differ";
        let found = health(&[("b", Ok(&report))]);
        assert_matches!(&found, Err(Problem::Failed(it)) if it.starts_with(expected));
        report.shard_accepts_logs = true;
        let found = health(&[("b", Ok(&report))]);
        assert_matches!(&found, Err(Problem::Diverged(it)) if it.starts_with(expected));
    }

    #[test]
    fn an_earlier_release_reports_only_its_own_conflict() {
        let snapshot = Some(Snapshot { conflict_index: Some(7), ..Snapshot::default() });
        let replica = Some(Replica { waits_for: WaitsFor::Restart.into(), ..Replica::default() });
        let report = Report { snapshot, replica, ..Report::default() };
        let text = format!("{:?}", health(&[("b", Ok(&report))]));
        assert!(text.contains("of b contradicts that of a leader. Excluded: b."), "{text}");
    }
}
