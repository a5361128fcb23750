//! Routes events to `bootstrap/` and `membership/`, and moves the replica into and out of lineages.

use std::sync::Arc;

use rand::Rng as _;

use super::Replica;
use crate::ids::{Level, LogIndex, MemberId, ProcessId};
use crate::replica::bootstrap::{self, nodes, notices, Bootstrap, Progress, Survivor};
use crate::replica::config::{NotResumed, Recovered};
use crate::replica::control::Control;
use crate::replica::leader::Lag;
use crate::replica::lineage::{Kinship, Lineage};
use crate::replica::membership::admission::{self, Admission};
use crate::replica::membership::registry::{pending, Decision, LeaderView};
use crate::replica::membership::{health, moving, relay, Leader};
use crate::replica::message::{PeerMessage, Standing};
use crate::replica::node::Node;
use crate::replica::output::{Event, Severity};
use crate::replica::payload::encode_control;
use crate::replica::phase::Phase;
use crate::types::members::{MemberMessage, MemberRequest, MemberTable, Verdict};

/// How often `raft.restore` is passed on to the survivor.
const RESTORE_REPEAT_MS: u64 = 1_000;
const WELCOME_REPEAT_MS: u64 = 200;

impl Replica {
    // Joining and leaving a lineage.

    /// Continues as the member that the data directory describes.
    pub(super) fn resume(&mut self, recovered: Recovered) -> Result<(), NotResumed> {
        let nodes::Resumed { node, start, snapshot, host_has, checkpoints } =
            nodes::resume(recovered, &mut self.config)?;
        snapshot.iter().for_each(|it| self.snapshots.found_on_disk(it, node.lineage()));
        host_has.iter().for_each(|&(partition, slot)| self.dispatcher.host_has(partition, slot));
        self.compactor.set_host_claim(host_has);
        if let Some(start) = &start {
            if self.compactor.has_host_files() {
                self.snapshots.resumed_from_host_files(start);
            }
            self.restart_from(start);
        }
        self.compactor.set_checkpoints(checkpoints);
        self.become_member(node);
        Ok(())
    }

    /// Becomes a new member, with an empty log.
    fn join(&mut self, lineage: Lineage, id: MemberId) {
        self.incarnation.is_superseded = false;
        let last_write = self.phase.bootstrap().map_or(0, Bootstrap::last_write);
        let node = nodes::join(lineage, id, last_write, &mut self.config);
        self.store_and_become_member(node);
    }

    fn store_and_become_member(&mut self, node: Result<Node, String>) {
        match node {
            Ok(mut node) => {
                self.out.writes.extend(node.membership_write());
                self.become_member(node);
            }
            Err(reason) => self.stop(reason),
        }
    }

    fn become_member(&mut self, node: Node) {
        self.out.events.push(Event::Joined { lineage: node.lineage().id, member: node.id() });
        self.phase = Phase::Member(Box::new(node));
        self.draw_timeout();
        self.announce_identity();
        self.observe_role();
    }

    /// Announces a new membership as soon as it is on disk.
    pub(super) fn announce_identity(&mut self) {
        if self.phase.node().is_some_and(|node| self.identity.take(node)) {
            self.announce_standing();
        }
    }

    /// Starts over without a lineage. The old seat stays on disk until another replaces it.
    fn leave_lineage(&mut self) {
        let Some(node) = self.phase.take_node() else { return };
        self.identity.leave(&node);
        let bootstrap = Bootstrap::new(&self.view(), node.last_write());
        self.phase = Phase::Bootstrapping(Box::new(bootstrap));
        self.config.older = node.into_log().into_older();
        self.incarnation.is_superseded = false;
        self.quorum.reset();
        self.waits.lineage_changed();
        self.election.restart(&self.config.timing, self.now());
    }

    // The bootstrap.

    /// Called on each tick without a lineage.
    pub(super) fn tick_bootstrap(&mut self) {
        let (view, parts) = self.with_view();
        let Some(bootstrap) = parts.phase.bootstrap_mut() else { return };
        let progress = bootstrap.tick(&view, parts.rng);
        self.follow_bootstrap(progress);
        if let Some((survivor, lineage)) = bootstrap::pending_command(&self.view()) {
            self.send_at_most_every(RESTORE_REPEAT_MS, survivor, PeerMessage::Restore(lineage));
        }
    }

    /// A Paxos message. A member answers with its standing.
    pub(super) fn on_bootstrap_message(&mut self, from: ProcessId, message: PeerMessage) {
        let (view, parts) = self.with_view();
        let Some(bootstrap) = parts.phase.bootstrap_mut() else {
            return self.send(from, PeerMessage::Standing(self.standing()));
        };
        let progress = bootstrap.on_message(from, message, &view);
        self.follow_bootstrap(progress);
    }

