//! A moment's view of a replica, for counters, the status line and the simulator.

use crate::ids::{LogIndex, MemberId, ProcessId};

use super::group::{Phase, Replica};
use super::node::Node;
use super::membership::peers::Peer;
use super::output::{PeerView, Status};
use super::{snapshot, stalls};

impl Replica {
    /// A moment's view.
    pub fn status(&self) -> Status {
        let (snapshot, transfer) = snapshot::report(self.snapshots.policy(), self.backlog.spilled_bytes(), &self.snapshot_view());
        let mut status = Status {
            election_ms: self.clock.election.ms(),
            role: "stopped",
            delivered: self.streams.delivered_index(),
            lost_accepted: self.snapshots.database().has_lost_logs(),
            waits_for: self.waits_for(),
            leaving: self.incarnation.leaving,
            restored: self.incarnation.restored,
            absent: self.leading.iter().flat_map(|leading| leading.absent.iter().copied()).collect(),
            is_witness: self.node().is_some() && !self.has_database(),
            survives: self.survives(),
            transfer,
            snapshot,
            stalls: stalls::diagnose(self),
            refused_messages: self.peers.refused_messages,
            leader_changes: self.peers.leaders.saturating_sub(1),
            connected: self.peers.connected().map(|(process, _)| process).collect(),
            ..Status::default()
        };
        match &self.phase {
            Phase::Stopped => {}
            Phase::Unformed(_) => status.role = "unformed",
            Phase::Member(node) => self.member_status(node, &mut status),
        }
        if self.is_removed() {
            (status.role, status.leader) = ("removed", None);
        }
        status
    }

    /// How the other processes are, as far as this one knows.
    pub fn peer_views(&self) -> Vec<PeerView> {
        let node = self.node();
        let member = |process: ProcessId| {
            let (node, conf) = (node?, node?.log().conf_state());
            let ids = conf.voters.iter().chain(&conf.learners);
            ids.filter_map(|&id| node.members().get(id)).find(|member| member.process == process)
        };
        let acknowledged = |process: ProcessId| {
            let leader = node.filter(|node| node.is_leader())?;
            leader.progress(member(process)?.id).map(|progress| LogIndex(progress.matched))
        };
        let leads = node.is_some_and(|node| node.is_leader());
        let view = |(process, peer): (ProcessId, &Peer)| {
            let (report, standing) = (peer.report.as_ref(), peer.standing.as_ref());
            // Only a leader and its followers report to each other, so a former leader's reports are out of date.
            let report = report.filter(|_| leads || self.leader_process() == Some(process));
            let standing = standing.filter(|standing| standing.member.is_some());
            let is_witness = report.map(|it| it.is_witness).or(standing.map(|it| it.is_witness));
            PeerView {
                process,
                is_connected: peer.run.is_some(),
                has_complete_database: is_witness.map(|is_witness| !is_witness),
                acknowledged: acknowledged(process),
                delivered: report.filter(|_| leads).map(|report| report.delivered),
                round_trips: peer.round_trips.took(),
                link: peer.link,
                flow: peer.flow.status(leads, self.config.limits.window_bounds(), self.clock.now),
                lag_entries: node.zip(acknowledged(process)).map(|(node, has)| node.last_index().0.saturating_sub(has.0)),
            }
        };
        self.peers.all().filter(|(process, _)| *process != self.config.me).map(view).collect()
    }

    fn member_status(&self, node: &Node, status: &mut Status) {
        use raft::StateRole::*;
        let conf = node.log().conf_state();
        status.role = match node.role() {
            _ if self.incarnation.superseded => "superseded",
            Leader => "leader",
            _ if self.leadership.is_suspended() => "suspended",
            Candidate | PreCandidate => "candidate",
            Follower if node.is_voter() && !self.has_database() => "witness",
            Follower if node.is_voter() => "follower",
            Follower => "learner",
        };
        status.term = node.term();
        status.leader = if node.is_leader() {
            Some(self.config.me)
        } else {
            self.leader_process()
        };
        status.commit = node.commit_index();
        status.last = node.last_index();
        status.droppable = self.retention.droppable();
        status.first_in_memory = LogIndex(node.log().first_in_memory());
        status.log_bytes = node.log().bytes();
        status.voters = node.members().processes(&conf.voters);
        status.learners = node.members().processes(&conf.learners);
        status.member = Some(node.id());
        status.voter_members = conf.voters.iter().filter_map(|&id| MemberId::new(id)).collect();
        // raft-rs keeps them in no order.
        status.voter_members.sort_unstable();
        status.changing_members = !conf.voters_outgoing.is_empty()
            || (node.is_leader() && !node.may_change_members());
        status.foreign = self.peers.connected().filter(|(_, peer)| peer.is_foreign_to(node.lineage().id)).count();
        status.lineage = Some((node.lineage().generation, node.lineage().id));
    }
}
