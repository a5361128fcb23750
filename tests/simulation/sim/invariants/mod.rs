//! What must hold after every step: of messages and logs (`checks.rs`), of what a host is told (`account.rs`), and of where the
//! logs are (`databases.rs`, `durability.rs`, `snapshots.rs`); and what must hold when the faults have stopped (`settle.rs`, `recovery.rs`).
//!
//! `completeness.rs` and `excuses.rs` judge the databases independently of what the replicas report.
//! `tolerance.rs` decides which losses may be injected.

pub mod account;
pub mod checks;
pub mod completeness;
pub mod databases;
pub mod durability;
pub mod excuses;
pub mod recovery;
pub mod settle;
pub mod snapshots;
pub mod tolerance;