    fn follow_bootstrap(&mut self, progress: Progress) {
        self.out.messages.extend(progress.messages);
        let Some(lineage) = progress.decided else { return };
        for member in &lineage.members {
            if self.peers.get(member.process).and_then(|peer| peer.run) == Some(member.run) {
                self.send(member.process, PeerMessage::Welcome(lineage.clone(), member.id));
            }
        }
        if let Some(id) = lineage.member_of(self.config.me, self.config.run) {
            for (severity, text) in notices::formed(&lineage, self.config.voters.len()) {
                self.log(severity, text);
            }
            self.election.bootstrapped();
            self.join(lineage, id);
        }
    }

    /// A peer reports its lineage. One that names this incarnation makes it a member.
    pub(super) fn on_standing(&mut self, from: ProcessId, standing: Standing) {
        let Some(peer) = self.peers.connected_mut(from) else { return };
        let is_first = peer.standing.replace(standing.clone()).is_none();
        peer.standing_heard = self.clock.last_tick();
        if let Some(node) = self.phase.node().filter(|_| is_first) {
            self.election.member_connected(node.term(), self.clock.last_tick());
        }
        self.phase.bootstrap_mut().into_iter().for_each(|it| it.on_standing(from, &standing));
        let Some((theirs, _)) = standing.member else { return };
        let Some(ours) = self.node().map(Node::lineage) else {
            let named = theirs.member_of(self.config.me, self.config.run);
            if let Some(id) = named.filter(|&id| self.accepts_seat(from, &theirs, id)) {
                self.join(theirs, id);
            }
            return;
        };
        if ours.id == theirs.id {
            return;
        }
        let is_later = ours.kinship_of(&theirs) == Kinship::Descendant;
        let (ours, theirs) = ((ours, self.is_blank()), (&theirs, standing.blank));
        let (severity, text) = notices::foreign(from, ours, theirs, self.config.durable);
        self.remind("foreign lineage", "", severity, text);
        if is_later && !std::mem::replace(&mut self.incarnation.is_superseded, true) {
            self.phase.node_mut().filter(|node| node.is_leader()).map(Node::step_down);
            self.observe_role();
        }
    }

    /// A leader, or the proposer of the lineage, offers this incarnation a seat.
    pub(super) fn on_welcome(&mut self, from: ProcessId, lineage: Lineage, id: MemberId) {
        if !self.accepts_seat(from, &lineage, id) {
            return;
        }
        let text = format!("{from} admits this process as {id} of lineage {:016x}", lineage.id);
        self.log(Severity::Info, text);
        if self.lineage_id() != Some(lineage.id) {
            self.leave_lineage();
            return self.join(lineage, id);
        }
        // It continues with the same log, as another member of the same lineage.
        let (applied, config) = (self.dispatcher.head().applied().0, &self.config);
        let Some(node) = self.phase.take_node() else { return };
        let node = node.reseated(id, applied, &config.timing, &config.limits);
        self.store_and_become_member(node);
    }

    fn accepts_seat(&self, from: ProcessId, lineage: &Lineage, id: MemberId) -> bool {
        !matches!(self.phase, Phase::Stopped)
            && self.identity.accepts(from, (lineage, id), self.node(), &self.view())
    }

    // The loss of the quorum.

    /// Called on each tick of a member.
    pub(super) fn check_quorum(&mut self) {
        let (view, parts) = self.with_view();
        let Some(node) = parts.phase.node() else { return };
        parts.quorum.tick(node, parts.identity, &view);
        if parts.quorum.is_lost() && bootstrap::is_own_command(node, &view) {
            self.obey_restore("its own setting raft.restore");
        }
        let (view, parts) = self.with_view();
        let Some(node) = parts.phase.node() else { return };
        if parts.identity.tick(node, &view) {
            let text = notices::abandoned(node.lineage().id);
            self.log(Severity::Warning, text);
            self.leave_lineage();
            self.announce_standing();
        }
    }

    /// `from` was started with a `raft.restore` that names this process.
    pub(super) fn on_restore(&mut self, from: ProcessId, lineage: u64) {
        if self.lineage_id() == Some(lineage) {
            self.obey_restore(&format!("the setting raft.restore of {from}"));
        }
    }

    fn obey_restore(&mut self, source: &str) {
        if self.survivor().is_ok_and(|survivor| survivor.should_wait()) {
            return;
        }
        match self.restore_alone() {
            Ok(()) => {
                self.log(Severity::Warning, format!("forced a new cluster because of {source}"));
            }
            Err(why) => {
                let text = format!("cannot force a new cluster despite {source}: {why}");
                self.remind("restore refused", "", Severity::Warning, text);
            }
        }
    }

