//! Routes events to `membership/`: the member table, and the leader's changes of the members.

use std::sync::Arc;

use super::{shard_view, Replica};
use crate::ids::{LogIndex, ProcessId};
use crate::replica::bootstrap::Bootstrap;
use crate::replica::control::Control;
use crate::replica::leader::Lag;
use crate::replica::membership::admission::{self, Admission, Change};
use crate::replica::membership::contacts::Contacts;
use crate::replica::membership::listing::{self, Listing};
use crate::replica::membership::peers::Peers;
use crate::replica::membership::registry::{pending, Decision, LeaderView, Registry};
use crate::replica::membership::{health, relay, table_choice, unlisted, Exclusion, Leader};
use crate::replica::message::{PeerMessage, Standing};
use crate::replica::milestone::Milestone;
use crate::replica::output::{Event, Severity};
use crate::replica::phase::Phase;
use crate::replica::snapshot::serves_snapshot;
use crate::replica::transfer::TransferRequests;
use crate::types::members::{MemberMessage, MemberRequest, MemberTable, Verdict};

const WELCOME_REPEAT_MS: u64 = 200;

impl Replica {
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
                if let Some(peer) = self.peers.connected_mut(from) {
                    peer.table = Some((theirs, table.clone()));
                }
                self.take_peers_table(from, theirs, &table);
                self.choose_member_table();
                if theirs.is_none() && self.node().is_some() {
                    self.send_member_table(from);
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

    /// A member takes a peer's table only if it continues its own. Any other comes with the log.
    pub(super) fn take_peers_table(
        &mut self,
        from: ProcessId,
        theirs: Option<u64>,
        table: &Arc<MemberTable>,
    ) {
        let Some(lineage) = self.node().map(|node| node.lineage()) else { return };
        let ours = lineage.id;
        // A member of an earlier release keeps the table that it had before its admission. Only a
        // founder may bring in the table of an unrelated lineage.
        let run = self.peers.get(from).and_then(|peer| peer.run);
        let is_founder = run.is_some_and(|run| lineage.member_of(from, run).is_some());
        let is_related = !table.is_foreign_to(lineage);
        let is_ours = match theirs {
            Some(theirs) => {
                theirs == ours && (is_related || is_founder) && self.registry.is_ancestor_of(table)
            }
            // This is how `raft.moved_from` changes a table through a process that starts empty.
            None => {
                table.owner().is_none_or(|owner| owner == ours as u32)
                    && self.registry.table().is_some_and(|current| table.directly_follows(current))
            }
        };
        if is_ours {
            self.learn_member_table(table);
        }
    }

    /// A process without a lineage uses the table that is most likely to get it admitted.
    pub(super) fn choose_member_table(&mut self) {
        if self.phase.bootstrap().is_none() {
            return;
        }
        match listing::find(&self.view()) {
            Some(Listing::Renumbered(table, me)) => self.renumber(table, me),
            _ => self.replace_member_table(table_choice::better_table(&self.view())),
        }
    }

    /// Continues as if this empty process had been started with `table`, in which it is `me`.
    fn renumber(&mut self, table: Arc<MemberTable>, me: ProcessId) {
        self.peers.connected_processes().into_iter().for_each(|peer| self.peer_down(peer));
        self.out.messages.clear();
        self.out.inquiries.clear();
        self.config.renumber(self.registry.current().map(Arc::as_ref), &table, me);
        (self.peers, self.contacts) = (Peers::new(std::iter::empty()), Contacts::default());
        self.registry = Registry::default();
        self.registry.learn(&table);
        self.transfer_requests =
            TransferRequests::new(self.config.preferred, self.config.voters.clone());
        self.out.events.push(Event::Renumbered(table, me));
        self.adopt_members();
        let last_write = self.phase.bootstrap().map_or(0, Bootstrap::last_write);
        let bootstrap = Bootstrap::of_existing_shard(&self.view(), last_write);
        self.phase = Phase::Bootstrapping(Box::new(bootstrap));
    }

    /// Takes the table of the lineage to which `leader` admits this process. Returns false if that
    /// table has not arrived. Ours may be from another lineage, so it is sent as a request.
    pub(super) fn follow_table_of(&mut self, leader: ProcessId, lineage: u64) -> bool {
        let Some(peer) = self.peers.get(leader) else { return true };
        let table = table_choice::table_of_member(peer.table_in(Some(lineage)), &self.view());
        let is_missing = table.is_none() && self.registry.first().is_some();
        if is_missing {
            self.send_member_table(leader);
        } else {
            self.replace_member_table(table.cloned());
        }
        !is_missing
    }

    fn replace_member_table(&mut self, table: Option<Arc<MemberTable>>) {
        if let Some(table) = table.filter(|table| self.registry.current() != Some(table)) {
            self.registry.replace(table);
            self.adopt_members();
        }
    }

    /// This process has just become a member, so its table now belongs to its lineage.
    pub(super) fn claim_member_table(&mut self) {
        if self.fence() == self.incarnation.fence {
            self.publish_member_table();
        } else {
            self.adopt_members();
        }
    }

    /// A member tells its peers the table, and stores it.
    fn publish_member_table(&mut self) {
        if self.node().is_none() {
            return;
        }
        for peer in self.peers.connected_processes() {
            self.send_member_table(peer);
        }
        self.store_lineage_record();
        // The data directory of a named shard must open with any files.
        let is_needed =
            self.registry.has_seen_table() || self.config.start.is_named && self.config.durable;
        let table = self.registry.current().filter(|_| is_needed);
        self.out.events.extend(table.cloned().map(Event::SaveMembers));
    }

    /// A member sends the table of its lineage. An empty process sends only the one with which it
    /// was started, so that empty processes agree on the voters.
    pub(super) fn send_member_table(&mut self, to: ProcessId) {
        let Some(peer) = self.peers.get(to).filter(|peer| peer.last_run.is_some()) else { return };
        let table = if self.node().is_some() {
            // A peer that has another table cannot derive the seed from its files.
            self.registry.current().filter(|it| !it.is_seed() || peer.table.is_some())
        } else {
            self.registry.first().filter(|it| !it.is_seed())
        };
        if let Some(table) = table {
            let message = MemberMessage::Table(self.lineage_id(), table.clone());
            self.send(to, PeerMessage::Members(Box::new(message)));
        }
    }

    fn fence(&self) -> Option<Exclusion> {
        let seat = self.node().map(|node| (node.lineage().id, node.id()));
        self.registry.exclusion_by(self.registry.table()?, self.config.me, seat)
    }

    /// This member knows that another machine has taken the place of the one with this standing.
    pub(super) fn is_replaced_peer(&self, peer: ProcessId, standing: &Standing) -> bool {
        let table = self.registry.table().filter(|_| self.node().is_some());
        table.is_some_and(|table| table.has_replaced(peer, standing.address(), standing.seat()))
    }

    /// Puts the current table into effect.
    fn adopt_members(&mut self) {
        let Some(table) = self.registry.current().cloned() else { return };
        // A process that has just been removed is told too, before its link closes.
        let connected = self.peers.connected_processes();
        self.publish_member_table();

        self.config.set_members(&table);
        self.incarnation.fence = self.fence();
        let (me, is_fenced) = (self.config.me, self.is_fenced());
        let peers: Vec<ProcessId> =
            table.members.iter().map(|it| it.id).filter(|&id| id != me && !is_fenced).collect();
        connected.into_iter().filter(|id| !peers.contains(id)).for_each(|id| self.peer_down(id));
        self.peers.set_processes(&peers);
        self.transfer_requests.set_voters(self.config.voters.clone());
        self.prefer_designated();
        self.contacts.members_changed();
        self.snapshots.set_alone(peers.is_empty());

        let view = shard_view!(self);
        match &mut self.phase {
            Phase::Bootstrapping(bootstrap) => bootstrap.members_changed(&view),
            Phase::Member(node) if is_fenced && node.is_leader() => node.step_down(),
            Phase::Member(_) | Phase::Stopped => {}
        }
        self.out.events.push(Event::Members(table));
        self.clock.mark_active();
        self.observe_role();
    }

    /// The designated process has a new id if it was removed and added again.
    pub(super) fn prefer_designated(&mut self) {
        let table = self.registry.table().filter(|_| self.config.start.prefers_designated);
        if let Some(process) = table.and_then(|table| table.substitute_designated()) {
            self.transfer_requests.set_default(process);
        }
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
        if self.transfer.is_active() {
            return false;
        }
        let index = self.propose_controls(&[Control::Members(Arc::new(table.clone()))]);
        if let Some((node, index)) = self.phase.node().zip(index) {
            self.registry.proposed(node.term(), index);
        }
        index.is_some()
    }

    // The leader's changes to the Raft configuration.

    pub(super) fn as_leader(&self) -> Option<(Leader<'_>, &Admission)> {
        let (node, leading) = (self.node()?, self.leading.as_ref()?);
        let leader = Leader { view: self.view(), node, recent_end: leading.recent_end() };
        Some((leader, &leading.admission))
    }

    fn leader_view(&self) -> Option<LeaderView> {
        let ((leader, _), leading) = (self.as_leader()?, self.leading.as_ref()?);
        let own = health::Own {
            needs_follower: !self.config.durable
                && self.host.has_snapshots()
                && !self.host.can_save_as_leader(),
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
        if let Change::Remove(..) = change {
            self.reach(Milestone::UnlistedMemberRemoved);
        }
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
        if let Some(learner) = awaited
            && begins
        {
            let text = format!(
                "slowing submitters down until {} has caught up and votes: the load exceeds what \
                 it can take",
                learner.process
            );
            self.remind("pacing", "", Severity::Warning, text);
        }
    }

    fn offer_log_starts(&mut self) {
        let can_recover = |it| self.snapshots.sources().get(it).is_some_and(serves_snapshot);
        let rebuilt = self.follower_to_rebuild();
        let due = self
            .as_leader()
            .map(|(leader, _)| admission::due_log_starts(&leader, can_recover, rebuilt));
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
                peer.progress.log_start_sent(start.index);
            }
        }
        node.offer_start(start, members);
        if let Some(process) = rebuilt {
            let text = format!(
                "rebuilding {process} from a snapshot, because its disk has no space for the logs \
                 that its own save needs; add space there"
            );
            self.remind("retention", "rebuilt", Severity::Warning, text);
        }
    }

    /// Called on each tick of a member.
    pub(super) fn explain_removal(&mut self) {
        if let Some((key, text)) = self.as_leader().and_then(|(it, _)| unlisted::notice(&it)) {
            self.remind("removal", &key, Severity::Info, text);
        }
    }

    pub(super) fn send_at_most_every(&mut self, ms: u64, to: ProcessId, message: PeerMessage) {
        let now = self.now();
        if self.peers.connected_mut(to).is_some_and(|peer| peer.may_be_reminded(now, ms)) {
            self.send(to, message);
        }
    }
}
