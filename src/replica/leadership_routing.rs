//! Connects `Replica` to the components that decide who leads (`election/`, `transfer/` and
//! `timing/`): builds their views, passes inputs on and carries out their actions.

use raft::eraftpb::Message;

use crate::ids::{Level, LogIndex, MemberId, ProcessId};
use crate::types::snapshot::DatabaseState;

use super::control::Preference;
use super::election::{self, RaftState, Verdict};
use super::group::{Phase, Replica};
use super::membership::peers::Peer;
use super::message::{Fitness, PeerMessage};
use super::node::Node;
use super::output::Severity;
use super::payload::encode_control;
use super::timing::disk_monitor::Voter;
use super::timing::round_trips::{self, RoundTrips};
use super::transfer::{self, Applied, Follower, Target};

fn raft_state(node: &Node) -> RaftState {
    RaftState {
        id: node.id(),
        term: node.term(),
        role: node.role(),
        knows_leader: node.leader().is_some(),
        log_end: node.log_end(),
        commit: node.commit_index(),
        elapsed_ticks: node.election_elapsed_ticks(),
        is_blank: node.is_blank(),
        is_voter: node.is_voter(),
        knows_members: node.knows_the_members(),
        is_written: node.is_written(),
    }
}

fn is_voter(node: &Node, member: MemberId) -> bool {
    node.log().conf_state().voters.contains(&member.get())
}

impl Replica {
    // Election.

    /// The process is neither shutting down nor excluded from the shard.
    pub(super) fn takes_part(&self) -> bool {
        !self.incarnation.leaving && !self.is_excluded()
    }

    fn election_view(&self) -> election::View {
        let (config, database) = (&self.config, self.snapshots.database());
        let answers_surveys = |(_, peer): &(ProcessId, &Peer)| {
            let Some(node) = self.node() else { return false };
            peer.member_in(node.lineage().id).is_some_and(|member| is_voter(node, member))
                && peer.levels.is_some_and(|levels| levels.know(Level::LOG_STARTS))
        };
        let voters = self.peers.connected().filter(answers_surveys);
        election::View {
            now: self.clock.now,
            moment: self.moment(),
            round_trip_ms: self.round_trip_ms(),
            raft: self.node().map(raft_state),
            database: election::Database {
                is_complete: self.has_database(),
                is_loading: self.is_loading(),
                is_unfit: database.is_unfit_to_lead(),
                has_backlog: self.backlog.is_active(),
                has_snapshots: database.has_snapshots(),
            },
            takes_part: self.takes_part(),
            sees_majority: self.sees_a_majority(),
            is_designated: config.designated == Some(config.me) && config.campaign_at_start,
            is_preferred: self.preferred() == Some(config.me),
            has_accepted: self.outbox.undecided_logs() > 0,
            voters_to_survey: voters.map(|(process, _)| process).collect(),
        }
    }

    fn run_election_actions(&mut self, actions: Vec<election::Action>) {
        use election::Action;
        for action in actions {
            match action {
                Action::Send(to, message) => self.send(to, message),
                Action::Log(text) => self.say(Severity::Info, text),
                Action::RestartTimer => self.with_node(Node::restart_election_timer),
                Action::ForgetLeader => {
                    self.with_node(Node::step_down);
                    self.observe();
                }
                Action::Campaign => {
                    self.with_node(Node::campaign);
                    self.observe();
                }
            }
        }
    }

    fn with_node(&mut self, act: impl FnOnce(&mut Node)) {
        self.node_mut().map(act);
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
        let Phase::Member(node) = &mut self.phase else { return false };
        let verdict = self.election.vote_requested(request, &raft_state(node), self.clock.now);
        if verdict == Verdict::Yield {
            node.step_down();
        }
        verdict != Verdict::Ignore
    }

