//! The archiver's time, which the tests emulate.

use std::time::Instant;

use crate::archive::time;

pub trait Clock: Send + Sync {
    /// In milliseconds since 1970. It can jump.
    fn now(&self) -> u64;

    /// For timeouts and pauses.
    fn instant(&self) -> Instant;
}

pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> u64 {
        time::now()
    }

    fn instant(&self) -> Instant {
        Instant::now()
    }
}
