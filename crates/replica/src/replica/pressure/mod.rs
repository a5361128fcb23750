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
//! Rates come from the slots and indexes that are reported anyway. The apply workers read no clock.
//!
//! # Design
//!
//! - A window limits both the number and the size of logs, because a host's cost may follow either.
//!   An entry holds at most a sixteenth of it, because followers report only whole entries.
//! - It grows only as far as the load has tested the host. Otherwise a trickle of cheap logs would
//!   open it for a burst of slow ones.
//! - A follower does not stop the shard. It is ignored while it pauses, and one that is far behind
//!   only halves the rate.
//! - Logs wait in the outbox, not in the intake. `Replica` thus knows their age and their size, and
//!   the intake only enforces a total.
//! - Hosts that execute first are not paced, because an unproposed log that is lost would make
//!   their database diverge.
//! - A new leader starts with 128 logs or 32 KiB, and raises that up to eightfold with each report
//!   from the followers. If cheap logs turn slow, those that were already proposed can take much
//!   longer than the horizon.
//! - A queue stands once a log has waited for `raft.apply_backlog_ms` to be proposed, counting only
//!   time in which the shard committed and `apply` made progress. After `apply` has been blocked,
//!   the queue must wait twice as long to stand again.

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
