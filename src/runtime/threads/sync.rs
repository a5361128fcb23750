//! Small tools on the standard locks. Those use no thread-local, so they work while a thread exits.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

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

/// A number that one thread sets and others can wait for. Without waiters, it takes no lock.
#[derive(Default)]
pub struct Gauge {
    value: AtomicU64,
    waiters: AtomicUsize,
    mutex: Mutex<()>,
    changed: Condvar,
}

impl Gauge {
    pub fn set(&self, value: u64) {
        if self.value.load(Ordering::Relaxed) == value {
            return;
        }
        self.value.store(value, Ordering::SeqCst);
        if self.waiters.load(Ordering::SeqCst) > 0 {
            drop(locked(&self.mutex));
            self.changed.notify_all();
        }
    }

    /// Returns the value once it is at least `wanted`, or after `timeout`.
    pub fn wait_for(&self, wanted: u64, timeout: Duration) -> u64 {
        let value = || self.value.load(Ordering::SeqCst);
        if value() < wanted && !timeout.is_zero() {
            self.waiters.fetch_add(1, Ordering::SeqCst);
            drop(
                self.changed
                    .wait_timeout_while(locked(&self.mutex), timeout, |()| value() < wanted),
            );
            self.waiters.fetch_sub(1, Ordering::SeqCst);
        }
        value()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gauge_wakes_its_waiter_at_the_wanted_value_or_the_timeout() {
        let gauge = Gauge::default();
        gauge.set(1);
        assert_eq!(gauge.wait_for(2, Duration::from_millis(1)), 1);
        std::thread::scope(|scope| {
            let waiter = scope.spawn(|| gauge.wait_for(3, Duration::MAX));
            while gauge.waiters.load(Ordering::SeqCst) == 0 {
                std::thread::yield_now();
            }
            gauge.set(2);
            gauge.set(3);
            assert_eq!(waiter.join().unwrap(), 3);
        });
    }
}
