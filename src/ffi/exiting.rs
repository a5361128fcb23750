//! The host's end by exit() or by returning from `main`, while callbacks run.
//!
//! exit() destroys the host's static objects beside threads that go on. So before the first of them goes, all that calls the host
//! ends: callbacks, destructors of their contexts, the log sink.

use std::cell::Cell;
use std::ffi::c_void;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::helper;
use crate::sys::sanitizer::{self, Order};
use crate::sys::{cancel, exit, python};

use super::modules::{self, Purpose};
use super::{forked, logging, message_writer};
use crate::sys::joining::rest;

/// For a log sink that is running.
const SINK_PATIENCE: Duration = Duration::from_secs(1);
/// For the thread that called exit() first to end the process. One of the host's destructors may be waiting for the second.
const OTHER_EXIT_PATIENCE: Duration = Duration::from_secs(10);

static IS_OVER: AtomicBool = AtomicBool::new(false);
/// The calls of the host that have returned, and those of them that ran alone.
static ALL_CALLS: Order = Order::new();
static LONE_CALLS: Order = Order::new();
static SUBMISSIONS: Order = Order::new();

thread_local! {
    /// This thread called exit(), and was the first. No destructor: those of this thread have run by then.
    static EXITS_FIRST: Cell<bool> = const { Cell::new(false) };
}

/// The host's static objects may be gone: nothing of it is called any more.
pub(super) fn is_over() -> bool {
    IS_OVER.load(Ordering::Acquire)
}

/// Before the library holds a function of the host's, and before callbacks may run: from now on they end before the host's
/// static objects.
pub(super) fn watch() {
    // Registered before, and so run behind it: no sink is called then.
    message_writer::watch_the_process();
    sanitizer::prepare();
    exit::run_at_exit(end_callbacks);
    watch_this_thread();
}

/// For the threads that set the library up: one of them is the main thread, as a rule.
pub(super) fn watch_this_thread() {
    exit::renew_when_this_thread_exits();
}

/// For a callback that was generated at run time, as those of Python's ctypes are. It dies with the
/// interpreter, before exit() is called. Compiled callbacks do not come here, because a host that
/// embeds Python may outlive the interpreter.
pub(super) fn watch_interpreter() {
    extern "C" fn before_finalization() {
        end_callbacks();
    }
    if !forked::is_child() {
        let _held_off = cancel::hold_off();
        python::run_before_finalization(before_finalization);
    }
}

/// Tells a sanitizer that what this thread has done so far precedes the callbacks of its next log.
pub(super) fn before_submission() {
    SUBMISSIONS.release();
}

/// Makes one call of a host function. If the call outlasts the wait at exit, the host's runtime may
/// end the thread in it, as Python does. The thread then sleeps until the process is gone.
pub(super) fn call_host<T: Copy>(call: impl FnOnce() -> T + Copy) -> T {
    SUBMISSIONS.acquire();
    call_host_in_submission(call)
}

/// The same on a submitting thread, which is not ordered with the other submitting threads.
pub(super) fn call_host_in_submission<T: Copy>(call: impl FnOnce() -> T + Copy) -> T {
    extern "C" fn sleep_if_exiting(_: *mut c_void) {
        while is_over() {
            std::thread::sleep(Duration::from_secs(60));
        }
    }
    LONE_CALLS.acquire();
    let result = cancel::on_thread_exit(sleep_if_exiting, call);
    ALL_CALLS.release();
    result
}

/// The same for a function that the library orders with the log callbacks, such as a start or a load.
pub(super) fn call_host_alone<T: Copy>(call: impl FnOnce() -> T + Copy) -> T {
    ALL_CALLS.acquire();
    let result = call_host(call);
    LONE_CALLS.release();
    result
}

fn end_callbacks() {
    static BEGUN: AtomicBool = AtomicBool::new(false);
    // A forked child has none of the threads that call back.
    if forked::is_child() {
        return;
    }
    if BEGUN.swap(true, Ordering::SeqCst) {
        if !EXITS_FIRST.get() {
            // It would destroy what callbacks still use, and the C library before glibc 2.41 can't run two exits beside each other.
            rest(OTHER_EXIT_PATIENCE);
        }
        return;
    }
    EXITS_FIRST.set(true);
    super::boundary::infallible((), || {
        helper::end_callbacks();
        super::shard::registry::end_callbacks();
        // SAFETY: all may be null: what is said from now on goes to standard error.
        unsafe { logging::mako_raft_set_log_sink(None, null_mut(), None) };
        // It would wait for itself.
        if !helper::in_callback() {
            modules::wait_until_unused(
                |held| held.purpose == Purpose::Sink,
                Instant::now() + SINK_PATIENCE,
            );
        }
    });
    IS_OVER.store(true, Ordering::Release);
}

/// Behind a callback's call, with the number of its calls before: static objects in its functions are built during the first ones,
/// and have to outlive it.
pub(super) fn count(calls: &mut u64) {
    *calls += 1;
    if calls.is_power_of_two() {
        exit::renew();
    }
}

/// The same for a callback that several threads call, which would fight for a number.
pub(super) fn note_first(has_returned: &AtomicBool) {
    if !has_returned.load(Ordering::Relaxed) {
        has_returned.store(true, Ordering::Relaxed);
        exit::renew();
    }
}
