//! The read barrier: Raft's ReadIndex. Time only ends a wait; it never proves anything.
//!
//! - `barriers.rs`: the reads of this replica, from the call to the delivery. Read this first
//! - `confirmation.rs`: how a leader proves that it still leads

mod barriers;
mod confirmation;

pub use barriers::Barriers;
pub use confirmation::{append_round, take_round, Confirmation, Reader};
