//! Running first when the process exits, and ending it without running anything.
//!
//! exit() calls what was registered last first, and a C++ static object registers its destructor when it is built: those of a
//! callback's functions during its first calls. So one registration is not enough to run before all destructors: it is renewed
//! when something may have been built. Each costs 32 bytes for the life of the process.
//!
//! What this can't cover: an object that was built since the last renewal, where exit() is called on a thread for which nobody called
//! [`renew_when_this_thread_exits`]. It is destroyed first.

use std::sync::OnceLock;

static AT_EXIT: OnceLock<fn()> = OnceLock::new();

/// Has `run` called at exit(), before the destructors of all static objects that exist now. It may be called several times.
/// The first caller chooses it.
pub fn run_at_exit(run: fn()) {
    AT_EXIT.get_or_init(|| run);
    renew();
}

/// The same as the last [`run_at_exit`], also before those that were built since. Nothing where there was none.
pub fn renew() {
    if AT_EXIT.get().is_some() {
        // SAFETY: the function belongs to this library, which is never unloaded (-z nodelete). Without memory for it the former
        // registration stays.
        unsafe { libc::atexit(run) };
    }
}

extern "C" fn run() {
    AT_EXIT.get().into_iter().for_each(|run| run());
}

/// Ends the process with status 1. Exit handlers and destructors do not run, because they could
/// crash beside the threads that continue, or wait for them.
pub fn fail_at_once() -> ! {
    // SAFETY: it takes no pointer and does not return.
    unsafe { libc::_exit(1) }
}

/// Renews the registration where this thread calls exit() or, being the main thread, returns from `main`: its `thread_local` objects
/// are destroyed before all static ones. So nothing is missed there, whenever it was built.
pub fn renew_when_this_thread_exits() {
    struct Renew;
    impl Drop for Renew {
        fn drop(&mut self) {
            renew();
        }
    }
    thread_local!(static LAST: Renew = const { Renew });
    // A thread that is ending already does nothing else any more.
    let _ = LAST.try_with(|_| ());
}
