//! How a process becomes a member of a lineage.
//!
//! - `coordinator.rs`: when a process without a lineage proposes one. Read this first
//! - `evidence.rs`: signs that the shard exists already
//! - `forming.rs`: the Paxos instance that decides the first members
//! - `identity.rs`: the process's place in a lineage, and when it gives that up
//! - `nodes.rs`: creates the Raft node of a member
//! - `quorum.rs`: whether a majority of the members is connected
//! - `survivor.rs`: whether a member may force a new cluster
//! - `hold.rs`: when a restored process may lead
//! - `seniority.rs`: the age of the lineage, and the halt of an accidental one
//! - `histories.rs`: whether a peer has another history of the same lineage
//! - `fork.rs`: which of two histories yields
//! - `notices.rs`: what the operator is told about lineages
//!
//! # Design
//!
//! - Each process reports its lineage and the end of its Raft log to its peers twice a second, in a
//!   `Standing` message. This is not part of the handshake, because the transport knows nothing
//!   about Raft and the membership can change while a connection is open.
//! - A shard is created only by all its voters together. The first election needs a majority.
//! - `init` lapses two seconds after its last repetition. A command that has timed out must not
//!   create a shard later.
//! - The creation time and the halt are in the file `LINEAGE`, in the data directory, and spread
//!   with the standings. An entry would raise the level of every new shard, and prevent a rollback.
//! - Wall clocks alone never halt a lineage. One wrong clock would stop the real shard. Members
//!   also pass on the age of their lineage by monotonic clocks, which is a lower bound. The uptime
//!   of a founder is an upper bound for its own lineage, and it halts only if the two bounds prove
//!   the order.
//!
//! # Histories
//!
//! A majority that returns from old copies reuses indexes and even terms within one lineage. Each
//! replica therefore keeps a table of its last committed terms, with the first index and the
//! leader's incarnation of each. A table can have gaps, so it also names the terms in which nothing
//! was committed. The table precedes all entries and snapshots on a link, and replicas whose tables
//! disagree exchange neither. Inquiries carry the table too, because an old copy refuses links from
//! members that were added later.
//!
//! Copies from before a change of members have a quorum of their own, so having a leader does not
//! make a history right.
//!
//! - A history that has changed its members since the fork never yields. Any other yields to a
//!   leader. If it has a leader too, that one yields once both have a quorum, which is impossible
//!   with the same members. Each replica thus needs to know only its own last change, and the rule
//!   needs no new level.
//! - Yielding deletes nothing, because either side may have acknowledged logs. The operator can
//!   choose either.
//!
//! The table and the last change have a file of their own, which earlier releases can ignore, so
//! they do not prevent a rollback.

mod coordinator;
pub(super) mod evidence;
mod fork;
mod forming;
mod histories;
mod hold;
mod identity;
pub(super) mod nodes;
pub(super) mod notices;
mod quorum;
mod seniority;
mod survivor;

pub(super) use coordinator::{init_end, unformed, Bootstrap, Obstacle};
pub(super) use fork::{Fork, RivalLeaders};
pub(super) use forming::Progress;
pub(super) use histories::Histories;
pub(super) use hold::Hold;
pub(super) use identity::Identity;
pub(super) use quorum::{is_dissolving, sees_majority, QuorumWatch};
pub(super) use seniority::Seniority;
pub(super) use survivor::{better_survivor, Survivor};
