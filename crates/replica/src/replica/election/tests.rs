use std::assert_matches;

use raft::eraftpb::{Message, MessageType};
use raft::StateRole;
use rand::rngs::SmallRng;
use rand::SeedableRng as _;

use super::{Action, Election, Eligibility, RaftState, Verdict, View};
use crate::ids::{LogIndex, MemberId, ProcessId, Term, Time};
use crate::replica::config::Timing;
use crate::replica::host::Candidacy;
use crate::types::message::{Fitness, PeerMessage};

const PEER: ProcessId = ProcessId(2);
const TICK_MS: u64 = 10;
const TIMEOUT_TICKS: usize = 30;
const FORM_WAIT_TICKS: usize = 500;

/// Member 2, in term 3 and with five entries.
struct Member {
    election: Election,
    view: View,
    rng: SmallRng,
}

impl Member {
    fn started() -> Self {
        let timing = Timing {
            tick_ms: TICK_MS,
            election_ms: TIMEOUT_TICKS as u64 * TICK_MS,
            form_wait_ms: FORM_WAIT_TICKS as u64 * TICK_MS,
            ..Timing::default()
        };
        let raft = RaftState {
            id: MemberId::new(2).unwrap(),
            term: Term(3),
            role: StateRole::Follower,
            leader: None,
            log_end: (Term(3), LogIndex(5)),
            commit: LogIndex(4),
            elapsed_ticks: 0,
            is_blank: false,
            is_voter: true,
            knows_members: true,
            is_written: true,
        };
        let eligibility = Eligibility {
            abstains: false,
            candidacy: Candidacy::Full,
            has_stalled_links: false,
            is_loading: false,
            has_snapshots: true,
        };
        let view = View {
            now: Time(0),
            moment: Time(0),
            round_trip_ms: 0,
            raft: Some(raft),
            eligibility,
            sees_majority: true,
            is_designated: false,
            is_preferred: false,
            has_accepted: false,
            voters_to_survey: [].into(),
        };
        Self { election: Election::new(&timing, Time(0)), view, rng: SmallRng::seed_from_u64(1) }
    }

    fn follower(change: impl FnOnce(&mut View)) -> Self {
        let mut member = Self::started();
        change(&mut member.view);
        member.election.leader_known();
        member.election.draw_timeout(&member.view, &mut member.rng);
        member
    }

    /// A follower that has just asked `PEER` about its log.
    fn surveying() -> Self {
        let mut member = Self::follower(|view| view.voters_to_survey = [PEER].into());
        let question = Action::Send(PEER, PeerMessage::AskFitness(fitness(5, true)));
        assert_eq!(member.next_actions().unwrap().1, [question, Action::ForgetLeader]);
        member
    }

    fn raft(&mut self) -> &mut RaftState {
        self.view.raft.as_mut().unwrap()
    }

    fn poll(&mut self) -> Vec<Action> {
        let actions = self.election.poll(&self.view, &mut self.rng);
        if actions.contains(&Action::Campaign) || actions.contains(&Action::RestartTimer) {
            self.raft().elapsed_ticks = 0;
        }
        actions
    }

    /// Ticks until there are actions. Returns the number of ticks and the actions.
    fn next_actions(&mut self) -> Option<(usize, Vec<Action>)> {
        (1..1_000).find_map(|ticks| {
            self.view.now = self.view.now.plus_millis(TICK_MS);
            self.view.moment = self.view.now;
            self.raft().elapsed_ticks += 1;
            self.election.tick();
            Some((ticks, self.poll())).filter(|(_, actions)| !actions.is_empty())
        })
    }

    fn ticks_to_campaign(&mut self) -> usize {
        let (ticks, actions) = self.next_actions().unwrap();
        assert_eq!(actions, [Action::Campaign]);
        ticks
    }

    fn pre_vote_from(&mut self, from: u64, index: u64) -> Verdict {
        let mut request = Message { from, term: 4, log_term: 3, index, ..Message::default() };
        request.set_msg_type(MessageType::MsgRequestPreVote);
        self.election.vote_requested(&request, &self.view.raft.unwrap(), self.view.now)
    }
}

