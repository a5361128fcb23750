//! What a member has and knows only while it leads: who keeps up, how the others stand, and what the shard survives.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{LogIndex, MemberId, Term, Time};

use super::flow::FlowController;
use super::lineage::Member;
use super::logs::refused::RefusedMembers;
use super::logs::retention::Standpoint;
use super::membership::admission::Admission;
use super::membership::peers::Peers;
use super::membership::View;
use super::node::Node;
use super::output::Survives;
use super::reads::Confirmation;
use super::snapshot::Sources;
use super::transfer::Resignation;

/// What a member has only while it leads.
pub(super) struct Leading {
    /// In this term.
    pub(super) term: Term,
    /// The index of the term's first entry.
    pub(super) since: LogIndex,
    /// The time of the election.
    pub(super) elected_at: Time,
    /// Members that were not heard for `absent_ms`.
    pub(super) absent: BTreeSet<MemberId>,
    /// Used if this leader must resign.
    pub(super) resignation: Resignation,
    pub(super) admission: Admission,
    /// What each member had acknowledged when it last held a backlog. Its reports may still be behind that.
    backlogged: BTreeMap<MemberId, LogIndex>,
    /// The members whose port has refused connections, until they have caught up or are given up.
    pub(super) refused: RefusedMembers,
    /// The window that a majority needs, in bytes.
    pub(super) window: usize,
    /// Who keeps up with the log.
    pub(super) marks: Marks,
    /// Detects stalled commits.
    pub(super) commits: CommitWatch,
    /// The index of the last snapshot whose adoption this leader has proposed.
    pub(super) adopted: LogIndex,
    /// The requests for a read index.
    pub(super) confirmation: Confirmation,
}

impl Leading {
    /// The first moment of a leadership.
    pub(super) fn new(term: Term, since: LogIndex, elected_at: Time) -> Self {
        Self {
            elected_at,
            term,
            since,
            absent: BTreeSet::new(),
            resignation: Resignation::default(),
            admission: Admission::default(),
            backlogged: BTreeMap::new(),
            refused: RefusedMembers::default(),
            window: 0,
            marks: Marks::default(),
            commits: CommitWatch::default(),
            adopted: LogIndex(0),
            confirmation: Confirmation::default(),
        }
    }

    /// Without this, a member whose backlog has just ended would seem to be behind the start of
    /// the log, and would no longer be waited for.
    pub(super) fn note_backlogs(&mut self, node: &Node, peers: &Peers, sources: &Sources) {
        for (process, advert) in sources.all() {
            let peer = peers.get(process);
            let is_witness = peer.and_then(|peer| peer.report).is_some_and(|it| it.is_witness);
            let member = peer.and_then(|peer| peer.member_in(node.lineage().id));
            if let Some(member) = member.filter(|_| is_witness || advert.holds_backlog()) {
                let matched = node.progress(member).map_or(0, |progress| progress.matched);
                self.backlogged.insert(member, LogIndex(matched));
            }
        }
    }
}

/// Measures how long logs have been waiting without any commit.
#[derive(Debug, Default)]
pub(super) struct CommitWatch {
    /// The commit index, and since when logs have been waiting at it.
    waiting: Option<(LogIndex, Time)>,
}

impl CommitWatch {
    pub(super) fn observe(&mut self, commit: LogIndex, logs_wait: bool, now: Time) {
        let unchanged = self.waiting.filter(|&(index, _)| index == commit);
        self.waiting = logs_wait.then(|| unchanged.unwrap_or((commit, now)));
    }

    pub(super) fn stalled_ms(&self, now: Time) -> u64 {
        self.waiting.map_or(0, |(_, since)| now.millis_since(since))
    }
}

/// Where the log's end and the commit index were a moment ago. Under load a follower is never level with the
/// leader, and a number of entries says little about time: who has what was there at the mark keeps up.
#[derive(Debug, Default)]
pub(super) struct Marks {
    /// `None` until the clock has run for long enough: then nobody is known to keep up.
    older: Option<(LogIndex, LogIndex)>,
    newer: Option<(LogIndex, LogIndex)>,
    newer_since: Time,
}

impl Marks {
    /// Called on each tick. The older mark is then `every_ms` to twice that old.
    pub(super) fn note(&mut self, now: Time, every_ms: u64, last: LogIndex, commit: LogIndex) {
        if self.newer.is_none() || now.millis_since(self.newer_since) >= every_ms {
            self.older = self.newer.replace((last, commit));
            self.newer_since = now;
        }
    }

    /// The log's end at the mark.
    pub(super) fn recent_end(&self) -> Option<LogIndex> {
        self.older.map(|(last, _)| last)
    }

    /// `delivered` reaches the commit index as it was at the mark.
    pub(super) fn keeps_delivering(&self, delivered: LogIndex) -> bool {
        self.older.is_some_and(|(_, commit)| delivered >= commit)
    }
}

/// The other members, as a leader sees them.
pub(super) struct Followers<'a> {
    pub view: View<'a>,
    pub node: &'a Node,
    pub leading: &'a Leading,
    /// What they have advertised about their snapshots.
    pub sources: &'a Sources,
    /// See [`super::logs::retention::Retention::droppable`].
    pub droppable: LogIndex,
}

