//! Connects the member table (`membership/registry.rs`) to the Raft node and the peers.

use std::sync::Arc;

use crate::ids::{Files, Level, LogIndex, MemberId, ProcessId};
use crate::types::members::{MemberMessage, MemberRequest, MemberTable, Verdict};

use super::control::Control;
use super::group::{Phase, Replica};
use super::membership::registry::{pending, Decision, LeaderView};
use super::membership::safety::MemberHealth;
use super::message::PeerMessage;
use super::node::Node;
use super::output::{Event, Severity};
use super::payload::encode_control;

/// A request is refused after this many election timeouts without a majority.
const NO_QUORUM_TIMEOUTS: u64 = 4;

impl Replica {
    /// Starts a membership change, or reports its progress. Call it again while it is pending.
    pub fn change_members(&mut self, request: MemberRequest) -> Verdict {
        self.stir();
        if self.leads() {
            return self.judge_request(&request);
        }
        let verdict = self.registry.relayed_verdict(request.id, &request.change);
        let is_own_removal = self.registry.table().is_some_and(|it| request.change.is_done(it));
        match self.leader_process() {
            _ if self.is_removed() && is_own_removal => Verdict::Done,
            _ if self.is_removed() || self.incarnation.superseded => Verdict::Refused(
                "this replica no longer belongs to the shard; run the command on another member"
                    .to_owned(),
            ),
            Some(leader) if self.peers.get(leader).is_none_or(|peer| peer.run.is_none()) => {
                pending("a connection to the leader")
            }
            Some(leader) if !self.peer_has_table_support(leader) => Verdict::Refused(format!(
                "{} does not support membership commands; upgrade it, or raise its raft.level_max",
                leader.name()
            )),
            Some(leader) => {
                self.send(leader, PeerMessage::Members(Box::new(MemberMessage::Request(request))));
                verdict
            }
            None if self.registry.is_leaving(self.config.me) => {
                pending("news of the shard, which may have removed this replica already")
            }
            None if self.stuck_ms() >= NO_QUORUM_TIMEOUTS * self.clock.election.ms() => {
                Verdict::Refused(
                    "the shard has no quorum. Start the missing voters; if they are lost for \
                     good, use mako-raft force-new-cluster on a survivor"
                        .to_owned(),
                )
            }
            None if self.node().is_none() => pending("this replica to join the shard"),
            None => pending("a leader"),
        }
    }

    /// This process has been removed from the shard.
    pub(super) fn is_removed(&self) -> bool {
        self.registry.is_removed(self.config.me)
    }

    pub(super) fn on_member_message(&mut self, from: ProcessId, message: MemberMessage) {
        match message {
            MemberMessage::Table(theirs, table) => {
                let ours = self.node().map(|node| node.lineage().id);
                // A member gets any other table from its log.
                let is_same_lineage = theirs.is_none() || theirs == ours;
                if ours.is_none() || is_same_lineage && self.registry.is_ancestor_of(&table) {
                    self.learn_member_table(&table);
                }
            }
            MemberMessage::Request(request) if self.leads() => {
                let answer = MemberMessage::Answer(request.id, self.judge_request(&request));
                self.send(from, PeerMessage::Members(Box::new(answer)));
            }
            MemberMessage::Request(_) => {}
            MemberMessage::Answer(id, verdict) => self.registry.leader_answered(id, verdict),
        }
    }

    /// Takes a table from the files or from a peer.
    pub(super) fn learn_member_table(&mut self, table: &Arc<MemberTable>) {
        if self.registry.learn(table) {
            self.adopt_members();
        }
    }

    /// Applies the table in the entry or the log start at `index`.
    pub(super) fn apply_member_table(&mut self, table: &Arc<MemberTable>, index: LogIndex) {
        if self.registry.learn_from_log(table, index) {
            self.adopt_members();
        }
    }

    /// Tells `peer` the current table, if there is one.
    pub(super) fn send_member_table(&mut self, peer: ProcessId) {
        let table = self.registry.table().filter(|_| self.peer_has_table_support(peer));
        if let Some(table) = table.cloned() {
            let message = MemberMessage::Table(self.node().map(|node| node.lineage().id), table);
            self.send(peer, PeerMessage::Members(Box::new(message)));
        }
    }

    /// Called on each tick of a leader.
    pub(super) fn propose_due_table(&mut self) {
        let due = self.view_for_work().and_then(|view| self.registry.due_table(&view));
        due.iter().for_each(|table| _ = self.propose_table(table));
    }

    /// A Raft member whose process is leaving, and that the shard can now do without.
    pub(super) fn due_departure(&self, node: &Node) -> Option<(MemberId, ProcessId)> {
        let process = self.registry.due_removal(&self.view_for_work()?)?;
        let conf = node.log().conf_state();
        let ids = [&conf.learners[..], &conf.voters[..]].concat();
        let member = node.members().of_process(&ids, process, None).next()?;
        Some((member, process))
    }

    fn view_for_work(&self) -> Option<LeaderView> {
        let has_work = self.registry.has_work(LogIndex(self.node()?.lineage().inherited));
        has_work.then(|| self.leader_view())?
    }

    fn judge_request(&mut self, request: &MemberRequest) -> Verdict {
        let Some(view) = self.leader_view() else { return pending("a leader") };
        match self.registry.decide(&request.change, &view) {
            Decision::Answer(verdict) => verdict,
            Decision::Propose(table) => {
                if self.propose_table(&table) {
                    self.say(Severity::Info, format!("membership: {}", request.change));
                }
                pending("the change to be committed")
            }
        }
    }

