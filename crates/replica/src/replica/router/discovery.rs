//! Routes what other processes reveal about their lineages, and the commands that create a lineage
//! or let a halted one continue.

use super::{shard_view, Replica};
use crate::ids::ProcessId;
use crate::replica::bootstrap::{self, evidence, notices, Seniority};
use crate::replica::lineage::Kinship;
use crate::replica::membership::registry::pending;
use crate::replica::membership::Exclusion;
use crate::replica::message::Standing;
use crate::replica::node::{validation, Node};
use crate::replica::output::{Event, Severity};
use crate::replica::status;
use crate::types::introduction::{Creation, Details, Introduction, Mandate, Presence};
use crate::types::members::Verdict;

impl Replica {
    // Inquiries.

    /// What this process sends in an inquiry, whichever side has dialled.
    pub fn introduction(&self) -> Introduction {
        // The release of the process at the other end is not known.
        let mut standing = Standing { has_watermark: false, host_format: 0, ..self.standing() };
        let history = standing.observations.take().map(|it| it.history.clone());
        let table = self.registry.current().filter(|_| standing.member.is_some()).cloned();
        Introduction { standing, table, history }
    }

    /// Whether it takes part in a lineage that has begun, which even a refusal reveals.
    pub fn has_lineage(&self) -> bool {
        self.node().is_some_and(|node| !node.is_blank()) && !self.is_obsolete()
    }

    /// What the other side of an inquiry has sent. `from` need not be a peer.
    pub fn introduced(&mut self, from: ProcessId, introduction: Introduction) {
        let Introduction { standing, table, .. } = introduction.clone();
        if let Some(Err(why)) = standing.member.as_ref().map(|(its, _)| validation::lineage(its)) {
            return self.refuse_message(from, why);
        }
        self.contacts.record(from, introduction.clone(), self.now());
        if let Some((table, (lineage, _))) = table.zip(standing.seat())
            && self.peers.get(from).is_some()
        {
            self.take_peers_table(from, Some(lineage), &table);
        }
        self.compare_lineages(from, &standing);
        self.on_introduced_history(from, &introduction);
    }

    /// The result of an inquiry that [`crate::replica::output::Outputs::inquiries`] asked for.
    pub fn inquiry_ended(&mut self, peer: ProcessId, presence: Presence) {
        if presence == Presence::Absent {
            let address = self.registry.current().and_then(|table| table.address_digest(peer));
            self.contacts.forget(peer, address);
        }
        self.contacts.inquiry_ended(peer, presence, self.now());
    }

    /// That inquiry has found a process whose configuration rules out a link. This only changes advice.
    pub fn mismatch_found(&mut self, peer: ProcessId, cause: &str) {
        self.contacts.set_mismatch(peer, cause);
    }

    /// The transport has refused a process that may have a lineage of this shard, and is no peer.
    pub fn stranger_dialled(&mut self, process: ProcessId) {
        // A lower id belongs to a removed process, and a higher one was given out by a later table.
        let is_newer = self.registry.current().is_none_or(|table| process.0 >= table.next_process);
        let now = self.now();
        if let Some(bootstrap) = self.phase.bootstrap_mut()
            && is_newer
        {
            bootstrap.stranger_dialled(now);
        }
    }

    pub(super) fn tick_inquiries(&mut self) {
        let (view, bootstrap) = (self.view(), self.phase.bootstrap());
        // The operator's command also reaches the processes to which there is no link.
        let has_init = bootstrap.is_some_and(|it| it.has_init(view.now));
        let is_urgent = self.hold.is_some() || bootstrap.is_some_and(|it| it.has_all_voters(&view));
        // Until the members change, each name has had only one machine.
        let checks_address = is_urgent || self.registry.table().is_some();
        let asks = self.config.start.inquires && !view.is_leaving;
        let wanted = self.peers.all().filter(|&(process, it)| {
            let is_unknown =
                it.standing.is_none() || checks_address && evidence::is_unknown(process, &view);
            asks && (has_init || is_unknown)
        });
        let wanted: Vec<ProcessId> = wanted.map(|(process, _)| process).collect();
        self.out.inquiries.extend(self.contacts.tick(&wanted, is_urgent, self.clock.last_tick()));
    }

