//! The threads and tasks that wait for space in a queue, in their order of arrival.

use std::collections::VecDeque;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::{Duration, Instant};

use crate::runtime::threads::sync::locked;

pub struct Waiter {
    /// All waits are equally long, so this is also the order of arrival.
    pub deadline: Instant,
    /// The space that it needs, or 0 if it has reserved that already.
    pub cost: usize,
    /// How often the gate had closed when its submission began.
    pub closings: u64,
    /// Another log may have taken its part of the allowance, which therefore no longer applies to it.
    /// Used under the queue's lock.
    pub is_overtaken: AtomicBool,
    thread: Condvar,
    task: Mutex<Option<Waker>>,
}

impl Waiter {
    pub fn new(deadline: Instant, cost: usize, closings: u64) -> Arc<Self> {
        let (is_overtaken, thread, task) = Default::default();
        Arc::new(Self { deadline, cost, closings, is_overtaken, thread, task })
    }

    pub fn sleep<'a, T>(&self, guard: MutexGuard<'a, T>, timeout: Duration) -> MutexGuard<'a, T> {
        self.thread.wait_timeout(guard, timeout).unwrap_or_else(PoisonError::into_inner).0
    }

    pub fn set_waker(&self, waker: Waker) {
        let replaced = locked(&self.task).replace(waker);
        drop(replaced);
    }

    pub fn is_task(&self) -> bool {
        locked(&self.task).is_some()
    }

    /// A waker is the host's code, so the caller must hold no lock.
    pub fn wake(&self) {
        let task = locked(&self.task).clone();
        match task {
            Some(waker) => waker.wake(),
            None => self.wake_thread(),
        }
    }

    pub fn wake_thread(&self) {
        self.thread.notify_one();
    }
}

#[derive(Default)]
pub struct Waiters(VecDeque<Arc<Waiter>>);

impl Waiters {
    /// A submitter that waits in steps gets its former place. One that has reserved its space goes
    /// first, because the others may be waiting for that space.
    pub fn insert(&mut self, waiter: Arc<Waiter>) {
        let is_ahead = |other: &Arc<Waiter>| {
            waiter.cost > 0 && (other.cost == 0 || other.deadline <= waiter.deadline)
        };
        // From the back, because thousands of tasks may be waiting.
        let place = self.0.iter().rposition(is_ahead).map_or(0, |last| last + 1);
        self.0.insert(place, waiter);
    }

    pub fn remove(&mut self, waiter: &Arc<Waiter>) {
        if let Some(place) = self.0.iter().position(|other| Arc::ptr_eq(other, waiter)) {
            self.0.remove(place);
        }
    }

    pub fn first(&self) -> Option<&Arc<Waiter>> {
        self.0.front()
    }

    pub fn is_first(&self, waiter: &Arc<Waiter>) -> bool {
        self.first().is_some_and(|first| Arc::ptr_eq(first, waiter))
    }

    /// The first waiters that together need at most `space`.
    pub fn fitting(&self, space: usize) -> impl Iterator<Item = &Arc<Waiter>> {
        self.0.iter().scan(space, |space, waiter| {
            *space = space.checked_sub(waiter.cost)?;
            Some(waiter)
        })
    }
}
