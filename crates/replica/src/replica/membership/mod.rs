//! Who belongs to the shard, votes, and is connected.
//!
//! - `registry.rs`: the member table, which says what the members should be. `safety.rs` checks its changes
//! - `admission.rs`: how the leader admits, promotes and removes Raft members
//! - `health.rs`: the leader's view of the members, on which those checks rest
//! - `relay.rs`: how the other replicas pass a request to the leader
//! - `peers.rs`: what this process knows of the others
//! - `contacts.rs`: what it knows of processes without a link
//! - `table_choice.rs`: which table a process without a lineage uses
//! - `listing.rs`: the id that the table of a named shard gives to such a process
//! - `host_format.rs`: which format the hosts may write
//! - `view.rs`: what the components here and in `bootstrap/` read
//! - `unlisted.rs`: the removal of Raft members that the table no longer lists
//!
//! # Design
//!
//! - A removal takes two versions of the table: the first marks the member as leaving, and the
//!   second drops it after it has left the Raft configuration.
//! - An empty process does not pass on a table that it has learned. It saves one only if that gives
//!   its name a new id. It prefers the table of a leader that lists it, whatever the version. It
//!   sends only the table with which it was started, so that empty processes agree on the voters. A
//!   member takes that table only if it is the next version of its own, which is how
//!   `raft.moved_from` works in a shard with a table.
//! - The leader completes a move with another version of the table. From then on, a process of that
//!   name is refused if it was started at another address or has an earlier Raft id. The state of a
//!   move and the owning lineage are encoded in the table's list of earlier layouts, so that
//!   version 0.2.0 still reads the table.
//! - A new member joins as a learner, and is promoted once the other voters hold the Raft log up to
//!   its log start and a majority is keeping up.
//! - Peers also exchange the table when they connect, and the highest version within a lineage
//!   wins. Otherwise a replica that missed a change would refuse the new leader, and never receive
//!   the entries that introduce it.
//! - Only one voter may be joining or moving. Such a voter counts towards a bootstrap, so with two
//!   of them a network partition could create a second shard.
//!
//! A name replaces the fingerprint as the test of who belongs to a shard, but the fingerprint
//! remains its id on the wire and on disk, so that an existing shard can gain a name. The order of
//! the first members is part of the fingerprint, because it gives them their ids, so processes that
//! disagree about it cannot create a shard.
//!
//! A process that its files do not list has neither an id nor a port. A *stand-in*, which is a
//! replica without storage or links, looks for it in the member table. It answers the status
//! meanwhile, and reports a failed start as its own failure.

pub(super) mod admission;
pub(super) mod contacts;
#[cfg(test)]
pub(super) mod fixture;
pub(super) mod health;
pub(super) mod host_format;
pub(super) mod listing;
pub(super) mod peers;
pub(super) mod registry;
pub(super) mod relay;
pub(super) mod safety;
pub(super) mod table_choice;
pub(super) mod unlisted;
mod view;

pub(super) use registry::Exclusion;
pub(super) use view::{Acquaintance, Leader, View};
