//! The state that exists only while a member is the Raft leader.
//!
//! - `role.rs`: [`Leading`], which owns that state and is dropped with the term. Read this first
//! - `followers.rs`: what the other members need of the log, and the facts for the assessment
//! - `links.rs`: the links that are missing between running voters
//! - `progress.rs`: whether commits or deliveries have stalled
//! - `pacing.rs`: slows the log down for a learner that the majority needs
//! - `absence.rs`: the members that have been silent for long

mod absence;
mod followers;
mod links;
mod pacing;
mod progress;
mod role;

pub(super) use followers::Followers;
pub(super) use pacing::Lag;
pub(super) use role::Leading;
