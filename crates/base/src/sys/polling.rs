//! The pauses of a caller that asks a replica repeatedly until an operation has finished.

use std::time::{Duration, Instant};

const PAUSE_MIN: Duration = Duration::from_millis(2);
/// A replica forgets a request, such as that of `init`, unless it is repeated soon.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Each pause is a quarter of the wait so far, so that a quick operation also returns quickly.
pub struct Polling(Instant);

impl Polling {
    /// The wait begins now.
    pub fn begin() -> Self {
        Self(Instant::now())
    }

    /// The time since then.
    pub fn waited(&self) -> Duration {
        self.0.elapsed()
    }

    /// The length of the next pause.
    pub fn interval(&self) -> Duration {
        (self.waited() / 4).clamp(PAUSE_MIN, PAUSE_MAX)
    }

    /// Sleeps for that long.
    pub fn pause(&self) {
        std::thread::sleep(self.interval());
    }
}