    pub(super) fn on_link_restored(&mut self) {
        if self.leads() || self.leadership.is_suspended() {
            return;
        }
        let voters = &self.config.voters;
        let peers = self.peers.all().filter(|(process, _)| voters.contains(process));
        let heard = peers.filter_map(|(_, peer)| peer.heard);
        self.election.link_restored(heard, voters.len(), self.clock.election.ms(), self.clock.now);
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

    // Leadership transfer.

    fn transfer_view(&self) -> Option<transfer::View> {
        let (node, database) = (self.node()?, self.snapshots.database());
        let followers = self.peers.connected().filter_map(|(id, it)| self.follower(node, id, it));
        Some(transfer::View {
            now: self.clock.now,
            election_ms: self.clock.election.ms(),
            me: self.config.me,
            preferred: self.preferred(),
            term: node.term(),
            log_start: node.log().start(),
            commit: node.commit_index(),
            last_index: node.last_index(),
            is_announced: self.leadership.is_announced(),
            unannounced_ms: self.unannounced_ms(),
            is_shutting_down: self.incarnation.leaving,
            is_being_removed: self.registry.is_leaving(self.config.me),
            has_database: self.has_database(),
            has_snapshots: database.has_snapshots(),
            needs_reload: database.needs_reload(),
            has_backlog: self.backlog.is_active(),
            is_drained: self.outbox.is_queue_empty() && self.outbox.is_settled(),
            followers: followers.collect(),
        })
    }

    fn follower(&self, node: &Node, process: ProcessId, peer: &Peer) -> Option<Follower> {
        let member = peer.member_in(node.lineage().id)?;
        let advert = self.snapshots.policy().sources.get(process);
        Some(Follower {
            process,
            member,
            is_voter: is_voter(node, member),
            heard: peer.heard,
            is_shutting_down: peer.is_leaving(),
            is_being_removed: self.registry.is_leaving(process),
            matched: node.progress(member).map(|progress| LogIndex(progress.matched)),
            is_outrun: node.has_outrun(member),
            report: peer.report,
            keeps_delivering: peer
                .report
                .zip(self.leading.as_ref())
                .is_some_and(|(report, it)| it.marks.keeps_delivering(report.delivered)),
            has_backlog: advert.is_some_and(|advert| advert.holds_backlog()),
            is_paused_for: self.snapshots.is_pausing_for(process),
        })
    }

    fn unannounced_ms(&self) -> Option<u64> {
        let leading = self.leading.as_ref().filter(|_| !self.leadership.is_announced())?;
        Some(self.clock.now.millis_since(leading.elected_at))
    }

    fn run_transfer_actions(&mut self, actions: Vec<transfer::Action>) {
        use transfer::Action;
        for action in actions {
            match action {
                Action::Prepare(target) => self.prepare_transfer(target),
                Action::Transfer(member) => self.with_node(|node| node.transfer_to(member)),
                Action::Abort => self.with_node(Node::abort_transfer),
                Action::Reelect => self.with_node(Node::lead_anew),
                Action::StepDown => self.with_node(Node::step_down),
                Action::Log(severity, text) => self.say(severity, text),
                Action::Warn(subject, text) => self.remind(subject, "", Severity::Warning, text),
            }
        }
    }

    /// Called on each tick of a leader.
    pub(super) fn tick_transfer(&mut self) {
        let Some(view) = self.transfer_view() else { return };
        let resignation = self.leading.as_mut().map(|leading| &mut leading.resignation);
        let actions = self.transfer.plan(&view, resignation);
        self.run_transfer_actions(actions);
        let Some(view) = self.transfer_view() else { return };
        let actions = self.transfer.advance(&view);
        self.run_transfer_actions(actions);
        self.observe();
    }

    fn prepare_transfer(&mut self, target: Option<Target>) {
        let to = target.map(|target| target.process);
        if to.is_some() {
            self.snapshots.set_outrun_peers(self.outrun_peers());
        }
        let is_ready = self.with_snapshots(|snapshots, view| snapshots.prepare_transfer(to, view));
        let Some(target) = target.filter(|_| is_ready) else { return };
        let Some(view) = self.transfer_view() else { return };
        let actions = self.transfer.prepared(target, &view);
        self.run_transfer_actions(actions);
    }

    /// The connected peers that have not acknowledged the entries before the start of this log.
    fn outrun_peers(&self) -> Vec<ProcessId> {
        let Some(node) = self.node() else { return Vec::new() };
        let is_outrun = |peer: &Peer| {
            let progress = peer.member_in(node.lineage().id).and_then(|id| node.progress(id));
            progress.map_or(0, |progress| progress.matched) + 1 < node.log().first_kept()
        };
        self.peers.connected().filter(|(_, peer)| is_outrun(peer)).map(|(id, _)| id).collect()
    }

    /// The host is not told that it leads while a replica with a clean database may take over.
    pub(super) fn waits_for_substitute(&self) -> bool {
        let policy = self.snapshots.policy();
        let is_clean = |voter: &ProcessId| {
            policy.sources.get(*voter).is_some_and(|its| its.database == DatabaseState::Clean)
        };
        self.unannounced_ms().is_some_and(|ms| ms < self.config.timing.slow_member_ms)
            && policy.database.needs_reload()
            && self.config.voters.iter().any(is_clean)
    }

    pub(super) fn send_transfer_request(&mut self) {
        let Some(request) = self.transfer_requests.due(self.clock.now) else { return };
        if self.leads() {
            self.propose_transfer_request(request);
        } else if let Some(leader) = self.leader_process() {
            self.send(leader, PeerMessage::Prefer(request));
        }
    }

    pub(super) fn propose_transfer_request(&mut self, request: Preference) {
        let entry = encode_control(self.origin(), &request.encode());
        let Phase::Member(node) = &mut self.phase else { return };
        if self.transfer_requests.is_new_in(node.term(), &request)
            && node.propose(std::iter::once(entry)).is_some()
        {
            self.transfer_requests.was_proposed(&request);
        }
    }

    pub(super) fn apply_transfer_request(&mut self, request: Preference) {
        let applied = self.transfer_requests.apply(request);
        if applied != Applied::Void {
            self.transfer.request_committed();
        }
        if applied == Applied::Changes {
            let leader = request.preferred.map_or("nobody".to_owned(), |it| it.to_string());
            let by = request.origin.process;
            self.say(
                Severity::Info,
                format!("the preferred leader is now {leader}, as {by} asked"),
            );
        }
    }

    // The disk.

    pub(super) fn check_disk_writes(&mut self) {
        let Some(held_up_at) = self.node().map(Node::held_up_at) else { return };
        self.disk.tick(held_up_at);
        let reason = self.disk.reason_to_step_down(self.clock.election.ms());
        if let Some(text) = reason.filter(|_| self.leads()) {
            self.say(Severity::Warning, text);
            self.with_node(Node::step_down);
            self.observe();
        }
    }

    /// Whether the disk has held this member up for this many election timeouts.
    pub(super) fn disk_stands_for(&self, timeouts: u64) -> bool {
        self.disk.has_stalled_for(timeouts * self.clock.election.ms())
    }

    /// Reports failed reads of entries for a follower. The leader does not simply step down, since
    /// it can still serve and the majority may need it: it requests a transfer, as a host would.
    pub(super) fn check_follower_reads(&mut self) {
        let node = self.node().filter(|_| self.disk.may_retry_read(self.clock.now));
        let Some(unread) = node.and_then(Node::take_unread) else { return };
        let severity = if unread.is_passing { Severity::Warning } else { Severity::Error };
        let text = format!("cannot read the entries that a member needs: {}", unread.error);
        self.remind("unread", "", severity, text);
        if let Some(to) = self.disk.read_failed(&unread, &self.led_voters(), self.clock.now) {
            let text = format!(
                "requesting a leadership transfer to {to}, which has those entries; once another \
                 process leads and all replicas vote, stop this one, move its raft.data_dir away \
                 and start it again"
            );
            self.say(Severity::Error, text);
            self.set_preferred(Some(to));
        }
    }

    /// Reports a failed read of entries that are to be applied here, which allows another attempt.
    pub(super) fn check_own_reads(&mut self) {
        let Some(error) = self.node().and_then(|node| node.log().take_put_off()) else { return };
        let text = format!("cannot read the entries to deliver: {error}; retrying");
        self.remind("put off", "", Severity::Warning, text);
    }

    /// The other voters that are connected, if this replica leads.
    fn led_voters(&self) -> Vec<Voter> {
        let Some(node) = self.node().filter(|node| node.is_leader()) else { return Vec::new() };
        let voter = |&id: &u64| {
            let member = MemberId::new(id).filter(|&member| member != node.id())?;
            let process = self.peers.process_of(node.lineage().id, member)?;
            let (peer, matched) = (self.peers.get(process)?, node.progress(member)?.matched);
            let may_lead = !peer.is_leaving() && !peer.report.is_some_and(|it| it.lost_accepted);
            Some(Voter { process, matched: LogIndex(matched), may_lead })
        };
        node.log().conf_state().voters.iter().filter_map(voter).collect()
    }

    // Round trips.

    fn round_trips(&self) -> impl Iterator<Item = (ProcessId, &RoundTrips)> {
        self.peers.connected().map(|(process, peer)| (process, &peer.round_trips))
    }

    /// The round trip to the farthest connected peer.
    pub(super) fn round_trip_ms(&self) -> u64 {
        let ms = |peer: &Peer| peer.round_trips.ms().unwrap_or(peer.link.round_trip_us / 1_000);
        self.peers.connected().map(|(_, peer)| ms(peer)).max().unwrap_or(0)
    }

    /// `ms`, or the time of this many round trips if that is longer.
    pub(super) fn at_least_exchanges(&self, round_trips: u64, ms: u64) -> u64 {
        ms.max(round_trips * self.round_trip_ms())
    }

    /// A follower has no current measurements, because only leaders get responses.
    pub(super) fn check_round_trips(&mut self) {
        if !self.leads() && self.leader_process().is_some() {
            return;
        }
        let (voters, election_ms) = (&self.config.voters, self.clock.election.ms());
        if let Some(text) = round_trips::check_timeout(self.round_trips(), voters, election_ms) {
            self.remind("long ways", "", Severity::Warning, text);
        }
    }

    /// A suffix for log messages that names the long round trips.
    pub(super) fn describe_long_ways(&self) -> String {
        round_trips::describe_long(self.round_trips())
    }
}
