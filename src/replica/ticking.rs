//! What happens by the clock: in which order each tick looks at the subjects, which have files of their own, and what is sent
//! again and again.

use crate::ids::{LogIndex, MemberId, ProcessId, Time};

use super::config::STANDING_MS;
use super::group::{Phase, Replica};
use super::message::{PeerMessage, Report};
use super::node::Node;
use super::output::WaitsFor;

impl Replica {
    /// The clock moved. Call every `tick_ms`, or as rarely as [`Replica::ticks_until_due`] says; a late call is one
    /// tick, not several.
    pub fn tick(&mut self, now: Time) {
        self.pass_ticks(now, 1);
    }

    /// The clock moved by so many ticks, of which all but one were slept through as [`Replica::ticks_until_due`] allowed.
    pub fn pass_ticks(&mut self, now: Time, ticks: u32) {
        self.clock.now = self.clock.now.max(now);
        self.tick_flows();
        match &mut self.phase {
            Phase::Unformed(_) => {
                self.tick_forming();
                self.pass_order_on();
            }
            Phase::Member(node) => {
                (0..ticks).for_each(|_| node.tick(self.clock.election.tick()));
                self.out.writes.extend(node.commit_write());
                self.observe();
                self.tick_member();
            }
            Phase::Stopped => return,
        }
        self.mind_waiting();
        if self.clock.now.millis_since(self.told.standing_at) >= STANDING_MS {
            self.announce_standing();
        }
    }

    /// In how many ticks the clock has something to do here: 1, unless the shard serves and nothing but what is repeated
    /// by the clock has come or gone for an election timeout. Then up to a heartbeat interval: nothing that waits for a
    /// tick comes later than that, and heartbeats and campaigns come when they would.
    pub fn ticks_until_due(&self) -> u32 {
        let election_ms = self.clock.election.ms();
        let is_quiet = self.clock.now.millis_since(self.clock.stirred) >= election_ms
            && self.waits_for() == WaitsFor::Nothing
            && !self.snapshots.policy().is_busy();
        let Some(node) = self.node().filter(|_| is_quiet) else { return 1 };
        let ticks = if node.is_leader() {
            node.ticks_to_heartbeat()
        } else {
            self.election
                .ticks_left(node.term(), node.election_elapsed_ticks())
                .min(node.heartbeat_ticks())
        };
        u32::try_from(ticks).unwrap_or(1).max(1)
    }

    fn tick_member(&mut self) {
        let exchange_ms = self.round_trip_ms();
        self.transfer.set_round_trip_ms(exchange_ms);
        if let (Phase::Member(node), Some(leading)) = (&self.phase, &mut self.leading) {
            // What others say of themselves is a way old, and what they had heard another one.
            let every_ms = (self.clock.election.ms() / 2).max(2 * exchange_ms);
            leading.marks.note(self.clock.now, every_ms, node.last_index(), node.commit_index());
            let logs_wait = self.outbox.undecided_logs() > 0 || !self.leadership.is_announced();
            leading.commits.observe(node.commit_index(), logs_wait, self.clock.now);
        }
        self.election.tick();
        self.send_transfer_request();
        self.send_reports();
        self.keep_entries_for_refused();
        self.decide_droppable();
        self.make_room();
        self.look_at_a_replay();
        self.check_disk_writes();
        self.tick_snapshots();
        self.check_follower_reads();
        self.check_own_reads();
        if self.leads() {
            self.tend_members();
            self.mind_absent();
            self.tick_transfer();
        } else if self.leadership.is_suspended() {
            self.transfer.await_leader(self.clock.now, self.clock.election.ms());
        } else {
            let leader = self.node().and_then(Node::leader);
            self.transfer.end(leader, self.clock.now);
        }
        self.explain_moves();
        self.mind_being_stuck();
        self.mind_a_vain_lineage();
        self.check_round_trips();
    }

    /// A majority of the voters, this one included, is connected; while a membership change runs, of the former ones too. For
    /// the first election that is not enough.
    pub fn sees_a_majority(&self) -> bool {
        let Some(node) = self.node() else { return false };
        let conf = node.log().conf_state();
        let lineage = node.lineage().id;
        if node.is_blank() && !self.seats.are_enough_to_begin(node, &self.view()) {
            return false;
        }
        let is_here =
            |&id: &MemberId| id == node.id() || self.peers.process_of(lineage, id).is_some();
        [&conf.voters, &conf.voters_outgoing].iter().filter(|voters| !voters.is_empty()).all(
            |voters| {
                let here = voters.iter().filter_map(|&id| MemberId::new(id)).filter(is_here);
                here.count() > voters.len() / 2
            },
        )
    }

