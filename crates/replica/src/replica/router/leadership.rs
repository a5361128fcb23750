//! Routes the events that decide who leads to `election/`, `transfer/` and `timing/`.

use std::collections::BTreeMap;

use raft::eraftpb::Message;

use super::{shard_view, Replica};
use crate::ids::{LogIndex, ProcessId};
use crate::replica::control::{Control, Preference};
use crate::replica::election::{self, RaftState, Verdict};
use crate::replica::host::{Impediment, NeverLeads, RaftView};
use crate::replica::leader::Leading;
use crate::replica::message::{Fitness, PeerMessage};
use crate::replica::node::Node;
use crate::replica::output::Severity;
use crate::replica::phase::Phase;
use crate::replica::timing::round_trips;
use crate::replica::transfer::{self, Action, Applied, Target};
use crate::types::lineage::history::TermStart;

impl Replica {
    // The host's requests.

    /// Sets the preferred leader. The request is repeated until it is in the log.
    pub fn set_preferred(&mut self, preferred: Option<ProcessId>) {
        self.clock.mark_active();
        self.transfer_requests.request(self.config.origin(), preferred);
    }

    /// Whether this process can become the leader before it is restarted.
    ///
    /// # Errors
    /// The reason why it cannot.
    pub fn can_lead(&self) -> Result<(), NeverLeads> {
        self.impediments().refusal().map_or(Ok(()), Err)
    }

    /// Asks for leadership, and keeps the host's logs for it meanwhile.
    ///
    /// # Errors
    /// As [`Replica::can_lead`]. Nothing is requested then.
    pub fn seek_leadership(&mut self) -> Result<(), NeverLeads> {
        self.can_lead()?;
        self.host.seek_leadership(self.now());
        self.set_preferred(Some(self.config.me));
        Ok(())
    }

    /// After `Gate::Hold`: everything that the intake queues had accepted has been submitted.
    pub fn intakes_drained(&mut self) {
        self.transfer.intakes_drained();
        self.snapshots.intakes_drained();
    }

    // Changes of role.

    /// Follows the role of the Raft node. Called after everything that may have changed it.
    pub(super) fn observe_role(&mut self) {
        let now = self.now();
        let role = match &self.phase {
            Phase::Stopped => return,
            _ if self.is_excluded() => RaftView::Following { leader: None },
            Phase::Member(node) if node.is_leader() => {
                self.leading.take_if(|leading| leading.term() != node.term());
                let leading = self.leading.get_or_insert_with(|| {
                    // Reports to a former leader do not show what the change of leader has lost.
                    self.peers.forget_reports();
                    self.retention.begin_leadership();
                    self.host.elected();
                    let is_announced = self.host.is_announced();
                    if let Some(cluster) = self.cluster.as_mut()
                        && !is_announced
                    {
                        cluster.follow();
                    }
                    let leading = Leading::new(node, self.dispatcher.processed_index(), now);
                    let (first, leader) = (leading.first_index(), self.config.run.tag());
                    self.histories.term_appended(TermStart::new(node.term(), first, leader));
                    leading
                });
                let since = leading.first_index();
                self.raise_level();
                RaftView::Leading { since }
            }
            Phase::Member(node) if node.leader().is_some() => {
                RaftView::Following { leader: self.leader_process() }
            }
            Phase::Member(_) | Phase::Bootstrapping(_) => RaftView::Leaderless,
        };
        let leader = self.node().and_then(Node::leader);
        if let Some(node) = self.phase.node() {
            leader.into_iter().for_each(|leader| self.peers.note_leader(node.term(), leader));
            if role != RaftView::Leaderless {
                self.election.leader_known();
            }
        }
        if !self.leads() {
            self.leading = None;
            // This cannot wait for the next tick, by which this process may lead again.
            if matches!(role, RaftView::Following { .. }) {
                self.transfer.end(leader, now);
            }
        }
        if let RaftView::Following { leader } = role {
            self.host.follow(leader, now);
            self.run_host_actions();
        } else {
            self.with_host(|host, view| host.observe_role(role, view));
        }
    }

