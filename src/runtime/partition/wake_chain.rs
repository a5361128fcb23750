//! Wakes many apply workers without delaying the event loop.
//!
//! Waking a thread on another core costs microseconds. The loop therefore wakes only as many
//! threads as there are cores, and each of them wakes the next before it calls the host.

use std::collections::VecDeque;
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use super::handle::Partition;
use crate::runtime::threads::sync::locked;

/// The partitions whose apply workers have work and have not been woken yet.
#[derive(Default)]
pub struct WakeChain {
    waiting: Mutex<VecDeque<Arc<Partition>>>,
    /// The length of that list, so that an empty one needs no lock.
    length: AtomicUsize,
}

impl WakeChain {
    /// Wakes `at_once` of `partitions` and queues the others, leaving the vector empty.
    pub fn wake(&self, partitions: &mut Vec<Arc<Partition>>, at_once: NonZeroUsize) {
        if partitions.len() > at_once.get() {
            let mut waiting = locked(&self.waiting);
            waiting.extend(partitions.drain(at_once.get()..));
            self.length.store(waiting.len(), Ordering::SeqCst);
        }
        // A thread that has woken by itself may have looked at the list before it was filled.
        if partitions.drain(..).filter(|it| it.apply_queue().wake()).count() == 0 {
            self.pass_on();
        }
    }

    /// Wakes the next thread that still sleeps. One that is awake may be stuck in the host, and
    /// would never continue the chain.
    pub(super) fn pass_on(&self) {
        if self.length.load(Ordering::SeqCst) > 0 {
            while self.next().is_some_and(|it| !it.apply_queue().wake()) {}
        }
    }

    fn next(&self) -> Option<Arc<Partition>> {
        let mut waiting = locked(&self.waiting);
        let next = waiting.pop_front();
        self.length.store(waiting.len(), Ordering::SeqCst);
        next
    }
}
