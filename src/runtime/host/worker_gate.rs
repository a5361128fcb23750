//! Parks a host's workers between two transactions.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};

use crate::runtime::threads::sync::locked;

/// Open it in the start callback, and close it in the stop callback. It is closed at first.
///
/// A worker inside the gate must not wait for a receipt or for the watermark, because those may
/// need the stop to complete.
///
/// ```no_run
/// # let (gate, submit_batch, execute) = (mako_raft::WorkerGate::new(), || (), || ());
/// if let Some(mut worker) = gate.join() {
///     while worker.checkpoint(submit_batch) {
///         execute();
///     }
/// };
/// ```
#[derive(Debug, Default)]
pub struct WorkerGate {
    /// 1 while open. It is written under the lock, which also orders the workers' memory accesses.
    is_open: AtomicU32,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    inside: usize,
    is_shut_down: bool,
    /// A worker has panicked inside the gate.
    is_poisoned: bool,
}

impl WorkerGate {
    /// A closed gate.
    pub fn new() -> Self {
        Self::default()
    }

    /// Lets the workers continue, unless the gate has been shut down.
    pub fn open(&self) {
        let state = locked(&self.state);
        self.is_open.store((!state.is_shut_down).into(), Ordering::Relaxed);
        self.changed.notify_all();
    }

    /// Returns once every worker has parked or left.
    ///
    /// # Panics
    /// If a worker has panicked inside the gate, because its batch may be lost. In the stop callback
    /// this stops the replica, and the next leader drops what may depend on that batch.
    pub fn close(&self) {
        let state = locked(&self.state);
        self.is_open.store(0, Ordering::Relaxed);
        let waited = self.changed.wait_while(state, |state| state.inside > 0);
        let is_poisoned = waited.unwrap_or_else(PoisonError::into_inner).is_poisoned;
        assert!(!is_poisoned, "a worker has panicked, and may not have submitted its transactions");
    }

    /// Closes the gate for good, and tells the workers to end. It does not wait for them.
    pub fn shut_down(&self) {
        let mut state = locked(&self.state);
        state.is_shut_down = true;
        self.is_open.store(0, Ordering::Relaxed);
        self.changed.notify_all();
    }

    /// Waits until the gate is open, and enters it. Returns `None` once it has been shut down.
    pub fn join(&self) -> Option<Worker<'_>> {
        self.enter().then(|| Worker { gate: self, is_inside: true })
    }

    /// [`Self::join`] without a guard. After `true`, the caller must [`Self::leave`].
    pub(crate) fn enter(&self) -> bool {
        let waits = |state: &mut State| !self.is_open() && !state.is_shut_down;
        let waited = self.changed.wait_while(locked(&self.state), waits);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        state.inside += usize::from(!state.is_shut_down);
        !state.is_shut_down
    }

    pub(crate) fn leave(&self) {
        let mut state = locked(&self.state);
        state.inside = state.inside.saturating_sub(1);
        if state.inside == 0 && !self.is_open() {
            self.changed.notify_all();
        }
    }

    #[inline]
    pub(crate) fn open_flag(&self) -> &AtomicU32 {
        &self.is_open
    }

    #[inline]
    fn is_open(&self) -> bool {
        self.open_flag().load(Ordering::Relaxed) != 0
    }
}

/// A thread inside a [`WorkerGate`]. Submit the last batch before dropping it.
#[derive(Debug)]
pub struct Worker<'a> {
    gate: &'a WorkerGate,
    is_inside: bool,
}

impl Worker<'_> {
    /// Call this between two transactions. While the gate is open, it costs one relaxed load.
    /// Otherwise it calls `flush`, which must submit the worker's batch, and waits for the gate to
    /// open. Returns `false` once the gate has been shut down.
    #[inline]
    #[must_use = "after `false`, the worker must not execute"]
    pub fn checkpoint(&mut self, flush: impl FnOnce()) -> bool {
        if !self.gate.is_open() && self.is_inside {
            flush();
            self.gate.leave();
            self.is_inside = self.gate.enter();
        }
        self.is_inside
    }
}

impl Drop for Worker<'_> {
    fn drop(&mut self) {
        if self.is_inside {
            locked(&self.gate.state).is_poisoned |= std::thread::panicking();
            self.gate.leave();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::Ordering::Relaxed;

    #[test]
    #[should_panic(expected = "a worker has panicked")]
    fn a_worker_that_panics_does_not_count_as_parked() {
        let gate = WorkerGate::new();
        gate.open();
        let work = || gate.join().map(|_worker| panic!("with an unsubmitted batch"));
        assert!(std::panic::catch_unwind(work).is_err());
        gate.close();
    }

    #[test]
    fn a_closed_gate_has_no_unsubmitted_transaction() {
        let (gate, executed, submitted) = (WorkerGate::new(), AtomicU32::new(0), AtomicU32::new(0));
        let work = || {
            let (Some(mut worker), mut batch) = (gate.join(), 0) else { return };
            while worker.checkpoint(|| _ = submitted.fetch_add(std::mem::take(&mut batch), Relaxed))
            {
                executed.fetch_add(1, Relaxed);
                batch += 1;
                std::thread::yield_now();
            }
        };
        let round = |_| {
            let before = executed.load(Relaxed);
            gate.open();
            while executed.load(Relaxed) == before {
                std::thread::yield_now();
            }
            gate.close();
            executed.load(Relaxed) == submitted.load(Relaxed)
        };
        std::thread::scope(|scope| {
            let _workers = [scope.spawn(work), scope.spawn(work)];
            let is_always_equal = (0..50).all(round);
            gate.shut_down();
            assert!(is_always_equal);
        });
        gate.open();
        assert!(gate.join().is_none());
    }
}
