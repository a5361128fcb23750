//! How a shard is created: single-decree Paxos, in memory, in which every voter must take part.
//!
//! The decided value is a [`Lineage`]: who the members are, and under which Raft ids. Paxos makes
//! competing proposers end in one lineage. A process that restarts is a new acceptor without memory,
//! and a value that names its former incarnation is given up; see [`Forming::choose`].

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{MemberId, ProcessId, RunId};

use crate::replica::lineage::{Lineage, Member};
use crate::replica::message::{Ballot, PeerMessage};

/// The connected, unformed runs of voter processes, this one included.
pub type Unformed = BTreeMap<ProcessId, RunId>;

type Accepted = Option<(Ballot, Lineage)>;

#[derive(Debug)]
enum Step {
    Preparing { promises: BTreeMap<ProcessId, Accepted>, fresh: u64 },
    Accepting { lineage: Lineage, accepted: BTreeSet<ProcessId> },
}

/// Acceptor and proposer of one unformed run.
#[derive(Debug)]
pub struct Forming {
    me: ProcessId,
    voters: Vec<ProcessId>,
    promised: Ballot,
    accepted: Accepted,
    highest_round: u64,
    proposal: Option<(Ballot, Step)>,
}

/// What a proposer's step asks for.
#[derive(Debug, Default)]
pub struct Progress {
    /// To be sent.
    pub messages: Vec<(ProcessId, PeerMessage)>,
    /// The decided lineage.
    pub decided: Option<Lineage>,
}

impl Forming {
    /// A run that has promised nothing.
    pub fn new(me: ProcessId, voters: Vec<ProcessId>) -> Self {
        Self {
            me,
            voters,
            promised: Ballot::default(),
            accepted: None,
            highest_round: 0,
            proposal: None,
        }
    }

    /// The member table has changed. Promises still hold, but this run's own round is abandoned.
    pub fn set_voters(&mut self, voters: Vec<ProcessId>) {
        (self.voters, self.proposal) = (voters, None);
    }

    /// The highest round that this run has seen.
    pub fn highest_round(&self) -> u64 {
        self.highest_round
    }

    pub fn names_all_voters(&self, lineage: &Lineage) -> bool {
        self.voters.iter().all(|&voter| lineage.members.iter().any(|it| it.process == voter))
    }

    /// Every voter process is connected and unformed, so no lineage is left in anyone's memory.
    pub fn all_unformed(&self, unformed: &Unformed) -> bool {
        unformed.len() == self.voters.len()
    }

    /// The connection to `peer` changed: what its former run promised or accepted does not count.
    pub fn forget(&mut self, peer: ProcessId) {
        match &mut self.proposal {
            Some((_, Step::Preparing { promises, .. })) => {
                promises.remove(&peer);
            }
            Some((_, Step::Accepting { accepted, .. })) => {
                accepted.remove(&peer);
            }
            None => {}
        }
    }

    /// Starts a round above every ballot seen. `fresh` is the lineage id to use if none is carried forward.
    pub fn propose(&mut self, unformed: &Unformed, fresh: u64) -> Progress {
        self.highest_round += 1;
        let ballot = Ballot { round: self.highest_round, process: self.me.0 };
        self.promised = ballot;
        let promises = BTreeMap::from([(self.me, self.accepted.clone())]);
        self.proposal = Some((ballot, Step::Preparing { promises, fresh }));
        let mut progress = Progress::default();
        for &peer in unformed.keys().filter(|&&p| p != self.me) {
            progress.messages.push((peer, PeerMessage::Prepare(ballot)));
        }
        self.try_accept(unformed, &mut progress);
        progress
    }

    /// Acceptor, phase 1.
    pub fn on_prepare(&mut self, ballot: Ballot) -> PeerMessage {
        self.highest_round = self.highest_round.max(ballot.round);
        if ballot <= self.promised {
            return PeerMessage::Refused(self.promised);
        }
        self.promised = ballot;
        self.proposal = None;
        PeerMessage::Promise(ballot, self.accepted.clone())
    }

