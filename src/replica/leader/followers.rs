//! What a leader can tell about the other members.

use crate::ids::{LogIndex, MemberId};
use crate::replica::config::majority_of;
use crate::replica::flow::FlowController;
use crate::replica::lineage::Member;
use crate::replica::logs::retention::Standpoint;
use crate::replica::membership::View;
use crate::replica::node::Node;
use crate::replica::output::Survives;
use crate::replica::snapshot::Sources;
use crate::replica::timing::disk_monitor::Voter;

use super::role::Leading;

/// The other members, as a leader sees them.
pub struct Followers<'a> {
    pub view: View<'a>,
    pub node: &'a Node,
    pub leading: &'a Leading,
    /// What they have advertised about their snapshots.
    pub sources: &'a Sources,
    /// See [`crate::replica::logs::retention::Retention::droppable`].
    pub droppable: LogIndex,
}

impl Followers<'_> {
    /// What each other member needs of the log.
    pub fn standpoints(&self) -> Vec<Standpoint> {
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
        // A report may overtake an acknowledgement, but raft-rs continues from the latter.
        let matched = node.matched(member.id);
        let report = peer.report.filter(|_| is_here || peer.run.is_none());
        let is_witness = report.is_some_and(|report| report.is_witness);
        let in_reach = is_here && peer.was_heard_as(member, self.view.now, self.view.election_ms);
        let votes = node.has_voter(member.id);
        let advert = self.sources.get(member.process);
        let backlogged = self.leading.last_backlogged(member.id);
        let has = match report {
            // It needs a log start, whatever is kept.
            _ if node.has_outrun(member.id) => LogIndex(0),
            // It has not answered yet, and may need all that is left.
            _ if matched == LogIndex(0) => self.droppable,
            None if is_here => self.droppable,
            // A disconnected member continues from what it has acknowledged.
            None => matched,
            Some(_) if is_witness || advert.is_some_and(|its| its.holds_backlog()) => matched,
            Some(report) => report.delivered.max(backlogged).min(matched),
        };
        Some(Standpoint {
            member: member.id,
            has,
            is_awaited: peer.was_heard_as(member, self.view.now, self.view.config.timing.absent_ms),
            is_in_reach: in_reach,
            // Its log is unknown until it has acknowledged anything to this leader.
            could_lead: in_reach
                && votes
                && report.is_some()
                && !is_witness
                && matched > LogIndex(0),
            is_close_behind: fastest.is_some_and(|it| peer.flow.is_close_behind(it, self.view.now)),
        })
    }

    /// No follower that has been heard recently needs the entries up to `index`.
    pub fn all_have(&self, index: LogIndex) -> bool {
        let has = |member| self.node.progress(member).is_some_and(|it| it.matched >= index.0);
        self.standpoints().iter().all(|other| !other.is_awaited || has(other.member))
    }

    /// The other voters that are connected.
    pub fn voters(&self) -> Vec<Voter> {
        let (node, peers) = (self.node, self.view.peers);
        let voter = |&id: &u64| {
            let member = MemberId::new(id).filter(|&member| member != node.id())?;
            let process = peers.process_of(node.lineage().id, member)?;
            let (peer, matched) = (peers.get(process)?, node.progress(member)?.matched);
            let may_lead = !peer.is_leaving() && !peer.report.is_some_and(|it| it.lost_accepted);
            Some(Voter { process, matched: LogIndex(matched), may_lead })
        };
        node.log().conf_state().voters.iter().filter_map(voter).collect()
    }

    /// How many more processes may fail.
    pub fn survives(&self) -> Option<Survives> {
        let node = self.node;
        let conf = node.log().conf_state();
        let others = self.standpoints();
        let holds = |&&id: &&u64| {
            let keeps_up = |other: &Standpoint| {
                let progress = node.progress(other.member);
                other.is_in_reach
                    && progress.is_some_and(|p| self.leading.keeps_up(LogIndex(p.matched)))
            };
            id == node.id().get()
                || others.iter().any(|other| other.member.get() == id && keeps_up(other))
        };
        let beyond_quorum = |voters: &Vec<u64>| {
            voters.iter().filter(holds).count().saturating_sub(majority_of(voters.len()))
        };
        let configurations = [&conf.voters, &conf.voters_outgoing];
        let log = configurations
            .into_iter()
            .filter(|voters| !voters.is_empty())
            .map(beyond_quorum)
            .min()?;
        let complete = others
            .iter()
            .filter(|other| other.could_lead && self.leading.keeps_up(other.has))
            .count();
        let databases = if self.view.has_database { complete } else { complete.saturating_sub(1) };
        Some(Survives { log, databases })
    }
}
