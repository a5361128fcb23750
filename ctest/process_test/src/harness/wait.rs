//! Polls for events in other processes.

use std::time::{Duration, Instant};

/// Polls until `probe` has a result. `None` after the timeout.
pub fn poll<T>(timeout: Duration, mut probe: impl FnMut() -> Option<T>) -> Option<T> {
    let began = Instant::now();
    loop {
        let result = probe();
        if result.is_some() || began.elapsed() >= timeout {
            return result;
        }
        let (shortest, longest) = (Duration::from_millis(10), Duration::from_millis(200));
        std::thread::sleep((began.elapsed() / 20).clamp(shortest, longest));
    }
}

#[track_caller]
pub fn for_value<T>(what: &str, timeout: Duration, probe: impl FnMut() -> Option<T>) -> T {
    let Some(result) = poll(timeout, probe) else {
        panic!("timed out after {timeout:?} waiting for {what}")
    };
    result
}

#[track_caller]
pub fn until(what: &str, timeout: Duration, mut holds: impl FnMut() -> bool) {
    for_value(what, timeout, || holds().then_some(()));
}

/// Polls at a fixed interval, for a caller that must react at once. The probe's error describes the
/// current state, and is shown after the timeout.
#[track_caller]
pub fn every<T, E: std::fmt::Display>(
    interval: Duration,
    what: &str,
    timeout: Duration,
    mut probe: impl FnMut() -> Result<T, E>,
) -> T {
    let began = Instant::now();
    loop {
        match probe() {
            Ok(result) => return result,
            Err(_) if began.elapsed() < timeout => std::thread::sleep(interval),
            Err(state) => panic!("timed out after {timeout:?} waiting for {what}: {state}"),
        }
    }
}
