//! A moment's view of a replica, for counters, the status line and the simulator.

use crate::ids::{LogIndex, MemberId, ProcessId};

use super::bootstrap::Obstacle;
use super::group::{Phase, Replica};
use super::lineage::Member;
use super::membership::peers::Peer;
use super::node::Node;
use super::output::{PeerView, Severity, Status, WaitsFor};
use super::waiting::Situation;
use super::{snapshot, stalls};

impl Replica {
    /// A moment's view.
    pub fn status(&self) -> Status {
        let (snapshot, transfer) = snapshot::report(
            self.snapshots.policy(),
            self.backlog.spilled_bytes(),
            &self.snapshot_view(),
        );
        let mut status = Status {
            election_ms: self.clock.election.ms(),
            role: "stopped",
            delivered: self.streams.delivered_index(),
            lost_accepted: self.snapshots.database().has_lost_logs(),
            waits_for: self.waits_for(),
            leaving: self.incarnation.leaving,
            restored: self.incarnation.restored,
            absent: self
                .leading
                .iter()
                .flat_map(|leading| leading.absent.iter().copied())
                .collect(),
            is_witness: self.node().is_some() && !self.has_database(),
            survives: self.followers().and_then(|it| it.survives()),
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

    /// The state in which nothing goes on here until somebody else, or the operator, does something.
    pub fn waits_for(&self) -> WaitsFor {
        match &self.phase {
            Phase::Stopped => WaitsFor::Nothing,
            _ if self.is_removed() => WaitsFor::Shutdown,
            _ if self.incarnation.superseded => WaitsFor::Restart,
            Phase::Unformed(bootstrap) => match bootstrap.obstacle(&self.view()) {
                Obstacle::Admission => WaitsFor::Admission,
                Obstacle::Survivor(_) => WaitsFor::Survivor,
                Obstacle::AllVoters => WaitsFor::AllVoters,
                Obstacle::Majority => WaitsFor::MajorityToForm,
            },
            Phase::Member(_) if self.waiting.stuck_since.is_some() => WaitsFor::Majority,
            Phase::Member(node) if node.leader().is_none() && node.applies_from_disk() => {
                WaitsFor::Replay
            }
            Phase::Member(_) if self.disk_stands_for(1) => WaitsFor::Disk,
            Phase::Member(node) if node.leader().is_none() => WaitsFor::Election,
            Phase::Member(_) if self.transfer.is_active() => WaitsFor::HandOver,
            Phase::Member(node) if node.is_leader() && !self.has_database() => WaitsFor::Database,
            Phase::Member(_) if self.is_loading() => WaitsFor::HostState,
            Phase::Member(_) if self.refuses_payload() => WaitsFor::Callbacks,
            Phase::Member(node) if node.is_leader() && self.memory().is_full() => {
                self.whom_the_bound_waits_for(node)
            }
            Phase::Member(node)
                if !node.is_voter()
                    && self.config.voters.contains(&self.config.me)
                    && !self.registry.is_leaving(self.config.me) =>
            {
                WaitsFor::Promotion
            }
            Phase::Member(_) => WaitsFor::Nothing,
        }
    }

    /// A log on disk leaves memory once it is delivered here; one in memory only, once the others have it too.
    fn whom_the_bound_waits_for(&self, node: &Node) -> WaitsFor {
        let delivered = self.held_index();
        if delivered < node.commit_index()
            && (node.log().has_older() || self.retention.droppable() >= delivered)
        {
            WaitsFor::Callbacks
        } else if !node.log().has_older() && self.retention.droppable() < delivered {
            let is_needed = self.retention.holding().is_some_and(|holding| holding.is_needed);
            if is_needed {
                WaitsFor::NeededMember
            } else {
                WaitsFor::SlowMember
            }
        } else {
            // A tail that is not committed yet: acknowledgements are on their way, or the election is lost.
            WaitsFor::Nothing
        }
    }

    /// Called on each tick: reports a wait that has lasted, and the end of one that was reported.
    pub(super) fn mind_waiting(&mut self) {
        let (what, now) = (self.waits_for(), self.clock.now);
        if let Some(text) = self.waiting.observe(what, now) {
            self.say(Severity::Info, text);
        }
        let lasted_ms = self.waiting.lasted_ms(now);
        let has_lasted = || {
            self.situation().patience_ms(what).is_some_and(|patience_ms| lasted_ms >= patience_ms)
        };
        if what != WaitsFor::Nothing
            && !self.incarnation.leaving
            && has_lasted()
            && self.lines.take_turn("waits", what.to_string(), now)
        {
            self.waiting.reported();
            let text = self.situation().explain(what, lasted_ms);
            self.say(Severity::Warning, text);
        }
    }

    fn situation(&self) -> Situation<'_> {
        Situation {
            view: self.view(),
            bootstrap: if let Phase::Unformed(bootstrap) = &self.phase {
                Some(bootstrap)
            } else {
                None
            },
            node: self.node(),
            holder: self.retention.holding().map(|holding| holding.member),
            delivered: self.streams.delivered_index(),
            is_blank: self.is_blank(),
            is_loading: self.is_loading(),
            leaves_the_first_move: self.election.awaits_first_campaign(self.clock.now),
            long_round_trips: Box::new(|| self.describe_long_ways()),
        }
    }

    /// Called on each tick of a leader: says which members are not heard any more, and that they are again.
    pub(super) fn mind_absent(&mut self) {
        let Phase::Member(node) = &self.phase else { return };
        let (conf, absent_ms) = (node.log().conf_state(), self.config.timing.absent_ms);
        let what_for_it = if node.log().has_older() {
            "the entries that it misses are kept on disk"
        } else {
            "the log is not kept for it beyond raft.log_memory_bytes"
        };
        let others =
            conf.voters.iter().chain(&conf.learners).filter_map(|&id| node.members().get(id));
        let others: Vec<Member> = others.filter(|member| member.id != node.id()).copied().collect();
        if let Some(leading) = &mut self.leading {
            leading.absent.retain(|id| others.iter().any(|member| member.id == *id));
        }
        for Member { process, id, .. } in others {
            let heard =
                self.peers.get(process).and_then(|peer| peer.heard).unwrap_or(self.config.now);
            let quiet_ms = self.clock.now.millis_since(heard);
            let Some(leading) = &mut self.leading else { return };
            if quiet_ms < absent_ms {
                if leading.absent.remove(&id) {
                    self.say(Severity::Info, format!("{id} of {process} is reachable again"));
                }
            } else if leading.absent.insert(id) {
                let (log, databases) = self
                    .followers()
                    .and_then(|it| it.survives())
                    .map_or((0, 0), |survives| (survives.log, survives.databases));
                let text = format!(
                    "{id} of {process} has been silent for {quiet_ms} ms (raft.absent_ms): \
                     {what_for_it}; start it, or check its machine. More failures that the log \
                     survives: {log}; the databases: {databases}"
                );
                self.say(Severity::Warning, text);
            }
        }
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
                lag_entries: node
                    .zip(acknowledged(process))
                    .map(|(node, has)| node.last_index().0.saturating_sub(has.0)),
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
        status.leader = if node.is_leader() { Some(self.config.me) } else { self.leader_process() };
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
        status.changing_members =
            !conf.voters_outgoing.is_empty() || (node.is_leader() && !node.may_change_members());
        status.foreign = self
            .peers
            .connected()
            .filter(|(_, peer)| peer.is_foreign_to(node.lineage().id))
            .count();
        status.lineage = Some((node.lineage().generation, node.lineage().id));
    }
}