    /// The same after an input that has only reached raft-rs. Whether a leader that has kept its term
    /// is impeded is costly to find out, and is checked before the gate is next updated.
    pub(super) fn observe_new_role(&mut self) {
        let term = self.node().filter(|node| node.is_leader()).map(Node::term);
        if term.is_none() || term != self.leading.as_ref().map(Leading::term) {
            self.observe_role();
        }
    }

    pub(super) fn report_absent_members(&mut self) {
        let view = shard_view!(self);
        let (Some(node), Some(leading)) = (self.phase.node(), &mut self.leading) else { return };
        for change in leading.absent.update(node, &view) {
            let Some(followers) = self.followers() else { return };
            let is_on_disk = followers.node.log().has_older();
            let (severity, text) = change.notice(is_on_disk, followers.assessment().tolerance());
            self.log(severity, text);
        }
    }

    // Elections.

    pub(super) fn preferred(&self) -> Option<ProcessId> {
        if self.host.database().has_sole_executor() {
            return self.config.designated;
        }
        if self.cluster_epoch().is_some() {
            return self.relocation.pending().map(|it| it.to).or_else(|| self.gathering_target());
        }
        let stays = |&it: &ProcessId| {
            !self.registry.is_leaving(it) && !self.registry.is_removed(it) && !self.is_drained(it)
        };
        self.transfer_requests.preferred().filter(stays).filter(|&it| !self.is_avoided(it))
    }

    /// Leadership does not move to `process` merely because it is preferred.
    pub(super) fn is_avoided(&self, process: ProcessId) -> bool {
        self.setbacks.avoids(process, self.now()) || self.judgement.is_shunned(process)
    }

    /// The voters to which leadership would otherwise return, with the milliseconds that are left.
    pub(super) fn avoided(&self) -> Vec<(ProcessId, u64)> {
        let attracts =
            |it| self.cluster.is_some() || self.transfer_requests.preferred() == Some(it);
        let mut avoided = BTreeMap::from_iter(self.setbacks.avoided(self.now()));
        for (process, ms) in self.judgement.shunned(self.now()).filter(|&(it, _)| attracts(it)) {
            avoided.entry(process).and_modify(|known| *known = ms.max(*known)).or_insert(ms);
        }
        avoided.into_iter().collect()
    }

    fn election_view(&self) -> election::View {
        let (config, node, impediments) = (&self.config, self.node(), self.impediments());
        election::View {
            now: self.now(),
            moment: self.clock.moment(),
            round_trip_ms: self.peers.round_trip_ms(),
            raft: node.map(RaftState::of),
            eligibility: election::Eligibility {
                abstains: impediments.abstains(),
                candidacy: impediments.candidacy(),
                has_stalled_links: impediments.has(Impediment::StalledLinks),
                is_loading: self.is_loading(),
                has_snapshots: self.host.has_snapshots(),
            },
            sees_majority: self.sees_a_majority(),
            is_designated: config.designated == Some(config.me) && config.campaign_at_start,
            is_preferred: self.preferred() == Some(config.me),
            has_accepted: self.outbox.undecided_logs() > 0,
            voters_to_survey: node
                .map(|node| election::voters_to_survey(node, &self.peers))
                .unwrap_or_default(),
        }
    }

    fn run_election_actions(&mut self, actions: Vec<election::Action>) {
        use election::Action;
        for action in actions {
            match action {
                Action::Send(to, message) => self.send(to, message),
                Action::Log(text) => self.log(Severity::Info, text),
                Action::RestartTimer => self.with_node(Node::restart_election_timer),
                Action::ForgetLeader => self.step_down(),
                Action::Campaign => {
                    self.with_node(Node::campaign);
                    self.observe_role();
                }
            }
        }
    }

    /// Becomes a follower without a leader, in the same term.
    pub(super) fn step_down(&mut self) {
        self.with_node(Node::step_down);
        self.observe_role();
    }

    pub(super) fn campaign_if_due(&mut self) {
        if self.election.needs_poll() {
            let actions = self.election.poll(&self.election_view(), &mut self.rng);
            self.run_election_actions(actions);
        }
    }

