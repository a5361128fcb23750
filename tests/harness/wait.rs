//! Polling, for conditions that no event announces.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use super::SOON;

/// Leaves the processor to the replicas and to other tests.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Repeats an operation until it succeeds. Panics with its last error after [`SOON`].
#[track_caller]
pub fn eventually<T, E: Debug>(mut attempt: impl FnMut() -> Result<T, E>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(result) => return result,
            Err(error) => assert!(began.elapsed() < SOON, "{error:?}"),
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

#[track_caller]
pub fn wait_for(what: &str, mut holds: impl FnMut() -> bool) {
    eventually(|| holds().then_some(()).ok_or(what));
}

#[track_caller]
pub fn wait_until(holds: impl FnMut() -> bool) {
    wait_for("the condition did not become true", holds);
}
