//! Randomness from the operating system.

use crate::ids::RunId;

pub(super) fn random() -> u64 {
    getrandom::u64().expect("the operating system provides random numbers")
}

/// A run's number: random, and never 0.
pub(super) fn new_run() -> RunId {
    RunId(random().max(1))
}
