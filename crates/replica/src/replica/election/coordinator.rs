//! The events of the election component, and its decisions.
//!
//! A member campaigns if it has no reason to abstain, its turn has come, and a survey finds no
//! better member. A leader that has lost its quorum goes first, because electing any other member
//! would lose the logs that its host has executed.

use std::ops::Range;

use raft::eraftpb::{Message, MessageType};
use raft::StateRole;
use rand::rngs::SmallRng;
use rand::Rng as _;

use super::context::{Action, RaftState, Verdict, View};
use super::eligibility::Abstention;
use super::roles::{Candidate, NewFollower};
use super::survey::{is_better, Survey};
use super::timer::Timer;
use crate::ids::{LogIndex, MemberId, ProcessId, Term, Time};
use crate::replica::config::Timing;
use crate::types::message::{Fitness, PeerMessage};

/// The wait after the leader's process has ended. Two draws usually differ by more than a round
/// trip within a data center.
const FAST_FAILOVER_MS: Range<u64> = 20..80;

/// Decides when this member campaigns.
#[derive(Debug)]
pub struct Election {
    timer: Timer,
    new_follower: Option<NewFollower>,
    candidate: Option<Candidate>,
    /// The commit index at which this member last left an election to a better one. It does so
    /// again only after another commit. Terms would not do: failed campaigns raise them for ever.
    deferred_at: Option<LogIndex>,
    /// The last term in which a leader has told this member to take over.
    called_in: Option<Term>,
    /// The timer must be checked at the next poll.
    is_check_due: bool,
}

impl Election {
    pub fn new(timing: &Timing, now: Time) -> Self {
        let waits_until = now.plus_millis(timing.form_wait_ms);
        Self {
            timer: Timer::new(timing),
            new_follower: Some(NewFollower { waits_until, bootstrapped: false }),
            candidate: None,
            deferred_at: None,
            called_in: None,
            is_check_due: false,
        }
    }

    /// The member has left its lineage, and starts over.
    pub fn restart(&mut self, timing: &Timing, now: Time) {
        *self = Self { is_check_due: self.is_check_due, ..Self::new(timing, now) };
    }

    /// This process is a first member of a new lineage. It may have waited long for the other
    /// voters, so its wait for the first campaign begins again.
    pub fn founded(&mut self, timing: &Timing, now: Time) {
        if let Some(follower) = &mut self.new_follower {
            follower.waits_until = now.plus_millis(timing.form_wait_ms);
        }
    }

    /// This process has bootstrapped the shard, so it need not wait for the designated process.
    pub fn bootstrapped(&mut self) {
        if let Some(follower) = &mut self.new_follower {
            follower.bootstrapped = true;
        }
    }

    pub fn set_timeout_ms(&mut self, election_ms: u64) {
        self.timer.set_timeout_ms(election_ms);
    }

    pub fn draw_timeout(&mut self, view: &View, rng: &mut SmallRng) {
        self.timer.draw(view.is_preferred && view.eligibility.delay() == 0, rng);
    }

    pub fn tick(&mut self) {
        self.is_check_due = true;
    }

    /// The leader of `term` transfers leadership to this member.
    pub fn called(&mut self, term: Term) {
        self.called_in = Some(term);
    }

    /// Whether a transfer to this member has begun `term`.
    pub fn is_transfer(&self, term: Term) -> bool {
        self.called_in.is_some_and(|it| it.0.checked_add(1) == Some(term.0))
    }

    /// A leader is known, which may be this member.
    pub fn leader_known(&mut self) {
        (self.new_follower, self.candidate) = (None, None);
    }

    /// The leader's process has ended, and its lease with it.
    pub fn leader_ended(&mut self, view: &View, rng: &mut SmallRng) -> Vec<Action> {
        let handicap_ms = view.eligibility.delay() as u64 * FAST_FAILOVER_MS.end;
        let wait_ms = rng.gen_range(FAST_FAILOVER_MS).max(view.round_trip_ms) + handicap_ms;
        // The others may notice only by their timeout. Such a leader could not even hand over.
        if !view.eligibility.has_stalled_links {
            self.candidate().due_at = Some(view.now.plus_millis(wait_ms));
        }
        vec![Action::ForgetLeader]
    }

