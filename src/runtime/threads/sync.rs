//! Small tools on the standard locks. Those use no thread-local, so they work while a thread exits.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// Ignores poisoning. The critical sections only move values in or out, so the data is consistent.
pub fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A flag that is set once and can be waited for.
#[derive(Default)]
pub struct Latch {
    is_open: Mutex<bool>,
    opened: Condvar,
}

impl Latch {
    pub fn open(&self) {
        *locked(&self.is_open) = true;
        self.opened.notify_all();
    }

    pub fn is_open(&self) -> bool {
        *locked(&self.is_open)
    }

    /// Returns whether it opened before the deadline.
    pub fn wait(&self, deadline: Instant) -> bool {
        let left = deadline.saturating_duration_since(Instant::now());
        let waited = self.opened.wait_timeout_while(locked(&self.is_open), left, |it| !*it);
        *waited.unwrap_or_else(PoisonError::into_inner).0
    }
}
