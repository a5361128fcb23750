//! The files of one shard's archive. The command writes and deletes them.
//!
//! - `names.rs`: what the names of the files say. Read this first
//! - `increment.rs`: the format of an increment
//! - `chain.rs`: opens the files of one chain
//! - `listing.rs`: what those files can restore, and which are missing
//! - `cluster_cut.rs`: where the shards of a cluster must stop together

mod chain;
mod cluster_cut;
mod increment;
mod listing;
mod names;

pub use chain::{Chain, Damage};
pub use cluster_cut::{ClusterCut, NoCut, Prefix};
pub use increment::{
    entry_hash, ConfirmedCommit, IncrementHeader, IncrementReader, IncrementWriter,
};
pub use listing::{Listing, Span};
pub use names::{BackupName, ChainName, FileName, IncrementName, Reason};
