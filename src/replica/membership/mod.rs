//! Who belongs to the shard, votes, and is connected.
//!
//! - `registry.rs`: the member table, which says what the members should be. `safety.rs` checks its changes
//! - `admission.rs`: how the leader admits, promotes and removes Raft members
//! - `health.rs`: the leader's view of the members, on which those checks rest
//! - `relay.rs`: how the other replicas pass a request to the leader
//! - `peers.rs`: what this process knows of the others
//! - `view.rs`: what the components here and in `bootstrap/` read
//! - `moving.rs`: changes by `raft.moved_from` in a shard that has no member table yet

pub(super) mod admission;
#[cfg(test)]
pub(super) mod fixture;
pub(super) mod health;
pub(super) mod moving;
pub(super) mod peers;
pub(super) mod registry;
pub(super) mod relay;
pub(super) mod safety;
mod view;

pub(super) use view::{Leader, View};