    fn propose_table(&mut self, table: &MemberTable) -> bool {
        let (origin, is_transferring) = (self.origin(), self.transfer.is_active());
        let Some(node) = self.node_mut().filter(|_| !is_transferring) else { return false };
        let level = (node.level() < Level::MEMBERS)
            .then(|| encode_control(origin, &Control::encode_level(Level::MEMBERS)));
        let entries = level.into_iter().chain([encode_control(origin, &table.encode())]);
        let is_proposed = node.propose(entries).is_some();
        let (term, index) = (node.term(), node.last_index());
        if is_proposed {
            self.registry.proposed(term, index);
        }
        is_proposed
    }

    fn leader_view(&self) -> Option<LeaderView> {
        let (node, leading) = (self.node()?, self.leading.as_ref()?);
        let (conf, applied) = (node.log().conf_state(), self.head().applied());
        let processes = || self.config.voters.iter().chain(&self.config.learners);
        let configured = node.members().processes(&[&conf.voters[..], &conf.learners[..]].concat());
        let led_ms = self.clock.now.millis_since(leading.elected_at);
        Some(LeaderView {
            me: self.config.me,
            term: node.term(),
            applied,
            is_settled: applied >= leading.since
                && node.may_change_members()
                && conf.voters_outgoing.is_empty(),
            knows_health: led_ms >= self.clock.election.ms(),
            inherited: LogIndex(node.lineage().inherited),
            has_mixed_files: self.registry.table().is_none()
                && (self.peers.connected().any(|(_, peer)| peer.files != Files::Same)
                    || configured.iter().any(|process| !processes().any(|it| it == process))),
            members: processes().map(|&process| self.member_health(node, process)).collect(),
        })
    }

    fn member_health(&self, node: &Node, process: ProcessId) -> MemberHealth {
        let conf = node.log().conf_state();
        let voter = node.members().of_process(&conf.voters, process, None).next();
        let member = voter.or(node.members().of_process(&conf.learners, process, None).next());
        let own = MemberHealth {
            process,
            is_configured: member.is_some(),
            votes: voter.is_some(),
            is_reachable: true,
            keeps_up: true,
            is_witness: !self.has_database(),
            has_database: self.has_database() && !self.snapshots.database().is_unfit_to_lead(),
            supports_table: self.config.levels.contains(Level::MEMBERS),
        };
        let Some(peer) = self.peers.get(process) else { return own };
        let is_recent = |heard| self.clock.now.millis_since(heard) < self.clock.election.ms();
        let matched = member.and_then(|id| node.progress(id)).map(|progress| progress.matched);
        MemberHealth {
            is_reachable: member.is_some()
                && peer.member_in(node.lineage().id) == member
                && peer.heard.is_some_and(is_recent)
                && !peer.is_leaving(),
            keeps_up: matched.is_some_and(|matched| self.has_the_end(node, matched)),
            is_witness: peer.report.is_some_and(|it| it.is_witness),
            has_database: peer.report.is_some_and(|it| !it.is_witness && !it.lost_accepted),
            // A process that this one has never met is refused later if it lacks the level.
            supports_table: node.level() >= Level::MEMBERS
                || peer.levels.is_none_or(|levels| levels.contains(Level::MEMBERS)),
            ..own
        }
    }

    fn peer_has_table_support(&self, peer: ProcessId) -> bool {
        let levels = self.peers.get(peer).and_then(|peer| peer.levels);
        levels.is_some_and(|levels| levels.know(Level::MEMBERS))
    }

    /// Puts the current table into effect.
    fn adopt_members(&mut self) {
        let Some(table) = self.registry.table().cloned() else { return };
        // A process that has just been removed is told too, before its link closes.
        let connected: Vec<ProcessId> = self.peers.connected().map(|(id, _)| id).collect();
        connected.iter().for_each(|&peer| self.send_member_table(peer));

        let me = self.config.me;
        let ids = |votes: bool| {
            table.members.iter().filter(move |it| it.is_voter() == votes).map(|it| it.id).collect()
        };
        (self.config.voters, self.config.learners, self.config.former) =
            (ids(true), ids(false), None);
        if self.config.designated.is_some_and(|process| table.get(process).is_none()) {
            self.config.designated = self.config.voters.first().copied();
        }
        let peers =
            table.members.iter().map(|it| it.id).filter(|&id| id != me && !self.is_removed());
        let peers: Vec<ProcessId> = peers.collect();
        connected.into_iter().filter(|id| !peers.contains(id)).for_each(|id| self.peer_down(id));
        self.peers.set_processes(&peers);
        self.transfer_requests.set_voters(self.config.voters.clone());
        self.snapshots.set_alone(peers.is_empty());

        let is_removed = self.is_removed();
        match &mut self.phase {
            Phase::Unformed(shaping) => {
                shaping.forming.set_voters(self.config.founders(), self.config.founding_quorum());
                shaping.formed_met.retain(|process, _| peers.contains(process));
            }
            Phase::Member(node) if is_removed && node.is_leader() => node.step_down(),
            Phase::Member(_) | Phase::Stopped => {}
        }
        self.out.events.push(Event::Members(table));
        self.stir();
        self.observe();
    }
}
