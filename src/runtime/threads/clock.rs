//! A clock for the rate limits of log messages, which any thread can read.

use std::sync::OnceLock;
use std::time::Instant;

use crate::ids::Time;

/// The time since the first call in this process. It is not comparable with a replica's time.
pub(crate) fn now() -> Time {
    static ORIGIN: OnceLock<Instant> = OnceLock::new();
    Time(ORIGIN.get_or_init(Instant::now).elapsed().as_micros() as u64)
}
