//! What a replica concludes from the measurements of its disk.
//!
//! - `judgement.rs`: whether the disk is healthy, and which voters should lead instead. The status,
//!   the impediments and the reports to the peers all follow from it. Read this first
//! - `budget.rs`: how much the Raft log may still grow

mod budget;
mod judgement;
#[cfg(test)]
mod tests;

pub use budget::{is_control, Budget, Purpose, Slack};
pub use judgement::{Judgement, Observation};