    pub(super) fn details(&self) -> Details {
        let is_active = self.node().is_some() && !self.is_excluded();
        let has_leader = self.node().and_then(Node::leader).is_some();
        Details {
            address: self.registry.first().and_then(|table| table.address_digest(self.config.me)),
            has_init: self.phase.bootstrap().is_some_and(|it| it.has_init(self.now())),
            is_active_voter: self.node().is_some() && !self.is_obsolete() && self.view().may_vote(),
            is_live: is_active && self.hold.is_none() && (has_leader || self.sees_a_majority()),
            is_on_hold: is_active && self.hold.is_some(),
            reaches_voter: self.phase.bootstrap().is_some_and(|it| it.reaches_voter()),
            quorum_checks: self.leading.as_ref().map(|leading| leading.quorum_checks()),
            // Until the new seat is on disk, the standing still names the former lineage.
            creation: self.seniority.creation(self.now()).filter(|_| {
                self.identity.taken().map(|(lineage, _)| lineage.id) == self.lineage_id()
            }),
        }
    }

    /// Acts on the standing of another process, from a link or from an inquiry.
    pub(super) fn compare_lineages(&mut self, from: ProcessId, standing: &Standing) {
        let (now, details) = (self.now(), standing.details.unwrap_or_default());
        if let Some(bootstrap) = self.phase.bootstrap_mut() {
            bootstrap.on_standing(from, standing, now);
            return self.choose_member_table();
        }
        let (Some(ours), Some((theirs, _))) = (self.node().map(Node::lineage), &standing.member)
        else {
            return;
        };
        // A removed or replaced process has no say, even if it was forced to continue alone.
        let is_peer = self.peers.get(from).is_some() && !self.is_replaced_peer(from, standing);
        if ours.id == theirs.id {
            if let Some(creation) = details.creation
                && is_peer
            {
                // The last tick may be long ago, which would make the lineage seem older.
                let moment = self.clock.moment();
                self.with_seniority(|seniority| seniority.merge(creation, moment));
            }
            return;
        }
        let is_later = ours.kinship_of(theirs) == Kinship::Descendant;
        if is_later && !is_peer {
            return;
        }
        // A restored process that waits has not split the shard, and explains that itself.
        if is_later || self.hold.is_none() && !details.is_on_hold {
            let (ours, theirs) = ((ours, self.is_blank()), (theirs, standing.blank));
            let (severity, text) = notices::foreign(from, ours, theirs, self.config.durable);
            self.remind("foreign lineage", "", severity, text);
        }
        if is_later && !std::mem::replace(&mut self.incarnation.is_superseded, true) {
            self.phase.node_mut().filter(|node| node.is_leader()).map(Node::step_down);
            self.observe_role();
        }
    }

    // The age and the mandate of the lineage.

    /// This process has just created its lineage.
    pub(super) fn record_creation(&mut self, mandate: Mandate) {
        let now = self.clock.moment();
        if let Some(started_ms) = self.config.start.unix_ms {
            let unix_ms = started_ms.saturating_add(now.millis_since(self.config.now));
            self.seniority.merge(Creation { mandate, unix_ms, age_ms: 0 }, now);
        }
    }

    /// Called on each tick of a member.
    pub(super) fn check_rivals(&mut self) {
        let was_halted = self.seniority.is_halted();
        let view = shard_view!(self);
        let Some(node) = self.phase.node() else { return };
        if !node.is_blank() {
            self.seniority.tick(node.lineage(), &view);
        }
        if self.hold.take_if(|hold| hold.tick(node, &view)).is_some() {
            // A lineage that was forced just before a crash has no record yet either.
            self.record_creation(Mandate::Commanded);
            self.election.bootstrapped();
            self.announce_standing();
        }
        self.follow_mandate(was_halted);
    }