    /// Acceptor, phase 2.
    pub fn on_accept(&mut self, ballot: Ballot, lineage: Lineage) -> PeerMessage {
        self.highest_round = self.highest_round.max(ballot.round);
        if ballot < self.promised {
            return PeerMessage::Refused(self.promised);
        }
        self.promised = ballot;
        self.proposal = None;
        self.accepted = Some((ballot, lineage));
        PeerMessage::Accepted(ballot)
    }

    /// Proposer: somebody promised a higher ballot.
    pub fn on_refused(&mut self, promised: Ballot) {
        self.highest_round = self.highest_round.max(promised.round);
        if self.proposal.as_ref().is_some_and(|(ballot, _)| *ballot < promised) {
            self.proposal = None;
        }
    }

    /// Proposer: a promise.
    pub fn on_promise(
        &mut self,
        from: ProcessId,
        ballot: Ballot,
        accepted: Accepted,
        unformed: &Unformed,
    ) -> Progress {
        let mut progress = Progress::default();
        if let Some((mine, Step::Preparing { promises, .. })) = &mut self.proposal
            && *mine == ballot && unformed.contains_key(&from)
        {
            promises.insert(from, accepted);
            self.try_accept(unformed, &mut progress);
        }
        progress
    }

    /// Proposer: an acceptance.
    pub fn on_accepted(&mut self, from: ProcessId, ballot: Ballot) -> Progress {
        let mut progress = Progress::default();
        if let Some((mine, Step::Accepting { accepted, .. })) = &mut self.proposal
            && *mine == ballot
        {
            accepted.insert(from);
            self.try_decide(&mut progress);
        }
        progress
    }

    fn try_accept(&mut self, unformed: &Unformed, progress: &mut Progress) {
        let Some((ballot, Step::Preparing { promises, fresh })) = &self.proposal else { return };
        let (ballot, fresh) = (*ballot, *fresh);
        if promises.len() < self.voters.len() || !self.all_unformed(unformed) {
            return;
        }
        let lineage = self.choose(promises, unformed, fresh);
        self.accepted = Some((ballot, lineage.clone()));
        for &peer in unformed.keys().filter(|&&p| p != self.me) {
            progress.messages.push((peer, PeerMessage::Accept(ballot, lineage.clone())));
        }
        let accepted = BTreeSet::from([self.me]);
        self.proposal = Some((ballot, Step::Accepting { lineage, accepted }));
        self.try_decide(progress);
    }

    fn try_decide(&mut self, progress: &mut Progress) {
        let Some((_, Step::Accepting { lineage, accepted })) = &self.proposal else { return };
        if accepted.len() >= self.voters.len() {
            progress.decided = Some(lineage.clone());
        }
    }

    /// The value of phase 2: the one accepted under the highest ballot, as Paxos demands, or a new one.
    ///
    /// A value that does not name exactly the present incarnations is given up. Every voter has
    /// promised, so none of them is a member of it.
    fn choose(
        &self,
        promises: &BTreeMap<ProcessId, Accepted>,
        unformed: &Unformed,
        fresh: u64,
    ) -> Lineage {
        let new = self.new_lineage(unformed, fresh);
        match promises.values().flatten().max_by_key(|(ballot, _)| *ballot) {
            Some((_, carried)) if carried.members == new.members => carried.clone(),
            _ => new,
        }
    }

