//! How long a message and its answer take between this process and the others, and how long a wait for an answer has to be.
//!
//! Nothing is sent for it: what is timed are exchanges that take place anyway. While the shard forms these are ballots, each of
//! which is sent once, so its answer can't be mistaken. Later a leader's heartbeats carry the time at which they were sent, which
//! a follower returns as it is (raft-rs uses that field for reads, which there are none of here). Neither waits for a disk. Votes
//! do, so no wait goes by them; but where nobody comes to lead they are all that the operator can be told of.
//!
//! A busy processor or a stop of a process makes answers late, never early. So of the last exchanges the quickest
//! counts, and those that overlap count as one: they may have waited for the same thing. Where they are quick, no wait is
//! longer than its constant.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};

use crate::ids::{ProcessId, Time};

use crate::types::histogram::Durations;
use crate::types::message::{Ballot, PeerMessage};

/// Of so many last exchanges the quickest counts.
const EXCHANGES: usize = 8;
/// One slow exchange may have any reason. So many tell of the line.
const EXCHANGES_MIN: usize = 3;
/// Ballots whose answers are waited for. Earlier ones are not answered any more.
const BALLOTS_MAX: usize = 16;
/// No line is that long: somebody stood still.
const EXCHANGE_MS_MAX: u64 = 10_000;
/// From here on lines for the operator name the delay.
const LONG_MS: u64 = 50;

/// The exchanges with one other process.
#[derive(Clone, Debug, Default)]
pub struct RoundTrips {
    /// Sent and not answered yet.
    ballots: VecDeque<(Ballot, Time)>,
    /// Of exchanges that follow one another.
    took_ms: VecDeque<u64>,
    /// The last of them ended then.
    ended: Time,
    /// The last request for a vote, by its term, and how long the last answer to one took.
    vote: Option<(u64, Time)>,
    vote_ms: Option<u64>,
    /// All exchanges.
    took: Durations,
}

impl RoundTrips {
    /// Notes when what is answered leaves. A heartbeat gets the time.
    pub fn sends(&mut self, message: &mut PeerMessage, now: Time) {
        match message {
            PeerMessage::Prepare(ballot) => {
                if self.ballots.len() == BALLOTS_MAX {
                    self.ballots.pop_front();
                }
                self.ballots.push_back((*ballot, now));
            }
            PeerMessage::Raft(_, message) => match message.get_msg_type() {
                MessageType::MsgHeartbeat => {
                    message.context = Bytes::copy_from_slice(&now.0.to_le_bytes())
                }
                MessageType::MsgRequestVote => self.vote = Some((message.term, now)),
                _ => {}
            },
            _ => {}
        }
    }

    /// Takes the time where `message` answers something.
    pub fn receives(&mut self, message: &mut PeerMessage, now: Time) {
        let asked = match message {
            PeerMessage::Promise(ballot, _) => {
                let place = self.ballots.iter().position(|(sent, _)| sent == ballot);
                place.and_then(|place| self.ballots.remove(place)).map(|(_, at)| at)
            }
            PeerMessage::Raft(_, message) => match message.get_msg_type() {
                MessageType::MsgHeartbeatResponse => returned(message),
                MessageType::MsgRequestVoteResponse => {
                    let asked = self.vote.take_if(|(term, _)| *term == message.term);
                    self.vote_ms = asked.map(|(_, at)| now.millis_since(at)).or(self.vote_ms);
                    None
                }
                _ => None,
            },
            _ => None,
        };
        let Some(asked) = asked.filter(|&at| at <= now && now.millis_since(at) <= EXCHANGE_MS_MAX)
        else {
            return;
        };
        self.took.record(Duration::from_micros(now.0 - asked.0));
        let took_ms = now.millis_since(asked);
        if let Some(last) = self.took_ms.back_mut()
            && asked < self.ended
        {
            *last = took_ms.min(*last);
            return;
        }
        if self.took_ms.len() == EXCHANGES {
            self.took_ms.pop_front();
        }
        self.took_ms.push_back(took_ms);
        self.ended = now;
    }

    /// What was asked on a former connection is not answered on this one. The way is the same.
    pub fn on_a_new_connection(&self) -> Self {
        Self { ballots: VecDeque::new(), vote: None, ..self.clone() }
    }

    /// How long each exchange took.
    pub fn took(&self) -> Durations {
        self.took
    }

    /// How long an exchange takes, where one has taken place.
    pub fn ms(&self) -> Option<u64> {
        self.took_ms.iter().min().copied()
    }
}

/// When the heartbeat was sent that this answers.
fn returned(answer: &mut Message) -> Option<Time> {
    let context = std::mem::take(&mut answer.context);
    Some(Time(u64::from_le_bytes(context.as_ref().try_into().ok()?)))
}

/// A warning if the round trip to a majority of `voters` exceeds the election timeout. A leader
/// steps down when a majority has not answered within that time.
pub fn check_timeout<'a>(
    connected: impl Iterator<Item = (ProcessId, &'a RoundTrips)>,
    voters: &[ProcessId],
    election_ms: u64,
) -> Option<String> {
    // A peer with too few samples may be near.
    let certain_ms = |trips: &RoundTrips| {
        trips.ms().filter(|_| trips.took_ms.len() >= EXCHANGES_MIN).unwrap_or(0)
    };
    let mut nearest_first: Vec<(u64, ProcessId)> = connected
        .filter(|(process, _)| voters.contains(process))
        .map(|(process, trips)| (certain_ms(trips), process))
        .collect();
    nearest_first.sort_unstable();
    let &(took_ms, process) = nearest_first.get((voters.len() / 2).checked_sub(1)?)?;
    (took_ms >= election_ms).then(|| {
        format!(
            "the election timeout is too short: the round trip to {process}, which a majority \
             needs, is {took_ms} ms, and raft.election_ms is {election_ms}; set it to {} or more \
             in all processes",
            (took_ms * 3).next_multiple_of(100)
        )
    })
}

