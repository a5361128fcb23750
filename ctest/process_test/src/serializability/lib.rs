//! Checks that a history of appends, deletions and scans is strictly serializable. The method is
//! in the style of Elle, extended to deletions by the *phases* that `ctest/mako_history/group.h`
//! describes. It takes time in proportion to `n log n`.
//!
//! - `history.rs`: the input. Start here
//! - `footprint.rs`: what each transaction has read from others, and what it has left behind
//! - `commits.rs`: which transactions have committed
//! - `versions.rs`: the order of each key's versions, and which of them each read has seen
//! - `dependencies.rs`: the edges between transactions, including those of real time
//! - `graph.rs`: finds a short cycle
//! - `anomaly.rs`: the result
//! - `coverage.rs`: whether the history is large and varied enough to mean anything

mod anomaly;
mod commits;
mod coverage;
mod dependencies;
mod footprint;
mod graph;
mod history;
#[cfg(test)]
mod tests;
mod versions;

pub use anomaly::{Anomaly, AnomalyKind};
pub use coverage::Coverage;
pub use history::{Key, Operation, Outcome, Purpose, Seen, Slot, Transaction, TransactionId};

/// Returns what the history has covered, or its first anomaly.
pub fn check(transactions: Vec<Transaction>) -> Result<Coverage, Anomaly> {
    let history = history::History::new(transactions);
    let committed = commits::find(&history)?;
    let versions = versions::Versions::infer(&history, &committed)?;
    dependencies::check(&history, &committed, &versions)?;
    Ok(Coverage::measure(&history, &committed, &versions))
}
