//! Decides when a member campaigns. raft-rs runs the election itself, but its timer is disabled.
//!
//! [`Election`] takes events and a [`View`], and returns [`Action`]s.
//!
//! - `coordinator.rs`: the events and the decisions. Read this first
//! - `context.rs`: the view and the actions
//! - `eligibility.rs`: why a member abstains, or campaigns later than the others
//! - `roles.rs`: the state that exists only after a start, or only while a member seeks election
//! - `survey.rs`: the comparison of logs that precedes a campaign
//! - `timer.rs`: the randomized timer
//! - `timeout.rs`: the length of the election timeout
//!
//! # Design
//!
//! - The replica with the longest Raft log campaigns first. Any other winner would discard logs
//!   that the old leader has executed. A replica yields only once until another entry commits, or
//!   failed campaigns could make it wait forever.
//! - A leader that loses its quorum campaigns at once, and again whenever a link returns, for the
//!   same reason.
//! - Simultaneous campaigns are resolved in the pre-vote, where the candidate with the shorter log
//!   withdraws.
//! - A winner with a long backlog hands over at once, if delivering it would take longer than a
//!   transfer. The target of a transfer may take two election timeouts, because its predecessor has
//!   accepted its backlog.

mod context;
mod coordinator;
mod eligibility;
mod roles;
mod survey;
#[cfg(test)]
mod tests;
mod timeout;
mod timer;

pub(super) use context::{Action, RaftState, Verdict, View};
pub(super) use coordinator::Election;
pub(super) use eligibility::Eligibility;
pub(super) use survey::voters_to_survey;
pub(super) use timeout::ElectionTimeout;
