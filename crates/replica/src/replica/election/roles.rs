//! Election state that belongs to one role, and is dropped when the role ends.

use super::survey::Survey;
use crate::ids::{Term, Time};

/// A follower that has known no leader since it started. It leaves the first campaign to the
/// designated process. The role ends when a leader is known, or when this member takes that turn.
#[derive(Debug)]
pub struct NewFollower {
    /// The timer starts no campaign before this time (`raft.form_wait_ms`).
    pub waits_until: Time,
    /// This process bootstrapped the shard, so it campaigns first even if it is not designated.
    pub bootstrapped: bool,
}

/// A member that seeks election, including the steps before raft-rs calls it a candidate. The role
/// ends when a leader is known, which may be this member.
#[derive(Debug, Default)]
pub struct Candidate {
    /// When to campaign without waiting for the timer.
    pub due_at: Option<Time>,
    /// The survey that precedes the campaign, while it runs.
    pub survey: Option<Survey>,
    /// The term in which this member last asked for pre-votes.
    pub pre_vote_term: Option<Term>,
    /// The term in which this member led until it lost its quorum.
    pub led_term: Option<Term>,
}
