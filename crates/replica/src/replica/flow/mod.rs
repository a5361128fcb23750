//! Flow control: how many bytes of entries and snapshots may be on their way to one peer.
//!
//! - `controller.rs`: the window of one peer, and what limits it. Read this first
//! - `delivery_rate.rs`: the estimate from which the window follows
//! - `answer.rs`: the entries on their way to a peer that has fetched them
//!
//! `../replication/windows.rs` connects them to raft-rs and to the snapshot sender.

mod answer;
mod controller;
mod delivery_rate;

#[cfg(test)]
mod tests;

pub use controller::{FlowController, FlowLimit, FlowStatus, WindowBounds};