    pub(super) fn draw_timeout(&mut self) {
        self.election.draw_timeout(&self.election_view(), &mut self.rng);
    }

    pub(super) fn on_survey(&mut self, from: ProcessId, theirs: Fitness) {
        let actions = self.election.survey_received(from, &theirs, &self.election_view());
        self.run_election_actions(actions);
    }

    pub(super) fn on_survey_answer(&mut self, from: ProcessId, theirs: Fitness) {
        self.election.survey_answered(from, &theirs, &self.election_view());
    }

    /// Returns whether raft-rs should get this request for a vote or a pre-vote.
    pub(super) fn on_vote_request(&mut self, request: &Message) -> bool {
        let now = self.now();
        let Some(node) = self.phase.node_mut() else { return false };
        let verdict = self.election.vote_requested(request, &RaftState::of(node), now);
        if verdict == Verdict::Yield {
            node.step_down();
        }
        verdict != Verdict::Ignore
    }

    pub(super) fn on_link_restored(&mut self) {
        if self.leads() || self.host.is_suspended() {
            return;
        }
        let (voters, now) = (&self.config.voters, self.now());
        let peers = self.peers.all().filter(|(process, _)| voters.contains(process));
        let heard = peers.filter_map(|(_, peer)| peer.heard);
        self.election.link_restored(heard, voters.len(), self.election_timeout.ms(), now);
    }

    pub(super) fn on_process_ended(&mut self, process: ProcessId) {
        if !self.leads() && self.leader_process() == Some(process) {
            let actions = self.election.leader_ended(&self.election_view(), &mut self.rng);
            self.run_election_actions(actions);
        }
    }

    pub(super) fn check_leader(&mut self) {
        let actions = self.election.check_leader(&self.election_view());
        self.run_election_actions(actions);
    }

    /// A follower has no current measurements, because only leaders get responses.
    pub(super) fn check_round_trips(&mut self) {
        if !self.leads() && self.leader_process().is_some() {
            return;
        }
        let (voters, election_ms) = (&self.config.voters, self.election_timeout.ms());
        if let Some(text) =
            round_trips::check_timeout(self.peers.round_trips(), voters, election_ms)
        {
            self.remind("round trips", "", Severity::Warning, text);
        }
    }

    // Leadership transfer.

    fn transfer_view(&self) -> Option<transfer::View> {
        let (node, view) = (self.node()?, self.view());
        let keeps_up = |index| self.leading.as_ref().is_some_and(|it| it.keeps_up(index));
        let paused_for = self.snapshots.successor().filter(|_| self.host.is_pausing());
        let (impediments, sources) = (self.impediments(), self.snapshots.sources());
        Some(transfer::View {
            now: view.now,
            election_ms: view.election_ms,
            me: self.config.me,
            preferred: self.preferred().filter(|_| !self.checks.delays_transfer()),
            term: node.term(),
            log_start: node.log().start(),
            delivered: self.dispatcher.processed_index(),
            commit: node.commit_index(),
            last_index: node.last_index(),
            is_idle: self.leading.as_ref().and_then(Leading::recent_end) == Some(node.last_index()),
            is_announced: self.host.is_announced(),
            is_sealed: self.cluster_epoch().is_some_and(|it| it.seal.is_some()),
            reason_to_resign: impediments.reason_to_resign(),
            reason_to_yield: impediments.reason_to_yield(),
            cannot_serve: impediments.cannot_serve(),
            yields_for_disk: impediments.yields_for_disk(),
            has_long_queue: self.pressure.as_ref().is_some_and(|it| it.has_long_queue()),
            is_shutting_down: view.is_leaving,
            is_being_removed: self.registry.is_leaving(self.config.me),
            has_database: view.has_database,
            has_snapshots: self.host.has_snapshots(),
            is_held_up_by_host: impediments.has(Impediment::HeldUpByHost),
            avoided: match self.host.is_announced()
                && impediments.has(Impediment::AwaitsReload)
                && !self.is_stuck()
                && !impediments.has(Impediment::Drained)
                && !impediments.has(Impediment::BeingRemoved)
            {
                _ if impediments.yields_for_disk() => {
                    let is_no_better = |it: &ProcessId| !self.judgement.successors().contains(it);
                    self.config.voters.iter().copied().filter(is_no_better).collect()
                }
                true => self.setbacks.avoided(view.now).into_iter().map(|(it, _)| it).collect(),
                false => Vec::new(),
            },
            is_stuck_without_memory: !self.dispatcher.memory(Some(node)).has_reserve()
                && self.is_stuck(),
            first_index: self.leading.as_ref().map_or(LogIndex(0), Leading::first_index),
            has_takeovers: self.host.uses_watermark(),
            is_settled: self.outbox.is_settled(),
            is_drained: self.outbox.is_queue_empty() && self.outbox.is_settled(),
            followers: transfer::followers(
                node,
                &view,
                (sources, paused_for),
                (&self.retention, &self.judgement),
                keeps_up,
            ),
        })
    }