fn fitness(index: u64, is_fit: bool) -> Fitness {
    Fitness { log_end: (Term(3), LogIndex(index)), is_fit, has_accepted: false }
}

#[test]
fn after_a_start_the_designated_or_bootstrapping_process_campaigns_first() {
    assert_eq!(Member::started().ticks_to_campaign(), FORM_WAIT_TICKS);
    let mut designated = Member::started();
    designated.view.is_designated = true;
    assert_eq!(designated.ticks_to_campaign(), 1);
    assert!(designated.ticks_to_campaign() > 1, "it has that turn only once");
    let mut founder = Member::started();
    founder.election.bootstrapped();
    assert_eq!(founder.ticks_to_campaign(), 1);
}

#[test]
fn another_campaign_ends_the_wait_for_the_designated_process() {
    let mut member = Member::started();
    assert_eq!(member.pre_vote_from(1, 0), Verdict::Deliver);
    assert_eq!(member.ticks_to_campaign(), 2 * TIMEOUT_TICKS);
}

#[test]
fn members_campaign_in_the_order_of_preference_and_database_condition() {
    let changes: [fn(&mut View); 5] = [
        |view| view.is_preferred = true,
        |_| {},
        |view| view.eligibility.candidacy = Candidacy::Behind,
        |view| view.eligibility.candidacy = Candidacy::Unfit,
        |view| view.eligibility.candidacy = Candidacy::Witness,
    ];
    let ticks = changes.map(|change| Member::follower(change).ticks_to_campaign());
    assert!(ticks[0] >= TIMEOUT_TICKS && ticks.is_sorted_by(|a, b| a < b), "{ticks:?}");
}

#[test]
fn a_member_that_abstains_never_campaigns_but_forgets_a_silent_leader() {
    let changes: [fn(&mut Member); 4] = [
        |member| member.view.eligibility.abstains = true,
        |member| member.raft().is_voter = false,
        |member| member.raft().knows_members = false,
        |member| member.raft().is_written = false,
    ];
    for change in changes {
        let mut member = Member::follower(|_| {});
        member.raft().leader = MemberId::new(1);
        change(&mut member);
        assert_eq!(member.election.check_leader(&member.view), []);
        assert_eq!(member.next_actions(), None);
        assert_eq!(member.election.check_leader(&member.view), [Action::ForgetLeader]);
    }
}

#[test]
fn a_member_defers_to_a_longer_log_once_per_commit() {
    let mut member = Member::surveying();
    member.election.survey_answered(PEER, &fitness(6, true), &member.view);
    assert_matches!(member.poll()[..], [Action::Log(_), Action::RestartTimer]);
    assert!(member.ticks_to_campaign() >= TIMEOUT_TICKS);
    member.raft().commit = LogIndex(5);
    assert_matches!(member.next_actions().unwrap().1[0], Action::Send(..));
}

#[test]
fn an_equal_unfit_or_silent_peer_does_not_stop_a_campaign() {
    for answer in [fitness(5, true), fitness(9, false)] {
        let mut member = Member::surveying();
        member.election.survey_answered(PEER, &answer, &member.view);
        assert_eq!(member.poll(), [Action::Campaign]);
    }
    assert_eq!(Member::surveying().ticks_to_campaign(), 5);
}

#[test]
fn a_surveyed_member_with_accepted_logs_campaigns_at_once() {
    for (has_accepted, expected) in [(false, vec![]), (true, vec![Action::Campaign])] {
        let mut member = Member::follower(|view| view.has_accepted = has_accepted);
        let answer = PeerMessage::Fitness(Fitness { has_accepted, ..fitness(5, true) });
        let actions = member.election.survey_received(PEER, &fitness(5, true), &member.view);
        assert_eq!((actions, member.poll()), (vec![Action::Send(PEER, answer)], expected));
    }
}

