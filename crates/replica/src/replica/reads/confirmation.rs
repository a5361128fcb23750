//! A leader's proof that it still led when a read arrived.
//!
//! Heartbeats carry a round number, which followers of every release echo with the rest of the
//! context. raft-rs's own ReadIndex cannot be used: the context also carries the time of sending,
//! and on a saturated link the responses bypass raft-rs.

use std::collections::{BTreeMap, VecDeque};

use raft::eraftpb::{ConfState, Message, MessageType};

use crate::ids::{LogIndex, MemberId, ProcessId, RunId};

/// The length of a heartbeat's context without a round.
const TIME_BYTES: usize = 8;
/// Beyond this many, the oldest request is dropped. Its reader repeats it.
const REQUESTS_MAX: usize = 16 << 10;

/// The incarnation that has asked, and its number for the read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reader {
    pub process: ProcessId,
    pub run: RunId,
    pub read: u64,
}

/// The requests that one leadership has not answered yet.
#[derive(Debug, Default)]
pub struct Confirmation {
    /// The first entry of the term, which commits everything that earlier leaders have committed.
    first_index: LogIndex,
    /// The last round that has begun.
    round: u64,
    /// With the round that confirms each, and its read index.
    requests: VecDeque<(u64, Reader, LogIndex)>,
    /// The last round that each member has echoed.
    echoed: BTreeMap<u64, u64>,
}

impl Confirmation {
    pub fn new(first_index: LogIndex) -> Self {
        Self { first_index, ..Self::default() }
    }

    /// `commit` is the leader's current commit index.
    pub fn request(&mut self, reader: Reader, commit: LogIndex) {
        if self.requests.len() == REQUESTS_MAX {
            self.requests.pop_front();
        }
        self.requests.push_back((self.round + 1, reader, commit.max(self.first_index)));
    }

    /// Begins a round if a request waits for one. Heartbeats must then be sent.
    pub fn begin_round(&mut self) -> bool {
        let is_due = self.requests.back().is_some_and(|(round, ..)| *round > self.round);
        self.round += u64::from(is_due);
        is_due
    }

    /// The round for outgoing heartbeats. Periodic ones carry it too, in case others are lost.
    pub fn open_round(&self) -> Option<u64> {
        (!self.requests.is_empty()).then_some(self.round)
    }

    /// `member` has answered a heartbeat of this leadership.
    pub fn echoed(&mut self, member: MemberId, round: u64) {
        if round <= self.round {
            let last = self.echoed.entry(member.get()).or_default();
            *last = round.max(*last);
        }
    }

    /// Takes the next request that a quorum has confirmed.
    pub fn confirmed(&mut self, me: MemberId, conf: &ConfState) -> Option<(Reader, LogIndex)> {
        let &(round, reader, index) = self.requests.front().filter(|it| it.0 <= self.round)?;
        let agrees = |id: &&u64| **id == me.get() || self.echoed.get(id) >= Some(&round);
        let has_quorum = |voters: &Vec<u64>| {
            voters.is_empty() || voters.iter().filter(agrees).count() > voters.len() / 2
        };
        if !has_quorum(&conf.voters) || !has_quorum(&conf.voters_outgoing) {
            return None;
        }
        self.requests.pop_front();
        Some((reader, index))
    }
}

/// Adds `round` to a heartbeat that already has its time.
pub fn append_round(message: &mut Message, round: u64) {
    if message.get_msg_type() == MessageType::MsgHeartbeat && message.context.len() == TIME_BYTES {
        message.context = [&message.context[..], &round.to_le_bytes()].concat().into();
    }
}

/// Takes the round out of a heartbeat response.
pub fn take_round(message: &mut Message) -> Option<u64> {
    let is_response = message.get_msg_type() == MessageType::MsgHeartbeatResponse;
    let round = message.context.get(TIME_BYTES..).filter(|_| is_response)?.try_into().ok()?;
    message.context.truncate(TIME_BYTES);
    Some(u64::from_le_bytes(round))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(raw: u64) -> MemberId {
        MemberId::new(raw).unwrap()
    }

    fn reader(read: u64) -> Reader {
        Reader { process: ProcessId(0), run: RunId(1), read }
    }

    fn conf(voters: &[u64], outgoing: &[u64]) -> ConfState {
        ConfState { voters: voters.into(), voters_outgoing: outgoing.into(), ..Default::default() }
    }

    #[test]
    fn only_a_round_that_began_after_the_request_confirms_it() {
        let (mut leader, conf) = (Confirmation::default(), conf(&[1, 2, 3], &[]));
        leader.request(reader(1), LogIndex(5));
        assert!(leader.begin_round() && !leader.begin_round());
        leader.request(reader(2), LogIndex(6));
        leader.echoed(id(2), 2);
        leader.echoed(id(9), 1);
        assert_eq!(leader.confirmed(id(1), &conf), None);
        leader.echoed(id(2), 1);
        assert_eq!(leader.confirmed(id(1), &conf), Some((reader(1), LogIndex(5))));
        assert!(leader.begin_round());
        assert_eq!(leader.confirmed(id(1), &conf), None);
        leader.echoed(id(3), 2);
        assert_eq!(leader.confirmed(id(1), &conf), Some((reader(2), LogIndex(6))));
        assert_eq!(leader.open_round(), None);
    }

    #[test]
    fn a_new_leader_answers_with_the_first_entry_of_its_term() {
        let mut leader = Confirmation::new(LogIndex(8));
        leader.request(reader(1), LogIndex(5));
        leader.begin_round();
        assert_eq!(leader.confirmed(id(1), &conf(&[1], &[])), Some((reader(1), LogIndex(8))));
    }

    #[test]
    fn a_joint_configuration_needs_both_majorities() {
        let (mut leader, conf) = (Confirmation::default(), conf(&[1, 2, 4], &[1, 2, 3]));
        leader.request(reader(1), LogIndex(5));
        leader.begin_round();
        leader.echoed(id(4), 1);
        assert_eq!(leader.confirmed(id(1), &conf), None);
        leader.echoed(id(3), 1);
        assert!(leader.confirmed(id(1), &conf).is_some());
    }
}
