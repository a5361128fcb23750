//! Routes events to `bootstrap/`, and moves the replica into and out of lineages.

use rand::Rng as _;

use super::{shard_view, Replica};
use crate::ids::{MemberId, ProcessId};
use crate::replica::bootstrap::{
    self, nodes, notices, Bootstrap, Histories, Hold, Progress, Seniority, Survivor,
};
use crate::replica::config::{NotResumed, Recovered};
use crate::replica::host::DatabaseChange;
use crate::replica::lineage::Lineage;
use crate::replica::membership::peers::Declarations;
use crate::replica::message::{PeerMessage, Standing};
use crate::replica::node::Node;
use crate::replica::output::{Event, Severity};
use crate::replica::phase::Phase;
use crate::replica::snapshot::Restart;
use crate::types::introduction::{Introduction, Mandate};

impl Replica {
    // Joining and leaving a lineage.

    /// Continues as the member that the data directory describes.
    pub(super) fn resume(&mut self, recovered: Recovered) -> Result<(), NotResumed> {
        let nodes::Resumed { node, start, snapshot, host_has, checkpoints } =
            nodes::resume(recovered, &mut self.config)?;
        let record = self.config.start.record.filter(|record| record.lineage == node.lineage().id);
        if let Some((record, table)) = record.zip(self.registry.table()) {
            nodes::check_table(table, node.lineage(), &record)?;
        }
        self.seniority = Seniority::resumed(record, self.now());
        self.histories = Histories::resumed(self.config.start.history.take(), &node);
        self.histories.enter(node.lineage().id);
        self.hold = Hold::of(&node).filter(|_| self.config.start.inquires);
        snapshot.iter().for_each(|it| self.snapshots.found_on_disk(it, node.lineage()));
        host_has.iter().for_each(|&(partition, slot)| self.dispatcher.host_has(partition, slot));
        if !host_has.is_empty() {
            let (index, checks) =
                start.as_ref().map(|it| (it.index, it.checks)).unwrap_or_default();
            self.host.database_changed(DatabaseChange::Resumed(index, checks));
        }
        self.compactor.set_host_claim(host_has);
        if let Some(start) = &start {
            // A replica compacts past an adoption only after the load. A leader's log start is
            // stored before it, so the files may still hold the superseded database.
            let is_own = checkpoints.first() == Some(&start.index);
            if self.compactor.has_host_files() && (is_own || start.epoch.adopted.is_none()) {
                self.snapshots.trust_host_files(start.index);
            }
            // An interrupted rebuild begins again from its snapshot, which may be the last copy.
            let stored = snapshot.as_ref().map_or(start.index, |it| it.index);
            self.restart_from(start, stored.min(start.index));
        }
        if let Some(index) = self.histories.contradicted_at() {
            self.host.record_conflict(index);
        }
        let has_checkpoint = !checkpoints.is_empty();
        self.compactor.set_checkpoints(checkpoints);
        let streams = self.dispatcher.streams();
        let can_replay = streams.is_complete() && !self.compactor.has_host_files();
        let may_load = can_replay && !self.histories.has_failed_load();
        let shortcut = snapshot.filter(|it| may_load && it.index > streams.applied());
        self.incarnation.restart =
            shortcut.zip(self.config.limits.restart_savings_bytes).and_then(|(snapshot, bytes)| {
                Restart::new(&snapshot, node.commit_index(), bytes, has_checkpoint)
            });
        self.become_member(node);
        Ok(())
    }

    /// Becomes a new member, with an empty log.
    fn join(&mut self, lineage: Lineage, id: MemberId) {
        // The record must be stored with the seat: without it, a restart accepts any lineage's table.
        let members = self.peers.connected().filter(|(_, it)| it.member_in(lineage.id).is_some());
        for creation in members.filter_map(|(_, it)| it.standing.as_ref()?.details?.creation) {
            self.seniority.merge(creation, self.clock.moment());
        }
        self.incarnation.is_superseded = false;
        if lineage.member_of(self.config.me, self.config.run).is_some() {
            self.election.founded(&self.config.timing, self.now());
        }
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
        self.enter_history(node.lineage().id);
        self.phase = Phase::Member(Box::new(node));
        self.claim_member_table();
        self.draw_timeout();
        self.announce_identity();
        self.observe_role();
    }

    /// Announces a new membership as soon as it is on disk.
    pub(super) fn announce_identity(&mut self) {
        if self.phase.node().is_some_and(|node| self.identity.take(node)) {
            self.store_lineage_record();
            self.announce_standing();
        }
    }

    /// Starts over without a lineage. The old seat stays on disk until another replaces it.
    fn leave_lineage(&mut self) {
        let Some(node) = self.phase.take_node() else { return };
        self.identity.leave(&node);
        (self.seniority, self.histories) = (Seniority::default(), Histories::default());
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
        let view = shard_view!(self);
        let Some(bootstrap) = self.phase.bootstrap_mut() else { return };
        let progress = bootstrap.tick(&view, &mut self.rng);
        if bootstrap.look_for_voter(&view) {
            let me = self.config.me;
            for peer in bootstrap::unformed(&self.view()).into_keys().filter(|&peer| peer != me) {
                self.send(peer, PeerMessage::Standing(self.standing()));
            }
        }
        self.follow_bootstrap(progress);
    }

