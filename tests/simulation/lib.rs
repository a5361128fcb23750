//! The simulator as a library, so that its tests and its command share one build.

// Its tests are in main.rs. `cargo test --lib` ignores `test = false`, and would compile it again.
#![cfg(not(test))]

pub mod sim;
