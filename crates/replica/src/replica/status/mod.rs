//! What the operator sees of a replica. Everything here reads a [`View`], and nothing affects the
//! protocol, except that an idle replica sleeps only if it waits for nothing.
//!
//! - `report.rs`: the status of this replica and of its peers
//! - `waits.rs`: what the replica waits for, and when that is logged
//! - `explanations.rs`: the log message for each kind of wait
//! - `shortfall.rs`: whether this replica counts
//! - `stalls.rs`: which replicas keep a leader from committing

mod explanations;
mod report;
mod shortfall;
mod stalls;
mod view;
mod waits;

pub(super) use report::{peers, report, role};
pub(super) use shortfall::{own_shortfall, Evidence};
pub(super) use view::View;
pub(super) use waits::advice;
pub(super) use waits::{waits_for, WaitLog};