    fn survivor(&self) -> Result<Survivor<'_>, String> {
        let no_log = "this replica belongs to no lineage, so it has no log to continue from";
        Ok(Survivor::new(self.node().ok_or(no_log)?, &self.identity, &self.quorum, self.view()))
    }

    /// Whether [`Replica::restore_alone`] would succeed.
    ///
    /// # Errors
    /// Why it would not.
    pub fn could_restore_alone(&self) -> Result<(), String> {
        let survivor = self.survivor()?;
        survivor.check()?;
        let node = survivor.node;
        if node.has_ready(self.applying()) || self.config.durable && !node.is_persisted() {
            return Err("the replica is still processing its log; ask again".into());
        }
        Ok(())
    }

    /// Forces a new cluster: starts the next generation from this member's log, as its only member.
    ///
    /// # Errors
    /// The reason why this replica may not.
    pub fn restore_alone(&mut self) -> Result<(), String> {
        self.could_restore_alone()?;
        let (lineage_id, applied) = (self.rng.gen(), self.dispatcher.head().applied());
        let old = self.phase.take_node().ok_or("this replica is not a member")?;
        // The old node is gone, so there is nothing to go back to.
        let (node, write) = nodes::force_new_cluster(*old, lineage_id, applied, &self.config)
            .inspect_err(|reason| self.stop(format!("force-new-cluster: {reason}")))?;
        self.out.writes.extend(write);
        self.log(Severity::Warning, notices::forced(node.lineage()));
        self.election.bootstrapped();
        self.incarnation.has_forced_new_cluster = true;
        self.quorum.reset();
        self.waits.lineage_changed();
        let inherited = node.last_index();
        self.become_member(node);
        self.with_snapshots(|snapshots, view| snapshots.forced_new_cluster(inherited, view));
        Ok(())
    }

    // The member table.

    /// Starts a membership change, or reports its progress. Call it again while it is pending.
    pub fn change_members(&mut self, request: MemberRequest) -> Verdict {
        self.clock.mark_active();
        if self.leads() {
            return self.judge_request(&request);
        }
        let without_quorum_ms = self.quorum.lost_ms(self.now());
        let (verdict, leader) =
            relay::route(&request, self.node(), without_quorum_ms, &self.view());
        if let Some(leader) = leader {
            self.send(leader, PeerMessage::Members(Box::new(MemberMessage::Request(request))));
        }
        verdict
    }

    pub(super) fn on_member_message(&mut self, from: ProcessId, message: MemberMessage) {
        match message {
            MemberMessage::Table(theirs, table) => {
                // A member gets any other table from its log.
                let ours = self.lineage_id();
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
        let is_understood = self.peers.get(peer).is_some_and(|peer| peer.knows(Level::MEMBERS));
        if let Some(table) = self.registry.table().filter(|_| is_understood) {
            let message = MemberMessage::Table(self.lineage_id(), table.clone());
            self.send(peer, PeerMessage::Members(Box::new(message)));
        }
    }

    /// Puts the current table into effect.
    fn adopt_members(&mut self) {
        let Some(table) = self.registry.table().cloned() else { return };
        // A process that has just been removed is told too, before its link closes.
        let connected = self.peers.connected_processes();
        connected.iter().for_each(|&peer| self.send_member_table(peer));

        self.config.set_members(&table);
        let (me, is_removed) = (self.config.me, self.is_removed());
        let peers: Vec<ProcessId> =
            table.members.iter().map(|it| it.id).filter(|&id| id != me && !is_removed).collect();
        connected.into_iter().filter(|id| !peers.contains(id)).for_each(|id| self.peer_down(id));
        self.peers.set_processes(&peers);
        self.transfer_requests.set_voters(self.config.voters.clone());
        self.snapshots.set_alone(peers.is_empty());

        let (view, parts) = self.with_view();
        match parts.phase {
            Phase::Bootstrapping(bootstrap) => bootstrap.members_changed(&view),
            Phase::Member(node) if is_removed && node.is_leader() => node.step_down(),
            Phase::Member(_) | Phase::Stopped => {}
        }
        self.out.events.push(Event::Members(table));
        self.clock.mark_active();
        self.observe_role();
    }

    fn judge_request(&mut self, request: &MemberRequest) -> Verdict {
        let Some(view) = self.leader_view() else { return pending("a leader") };
        match self.registry.decide(&request.change, &view) {
            Decision::Answer(verdict) => verdict,
            Decision::Propose(table) => {
                if self.propose_table(&table) {
                    self.log(Severity::Info, format!("membership: {}", request.change));
                }
                pending("the change to be committed")
            }
        }
    }

    fn propose_table(&mut self, table: &MemberTable) -> bool {
        let origin = self.config.origin();
        let Some(node) = self.phase.node_mut().filter(|_| !self.transfer.is_active()) else {
            return false;
        };
        let level = (node.level() < Level::MEMBERS)
            .then(|| encode_control(origin, &Control::encode_level(Level::MEMBERS)));
        let entries = level.into_iter().chain([encode_control(origin, &table.encode())]);
        let is_proposed = node.propose(entries).is_some();
        if is_proposed {
            self.registry.proposed(node.term(), node.last_index());
        }
        is_proposed
    }

    // The leader's changes to the Raft configuration.

    fn as_leader(&self) -> Option<(Leader<'_>, &Admission)> {
        let (node, leading) = (self.node()?, self.leading.as_ref()?);
        let leader = Leader { view: self.view(), node, recent_end: leading.recent_end() };
        Some((leader, &leading.admission))
    }

    fn leader_view(&self) -> Option<LeaderView> {
        let ((leader, _), leading) = (self.as_leader()?, self.leading.as_ref()?);
        let own = health::Own {
            applied: self.dispatcher.head().applied(),
            first_index: leading.first_index(),
            led_ms: leading.led_ms(self.now()),
        };
        Some(health::leader_view(&leader, own, &self.followers()?.assessment()))
    }

    /// The same, if the member table needs any step.
    fn leader_view_for_work(&self) -> Option<LeaderView> {
        let has_work = self.registry.has_work(LogIndex(self.node()?.lineage().inherited));
        has_work.then(|| self.leader_view())?
    }

    /// Called on each tick of a leader.
    pub(super) fn tick_admission(&mut self) {
        let welcomes = self.as_leader().map(|(leader, _)| admission::due_welcomes(&leader));
        for (process, welcome) in welcomes.unwrap_or_default() {
            self.send_at_most_every(WELCOME_REPEAT_MS, process, welcome);
        }
        self.raise_level();
        self.offer_log_starts();
        self.pace_for_learner();
        let table = self.leader_view_for_work().and_then(|view| self.registry.due_table(&view));
        table.iter().for_each(|table| _ = self.propose_table(table));

        let Some((leader, admission)) = self.as_leader() else { return };
        let departure = || {
            let process = self.registry.due_removal(&self.leader_view_for_work()?)?;
            Some((health::member_of(leader.node, process)?, process))
        };
        let Some(change) = admission.due_change(&leader, departure) else { return };
        self.with_node(|node| change.propose(node));
        self.observe_role();
        // One change follows another within milliseconds, so only a repeated one is held back.
        self.remind("membership", &change.to_string(), Severity::Info, change.to_string());
    }

    fn pace_for_learner(&mut self) {
        let awaited = self.as_leader().and_then(|(leader, it)| it.awaited_learner(&leader));
        let (election_ms, now) = (self.election_timeout.ms(), self.now());
        let (Some(node), Some(leading)) = (self.phase.node(), &mut self.leading) else { return };
        let last = node.last_index();
        let lag = awaited.map(|it| Lag { learner: it.id, matched: node.matched(it.id), last });
        let begins = leading.pacing.tick(lag, election_ms, now);
        if let Some(learner) = awaited.filter(|_| begins) {
            let text = format!(
                "slowing submitters down until {} has caught up and votes: the load exceeds what \
                 it can take",
                learner.process
            );
            self.remind("pacing", "", Severity::Warning, text);
        }
    }

    fn raise_level(&mut self) {
        let is_due = |(leader, admission): (Leader, &Admission)| {
            admission.is_level_due(&leader, self.will_compact())
        };
        if self.as_leader().is_some_and(is_due) {
            let level = Control::encode_level(Level::LOG_STARTS);
            let entry = std::iter::once(encode_control(self.config.origin(), &level));
            if self.phase.node_mut().is_some_and(|node| node.propose(entry).is_some()) {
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
        let (Some(start), Some(node), Some(leading)) =
            (self.log_start(), self.phase.node_mut(), &mut self.leading)
        else {
            return;
        };
        leading.admission.starts_offered(&members, start.index);
        // What they have reported so far describes the log that they are about to lose.
        let processes = members.iter().filter_map(|it| node.members().get(it.get()));
        for process in processes.map(|member| member.process) {
            if let Some(peer) = self.peers.get_mut(process) {
                peer.progress.expect_replay(start.index);
            }
        }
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
            self.remind("moves", &key, Severity::Info, text);
        }
    }

    fn send_at_most_every(&mut self, ms: u64, to: ProcessId, message: PeerMessage) {
        let now = self.now();
        if self.peers.connected_mut(to).is_some_and(|peer| peer.may_be_reminded(now, ms)) {
            self.send(to, message);
        }
    }
}