    /// This member has stepped down in `term` because no majority answered, and its host still
    /// submits logs. The answers may just be late, so it campaigns at once.
    pub fn quorum_lost(&mut self, term: Term, now: Time) {
        self.candidate().led_term = Some(term);
        self.campaign_at_once(now);
    }

    /// A new link to another member can carry Raft messages. It may complete a majority.
    pub fn member_connected(&mut self, term: Term, now: Time) {
        if self.has_led(term) {
            self.campaign_at_once(now);
        }
    }

    /// A follower's link has come back. If all links had failed, as when a NAT loses its table, the
    /// one to the leader may follow in a moment, and an election would lose its accepted logs.
    ///
    /// `heard` has the time of the last message from each of the other `voters` that has sent one.
    pub fn link_restored(
        &mut self,
        heard: impl Iterator<Item = Time>,
        voters: usize,
        election_ms: u64,
        now: Time,
    ) {
        let recent = heard.filter(|&at| now.millis_since(at) < election_ms / 2);
        if recent.count() < voters / 2 {
            // A survey that began without links would end in a campaign, whatever the timer says.
            self.candidate = None;
            self.timer.hold_until(self.timer.staggered(now.plus_millis(election_ms)));
        }
    }

    /// Another member asks for a vote or a pre-vote.
    pub fn vote_requested(&mut self, request: &Message, raft: &RaftState, now: Time) -> Verdict {
        let (term, last) = raft.log_end;
        if (request.log_term, request.index) >= (term.0, last.0) {
            self.timer.rival_asked(now);
        }
        // The first campaign has been made, and may fail: after a restart of all processes, the
        // designated one may have a short log. Waiting on would leave the shard without a leader.
        if let Some(follower) = &mut self.new_follower {
            follower.waits_until = follower.waits_until.min(self.timer.staggered(now));
        }
        if is_pre_vote_for_next_term(request, raft) && raft.leader == MemberId::new(request.from) {
            // The leader has stepped down. raft-rs would ignore it until its own lease had expired.
            return Verdict::Yield;
        }
        if !self.crosses_own_pre_vote(request, raft) {
            return Verdict::Deliver;
        }
        // raft-rs would let both proceed and vote for themselves, which splits the vote if a member
        // is down. Both members compare the same values, so exactly one continues.
        if (request.log_term, request.index, request.from) < (term.0, last.0, raft.id.get()) {
            return Verdict::Ignore;
        }
        self.wait_full_timeout();
        Verdict::Yield
    }

    /// Another member is about to campaign. If this one is better, it campaigns at once instead.
    pub fn survey_received(
        &mut self,
        from: ProcessId,
        theirs: &Fitness,
        view: &View,
    ) -> Vec<Action> {
        let ours = self.fitness(view);
        let is_free = |raft: RaftState| raft.leader.is_none() && !self.awaits_votes(&raft);
        if view.raft.is_some_and(is_free) && is_better(&ours, theirs) {
            self.campaign_at_once(view.now);
        }
        vec![Action::Send(from, PeerMessage::Fitness(ours))]
    }

    pub fn survey_answered(&mut self, from: ProcessId, theirs: &Fitness, view: &View) {
        let ours = self.fitness(view);
        if let Some(survey) = self.candidate.as_mut().and_then(|it| it.survey.as_mut()) {
            survey.record(from, theirs, &ours);
        }
    }

    /// Whether [`Election::poll`] has anything to do. It saves building a view on every turn.
    pub fn needs_poll(&self) -> bool {
        self.is_check_due || self.candidate.as_ref().is_some_and(|it| it.survey.is_some())
    }

