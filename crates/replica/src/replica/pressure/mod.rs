//! Back-pressure for a host that executes after the commit: how quickly a leader proposes its logs,
//! and how many of them may wait.
//!
//! - `controller.rs`: [`Pressure`], which connects the parts below. Read this first
//! - `pacer.rs`: how much of one partition may be proposed
//! - `window.rs`: how much one replica can apply in `raft.apply_backlog_ms`
//! - `follower.rs`: whether the quickest follower limits a partition
//! - `standing_queue.rs`: when submitters are slowed
//! - `account.rs`: which bytes count against `raft.queue_bytes`
//! - `half_rate.rs`: the limit that drains a backlog
//!
//! Rates come from the slots and indexes that are reported anyway. The apply workers read no clock,
//! and followers of earlier releases count too.

mod account;
mod controller;
mod follower;
mod half_rate;
mod pacer;
mod standing_queue;
#[cfg(test)]
mod tests;
mod window;

pub(super) use controller::{Pressure, View};
pub(super) use follower::Successor;