    /// Gives the transfer component an input and carries out the actions that follow from it.
    fn with_transfer(&mut self, input: impl FnOnce(&mut Self, &transfer::View) -> Vec<Action>) {
        let Some(view) = self.transfer_view() else { return };
        for action in input(self, &view) {
            match action {
                Action::Prepare(target) => self.prepare_transfer(target),
                Action::Transfer(member) => self.with_node(|node| node.transfer_to(member)),
                Action::Abort => self.with_node(Node::abort_transfer),
                Action::Reelect => self.with_node(Node::lead_anew),
                Action::StepDown => self.with_node(Node::step_down),
                Action::Log(severity, text) => self.log(severity, text),
                Action::Warn(subject, text) => self.remind(subject, "", Severity::Warning, text),
            }
        }
    }

    /// Called on each tick of a leader.
    pub(super) fn tick_transfer(&mut self) {
        self.with_transfer(|it, view| {
            it.transfer.plan(view, it.leading.as_mut().map(|leading| &mut leading.resignation))
        });
        if self.host.refuses_transactions() {
            // No transaction can be in an intake queue.
            self.transfer.intakes_drained();
        }
        self.with_transfer(|it, view| it.transfer.advance(view));
        self.observe_role();
    }

    fn prepare_transfer(&mut self, target: Option<Target>) {
        let to = target.map(|target| target.process);
        if let Some(node) = self.phase.node()
            && to.is_some()
        {
            self.snapshots.set_outrun_peers(transfer::outrun_peers(node, &self.peers));
        }
        let is_ready =
            self.with_snapshots(|snapshots, host, view| snapshots.prepare_transfer(host, to, view));
        let Some(target) = target.filter(|_| is_ready) else { return };
        self.with_transfer(|it, view| it.transfer.prepared(target, view));
    }

    pub(super) fn send_transfer_request(&mut self) {
        // An attempt without a leader would delay the request, which could then undo a later one.
        let Some(leader) = self.leader_process() else { return };
        let Some(request) = self.transfer_requests.due(self.now()) else { return };
        if self.leads() {
            self.propose_transfer_request(request);
        } else {
            self.send(leader, PeerMessage::Prefer(request));
        }
    }

    pub(super) fn propose_transfer_request(&mut self, request: Preference) {
        let Some(term) = self.node().map(Node::term) else { return };
        if self.transfer_requests.is_new_in(term, &request)
            && self.propose_controls(&[Control::Prefer(request)]).is_some()
        {
            self.transfer_requests.was_proposed(&request);
        }
    }

    pub(super) fn apply_transfer_request(&mut self, request: Preference) {
        let applied = self.transfer_requests.apply(request);
        if applied != Applied::Void {
            self.transfer.request_committed();
            self.checks.transfer_requested();
            if let Some(process) = request.preferred {
                self.setbacks.forgive(process);
                self.judgement.forgive(process);
            }
        }
        if applied == Applied::Changes && self.cluster_epoch().is_none() {
            let leader = request.preferred.map_or("nobody".to_owned(), |it| it.to_string());
            let by = request.origin.process;
            let text = format!("the preferred leader is now {leader}, as {by} asked");
            self.log(Severity::Info, text);
        }
    }
}