    /// Starts or continues a campaign. Call it after the turn's messages have been received: if
    /// this process was delayed, a heartbeat or another member's campaign may be among them.
    pub fn poll(&mut self, view: &View, rng: &mut SmallRng) -> Vec<Action> {
        let is_check_due = std::mem::take(&mut self.is_check_due);
        if let Some(raft) = &view.raft {
            self.timer.observe(raft.term, raft.leader.is_some());
        }
        if let Some(candidate) = self.candidate.as_mut().filter(|it| it.survey.is_some()) {
            let survey = candidate.survey.take_if(|survey| survey.is_over(view));
            return survey.map_or_else(Vec::new, |survey| self.end_survey(&survey, view, rng));
        }
        let Some(raft) = view.raft.as_ref().filter(|_| is_check_due) else { return Vec::new() };
        if self.abstention(raft, view).is_some() || !self.take_turn(raft, view) {
            return Vec::new();
        }
        let has_no_better = raft.is_blank || self.has_led(raft.term);
        if has_no_better || view.voters_to_survey.is_empty() || !self.may_defer(raft.commit) {
            return self.campaign(view, rng);
        }
        self.start_survey(view)
    }

    /// A member normally forgets a silent leader by campaigning. One that abstains must be told to,
    /// or raft-rs would name a dead leader for ever.
    pub fn check_leader(&self, view: &View) -> Vec<Action> {
        let Some(raft) = &view.raft else { return Vec::new() };
        let follows = raft.leader.is_some() && raft.role != StateRole::Leader;
        let is_silent = follows && raft.elapsed_ticks >= self.timer.longest_ticks();
        if is_silent && self.abstention(raft, view).is_some() {
            return vec![Action::ForgetLeader];
        }
        Vec::new()
    }

    /// After a start, this member still leaves the first campaign to another one.
    pub fn awaits_first_campaign(&self, now: Time) -> bool {
        self.new_follower.as_ref().is_some_and(|follower| now < follower.waits_until)
    }

    /// The ticks until the timer can expire.
    pub fn ticks_left(&self, term: Term, elapsed_ticks: usize) -> usize {
        self.timer.timeout_ticks(self.is_retry(term)).saturating_sub(elapsed_ticks)
    }

    fn candidate(&mut self) -> &mut Candidate {
        self.candidate.get_or_insert_with(Candidate::default)
    }

    fn campaign_at_once(&mut self, now: Time) {
        self.candidate().due_at = Some(now);
        self.is_check_due = true;
    }

    fn has_led(&self, term: Term) -> bool {
        self.candidate.as_ref().is_some_and(|candidate| candidate.led_term == Some(term))
    }

    fn abstention(&self, raft: &RaftState, view: &View) -> Option<Abstention> {
        match () {
            _ if view.eligibility.abstains => Some(Abstention::Impeded),
            _ if raft.is_blank && !view.sees_majority => Some(Abstention::TooFewFounders),
            _ if !raft.is_voter => Some(Abstention::NotVoter),
            _ if !raft.knows_members => Some(Abstention::Replaying),
            _ if !raft.is_written => Some(Abstention::Writing),
            _ if self.awaits_first_campaign(view.now) && view.eligibility.is_loading => {
                Some(Abstention::Loading)
            }
            _ => None,
        }
    }

    fn fitness(&self, view: &View) -> Fitness {
        let Some(raft) = &view.raft else { return Fitness::default() };
        let is_fit = self.abstention(raft, view).is_none() && view.eligibility.handicap() == 0;
        Fitness { log_end: raft.log_end, is_fit, has_accepted: view.has_accepted }
    }

    /// A new term since the last pre-vote means that a vote is under way. It takes as long as the
    /// disks take, and an early retry would end it.
    fn is_retry(&self, term: Term) -> bool {
        self.candidate.as_ref().is_some_and(|candidate| candidate.pre_vote_term == Some(term))
    }

