//! The epochs of a cluster, as the leader of one shard takes part in them.
//!
//! An epoch has one leader in every shard. To the host it is one leadership: it is announced after
//! the opening, and steps down before the seal. Every rule is a function of the latest reports, which
//! hold only committed facts, so there is no coordinator and a second failure needs no further rule.
//!
//! - `coordinator.rs`: [`Cluster`], which takes this leader through an epoch. Read this first
//! - `reports.rs`: the latest report of each shard, and when this one sends its own
//! - `opening.rs`: the next opening, and whether a shard has lost data
//! - `gathering.rs`: the region in which all leaders should be
//! - `links.rs`: the links of this voter to those of the other shards
//! - `calls.rs`: whether the host's calls keep failing
//! - `interruptions.rs`: whether a host has just ended an epoch that no leader's failure explains
//! - `relocation.rs`: where leadership moves if two leaders have no link
//!
//! The state in the Raft log is in `types/log_start/timestamps.rs`.
//!
//! # Design
//!
//! - An opening lists the lineage and the seal of every shard. A shard that has lost data does not
//!   match them, or has a seal below another's release, and then no leader can compute the next
//!   opening.
//! - A planned seal lets the other hosts finish their calls, but only while its leader is heard. A
//!   call to a dead one would otherwise hold up the next epoch until the pause times out.
//! - A pause keeps the epoch. The replica promises the fastest clock for its stopped host.
//! - Every voter keeps a connection to every voter of the other shards, so a new leader gets
//!   reports at once. Heartbeats on these connections show which links work, and who leads.
//! - A leader without a link to another leader hands over. The shard with the higher number moves
//!   first, or both would keep moving. Neither needs a report from the other.
//! - Each leader judges the calls and replies that it sends, because only the sender's kernel can
//!   tell lost packets from a slow host. A failure counts only if the other leader reports after
//!   it, so a crash is not taken for a broken link.
//! - A running epoch belongs to the incarnations that opened it. Reports name them, so a shard that
//!   returns from old copies cannot join an epoch that its predecessor has executed.
//! - A process with an unknown lineage is believed only at a known address. That tells a shard that
//!   was restored alone from a copy in staging.
//! - The event loop opens a channel for the host's calls, and then gives its socket away. A call
//!   therefore wakes only its two threads. Each epoch needs new connections, usually one for each
//!   partition and direction. They are opened as soon as the other shard has sealed, unless one of
//!   the two leaders was asked to hand over. Their handshakes overlap the change of epoch, but
//!   still lengthen a failover or a transfer by their CPU time, and sometimes by round trips.

mod calls;
mod coordinator;
mod gathering;
mod interruptions;
mod links;
mod opening;
mod relocation;
mod reports;
#[cfg(test)]
mod tests;

pub(super) use coordinator::{Action, Cluster, View};
pub(super) use links::ShardLinks;
pub(super) use relocation::{Move, OtherShard, Reach, Relocation, Successor};
