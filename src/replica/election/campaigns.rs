//! The election timer of a member. The preferred process goes first, by waiting less, never by refusing others:
//! raft-rs's own priorities let a silent high-priority voter block every election.
//!
//! Two members may campaign before either has heard of the other. raft-rs then lets both go on from the pre-vote to the
//! vote, where each votes for itself, and with a member dead nobody gets a majority until a timeout later. So of two
//! campaigns that cross the lesser gives way, and who has just heard of one does not begin another. Both for a moment
//! only, and only who campaigns or would: a member that can't win, or is silent, holds nobody up.

use raft::eraftpb::Message;
use raft::StateRole;
use rand::rngs::SmallRng;
use rand::Rng as _;

use crate::ids::{LogIndex, Term, Time};

use super::asking::Question;
use crate::replica::config::Timing;
use crate::replica::node::Node;

/// A campaign goes before others for this part of an election timeout: 50 ms by default, so that two cross safely on lines
/// on which a message takes up to 25 ms.
const PRECEDENCE_DIVISOR: usize = 6;
/// Who was granted too few pre-votes asks again after this part of its timeout: to ask disturbs nobody. It is longer than
/// the precedence of what it asked before, so that others have their turn in between.
const AGAIN_DIVISOR: usize = 4;

/// How long a member waits, in milliseconds, once the leader has ended for sure: two that draw differ by more than an exchange
/// takes in one room.
const SOON_MS: std::ops::Range<u64> = 20..80;

/// The election timer of one member.
#[derive(Debug)]
pub struct Campaigns {
    /// The time between two ticks that count (`timeout.rs`).
    tick_ms: u64,
    election_ticks: usize,
    timeout_ticks: usize,
    /// It asked for pre-votes in this term, and heard of no leader since.
    asked_in: Option<Term>,
    /// When another member, which has what this one has, asked for votes.
    another_asked: Option<Time>,
    /// This run's proposal formed the shard: it has the first move although it is not designated.
    pub formed_the_shard: bool,
    /// No campaign before this moment while no leader has been heard: others have the first move (`raft.form_wait_ms`).
    first_move_after: Time,
    heard_leader: bool,
    made_first_move: bool,
    /// The last leader has ended for sure, or another member leaves the turn to this one: no timeout is waited for.
    due_at: Option<Time>,
    /// What the others have, asked before a campaign.
    pub(in crate::replica) question: Option<Question>,
    /// The commit index when this member gave way to a better one.
    gave_way_at: Option<LogIndex>,
    /// The timeout starts no campaign before this.
    held_until: Time,
}

/// What a member lacks that would serve well as a leader. It campaigns later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    /// Nothing.
    Nothing,
    /// Its host is saving a snapshot, or replaying the backlog after that.
    Delivery,
    /// Its run lost logs that it had accepted.
    Accepted,
    /// Its host has snapshots, and its database has diverged or awaits a reload.
    CleanDatabase,
    /// Its host has no complete database.
    Database,
    /// The same for a host with snapshots. It must wait longer than a diverged database, which may be the only one.
    Snapshot,
}

impl Lack {
    /// The number of timeouts by which it delays a campaign.
    fn delay(self) -> usize {
        match self {
            Self::Nothing => 0,
            Self::Delivery | Self::Accepted => 1,
            Self::CleanDatabase | Self::Database => 2,
            Self::Snapshot => 3,
        }
    }
}

impl Campaigns {
    /// A timer that leaves the first move to others until `first_move_after`.
    pub fn new(timing: &Timing, first_move_after: Time) -> Self {
        let tick_ms = timing.tick_ms.max(1);
        let election_ticks = (timing.election_ms / tick_ms).max(1) as usize;
        Self {
            tick_ms,
            election_ticks,
            timeout_ticks: 2 * election_ticks,
            asked_in: None,
            another_asked: None,
            formed_the_shard: false,
            first_move_after,
            heard_leader: false,
            made_first_move: false,
            due_at: None,
            question: None,
            gave_way_at: None,
            held_until: Time(0),
        }
    }

    /// The election timeout has this length now, in the same number of ticks that count.
    pub fn set_timeout_ms(&mut self, election_ms: u64) {
        self.tick_ms = (election_ms / self.election_ticks as u64).max(1);
    }

    /// The timeout starts no campaign before `time`. Afterwards members still campaign in the order of their timeouts.
    pub fn hold_until(&mut self, time: Time) {
        let spread_ticks = self.timeout_ticks.saturating_sub(self.election_ticks) as u64;
        self.held_until = time.plus_millis(spread_ticks * self.tick_ms);
    }

    /// A leader is known: from now on only the election timeout counts.
    pub fn heard_leader(&mut self) {
        self.heard_leader = true;
        (self.asked_in, self.due_at, self.question) = (None, None, None);
    }

    /// The leader has ended. Who follows at once is drawn, so that not all do.
    pub fn leader_ended(&mut self, lacks: Lack, exchange_ms: u64, now: Time, rng: &mut SmallRng) {
        let wait_ms = rng.gen_range(SOON_MS).max(exchange_ms) + lacks.delay() as u64 * SOON_MS.end;
        self.due_at = Some(now.plus_millis(wait_ms));
    }