    /// The leader's process. A member that is still catching up may not have applied the leader's admission:
    /// then the leader's own word counts.
    pub(super) fn leader_process(&self) -> Option<ProcessId> {
        let node = self.node()?;
        let id = node.leader()?;
        let lineage = node.lineage().id;
        let own_word = || self.peers.process_of(lineage, id);
        node.members().get(id.get()).map(|m| m.process).or_else(own_word)
    }

    fn send_reports(&mut self) {
        let Some(node) = self.node() else { return };
        let delivered = self.streams.delivered_index();
        // Where memory is short every tick counts: what is not known to be delivered stays, unless it is on disk.
        let goes_by_it = !node.log().has_older() || node.is_leader();
        let is_short = goes_by_it && self.memory().is_nearly_full();
        let credit = self.credit();
        let grants_no_credit = credit.is_some_and(|credit| credit.bytes == 0);
        let is_urgent = is_short && delivered > self.told.delivered
            || grants_no_credit != self.told.granted_no_credit;
        if self.clock.now.millis_since(self.told.report_at) < self.config.timing.heartbeat_ms
            && !is_urgent
        {
            return;
        }
        let report = Report {
            delivered,
            lost_accepted: self.snapshots.database().is_unfit_to_lead(),
            droppable: if node.is_leader() { self.retention.droppable() } else { LogIndex(0) },
            start: node.log().start(),
            is_witness: !self.has_database(),
            credit,
        };
        let to: Vec<ProcessId> = if node.is_leader() {
            self.peers.connected().map(|(p, _)| p).collect()
        } else {
            self.leader_process().into_iter().collect()
        };
        (self.told.report_at, self.told.delivered) = (self.clock.now, delivered);
        self.told.granted_no_credit = grants_no_credit;
        for process in to {
            self.send(process, PeerMessage::Report(report));
        }
    }

    pub(super) fn on_report(&mut self, from: ProcessId, report: Report) {
        // Only the leader of a later term has delivered what a leader lacks. Its first heartbeat is on its way here.
        if self.node().is_some_and(|node| node.is_leader() && report.delivered > node.last_index())
        {
            return;
        }
        self.note_credit(from, &report);
        if let Some(peer) = self.peers.connected_mut(from) {
            peer.report = Some(report);
        }
        if self.leader_process() == Some(from) {
            self.retention.heard_from_leader(report.droppable);
        }
    }

    /// Where a log on disk is read to be applied, apply workers that stand still hold memory.
    fn look_at_a_replay(&mut self) {
        if self.backlog.is_active() || self.node().is_some_and(Node::applies_from_disk) {
            self.streams.look(self.clock.now);
        }
    }

    /// How long nobody has led and no majority of the members was in reach.
    pub(super) fn stuck_ms(&self) -> u64 {
        self.waiting.stuck_since.map_or(0, |since| self.clock.now.millis_since(since))
    }

    /// This member may not know the members of now, and one that was admitted after all that it has is connected: the shard
    /// went on without it.
    pub(super) fn sees_a_later_member(&self) -> bool {
        let Some(node) = self.node().filter(|node| !node.is_voter()) else { return false };
        let mut others =
            self.peers.connected().filter_map(|(_, peer)| peer.member_in(node.lineage().id));
        others.any(|id| node.members().get(id.get()).is_none())
    }

    /// Who replays its own log knows the members that its lineage began with, not those of now: whether a majority is in
    /// reach can't be said yet.
    pub(super) fn can_count_members(&self) -> bool {
        self.node().is_some_and(Node::knows_the_members)
    }

    fn mind_being_stuck(&mut self) {
        self.check_leader();
        let Some(node) = self.node() else { return };
        let is_led = node.leader().is_some();
        let knows_who_decides =
            self.can_count_members() && !self.incarnation.superseded && !self.sees_a_later_member();
        if is_led || !knows_who_decides || self.sees_a_majority() {
            self.waiting.stuck_since = None;
            return;
        }
        self.waiting.stuck_since.get_or_insert(self.clock.now);
        self.obey_own_order();
    }
}
