//! The tests of `docs/contract.md` with the host in `ctest/node`.

use std::time::Duration;

mod bad_input;
mod checker;
mod delivery;
mod failover;
mod faults;
mod lifecycle;
mod lost_logs;
mod sole_executor;

type Case = (&'static str, fn());

/// The processes of the default cluster.
const ALL: &[usize] = &[0, 1, 2];
const LOG_BYTES: usize = 300;
const SECOND: Duration = Duration::from_secs(1);

pub fn all() -> impl Iterator<Item = &'static Case> {
    [
        bad_input::CASES,
        checker::CASES,
        delivery::CASES,
        failover::CASES,
        faults::CASES,
        lifecycle::CASES,
        lost_logs::CASES,
        sole_executor::CASES,
    ]
    .into_iter()
    .flatten()
}
