//! Leadership transfer, and the preferred leader.
//!
//! The leader holds its submitters, waits until everything accepted is committed, and tells the
//! target to campaign. If that fails it resumes. raft-rs 0.7 drops proposals during a transfer, so
//! nothing may be proposed then.
//!
//! A target that was told to campaign may do so at any later time, and deposes the leader of that
//! term. The leader therefore admits submitters again only once it leads in a later term.
//!
//! - `coordinator.rs`: [`Transfer`] takes events and a [`View`], and returns [`Action`]s. Read
//!   this first
//! - `context.rs`: the view and the actions
//! - `followers.rs`: builds the view of the followers
//! - `successor.rs`: which follower should lead next
//! - `stages.rs`: the stages and deadlines of one transfer, and the backoff after a failure
//! - `requests.rs`: requests for a preferred leader, which are replicated through the log
//! - `setbacks.rs`: keeps leadership away from a voter on which it has failed
//! - `drain.rs`: whether the operator is about to stop this process

mod context;
mod coordinator;
mod drain;
mod followers;
mod requests;
mod setbacks;
mod stages;
mod successor;
#[cfg(test)]
mod tests;

pub(super) use context::{Action, Target, View};
pub(super) use coordinator::{Resignation, Transfer};
pub(super) use drain::{Drain, Grants};
pub(super) use followers::{followers, outrun_peers};
pub(super) use requests::{Applied, TransferRequests};
pub(super) use setbacks::Setbacks;