    fn new_lineage(&self, unformed: &Unformed, id: u64) -> Lineage {
        let members = unformed.iter().zip(1..).map(|((&process, &run), raw)| Member {
            process,
            run,
            id: MemberId::new(raw).expect("counted from 1"),
        });
        Lineage { generation: 1, id, ancestors: Vec::new(), inherited: 0, members: members.collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(n: u16) -> Vec<ProcessId> {
        (0..n).map(ProcessId).collect()
    }

    fn runs(pairs: &[(u16, u64)]) -> Unformed {
        pairs.iter().map(|&(p, r)| (ProcessId(p), RunId(r))).collect()
    }

    /// Passes messages until nothing moves; returns what was decided.
    fn pump(nodes: &mut [Forming], unformed: &Unformed, first: Progress, from: u16) -> Vec<Lineage> {
        let mut decided: Vec<Lineage> = first.decided.into_iter().collect();
        let mut queue: Vec<(u16, ProcessId, PeerMessage)> =
            first.messages.into_iter().map(|(to, m)| (from, to, m)).collect();
        while let Some((from, to, message)) = (!queue.is_empty()).then(|| queue.remove(0)) {
            let node = &mut nodes[to.0 as usize];
            let (reply, progress) = match message {
                PeerMessage::Prepare(b) => (Some(node.on_prepare(b)), Progress::default()),
                PeerMessage::Accept(b, f) => (Some(node.on_accept(b, f)), Progress::default()),
                PeerMessage::Promise(b, a) => {
                    (None, node.on_promise(ProcessId(from), b, a, unformed))
                }
                PeerMessage::Accepted(b) => (None, node.on_accepted(ProcessId(from), b)),
                PeerMessage::Refused(b) => {
                    node.on_refused(b);
                    (None, Progress::default())
                }
                other => panic!("{other:?}"),
            };
            queue.extend(reply.map(|m| (to.0, ProcessId(from), m)));
            queue.extend(progress.messages.into_iter().map(|(peer, m)| (to.0, peer, m)));
            decided.extend(progress.decided);
        }
        decided
    }

    fn node(p: u16, n: u16) -> Forming {
        Forming::new(ProcessId(p), voters(n))
    }

    fn nodes(n: u16) -> Vec<Forming> {
        (0..n).map(|p| node(p, n)).collect()
    }

    #[test]
    fn two_of_three_decide_nothing() {
        let mut nodes = nodes(3);
        let unformed = runs(&[(0, 10), (1, 11)]);
        let first = nodes[0].propose(&unformed, 7);
        assert!(pump(&mut nodes, &unformed, first, 0).is_empty());
    }

    #[test]
    fn a_second_proposer_carries_the_accepted_lineage_forward() {
        let mut nodes = nodes(3);
        let unformed = runs(&[(0, 10), (1, 11), (2, 12)]);
        let first = nodes[0].propose(&unformed, 7);
        pump(&mut nodes, &unformed, first, 0);
        let second = nodes[1].propose(&unformed, 8);
        let decided = pump(&mut nodes, &unformed, second, 1);
        assert_eq!(decided[0].id, 7);
    }

    #[test]
    fn a_lineage_of_dead_runs_is_given_up_only_when_all_voters_are_unformed() {
        let mut nodes = nodes(3);
        let first = runs(&[(0, 10), (1, 11), (2, 12)]);
        let ballot = Ballot { round: 1, process: 0 };
        let old = nodes[0].new_lineage(&first, 7);
        nodes[2].on_accept(ballot, old);
        // Processes 0 and 1 restart; two of three can't tell whether the old lineage holds logs.
        nodes[0] = node(0, 3);
        nodes[1] = node(1, 3);
        let two = runs(&[(0, 20), (2, 12)]);
        let progress = nodes[2].propose(&two, 8);
        assert!(pump(&mut nodes, &two, progress, 2).is_empty());
        let all = runs(&[(0, 20), (1, 21), (2, 12)]);
        let progress = nodes[2].propose(&all, 9);
        let decided = pump(&mut nodes, &all, progress, 2);
        assert_eq!(decided[0].id, 9);
        assert_eq!(decided[0].members.len(), 3);
    }

    #[test]
    fn a_single_voter_forms_alone() {
        let mut nodes = nodes(1);
        let progress = nodes[0].propose(&runs(&[(0, 5)]), 3);
        assert_eq!(progress.decided.unwrap().id, 3);
    }
}