    fn with_seniority(&mut self, change: impl FnOnce(&mut Seniority)) {
        let was_halted = self.seniority.is_halted();
        change(&mut self.seniority);
        self.follow_mandate(was_halted);
    }

    fn follow_mandate(&mut self, was_halted: bool) {
        self.store_lineage_record();
        match (was_halted, self.seniority.is_halted()) {
            (false, true) => self.log(Severity::Error, notices::HALTED),
            (true, false) => self.log(Severity::Warning, "the operator has resumed this lineage"),
            _ => return,
        }
        self.step_down();
        self.announce_standing();
    }

    pub(super) fn store_lineage_record(&mut self) {
        // The record of the former lineage must stay until the new seat is on disk.
        let seated = self.identity.taken().map(|(lineage, _)| lineage.id);
        let lineage = self.lineage_id().filter(|&id| self.config.durable && seated == Some(id));
        let Some(lineage) = lineage else { return };
        let record = self.seniority.due_record(lineage, self.registry.owner(), self.now());
        self.out.events.extend(record.map(Event::SaveLineage));
    }

    // Commands.

    /// Creates the shard. Call it again while it is pending, because the command lapses otherwise.
    pub fn initialize(&mut self) -> Verdict {
        self.clock.mark_active();
        let (view, now) = (self.view(), self.now());
        let advice = || status::advice(&self.status_view()).unwrap_or_default();
        match (self.phase.bootstrap(), self.node()) {
            _ if self.is_excluded() => return Verdict::Refused(advice()),
            (_, Some(node)) => {
                let has_leader = node.leader().is_some();
                let is_founder =
                    node.lineage().member_of(self.config.me, self.config.run).is_some();
                let is_ours =
                    is_founder && self.incarnation.init_until.is_some_and(|end| now < end);
                if !is_ours && node.is_blank() && !has_leader {
                    // The lineage may still be abandoned, so the shard does not exist yet.
                    return pending("the first election");
                }
                if !is_ours {
                    return Verdict::Refused(notices::exists(node.lineage().id));
                }
                self.incarnation.init_until = (!has_leader).then(|| bootstrap::init_end(now));
                return if has_leader { Verdict::Done } else { pending("the first election") };
            }
            (Some(bootstrap), _) => {
                if let Some(reason) = notices::init_refusal(bootstrap, &view) {
                    return Verdict::Refused(reason);
                }
            }
            (None, None) => return Verdict::Refused("this replica has stopped".to_owned()),
        }
        self.incarnation.init_until = Some(bootstrap::init_end(now));
        if self.phase.bootstrap_mut().is_some_and(|bootstrap| bootstrap.init(now)) {
            self.announce_standing();
        }
        let obstacle = self.phase.bootstrap().map(|it| notices::init_wait(it, &self.view()));
        Verdict::Pending(obstacle.unwrap_or_default())
    }

    /// Lets a halted lineage serve again, which is never halted a second time, or a replica that has
    /// yielded to another history.
    ///
    /// # Errors
    /// Neither is the case, or the other lineage or history is still alive.
    pub fn lift_halt(&mut self) -> Result<(), String> {
        if self.exclusion() == Some(Exclusion::Contradicted) {
            return self.keep_own_history();
        }
        let node = self.node().filter(|_| self.seniority.is_halted());
        let node = node.ok_or(
            "the lineage of this replica is not halted, and no other history has excluded it",
        )?;
        if let Some((process, lineage)) = evidence::live_rival(node.lineage(), &self.view()) {
            return Err(format!(
                "lineage {lineage:016x} is still alive on {process}; stop all of its processes, \
                 and repeat the command after a few seconds"
            ));
        }
        self.with_seniority(|seniority| seniority.raise(Mandate::Commanded));
        Ok(())
    }
}