/// A suffix for log messages that names the long round trips. It is empty if there are none.
pub fn describe_long<'a>(connected: impl Iterator<Item = (ProcessId, &'a RoundTrips)>) -> String {
    let long: Vec<String> = connected
        .filter_map(|(process, trips)| Some((process, trips.ms().or(trips.vote_ms)?)))
        .filter(|&(_, ms)| ms >= LONG_MS)
        .map(|(process, ms)| format!("{ms} ms to {process}"))
        .collect();
    if long.is_empty() {
        String::new()
    } else {
        format!("; the round trip is {}", long.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Time {
        Time(0).plus_millis(ms)
    }

    fn raft(kind: MessageType, context: Bytes) -> PeerMessage {
        let mut message = Message { term: 3, context, ..Message::default() };
        message.set_msg_type(kind);
        PeerMessage::Raft(7, Box::new(message))
    }

    #[test]
    fn an_answer_is_timed_from_the_question_that_it_answers_however_many_were_asked_since() {
        let mut trips = RoundTrips::default();
        for round in 1..=3 {
            trips.sends(&mut PeerMessage::Prepare(Ballot { round, process: 0 }), ms(round * 200));
        }
        assert_eq!(trips.ms(), None);
        trips.receives(&mut PeerMessage::Promise(Ballot { round: 1, process: 0 }, None), ms(700));
        assert_eq!(trips.ms(), Some(500));
        trips.receives(&mut PeerMessage::Promise(Ballot { round: 1, process: 0 }, None), ms(701));
        assert_eq!((trips.ms(), trips.took_ms.len()), (Some(500), 1));
        trips.sends(&mut raft(MessageType::MsgRequestVote, Bytes::new()), ms(800));
        trips.receives(&mut raft(MessageType::MsgRequestVoteResponse, Bytes::new()), ms(1_700));
        assert_eq!(
            (trips.ms(), trips.vote_ms),
            (Some(500), Some(900)),
            "a disk may have taken its time"
        );
    }

    /// A heartbeat leaves at `asked_ms` and is answered at `answered_ms`.
    fn beat(trips: &mut RoundTrips, asked_ms: u64, answered_ms: u64) {
        let mut heartbeat = raft(MessageType::MsgHeartbeat, Bytes::new());
        trips.sends(&mut heartbeat, ms(asked_ms));
        let PeerMessage::Raft(_, sent) = heartbeat else { unreachable!() };
        let mut answer = raft(MessageType::MsgHeartbeatResponse, sent.context.clone());
        trips.receives(&mut answer, ms(answered_ms));
        assert_eq!(
            answer,
            raft(MessageType::MsgHeartbeatResponse, Bytes::new()),
            "raft-rs sees nothing of it"
        );
    }

    #[test]
    fn of_the_last_exchanges_the_quickest_counts() {
        let mut trips = RoundTrips::default();
        for (asked_ms, took_ms, quickest_ms) in
            [(1_000, 900, 900), (2_000, 40, 40), (3_000, 60, 40)]
        {
            beat(&mut trips, asked_ms, asked_ms + took_ms);
            assert_eq!(trips.ms(), Some(quickest_ms));
        }
        (10..10 + EXCHANGES as u64)
            .for_each(|second| beat(&mut trips, second * 1_000, second * 1_000 + 300));
        assert_eq!(trips.ms(), Some(300), "the line got longer");
        for nonsense in [vec![0xff; 8], vec![1, 2, 3], vec![0; 8]] {
            trips.receives(
                &mut raft(MessageType::MsgHeartbeatResponse, nonsense.into()),
                ms(30_000),
            );
        }
        assert_eq!(trips.ms(), Some(300));
    }

    #[test]
    fn the_timeout_is_too_short_only_if_a_majority_is_too_far_away() {
        let measured = |took_ms| {
            let mut trips = RoundTrips::default();
            (1..=3).for_each(|n| beat(&mut trips, n * 1_000, n * 1_000 + took_ms));
            trips
        };
        let (near, far, voters) = (measured(1), measured(400), [0, 1, 2].map(ProcessId));
        let peers = [(voters[1], &near), (voters[2], &far)];
        assert_eq!(check_timeout(peers.into_iter(), &voters, 300), None);
        let warning = check_timeout(peers.into_iter().skip(1), &voters, 300);
        assert!(warning.is_some_and(|text| text.contains("set it to 1200")));
        assert_eq!(describe_long(peers.into_iter()), "; the round trip is 400 ms to process 2");
    }

    #[test]
    fn a_process_that_stood_still_and_answers_all_at_once_is_not_far_away() {
        let mut trips = RoundTrips::default();
        (0..3).for_each(|n| beat(&mut trips, n * 50, n * 50 + 1));
        (10..30).for_each(|n| beat(&mut trips, n * 50, 3_000));
        assert_eq!((trips.ms(), trips.took_ms.len()), (Some(1), 4));
    }
}
