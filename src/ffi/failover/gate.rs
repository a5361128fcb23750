//! The C ABI of [`WorkerGate`].

use std::ptr::null;

use crossbeam::queue::SegQueue;

use crate::ffi::boundary::infallible;
use crate::sys::sanitizer::{self, Order};
use crate::WorkerGate;

/// Parks a host's workers between transactions. It needs no setup, and its functions ignore null.
/// A worker runs:
///
/// ```c
/// while (mako_raft_gate_enter(gate)) {
///     while (MAKO_RAFT_GATE_IS_OPEN(flag)) execute_one_transaction();
///     submit_batch();
///     mako_raft_gate_leave(gate);
/// }
/// ```
#[derive(Default)]
pub struct mako_raft_gate {
    inner: WorkerGate,
    /// From the thread that opens it to the workers, and from them to the one that closes it.
    opened: Order,
    left: Order,
}

impl mako_raft_gate {
    fn open(&self) {
        self.opened.release();
        self.inner.open();
    }

    fn close(&self) {
        self.inner.close();
        self.left.acquire();
    }

    fn shut_down(&self) {
        self.opened.release();
        self.inner.shut_down();
    }

    fn enter(&self) -> bool {
        let is_inside = self.inner.enter();
        self.opened.acquire();
        is_inside
    }

    fn leave(&self) {
        self.left.release();
        self.inner.leave();
    }
}

/// Returns a new gate, which is closed. Never null.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_gate_new() -> *mut mako_raft_gate {
    sanitizer::prepare();
    Box::into_raw(Box::default())
}

/// Ends the use of a gate. Workers that are parked in it stay parked forever. Its few bytes remain
/// valid, so a static destructor may call this during exit() while workers still run.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_gate_free(gate: *mut mako_raft_gate) {
    // The library cannot tell that exit() has begun unless it was set up, nor that no worker is
    // about to enter. The list only keeps leak detectors quiet.
    static RETIRED: SegQueue<&'static mako_raft_gate> = SegQueue::new();
    // SAFETY: null, or leaked by mako_raft_gate_new and never released.
    if let Some(gate) = unsafe { gate.as_ref() } {
        RETIRED.push(gate);
    }
}

/// Returns the argument for MAKO_RAFT_GATE_IS_OPEN. It is valid as long as the gate.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_gate_open_flag(gate: *const mako_raft_gate) -> *const u32 {
    // SAFETY: null or a live gate.
    unsafe { gate.as_ref() }.map_or(null(), |gate| gate.inner.open_flag().as_ptr().cast_const())
}

/// Lets the workers run. Call it in `start_executing`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_gate_open(gate: *const mako_raft_gate) {
    // SAFETY: null or a live gate.
    unsafe { call(gate, mako_raft_gate::open) }
}

/// Closes the gate, and waits until every worker has left. Call it in `stop_executing`. A worker
/// that has entered must not call it, or shut the library down, because it would wait for itself.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_gate_close(gate: *const mako_raft_gate) {
    // SAFETY: null or a live gate.
    unsafe { call(gate, mako_raft_gate::close) }
}

/// Closes the gate permanently, and releases the parked workers. Call it before joining them.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_gate_shut_down(gate: *const mako_raft_gate) {
    // SAFETY: null or a live gate.
    unsafe { call(gate, mako_raft_gate::shut_down) }
}

/// Parks until the gate is open, and counts the caller as a running worker. Returns false, without
/// counting it, after mako_raft_gate_shut_down. pthread_cancel does not end the wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_gate_enter(gate: *const mako_raft_gate) -> bool {
    // SAFETY: null or a live gate.
    unsafe { call(gate, mako_raft_gate::enter) }
}

/// Stops counting a worker that has entered. It must have submitted everything that it executed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_gate_leave(gate: *const mako_raft_gate) {
    // SAFETY: null or a live gate.
    unsafe { call(gate, mako_raft_gate::leave) }
}

/// # Safety
/// `gate` is null, or comes from mako_raft_gate_new.
unsafe fn call<T: Default>(gate: *const mako_raft_gate, method: fn(&mako_raft_gate) -> T) -> T {
    // SAFETY: by the caller's promise.
    let gate = unsafe { gate.as_ref() };
    infallible(T::default(), || gate.map(method).unwrap_or_default())
}
