//! The read barrier: Raft's ReadIndex. Time only ends a wait; it never proves anything.
//!
//! - `barriers.rs`: the reads of this replica, from the call to the delivery. Read this first
//! - `confirmation.rs`: how a leader proves that it still leads
//! - `exchange.rs`: the messages between the two

mod barriers;
mod confirmation;
mod exchange;

pub use barriers::{Barriers, Obstacle};
pub use confirmation::{append_round, Confirmation};
pub use exchange::{index_obstacle, obstacle, Exchange};
