//! Flow control: how many bytes of entries and snapshots may be on their way to one peer.
//!
//! - `controller.rs`: the window of one peer, and what limits it. Read this first
//! - `delivery_rate.rs`: the estimate from which the window follows
//! - `answer.rs`: the entries on their way to a peer that has fetched them
//!
//! `../replication/windows.rs` connects them to raft-rs and to the snapshot sender.
//!
//! # Design
//!
//! The leader keeps a window, in bytes, for each follower. It covers three minimum round trips plus
//! a TCP retransmission timeout, since one lost packet delays the whole link, and never exceeds the
//! credit that the follower has granted. Proposals are limited to the window that a majority needs.
//! raft-rs counts messages instead of bytes, so it is given a window of one message, which the flow
//! controller reopens.
//!
//! Links often share a bottleneck. If two are comparably fast and one falls behind, the other's
//! window shrinks to keep the followers together, so that a failover does not wait for a backlog.

mod answer;
mod controller;
mod delivery_rate;

#[cfg(test)]
mod tests;

pub use controller::{FlowController, FlowLimit, FlowStatus, WindowBounds};
