//! Passes events to the components in `bootstrap/`, and moves the replica into and out of lineages.

use crate::ids::{MemberId, ProcessId};

use super::bootstrap::{self, notices, Bootstrap, Progress, Survivor};
use super::group::{Phase, Replica};
use super::lineage::{Kinship, Lineage, Member};
use super::message::{PeerMessage, Standing};
use super::node::members;
use super::node::Node;
use super::output::Severity;

/// How often `raft.restore` is passed on to the survivor.
const REPEAT_MS: u64 = 1_000;

impl Replica {
    /// Called on each tick without a lineage.
    pub(super) fn tick_forming(&mut self) {
        let (view, parts) = self.with_view();
        let Phase::Unformed(bootstrap) = parts.phase else { return };
        let progress = bootstrap.tick(&view, parts.rng);
        self.follow(progress);
    }

    /// A Paxos message. A member answers with its standing.
    pub(super) fn on_forming(&mut self, from: ProcessId, message: PeerMessage) {
        let (view, parts) = self.with_view();
        let Phase::Unformed(bootstrap) = parts.phase else {
            return self.send(from, PeerMessage::Standing(self.standing()));
        };
        let progress = bootstrap.on_message(from, message, &view);
        self.follow(progress);
    }

    fn follow(&mut self, progress: Progress) {
        self.out.messages.extend(progress.messages);
        let Some(lineage) = progress.decided else { return };
        for member in &lineage.members {
            if self.peers.get(member.process).and_then(|peer| peer.run) == Some(member.run) {
                self.send(member.process, PeerMessage::Welcome(lineage.clone(), member.id));
            }
        }
        if let Some(id) = lineage.member_of(self.config.me, self.config.run) {
            for (severity, text) in notices::formed(&lineage, self.config.voters.len()) {
                self.say(severity, text);
            }
            self.election.bootstrapped();
            self.join(lineage, id);
        }
    }

    /// A peer reports its lineage. One that names this incarnation makes it a member.
    pub(super) fn on_standing(&mut self, from: ProcessId, standing: Standing) {
        let Some(peer) = self.peers.connected_mut(from) else { return };
        (peer.standing, peer.standing_heard) = (Some(standing.clone()), self.clock.now);
        if let Phase::Unformed(bootstrap) = &mut self.phase {
            bootstrap.on_standing(from, &standing);
        }
        let Some((theirs, _)) = standing.member else { return };
        let Some(ours) = self.node().map(Node::lineage) else {
            let named = theirs.member_of(self.config.me, self.config.run);
            if let Some(id) = named.filter(|&id| self.accepts_seat(from, &theirs, id)) {
                self.join(theirs, id);
            }
            return;
        };
        if ours.id != theirs.id {
            let is_later = ours.kinship_of(&theirs) == Kinship::Descendant;
            let (severity, text) = notices::foreign(
                from,
                (ours, self.is_blank()),
                (&theirs, standing.blank),
                self.config.durable,
            );
            self.remind("foreign lineage", "", severity, text);
            if is_later {
                self.yield_to_descendant();
            }
        }
    }

    /// A leader, or the proposer of the lineage, offers this incarnation a seat.
    pub(super) fn on_welcome(&mut self, from: ProcessId, lineage: Lineage, id: MemberId) {
        if !self.accepts_seat(from, &lineage, id) {
            return;
        }
        let text = format!("{from} admits this process as {id} of lineage {:016x}", lineage.id);
        self.say(Severity::Info, text);
        if self.node().is_some_and(|node| node.lineage().id == lineage.id) {
            return self.change_seat(id);
        }
        self.leave_lineage();
        self.join(lineage, id);
    }

    fn accepts_seat(&self, from: ProcessId, lineage: &Lineage, id: MemberId) -> bool {
        !matches!(self.phase, Phase::Stopped)
            && self.seats.accepts(from, (lineage, id), self.node(), &self.view())
    }

    /// Called on each tick of a member.
    pub(super) fn mind_a_vain_lineage(&mut self) {
        let (view, parts) = self.with_view();
        let Phase::Member(node) = parts.phase else { return };
        if parts.seats.tick(node, &view) {
            let text = notices::abandoned(node.lineage().id);
            self.say(Severity::Warning, text);
            self.leave_lineage();
            self.announce_standing();
        }
    }

    /// Takes the node out of a member, which is stopped until it gets another phase.
    fn take_node(&mut self) -> Option<Box<Node>> {
        match std::mem::replace(&mut self.phase, Phase::Stopped) {
            Phase::Member(node) => Some(node),
            phase => {
                self.phase = phase;
                None
            }
        }
    }

    /// Continues with the same log as another member of the same lineage.
    fn change_seat(&mut self, id: MemberId) {
        let applied = self.head().applied().0;
        let Some(node) = self.take_node() else { return };
        match node.reseated(id, applied, &self.config.timing, &self.config.limits) {
            Ok(mut node) => {
                self.out.writes.extend(node.membership_write());
                self.become_member(node);
            }
            Err(reason) => self.stop(reason),
        }
    }