impl Followers<'_> {
    /// How each other member stands.
    pub(super) fn standpoints(&self) -> Vec<Standpoint> {
        let node = self.node;
        let conf = node.log().conf_state();
        let only_outgoing = conf.voters_outgoing.iter().filter(|id| !conf.voters.contains(id));
        let ids = conf.voters.iter().chain(only_outgoing).chain(&conf.learners);
        let others =
            ids.filter_map(|&id| node.members().get(id)).filter(|member| member.id != node.id());
        let flows = self.view.peers.connected().map(|(_, peer)| &peer.flow);
        let fastest = flows.max_by_key(|flow| flow.capacity());
        others.filter_map(|member| self.standpoint(member, fastest)).collect()
    }

    fn standpoint(&self, member: &Member, fastest: Option<&FlowController>) -> Option<Standpoint> {
        let node = self.node;
        let peer = self.view.peers.get(member.process)?;
        let is_here = peer.member_in(node.lineage().id) == Some(member.id);
        // What it reports may overtake its acknowledgement, or the latter be lost with a connection: Raft would then go on from
        // before what was dropped, and take it for outrun.
        let matched = node.progress(member.id).map_or(LogIndex(0), |p| LogIndex(p.matched));
        let report = peer.report.filter(|_| is_here || peer.run.is_none());
        let is_witness = report.is_some_and(|report| report.is_witness);
        let in_reach = is_here && peer.was_heard_as(member, self.view.now, self.view.election_ms);
        let votes = node.log().conf_state().voters.contains(&member.id.get());
        let advert = self.sources.get(member.process);
        let backlogged = self.leading.backlogged.get(&member.id);
        let backlogged = backlogged.copied().unwrap_or_default();
        let has = match report {
            // It needs a log start, whatever is kept.
            _ if node.has_outrun(member.id) => LogIndex(0),
            // It has not said yet what it has: it may need all that is left.
            _ if matched == LogIndex(0) => self.droppable,
            None if is_here => self.droppable,
            // Who is away goes on from what it has acknowledged.
            None => matched,
            Some(_) if is_witness || advert.is_some_and(|its| its.holds_backlog()) => matched,
            Some(report) => report.delivered.max(backlogged).min(matched),
        };
        Some(Standpoint {
            member: member.id,
            has,
            is_awaited: peer.was_heard_as(member, self.view.now, self.view.config.timing.absent_ms),
            is_in_reach: in_reach,
            // Before it has acknowledged anything to this leader nobody knows what it has.
            could_lead: in_reach
                && votes
                && report.is_some()
                && !is_witness
                && matched > LogIndex(0),
            is_close_behind: fastest.is_some_and(|it| peer.flow.is_close_behind(it, self.view.now)),
        })
    }

    /// How many more processes may fail.
    pub(super) fn survives(&self) -> Option<Survives> {
        let node = self.node;
        let conf = node.log().conf_state();
        let others = self.standpoints();
        let holds = |&&id: &&u64| {
            let keeps_up = |other: &Standpoint| {
                let progress = node.progress(other.member);
                other.is_in_reach
                    && progress
                        .is_some_and(|p| self.leading.marks.keeps_delivering(LogIndex(p.matched)))
            };
            id == node.id().get()
                || others.iter().any(|other| other.member.get() == id && keeps_up(other))
        };
        let beyond_quorum = |voters: &Vec<u64>| {
            let quorum = voters.len() / 2 + 1;
            voters.iter().filter(holds).count().saturating_sub(quorum)
        };
        let configurations = [&conf.voters, &conf.voters_outgoing];
        let log = configurations
            .into_iter()
            .filter(|voters| !voters.is_empty())
            .map(beyond_quorum)
            .min()?;
        let complete = others
            .iter()
            .filter(|other| other.could_lead && self.leading.marks.keeps_delivering(other.has))
            .count();
        let databases = if self.view.has_database { complete } else { complete.saturating_sub(1) };
        Some(Survives { log, databases })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_is_known_to_keep_up_before_there_was_time_to_see_it() {
        let (mut marks, ms) = (Marks::default(), |ms| Time(0).plus_millis(ms));
        let keeps_up = |marks: &Marks| {
            (marks.recent_end().is_some_and(|end| end.0 <= 7), marks.keeps_delivering(LogIndex(5)))
        };
        assert_eq!(keeps_up(&marks), (false, false));
        marks.note(ms(0), 150, LogIndex(7), LogIndex(5));
        marks.note(ms(140), 150, LogIndex(9), LogIndex(9));
        assert_eq!(keeps_up(&marks), (false, false), "it may have been there for a moment only");
        marks.note(ms(150), 150, LogIndex(9), LogIndex(9));
        assert_eq!(keeps_up(&marks), (true, true));
        marks.note(ms(300), 150, LogIndex(20), LogIndex(20));
        assert_eq!(keeps_up(&marks), (false, false));
    }
}