    /// The votes for this member may be on their way, and another campaign would discard them.
    fn awaits_votes(&self, raft: &RaftState) -> bool {
        raft.role == StateRole::Candidate && raft.elapsed_ticks < self.timer.shortest_ticks()
    }

    /// The member that goes first may have to wait for its disk, so it gets a whole timeout.
    fn wait_full_timeout(&mut self) {
        if let Some(candidate) = &mut self.candidate {
            candidate.pre_vote_term = None;
        }
    }

    fn crosses_own_pre_vote(&self, request: &Message, raft: &RaftState) -> bool {
        is_pre_vote_for_next_term(request, raft)
            && raft.role == StateRole::PreCandidate
            && raft.elapsed_ticks < self.timer.precedence_ticks()
    }

    fn may_defer(&self, commit: LogIndex) -> bool {
        self.deferred_at.is_none_or(|at| commit > at)
    }

    /// Whether it is this member's turn. A turn that does not come from the timer is used up.
    fn take_turn(&mut self, raft: &RaftState, view: &View) -> bool {
        let now = view.now;
        if raft.role == StateRole::Leader {
            return false;
        }
        let is_due = |candidate: &&mut Candidate| candidate.due_at.is_some_and(|at| now >= at);
        if let Some(candidate) = self.candidate.as_mut().filter(is_due) {
            candidate.due_at = self.timer.rival_precedes_until(now);
            return candidate.due_at.is_none();
        }
        let goes_first = |follower: &mut NewFollower| {
            (view.is_designated || follower.bootstrapped) && view.sees_majority
        };
        if self.new_follower.take_if(goes_first).is_some() {
            return true;
        }
        let (is_retry, handicap) = (self.is_retry(raft.term), view.eligibility.delay());
        !self.awaits_first_campaign(now)
            && self.timer.has_expired(raft.elapsed_ticks, is_retry, handicap, now)
    }

    fn start_survey(&mut self, view: &View) -> Vec<Action> {
        let question = PeerMessage::AskFitness(self.fitness(view));
        self.candidate().survey = Some(Survey::new(view));
        let questions = view.voters_to_survey.iter().map(|&to| Action::Send(to, question.clone()));
        // With the leader forgotten, any further message from it ends the survey.
        questions.chain([Action::ForgetLeader]).collect()
    }

    fn end_survey(&mut self, survey: &Survey, view: &View, rng: &mut SmallRng) -> Vec<Action> {
        if let Some(better) = survey.better() {
            self.deferred_at = Some(view.raft.map_or(LogIndex(0), |raft| raft.commit));
            self.wait_full_timeout();
            self.draw_timeout(view, rng);
            let text = format!("delaying the campaign: {better} has a longer log");
            return vec![Action::Log(text), Action::RestartTimer];
        }
        if let Some(until) = self.timer.rival_precedes_until(view.now) {
            self.candidate().due_at = Some(until);
            return Vec::new();
        }
        self.campaign(view, rng)
    }

    fn campaign(&mut self, view: &View, rng: &mut SmallRng) -> Vec<Action> {
        let Some(raft) = &view.raft else { return Vec::new() };
        match self.abstention(raft, view) {
            None => {}
            // Entries arrived during the survey. The member keeps its turn until they are stored.
            Some(Abstention::Replaying | Abstention::Writing) => {
                self.candidate().due_at = Some(view.now);
                return Vec::new();
            }
            Some(_) => return Vec::new(),
        }
        // Another campaign would discard the answers: allow a round trip for each kind of vote.
        self.timer.hold_until(view.now.plus_millis(2 * view.round_trip_ms));
        let candidate = self.candidate();
        (candidate.pre_vote_term, candidate.due_at) = (Some(raft.term), None);
        self.draw_timeout(view, rng);
        vec![Action::Campaign]
    }
}

fn is_pre_vote_for_next_term(request: &Message, raft: &RaftState) -> bool {
    request.get_msg_type() == MessageType::MsgRequestPreVote
        && request.term.checked_sub(1) == Some(raft.term.0)
}
