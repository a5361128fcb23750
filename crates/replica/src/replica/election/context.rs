//! What the election component reads, and what it asks the replica to do.

use std::collections::BTreeSet;

use raft::StateRole;

use super::eligibility::Eligibility;
use crate::ids::{LogIndex, MemberId, ProcessId, Term, Time};
use crate::replica::node::Node;
use crate::types::message::PeerMessage;

/// The state of the replica at the time of an event.
#[derive(Clone, Debug)]
pub struct View {
    /// The time of the last tick.
    pub now: Time,
    /// The time of this turn, which advances between ticks.
    pub moment: Time,
    /// The round trip to the farthest connected peer.
    pub round_trip_ms: u64,
    /// `None` unless the replica is a member.
    pub raft: Option<RaftState>,
    pub eligibility: Eligibility,
    /// Enough voters are connected to elect a leader.
    pub sees_majority: bool,
    /// The configuration asks this process to campaign first after a start.
    pub is_designated: bool,
    /// This process is the preferred leader.
    pub is_preferred: bool,
    /// The host waits for logs that are not committed.
    pub has_accepted: bool,
    /// The connected voters whose release answers a survey.
    pub voters_to_survey: BTreeSet<ProcessId>,
}

/// The state of the raft-rs node.
#[derive(Clone, Copy, Debug)]
pub struct RaftState {
    pub id: MemberId,
    pub term: Term,
    pub role: StateRole,
    pub leader: Option<MemberId>,
    /// The term and index of the last entry.
    pub log_end: (Term, LogIndex),
    pub commit: LogIndex,
    /// Ticks since the last message from a leader, or since the last campaign.
    pub elapsed_ticks: usize,
    /// A founding member with no term and no entry.
    pub is_blank: bool,
    pub is_voter: bool,
    /// Every committed entry is applied, so the membership is current.
    pub knows_members: bool,
    /// Every entry is on disk.
    pub is_written: bool,
}

impl RaftState {
    pub fn of(node: &Node) -> Self {
        Self {
            id: node.id(),
            term: node.term(),
            role: node.role(),
            leader: node.leader(),
            log_end: node.log_end(),
            commit: node.commit_index(),
            elapsed_ticks: node.election_elapsed_ticks(),
            is_blank: node.is_blank(),
            is_voter: node.is_voter(),
            knows_members: node.knows_the_members(),
            is_written: node.is_written(),
        }
    }
}

/// What the replica must do, in order.
#[derive(Debug, PartialEq)]
pub enum Action {
    Send(ProcessId, PeerMessage),
    /// Become a follower without a leader, in the same term.
    ForgetLeader,
    /// Start a pre-vote.
    Campaign,
    /// Count the election timeout from now.
    RestartTimer,
    Log(String),
}

/// What to do with another member's request for a vote or a pre-vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Pass it to raft-rs.
    Deliver,
    /// Drop it: this member's own campaign takes precedence.
    Ignore,
    /// Abandon this member's campaign or forget its leader, then pass it to raft-rs.
    Yield,
}
