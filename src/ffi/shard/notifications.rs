//! Ends the callbacks of receipts at exit. They can run on any thread, also on the event loop, which
//! the exit does not stop.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use crate::ffi::exiting;
use crate::sys::joining::rest;

static HAS_ENDED: AtomicBool = AtomicBool::new(false);
static RUNNING: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    /// A callback may itself call exit(), and must not wait for its own return.
    static RUNNING_HERE: Cell<usize> = const { Cell::new(0) };
}

/// Calls `callback` unless the process is exiting.
pub(super) fn run(callback: impl FnOnce()) {
    static HAS_RETURNED: AtomicBool = AtomicBool::new(false);
    RUNNING.fetch_add(1, Ordering::SeqCst);
    if !HAS_ENDED.load(Ordering::SeqCst) {
        RUNNING_HERE.set(RUNNING_HERE.get() + 1);
        callback();
        RUNNING_HERE.set(RUNNING_HERE.get() - 1);
        exiting::note_first(&HAS_RETURNED);
    }
    RUNNING.fetch_sub(1, Ordering::SeqCst);
}

/// Lets no callback begin, and waits for those on other threads.
pub(super) fn end(deadline: Instant) {
    HAS_ENDED.store(true, Ordering::SeqCst);
    while RUNNING.load(Ordering::SeqCst) > RUNNING_HERE.get() && Instant::now() < deadline {
        rest(Duration::from_millis(1));
    }
}
