//! Who belongs to the shard, votes, and is connected.
//!
//! - `registry.rs`: the member table, which says what the members should be. `safety.rs` checks its changes
//! - `admission.rs`: how the leader admits, promotes and removes Raft members
//! - `health.rs`: the leader's view of the members, on which those checks rest
//! - `relay.rs`: how the other replicas pass a request to the leader
//! - `peers.rs`: what this process knows of the others
//! - `contacts.rs`: what it knows of processes without a link
//! - `table_choice.rs`: which table a process without a lineage uses
//! - `view.rs`: what the components here and in `bootstrap/` read
//! - `moving.rs`: changes by `raft.moved_from` in a shard that has no member table yet

pub(super) mod admission;
pub(super) mod contacts;
#[cfg(test)]
pub(super) mod fixture;
pub(super) mod health;
pub(super) mod moving;
pub(super) mod peers;
pub(super) mod registry;
pub(super) mod relay;
pub(super) mod safety;
pub(super) mod table_choice;
mod view;

pub(super) use registry::Exclusion;
pub(super) use view::{Acquaintance, Leader, View};
