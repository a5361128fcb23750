//! Before it campaigns, a member asks the other voters how much of the log they have.
//!
//! Mako has already executed the logs that its leader accepted. Electing a member with a shorter
//! log would make that database diverge needlessly. The survey only delays a campaign and never
//! affects a vote, so a better member that fails to campaign blocks nothing.

use std::collections::BTreeSet;

use super::context::View;
use crate::ids::{ProcessId, Time};
use crate::replica::membership::peers::Peers;
use crate::replica::node::Node;
use crate::types::message::Fitness;

/// Answers normally take one round trip. These limits are for a process that is stalled.
const TIMEOUT_MS: u64 = 50;
const TIMEOUT_ROUND_TRIPS: u64 = 2;

/// The connected voters.
pub fn voters_to_survey(node: &Node, peers: &Peers) -> BTreeSet<ProcessId> {
    let voters = peers.connected().filter(|(_, peer)| {
        peer.member_in(node.lineage().id).is_some_and(|member| node.has_voter(member))
    });
    voters.map(|(process, _)| process).collect()
}

/// Whether more would be lost by electing `other` than by electing `one`.
pub fn is_better(one: &Fitness, other: &Fitness) -> bool {
    one.is_fit && (one.log_end, one.has_accepted) > (other.log_end, other.has_accepted)
}

/// A survey that waits for answers.
#[derive(Debug)]
pub struct Survey {
    started: Time,
    unanswered: BTreeSet<ProcessId>,
    better: Option<ProcessId>,
}

impl Survey {
    pub fn new(view: &View) -> Self {
        Self { started: view.moment, unanswered: view.voters_to_survey.clone(), better: None }
    }

    pub fn record(&mut self, from: ProcessId, theirs: &Fitness, ours: &Fitness) {
        if self.unanswered.remove(&from) && is_better(theirs, ours) {
            self.better = Some(from);
        }
    }

    pub fn is_over(&self, view: &View) -> bool {
        let timeout_ms = TIMEOUT_MS.max(TIMEOUT_ROUND_TRIPS * view.round_trip_ms);
        self.unanswered.is_empty() || view.moment.millis_since(self.started) >= timeout_ms
    }

    /// A voter that should lead instead of this member.
    pub fn better(&self) -> Option<ProcessId> {
        self.better
    }
}
