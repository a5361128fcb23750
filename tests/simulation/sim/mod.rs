//! The deterministic simulator: a whole shard in one thread, from one seed, on the real `replica/`.
//!
//! Open `world.rs` first (the loop over events), then `plan.rs` (what a seed stands for), `faults.rs`
//! and `invariants/`.

// Two programs share this module, the tests and the command: each uses its part of it.
#![allow(dead_code)]

pub mod bank;
pub mod bridge;
pub mod careless;
pub mod condense;
pub mod describe;
pub mod disk;
pub mod faults;
pub mod features;
pub mod figure8;
pub mod invariants;
pub mod life;
pub mod load;
pub mod membership;
pub mod moving;
pub mod network;
pub mod operator;
pub mod plan;
pub mod profiles;
pub mod random;
pub mod reads;
pub mod replacing;
pub mod run;
pub mod schedule;
pub mod shards;
pub mod snapshot;
pub mod trace;
pub mod transcript;
pub mod turn;
pub mod world;
