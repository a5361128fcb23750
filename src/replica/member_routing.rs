//! Connects the components in `membership/` to the Raft node and the peers.

use std::collections::BTreeSet;
use std::sync::Arc;

use raft::eraftpb::Message;

use crate::ids::{Files, Level, LogIndex, MemberId, ProcessId};
use crate::types::members::{MemberMessage, MemberRequest, MemberTable, Verdict};

use super::control::Control;
use super::group::{Phase, Replica};
use super::log_start::LogStart;
use super::membership::admission::{self, Admission};
use super::membership::registry::{pending, Decision, LeaderView};
use super::membership::safety::MemberHealth;
use super::membership::{moving, Leader};
use super::message::PeerMessage;
use super::node::Node;
use super::output::{Event, Severity};
use super::payload::encode_control;

/// A request is refused after this many election timeouts without a majority.
const NO_QUORUM_TIMEOUTS: u64 = 4;
const WELCOME_REPEAT_MS: u64 = 200;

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

    /// After `peer_up`: that incarnation was started with these files.
    pub fn peer_has_files(&mut self, peer: ProcessId, files: Files) {
        self.peers.connected_mut(peer).into_iter().for_each(|peer| peer.files = files);
    }

    fn as_leader(&self) -> Option<(Leader<'_>, &Admission)> {
        let (node, leading) = (self.node()?, self.leading.as_ref()?);
        let leader = Leader { view: self.view(), node, recent_end: leading.marks.recent_end() };
        Some((leader, &leading.admission))
    }

    /// Called on each tick of a leader.
    pub(super) fn tend_members(&mut self) {
        self.welcome_admitted();
        self.raise_the_level();
        self.offer_log_starts();
        self.propose_due_table();
        let Some((leader, admission)) = self.as_leader() else { return };
        let Some(change) = admission.due_change(&leader, || self.due_departure(leader.node)) else {
            return;
        };
        self.node_mut().into_iter().for_each(|node| change.propose(node));
        self.observe();
        // One change follows another within milliseconds, so only a repeated one is held back.
        self.remind("membership", change.to_string(), Severity::Info, change.to_string());
    }

    fn welcome_admitted(&mut self) {
        let Some((leader, _)) = self.as_leader() else { return };
        let welcome =
            |(process, id)| (process, PeerMessage::Welcome(leader.node.lineage().clone(), id));
        let welcomes: Vec<_> =
            admission::unaware_members(&leader).into_iter().map(welcome).collect();
        for (process, welcome) in welcomes {
            if self.may_repeat(process, WELCOME_REPEAT_MS) {
                self.send(process, welcome);
            }
        }
    }

    fn raise_the_level(&mut self) {
        if self
            .as_leader()
            .is_some_and(|(leader, it)| it.is_level_due(&leader, self.will_compact()))
        {
            let entry = encode_control(self.origin(), &Control::encode_level(Level::LOG_STARTS));
            if self.node_mut().is_some_and(|node| node.propose(std::iter::once(entry)).is_some()) {
                self.leading.iter_mut().for_each(|leading| leading.admission.level_proposed());
            }
        }
        if let Some(process) = self.as_leader().and_then(|(leader, it)| it.held_back(&leader)) {
            let text = format!(
                "{process} cannot be admitted yet: the log has been compacted, and a member does \
                 not support log starts; upgrade all replicas, and remove raft.level_max"
            );
            self.remind("level", "", Severity::Warning, text);
        }
    }

    fn offer_log_starts(&mut self) {
        let due = self.as_leader().map(|(leader, _)| admission::due_log_starts(&leader));
        let Some(members) = due.filter(|members| !members.is_empty()) else { return };
        let (Some(start), Phase::Member(node), Some(leading)) =
            (self.log_start(), &mut self.phase, &mut self.leading)
        else {
            return;
        };
        leading.admission.starts_offered(&members, start.index);
        node.offer_start(start, members);
    }

    /// Called on each tick of a member.
    pub(super) fn explain_moves(&mut self) {
        let notice = match self.as_leader() {
            Some((leader, _)) => moving::leader_notice(&leader),
            None => self
                .leader_process()
                .and_then(|leader| moving::follower_notice(leader, &self.view()))
                .map(|text| (text.clone(), text)),
        };
        if let Some((key, text)) = notice {
            self.remind("moves", key, Severity::Info, text);
        }
    }

    /// The state after the last applied entry, or `None` before the first.
    pub(super) fn log_start(&self) -> Option<LogStart> {
        let node = self.node()?;
        let configuration = node.log().conf_state().clone();
        let ids = [&configuration.voters, &configuration.learners, &configuration.voters_outgoing];
        let ids: BTreeSet<u64> = ids.into_iter().flatten().copied().collect();
        let (index, term) = self.head().last_applied();
        (index > LogIndex(0)).then(|| LogStart {
            index,
            term,
            level: node.level(),
            members: ids.iter().filter_map(|&id| node.members().get(id)).copied().collect(),
            highest_member: node.members().highest(),
            streams: self.head().starts(),
            preferred: self.transfer_requests.preferred(),
            wishes: self.transfer_requests.seen(),
            table: self.registry.logged(),
            configuration,
        })
    }

    /// `peer` has restarted, and may have lost acknowledged entries with an old copy of its directory.
    pub(super) fn ask_anew(&mut self, peer: ProcessId) {
        let Some(node) = self.node_mut() else { return };
        let conf = node.log().conf_state();
        let ids: Vec<u64> = conf
            .voters
            .iter()
            .chain(&conf.voters_outgoing)
            .chain(&conf.learners)
            .copied()
            .collect();
        let members: Vec<MemberId> = node.members().of_process(&ids, peer, None).collect();
        members.into_iter().for_each(|member| node.ask_anew(member));
    }

    pub(super) fn note_forgotten(&mut self, from: ProcessId, lineage: u64, answer: &Message) {
        let Some(node) = self.node_mut() else { return };
        let Some(acknowledged) = node.has_forgotten(answer) else { return };
        let reproach = node.reproach(answer.from);
        self.send(from, PeerMessage::Raft(lineage, Box::new(reproach)));
        let text = format!(
            "{from} acknowledged entries up to {} but restarted with entries up to {}: its data \
             directory is an old copy, or has lost synced writes. The missing entries are being \
             sent again; until now it could have voted for a leader that lacks them",
            acknowledged.0, answer.reject_hint
        );
        self.remind("forgotten", "", Severity::Warning, text);
    }

    fn propose_due_table(&mut self) {
        let due = self.view_for_work().and_then(|view| self.registry.due_table(&view));
        due.iter().for_each(|table| _ = self.propose_table(table));
    }

    /// A Raft member whose process is leaving, and that the shard can now do without.
    fn due_departure(&self, node: &Node) -> Option<(MemberId, ProcessId)> {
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
        let ((leader, _), leading) = (self.as_leader()?, self.leading.as_ref()?);
        let node = leader.node;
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
            members: processes().map(|&process| self.member_health(&leader, process)).collect(),
        })
    }

    fn member_health(&self, leader: &Leader, process: ProcessId) -> MemberHealth {
        let node = leader.node;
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
            keeps_up: matched.is_some_and(|matched| leader.has_the_end(matched)),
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
        let (view, parts) = self.with_view();
        match parts.phase {
            Phase::Unformed(bootstrap) => bootstrap.members_changed(&view),
            Phase::Member(node) if is_removed && node.is_leader() => node.step_down(),
            Phase::Member(_) | Phase::Stopped => {}
        }
        self.out.events.push(Event::Members(table));
        self.stir();
        self.observe();
    }
}
