//! Back-pressure: how many logs a leader accepts, for a host that executes after the commit.
//!
//! - `controller.rs`: [`Pressure`], which follows the logs of each partition. Read this first
//! - `window.rs`: how much one replica can apply in `raft.apply_backlog_ms`
//! - `allowance.rs`: the result, which the intake queues enforce
//!
//! # Design
//!
//! - Rates come from the slots and indexes that are reported anyway. The apply workers read no clock,
//!   and followers of earlier releases count too.
//! - A follower reports only whole entries, and one index for all partitions. Its delay is blamed on
//!   the partition of the entry after that index.

mod allowance;
mod controller;
#[cfg(test)]
mod tests;
mod window;

pub use allowance::{Allowance, Amount};
pub(super) use controller::{Pressure, Successor, View};
