//! Follows the findings in the Raft log, and decides what a comparison adds to them.

use crate::ids::{LogIndex, ProcessId, Term};
use crate::types::digest::{
    CheckHistory, CheckVerdict, Compared, Comparison, DatabaseOrigin, Finding,
};

use super::context::View;

/// The origin of each compared database.
pub type Origins<'a> = &'a dyn Fn(ProcessId) -> Option<DatabaseOrigin>;

#[derive(Debug, Default)]
pub struct Findings {
    history: CheckHistory,
    /// The entry that has last recorded a difference.
    recorded_at: LogIndex,
    /// In this term, the leader's database was entitled to outvote when it was compared.
    reference: Option<Term>,
}

impl Findings {
    pub fn history(&self) -> CheckHistory {
        self.history
    }

    /// The last entry that records the open difference.
    pub fn open_record(&self) -> Option<LogIndex> {
        self.history.difference().and(Some(self.recorded_at)).filter(|&it| it > LogIndex(0))
    }

    pub fn apply(&mut self, finding: Finding, entry: LogIndex) {
        self.history.apply(finding);
        if let Finding::Different(..) = finding {
            self.recorded_at = entry;
        }
    }

    pub fn adopted(&mut self, entry: LogIndex) {
        self.history.adopted(entry);
    }

    /// A log start has replaced the entries so far.
    pub fn restart(&mut self, history: CheckHistory) {
        (self.history, self.recorded_at) = (history, LogIndex(0));
    }

    pub fn database_replaced(&mut self) {
        self.reference = None;
    }

    /// Returns the findings to record, and marks the comparison if it proves nothing.
    ///
    /// Once a leader has been part of a difference, only its own database may decide it. Under
    /// another leader, followers that share a defect in their replay would outvote the right one.
    pub fn judge(
        &mut self,
        comparison: &mut Comparison,
        origins: Origins,
        view: &View,
    ) -> Vec<Finding> {
        let (history, index, exempt) =
            (self.history, comparison.index, comparison.unchecked_leader());
        let is_trusted = |process| match origins(process) {
            Some(origin) => !history.doubts(origin.confirmed),
            None => history.difference().is_none(),
        };
        let reference = comparison
            .leader_digest()
            .or_else(|| comparison.voters().find_map(|it| it.digest.as_ref().ok().copied()));
        let agreeing: Vec<&Compared> = comparison
            .replicas
            .iter()
            .filter(|it| it.digest.as_ref().ok() == reference.as_ref())
            .collect();
        let is_majority =
            |dissenter| 2 * votes(&agreeing, dissenter, origins) > comparison.voters().count();
        let is_reference = exempt.is_none()
            && (is_trusted(comparison.leader) || self.reference == Some(view.term));
        let may_decide = is_reference || history.exempt().is_some();
        let confirmations = |is_needed: &dyn Fn(ProcessId) -> bool| {
            let processes = agreeing.iter().map(|it| it.process);
            processes.filter(|&it| is_needed(it)).map(|it| Finding::Confirmed(index, it)).collect()
        };
        let (mut findings, mut is_in_doubt): (Vec<Finding>, _) = (Vec::new(), false);
        match comparison.verdict_without(exempt) {
            CheckVerdict::Equal => {
                is_in_doubt = view.local.has_snapshots
                    && !(agreeing.iter().any(|it| is_trusted(it.process))
                        || may_decide && is_majority(None));
                if !is_in_doubt {
                    findings = confirmations(&|it| !is_trusted(it));
                    findings.push(Finding::Equal(index, exempt));
                }
            }
            CheckVerdict::Different => {
                let dissenters = comparison.outvoted();
                findings.push(Finding::Different(index, exempt));
                if !dissenters.is_empty() {
                    is_in_doubt =
                        !(may_decide && dissenters.iter().all(|&it| is_majority(origins(it))));
                }
                if !dissenters.is_empty() && !is_in_doubt {
                    findings.extend(dissenters.iter().map(|&it| Finding::Outvoted(index, it)));
                    findings.append(&mut confirmations(&|_| true));
                }
            }
            _ => return findings,
        }
        if may_decide && exempt.is_none() {
            self.reference = Some(view.term);
        }
        comparison.is_in_doubt = is_in_doubt;
        findings
    }
}

/// The number of voters among `agreeing` whose databases are independent of each other.
fn votes(agreeing: &[&Compared], dissenter: Option<DatabaseOrigin>, origins: Origins) -> usize {
    let mut known: Vec<_> =
        agreeing.iter().filter(|it| it.is_voter).filter_map(|it| origins(it.process)).collect();
    // A database of unknown descent could be a copy of any other, so it is considered last.
    known.sort_by_key(|origin| origin.replay == 0);
    let mut counted: Vec<DatabaseOrigin> = Vec::new();
    for origin in known {
        if counted.iter().all(|other| origin.is_independent_of(*other, dissenter)) {
            counted.push(origin);
        }
    }
    counted.len()
}