#[test]
fn a_known_leader_ends_the_candidacy() {
    let mut member = Member::surveying();
    assert!(member.election.needs_poll());
    member.election.leader_known();
    assert!(!member.election.needs_poll());
    for (is_replaced, ticks) in [(false, 2..9), (true, TIMEOUT_TICKS..2 * TIMEOUT_TICKS)] {
        let mut member = Member::follower(|_| {});
        let actions = member.election.leader_ended(&member.view, &mut member.rng);
        assert_eq!(actions, [Action::ForgetLeader]);
        if is_replaced {
            member.election.leader_known();
        }
        assert!(ticks.contains(&member.ticks_to_campaign()));
    }
}

#[test]
fn a_member_whose_links_stall_waits_for_the_timeouts_of_the_others_after_a_crash() {
    let mut member = Member::follower(|view| {
        (view.eligibility.candidacy, view.eligibility.has_stalled_links) =
            (Candidacy::Behind, true);
    });
    member.election.leader_ended(&member.view, &mut member.rng);
    assert!(member.ticks_to_campaign() > 2 * TIMEOUT_TICKS);
}

#[test]
fn of_two_simultaneous_pre_votes_the_longer_log_then_the_higher_id_continues() {
    let mut member = Member::follower(|_| {});
    member.ticks_to_campaign();
    member.raft().role = StateRole::PreCandidate;
    let verdicts =
        [(3, 4), (1, 5), (3, 5), (1, 6)].map(|(id, last)| member.pre_vote_from(id, last));
    assert_eq!(verdicts, [Verdict::Ignore, Verdict::Ignore, Verdict::Yield, Verdict::Yield]);
    member.raft().elapsed_ticks = TIMEOUT_TICKS;
    assert_eq!(member.pre_vote_from(1, 5), Verdict::Deliver);
}

#[test]
fn a_follower_that_lost_all_links_waits_for_the_one_to_its_leader() {
    let now = Time(0).plus_millis(1_000);
    for (heard, waits) in [(Time(0), true), (now, false)] {
        let mut member = Member::follower(|view| view.now = now);
        member.raft().elapsed_ticks = 2 * TIMEOUT_TICKS;
        member.election.link_restored([heard].into_iter(), 3, 300, now);
        assert_eq!(member.ticks_to_campaign() >= TIMEOUT_TICKS, waits);
    }
}

#[test]
fn a_restored_link_ends_a_survey_that_began_without_links() {
    let mut member = Member::surveying();
    member.election.link_restored([Time(0)].into_iter(), 3, 300, member.view.now);
    assert!(member.next_actions().unwrap().0 >= TIMEOUT_TICKS);
}

#[test]
fn a_leader_without_a_quorum_campaigns_at_once_and_with_each_new_link() {
    let mut member = Member::follower(|view| view.voters_to_survey = [PEER].into());
    member.election.member_connected(Term(3), member.view.now);
    assert_eq!(member.poll(), [], "it has not led");
    member.election.quorum_lost(Term(3), member.view.now);
    assert_eq!((member.poll(), member.poll()), (vec![Action::Campaign], vec![]));
    member.election.member_connected(Term(3), member.view.now);
    assert_eq!(member.poll(), [Action::Campaign]);
    member.raft().term = Term(4);
    member.election.member_connected(Term(4), member.view.now);
    assert_eq!(member.poll(), [], "another member has begun a term");
}

#[test]
fn a_pre_vote_from_the_leader_ends_its_lease() {
    let mut member = Member::follower(|_| {});
    member.raft().leader = MemberId::new(1);
    assert_eq!([3, 1].map(|id| member.pre_vote_from(id, 5)), [Verdict::Deliver, Verdict::Yield]);
}

#[test]
fn a_survey_from_a_weaker_voter_does_not_end_a_running_vote() {
    for (elapsed_ticks, expected) in [(1, vec![]), (TIMEOUT_TICKS, vec![Action::Campaign])] {
        let mut member = Member::follower(|_| {});
        (member.raft().role, member.raft().elapsed_ticks) = (StateRole::Candidate, elapsed_ticks);
        member.election.survey_received(PEER, &fitness(4, true), &member.view);
        assert_eq!(member.poll(), expected);
    }
}
