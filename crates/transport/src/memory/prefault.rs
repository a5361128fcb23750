//! Takes the page faults of a growing log on a thread of its own, which also returns unused memory.
//!
//! Fresh memory costs up to a second of CPU time per gigabyte. At Mako's rates the event loop
//! cannot pay that and keep up with its sockets.

use std::sync::{Arc, Weak};

use parking_lot::{Condvar, Mutex};

use super::Slabs;

/// Fills the reserves of all [`Slabs`] that were made with it.
#[derive(Debug, Default)]
pub struct Prefaulter {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    pools: Vec<Weak<Slabs>>,
    idle_bytes_max: Option<usize>,
    has_work: bool,
    is_trim_due: bool,
    is_stopped: bool,
}

impl Prefaulter {
    pub(super) fn add(&self, slabs: &Arc<Slabs>) {
        self.state.lock().pools.push(Arc::downgrade(slabs));
    }

    pub(super) fn wake(&self) {
        self.state.lock().has_work = true;
        self.changed.notify_one();
    }

    /// Has the thread return memory that is no longer used. Call it about once a second.
    pub fn request_trim(&self) {
        self.state.lock().is_trim_due = true;
        self.wake();
    }

    /// Limits the empty slabs of each pool, and the size of the slabs of pools that are made later.
    pub fn set_idle_bytes_max(&self, bytes: Option<usize>) {
        self.state.lock().idle_bytes_max = bytes;
    }

    pub(super) fn idle_bytes_max(&self) -> usize {
        self.state.lock().idle_bytes_max.unwrap_or(usize::MAX)
    }

    /// The pools that were made with it and still exist.
    pub fn pools(&self) -> Vec<Arc<Slabs>> {
        self.state.lock().pools.iter().filter_map(Weak::upgrade).collect()
    }

    /// The body of the thread. It returns after [`Self::stop`].
    pub fn run(&self) {
        while self.wait_for_work() {
            self.work();
        }
    }

    pub(super) fn work(&self) {
        let is_trim_due = std::mem::take(&mut self.state.lock().is_trim_due);
        // One slab each, so that the pools take turns.
        for slabs in self.pools() {
            if is_trim_due {
                slabs.trim();
            }
            if slabs.extend_reserve() {
                self.wake();
            }
        }
    }

    fn wait_for_work(&self) -> bool {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| !state.has_work && !state.is_stopped);
        state.has_work = false;
        !state.is_stopped
    }

    /// Ends [`Self::run`].
    pub fn stop(&self) {
        self.state.lock().is_stopped = true;
        self.changed.notify_one();
    }
}