    /// Starts over without a lineage. The old seat stays on disk until another replaces it.
    fn leave_lineage(&mut self) {
        let Some(node) = self.take_node() else { return };
        self.seats.leave(&node);
        self.phase = Phase::Unformed(Box::new(Bootstrap::new(&self.view(), node.last_write())));
        self.config.older = node.into_log().into_older();
        self.incarnation.superseded = false;
        self.waiting.stuck_since = None;
        self.lines.forget("waits");
        self.election.restart(&self.config.timing, self.clock.now);
    }

    /// A member of a later generation has been met.
    fn yield_to_descendant(&mut self) {
        if std::mem::replace(&mut self.incarnation.superseded, true) {
            return;
        }
        if let Some(node) = self.node_mut().filter(|node| node.is_leader()) {
            node.step_down();
        }
        self.observe();
    }

    /// Called on each tick without a lineage: passes `raft.restore` on to the survivor that it names.
    pub(super) fn pass_order_on(&mut self) {
        let Some((survivor, lineage)) = bootstrap::pending_command(&self.view()) else { return };
        if self.may_repeat(survivor, REPEAT_MS) {
            self.send(survivor, PeerMessage::Restore(lineage));
        }
    }

    /// Called on each tick without a majority: the survivor itself may have `raft.restore`.
    pub(super) fn obey_own_order(&mut self) {
        let (Some(command), Some(node)) = (&self.config.restore, self.node()) else { return };
        if command.survivor == self.config.me && command.lineages.contains(&node.lineage().id) {
            self.obey("its own setting raft.restore");
        }
    }

    /// `from` was started with a `raft.restore` that names this process.
    pub(super) fn on_restore(&mut self, from: ProcessId, lineage: u64) {
        if self.node().is_some_and(|node| node.lineage().id == lineage) {
            self.obey(&format!("the setting raft.restore of {from}"));
        }
    }

    fn obey(&mut self, source: &str) {
        if self.survivor().is_ok_and(|survivor| survivor.should_wait()) {
            return;
        }
        match self.restore_alone() {
            Ok(()) => {
                self.say(Severity::Warning, format!("forced a new cluster because of {source}"))
            }
            Err(why) => {
                let text = format!("cannot force a new cluster despite {source}: {why}");
                self.remind("order refused", "", Severity::Warning, text);
            }
        }
    }

    fn survivor(&self) -> Result<Survivor<'_>, String> {
        Ok(Survivor {
            view: self.view(),
            node: self
                .node()
                .ok_or("this replica belongs to no lineage, so it has no log to continue from")?,
            stuck_ms: self.stuck_ms(),
            is_superseded: self.incarnation.superseded,
            sees_a_majority: self.sees_a_majority(),
            sees_a_later_member: self.sees_a_later_member(),
        })
    }

    /// Whether [`Replica::restore_alone`] would succeed.
    ///
    /// # Errors
    /// Why it would not.
    pub fn could_restore_alone(&self) -> Result<(), String> {
        let survivor = self.survivor()?;
        survivor.check()?;
        if survivor.node.has_ready(self.applying())
            || self.config.durable && !survivor.node.is_persisted()
        {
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
        let (lineage_id, applied) = (self.random(), self.head().applied().0);
        let old = self.take_node().ok_or("this replica is not a member")?;
        let me =
            Member { process: self.config.me, run: self.config.run, id: old.members().next_id() };
        let (lineage, last_write) =
            (old.lineage().continued_by(me, lineage_id, old.last_index()), old.last_write());
        let mut log = old.into_log();
        let mut hard_state = log.hard_state().clone();
        (hard_state.term, hard_state.vote, hard_state.commit) =
            (hard_state.term + 1, 0, log.last());
        log.set_hard_state(hard_state.clone());
        log.set_conf_state(members::initial_conf_state(&lineage));
        let (timing, limits) = (&self.config.timing, &self.config.limits);
        let node = Node::new(lineage, me.id, log, applied, timing, limits, self.config.durable);
        // The old node is gone, so there is nothing to go back to.
        let mut node =
            node.inspect_err(|reason| self.stop(format!("force-new-cluster: {reason}")))?;
        node.number_writes_after(last_write);
        if let Some(mut write) = node.membership_write() {
            write.hard_state = Some(hard_state);
            self.out.writes.push(write);
        }
        let Lineage { generation, inherited, .. } = node.lineage();
        let text = format!(
            "started generation {generation} with this process as the only member and \
             {inherited} inherited entries"
        );
        self.say(Severity::Warning, text);
        self.election.bootstrapped();
        self.incarnation.restored = true;
        self.waiting.stuck_since = None;
        // The next warning names another lineage.
        self.lines.forget("waits");
        let inherited = node.last_index();
        self.become_member(node);
        self.with_snapshots(|snapshots, view| snapshots.forced_new_cluster(inherited, view));
        Ok(())
    }
}