    /// A Paxos message. A member answers with its standing.
    pub(super) fn on_bootstrap_message(&mut self, from: ProcessId, message: PeerMessage) {
        let view = shard_view!(self);
        let Some(bootstrap) = self.phase.bootstrap_mut() else {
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
            self.log(Severity::Info, notices::formed(&lineage));
            if let Some(bootstrap) = self.phase.bootstrap() {
                self.record_creation(bootstrap.decided_mandate());
            }
            self.election.bootstrapped();
            self.join(lineage, id);
        }
    }

    /// A peer reports its lineage. One that names this incarnation makes it a member.
    pub(super) fn on_standing(&mut self, from: ProcessId, standing: Standing) {
        if self.is_replaced_peer(from, &standing) {
            self.peer_down(from);
            self.out.events.push(Event::Disconnect(from));
            let history = standing.observations.as_ref().map(|it| it.history.clone());
            return self.introduced(from, Introduction { standing, table: None, history });
        }
        if self.would_vote_without_disk(from, &standing) {
            return self.stop(notices::needs_disk(from));
        }
        let Some(peer) = self.peers.connected_mut(from) else { return };
        let is_first = peer.standing.replace(standing.clone()).is_none();
        peer.declarations = Declarations::of(&standing);
        peer.standing_heard = self.clock.last_tick();
        if let Some(node) = self.phase.node()
            && is_first
        {
            self.election.member_connected(node.term(), self.clock.last_tick());
        }
        self.contacts.forget(from, standing.address());
        self.compare_lineages(from, &standing);
        self.on_history(from, &standing, standing.observations.as_ref().map(|it| &it.history));
        let Some((theirs, _)) = standing.member.filter(|_| self.node().is_none()) else { return };
        let named = theirs.member_of(self.config.me, self.config.run);
        if let Some(id) = named.filter(|&id| self.accepts_seat(from, &theirs, id)) {
            self.join(theirs, id);
        }
    }

    /// A member stays, because a shard in memory gets its data directories one replica at a time.
    fn would_vote_without_disk(&self, peer: ProcessId, standing: &Standing) -> bool {
        self.config.start.avoids_shards_on_disk
            && self.node().is_none_or(Node::is_blank)
            && [self.config.me, peer].iter().all(|process| self.config.voters.contains(process))
            && standing.observations.as_ref().is_some_and(|seen| seen.has_disk)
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
            // The founders have agreed on their table before the bootstrap.
            let is_founder = lineage.member_of(self.config.me, self.config.run).is_some();
            if !is_founder && !self.follow_table_of(from, lineage.id) {
                return;
            }
            if !self.is_fenced() {
                self.join(lineage, id);
            }
            return;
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
        let Some(node) = self.phase.node() else { return };
        self.quorum.tick(node, &self.identity, &shard_view!(self));
        if self.identity.tick(node, &shard_view!(self)) {
            self.log(Severity::Warning, notices::abandoned(node.lineage().id));
            self.leave_lineage();
            self.announce_standing();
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
        self.check_choice_of_history()?;
        let node = survivor.node;
        if node.has_ready(self.applying()) || self.config.durable && !node.is_persisted() {
            return Err("the replica is still processing its log; ask again".into());
        }
        Ok(())
    }

    /// A restart would continue as the same member.
    pub fn is_seated(&self) -> bool {
        self.node().is_some_and(|node| node.is_seated())
    }

    /// Forces a new cluster: starts the next generation from this member's log, as its only member.
    ///
    /// # Errors
    /// The reason why this replica may not.
    pub fn restore_alone(&mut self) -> Result<(), String> {
        self.could_restore_alone()?;
        let (lineage_id, applied) = (self.rng.r#gen(), self.dispatcher.head().applied());
        let old = self.phase.take_node().ok_or("this replica is not a member")?;
        // The old node is gone, so there is nothing to go back to.
        let (node, write) = nodes::force_new_cluster(*old, lineage_id, applied, &self.config)
            .inspect_err(|reason| self.stop(format!("force-new-cluster: {reason}")))?;
        self.out.writes.extend(write);
        self.log(Severity::Warning, notices::forced(node.lineage()));
        self.election.bootstrapped();
        self.seniority.raise(Mandate::Commanded);
        self.incarnation.has_forced_new_cluster = true;
        self.quorum.reset();
        self.waits.lineage_changed();
        let inherited = node.last_index();
        self.become_member(node);
        self.with_snapshots(|snapshots, host, view| {
            snapshots.forced_new_cluster(host, inherited, view)
        });
        Ok(())
    }
}
