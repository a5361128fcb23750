//! Everything about one partition.
//!
//! - `handle.rs`: [`Partition`], which owns the rest. Read this first
//! - `intake.rs`: the queue from the submitters to the event loop, with its memory in `buffers.rs`
//! - `apply_queue.rs`, `wake_chain.rs`: the queue from the event loop to the apply worker
//! - `apply_worker.rs`: delivers the logs to the host, through `feed.rs`
//! - `ledger.rs`, `delivery_times.rs`: the counters
//! - `group_state.rs`: what the partitions of one Raft group share

mod apply_queue;
mod apply_worker;
mod buffers;
mod delivery_times;
mod feed;
mod group_state;
mod handle;
mod intake;
mod ledger;
mod refusal;
mod wake_chain;

pub use apply_worker::ApplyWorker;
pub use buffers::Buffers;
pub use group_state::GroupState;
pub use handle::Partition;
pub use intake::{Attempt, IntakeLimits, Watcher};
pub use ledger::{PartitionCounters, Waited};
pub use refusal::Refusal;
pub use wake_chain::WakeChain;
