//! The deterministic simulator: one to four shards in one thread, from one seed.
//!
//! - `run.rs`: the course of a run. Read this first
//! - `plan/`: the features and faults that a seed draws, and the profiles that weight them
//! - `world/`: the machines, the network and the loop over events
//! - `process/`: one incarnation: the real replica and driver, and the threads around them
//! - `host/`: the applications
//! - `faults/`, `operator/`: what happens to them
//! - `checks/`: what must hold
//! - `campaign/`: what must hold for many seeds together
//! - `coverage.rs`, `situations.rs`: what the runs have reached
//! - `transcript.rs`: scripted runs

#[macro_use]
pub mod table;

pub mod campaign;
pub mod checks;
pub mod condense;
pub mod coverage;
pub mod describe;
pub mod faults;
pub mod host;
pub mod operator;
pub mod plan;
pub mod process;
pub mod random;
pub mod run;
pub mod situations;
pub mod trace;
pub mod transcript;
pub mod world;
