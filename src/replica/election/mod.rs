//! When a member campaigns.
//!
//! [`Replica::campaign_if_due`] decides it on each tick. A member is silent while one of the reasons of [`Abstention`] holds.
//! Else its timer says when its turn is (`campaigns.rs`: the leader may live, another one has just campaigned, has the first
//! move after a start, or would lead better), and then it asks the others what they have (`asking.rs`): one that
//! has more goes first.

pub(super) mod asking;
pub(super) mod campaigns;
pub(super) mod timeout;

use crate::ids::ProcessId;

use super::group::{Phase, Replica};
use super::membership::peers::Peer;
use super::node::Node;
use campaigns::Lack;

/// Why a member does not campaign, whatever its timer says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Abstention {
    /// This process said goodbye, or a later generation goes on without it.
    TakesNoPart,
    /// Its shard never began, and too few of its members are in reach to begin it.
    TooFewToBegin,
    /// It is a learner, or another run has its seat.
    HasNoVote,
    /// It has not gone through its own log yet, so it does not know the members of now.
    Replays,
    /// Its disk has not taken all that it has, as raft-rs demands of a candidate.
    Writes,
    /// It has just started and is loading its snapshot. Elected now, it would have to pass leadership on.
    Loads,
}

impl Replica {
    /// The first reason that holds now.
    pub(super) fn abstention(&self, node: &Node) -> Option<Abstention> {
        match () {
            _ if !self.takes_part() => Some(Abstention::TakesNoPart),
            _ if node.is_blank() && !self.sees_a_majority() => Some(Abstention::TooFewToBegin),
            _ if !node.is_voter() => Some(Abstention::HasNoVote),
            _ if !node.knows_the_members() => Some(Abstention::Replays),
            _ if !node.is_written() => Some(Abstention::Writes),
            _ if self.campaigns.leaves_the_first_move(self.clock.now) && self.is_loading() => {
                Some(Abstention::Loads)
            }
            _ => None,
        }
    }

    /// Called when what came with a tick has been taken in: a leader's word, or another's campaign, may be waiting to be
    /// read when this process is late.
    pub(super) fn campaign_if_due(&mut self) {
        let ticked = std::mem::take(&mut self.clock.ticked);
        match self.answered() {
            Some(true) => {
                return match self.campaigns.anothers_turn_until(self.clock.now) {
                    Some(until) => self.campaigns.hurry(until),
                    None => self.campaign(),
                };
            }
            Some(false) => return self.put_off_campaign(),
            None if self.campaigns.question.is_some() || !ticked => return,
            None => {}
        }
        let first = self.config.designated == Some(self.config.me) && self.config.campaign_at_start;
        let may_start = (first || self.campaigns.formed_the_shard) && self.sees_a_majority();
        let lacks = self.lacks();
        if self.node().is_none_or(|node| self.abstention(node).is_some()) {
            return;
        }
        let Phase::Member(node) = &self.phase else { return };
        if self.campaigns.is_due(node, self.clock.now, may_start, lacks)
            && !self.ask_before_campaign()
        {
            self.campaign();
        }
    }

    /// What it serves less well for as a leader. It waits longer for that, and gives no way to others by it.
    pub(super) fn lacks(&self) -> Lack {
        let database = self.snapshots.database();
        let is_unfit = database.is_unfit_to_lead();
        match () {
            _ if !self.has_database() && database.has_snapshots() => Lack::Snapshot,
            _ if !self.has_database() => Lack::Database,
            _ if is_unfit && database.has_snapshots() => Lack::CleanDatabase,
            _ if is_unfit => Lack::Accepted,
            _ if self.backlog.is_active() => Lack::Delivery,
            _ => Lack::Nothing,
        }
    }

    fn campaign(&mut self) {
        let Some(node) = self.node() else { return };
        match self.abstention(node) {
            None => {}
            // What came while the others answered is not on disk yet: its turn waits.
            Some(Abstention::Replays | Abstention::Writes) => {
                return self.campaigns.hurry(self.clock.now);
            }
            Some(_) => return,
        }
        // One round trip for the pre-votes, and one for the votes.
        let answered_by = self.clock.now.plus_millis(2 * self.round_trip_ms());
        let Phase::Member(node) = &mut self.phase else { return };
        self.campaigns.asked(node.term(), answered_by);
        node.campaign();
        self.draw_timeout();
        self.observe();
    }

    /// A better member has its turn first.
    fn put_off_campaign(&mut self) {
        if let Some(node) = self.node_mut() {
            node.restart_election_timer();
        }
        self.draw_timeout();
    }

    pub(super) fn draw_timeout(&mut self) {
        let preferred = self.preferred() == Some(self.config.me) && self.lacks() == Lack::Nothing;
        self.campaigns.draw(preferred, &mut self.rng);
    }

    /// A link has come back. If all links had failed, as when a NAT loses its table, the one to the
    /// leader may be a moment behind. Electing another leader now would lose its accepted logs.
    pub(super) fn wait_for_other_links(&mut self) {
        let (now, election_ms, voters) =
            (self.clock.now, self.clock.election.ms(), &self.config.voters);
        let is_heard = |(process, peer): &(ProcessId, &Peer)| {
            voters.contains(process)
                && peer.heard.is_some_and(|at| now.millis_since(at) < election_ms / 2)
        };
        let was_cut_off = self.peers.all().filter(is_heard).count() < voters.len() / 2;
        if was_cut_off && !self.leads() && !self.leadership.is_suspended() {
            self.campaigns.hold_until(now.plus_millis(election_ms));
        }
    }

    /// The process that leads has ended: its lease ends with it.
    pub(super) fn forget_leader_at(&mut self, process: ProcessId) {
        if self.leads() || self.leader_process() != Some(process) {
            return;
        }
        let (lacks, exchange_ms) = (self.lacks(), self.round_trip_ms());
        self.campaigns.leader_ended(lacks, exchange_ms, self.clock.now, &mut self.rng);
        if let Some(node) = self.node_mut() {
            node.step_down();
        }
        self.observe();
    }

    /// A member forgets its leader by a campaign. One that abstains forgets it when any other would have campaigned; raft-rs
    /// would name a leader that died for ever.
    pub(super) fn forget_a_silent_leader(&mut self) {
        let silent_ticks = self.campaigns.longest_timeout_ticks();
        let Some(node) = self.node().filter(|node| !node.is_leader()) else { return };
        let is_silent = node.leader().is_some() && node.election_elapsed_ticks() >= silent_ticks;
        if is_silent && self.abstention(node).is_some() {
            self.node_mut().into_iter().for_each(Node::step_down);
            self.observe();
        }
    }

    pub(super) fn takes_part(&self) -> bool {
        !self.incarnation.leaving && !self.is_excluded()
    }
}