    /// It is this member's turn from then on, without a timeout.
    pub fn hurry(&mut self, at: Time) {
        self.due_at = Some(at);
    }

    /// Whether to leave the turn to a better member, if there is one.
    pub fn may_give_way(&self, commit: LogIndex) -> bool {
        self.gave_way_at.is_none_or(|at| commit > at)
    }

    /// This member does, for a whole timeout.
    pub fn gives_way(&mut self, commit: LogIndex) {
        (self.gave_way_at, self.asked_in) = (Some(commit), None);
    }

    /// It may still be another's to make, after a start.
    pub fn leaves_the_first_move(&self, now: Time) -> bool {
        !self.heard_leader && !self.made_first_move && now < self.first_move_after
    }

    /// This member campaigns. Another campaign before `answered_by` would discard the answers.
    pub fn asked(&mut self, term: Term, answered_by: Time) {
        self.held_until = answered_by;
        (self.asked_in, self.due_at) = (Some(term), None);
    }

    /// No member that may campaign waits longer without a leader's word.
    pub fn longest_timeout_ticks(&self) -> usize {
        2 * self.election_ticks
    }

    fn precedence_ticks(&self) -> usize {
        (self.election_ticks / PRECEDENCE_DIVISOR).max(1)
    }

    /// Another member asks for pre-votes. False when that crosses this member's own campaign, which goes on: nothing is to
    /// be answered. Where the other one goes on, this member's is over. Both know the same of each other and decide alike.
    pub fn lets_ask(&mut self, node: &mut Node, request: &Message) -> bool {
        let has_just_asked =
            node.role() == StateRole::PreCandidate && node.election_elapsed_ticks() < self.precedence_ticks();
        let is_for_the_same_term = request.term.checked_sub(1) == Some(node.term().0);
        if !has_just_asked || !is_for_the_same_term {
            return true;
        }
        let (term, last) = node.log_end();
        if (request.log_term, request.index, request.from) < (term.0, last.0, node.id().get()) {
            return false;
        }
        node.step_down();
        // The other one may have to wait for its disk before it is heard of again: a whole timeout is left to it.
        self.asked_in = None;
        true
    }

    /// Another member asked for votes: the first move is made, and need not succeed. After a restart of all, for one,
    /// whose turn it was may lack what the others have on disk; waiting on for it would only keep the shard without a
    /// leader. Those who were asked were asked at once, so they wait on for as long as their timeouts differ.
    pub fn saw_a_campaign(&mut self, node: &Node, request: &Message, now: Time) {
        let (term, last) = node.log_end();
        if (request.log_term, request.index) >= (term.0, last.0) {
            self.another_asked = Some(now);
        }
        let spread_ticks = self.timeout_ticks.saturating_sub(self.election_ticks) as u64;
        self.first_move_after = self.first_move_after.min(now.plus_millis(spread_ticks * self.tick_ms));
    }

    /// Picks the next timeout: the preferred process within the first quarter of [T, 2T), others behind it.
    pub fn draw(&mut self, preferred: bool, rng: &mut SmallRng) {
        let t = self.election_ticks;
        let (low, high) = if preferred { (t, t + t / 4) } else { (t + t / 4, 2 * t) };
        self.timeout_ticks = rng.gen_range(low..high.max(low + 1));
    }

    /// Ticks without a leader's word until this member campaigns.
    pub fn ticks_left(&self, node: &Node) -> usize {
        self.timeout_ticks_in(node.term()).saturating_sub(node.election_elapsed_ticks())
    }

    /// A new term since the last campaign means that a candidate, this one or another, is being voted for. That takes as
    /// long as disks take, and to ask again would end it.
    fn timeout_ticks_in(&self, term: Term) -> usize {
        if self.asked_in == Some(term) {
            (self.timeout_ticks / AGAIN_DIVISOR).max(self.precedence_ticks() + 1)
        } else {
            self.timeout_ticks
        }
    }

    /// Another member has just asked for votes: it goes first until then.
    pub fn anothers_turn_until(&self, now: Time) -> Option<Time> {
        let precedence_ms = self.precedence_ticks() as u64 * self.tick_ms;
        self.another_asked.map(|at| at.plus_millis(precedence_ms)).filter(|&until| now < until)
    }

    /// Whether to campaign now. `may_start`: this process has the first move and sees a majority.
    pub fn is_due(&mut self, node: &Node, now: Time, may_start: bool, lacks: Lack) -> bool {
        if node.is_leader() {
            return false;
        }
        if self.due_at.take_if(|at| now >= *at).is_some() {
            self.due_at = self.anothers_turn_until(now);
            return self.due_at.is_none();
        }
        if !self.heard_leader {
            if may_start && !self.made_first_move {
                self.made_first_move = true;
                return true;
            }
            if self.leaves_the_first_move(now) {
                return false;
            }
        }
        let overdue_ticks = node.election_elapsed_ticks().saturating_sub(self.timeout_ticks_in(node.term()));
        let is_due = self.ticks_left(node) == 0 && overdue_ticks >= lacks.delay() * self.election_ticks;
        is_due && now >= self.held_until && self.anothers_turn_until(now).is_none()
    }
}
