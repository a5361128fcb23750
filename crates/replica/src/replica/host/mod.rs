//! The state of the host and its database: when the host starts, pauses and stops, and whether this
//! replica should lead at all.
//!
//! Saves, loads, digests and transfers state what they need as [`Claims`]. No other folder decides
//! whether the host may execute. Two rules always hold:
//!
//! - The watermark of a tenure is published only after its start callback has returned.
//! - The host is not started or resumed while a callback needs a still database. A host that
//!   executes first does not lead after one of its logs was lost or dropped, until it has undone
//!   that or its database has been replaced. With a watermark, any refusal has that effect.
//!
//! - `coordinator.rs`: [`Host`], which owns the components below. Read this first
//! - `impediments.rs`: every reason not to lead, with a table of its effects
//! - `gate.rs`: whether the host is the announced leader, and whether its logs are accepted
//! - `pause.rs`: stops a leader's host for a transfer, a save or a digest
//! - `stop.rs`: the clean stop, seal or takeover that follows when a host has stopped
//! - `notifier.rs`: turns what the host should be doing into the calls that it gets
//! - `database.rs`: whether the database is clean, speculative or diverged
//! - `trust.rs`: its origin, and whether a check has cast doubt on it
//! - `tenure.rs`, `held_logs.rs`, `undo.rs`: the other rules for a host with a watermark
//!
//! # Design
//!
//! - One table lists the impediments to leading, such as a missing database or a stuck callback.
//! - The replica publishes what the host should be doing, instead of sending it commands. A state
//!   machine compares the latest directive with what the host was last told. A slow callback
//!   therefore cannot make it carry out a stale resume.
//! - A pause ends only after its callback has returned, so the replica knows whether the last
//!   batches were accepted.
//! - A refused log ends the host's leadership, because the partition's next log would move the
//!   watermark past it.
//! - An undo comes before everything that its takeover releases, because later leaders may reuse
//!   timestamps that were never logged. Anything else that would reach the database first makes the
//!   replica reload instead (`undo.rs`).

mod context;
mod coordinator;
mod database;
mod gate;
mod held_logs;
mod impediments;
pub mod notifier;
mod pause;
mod stop;
mod tenure;
#[cfg(test)]
mod tests;
mod trust;
mod undo;

pub(super) use context::{Action, AdoptionClaim, Claims, OwnTerm, PeerDatabases, View};
pub(super) use coordinator::Host;
pub(super) use database::{Database, DatabaseChange};
pub(super) use gate::RaftView;
pub(super) use held_logs::Overflow;
pub use impediments::NeverLeads;
pub(super) use impediments::{Candidacy, Impediment, Impediments};
pub(super) use pause::Pause;
pub(super) use stop::{Retirement, Stop};
pub(super) use trust::Participation;
