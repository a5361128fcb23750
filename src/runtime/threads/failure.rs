//! The reason why a replica has stopped itself.

use std::any::Any;
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::sync::{Arc, OnceLock};

use super::wakeup::Wakeup;

/// Set by the first thread that fails. From then on the event loop acknowledges nothing.
pub struct Failure {
    reason: OnceLock<String>,
    wakeup: Arc<Wakeup>,
}

impl Failure {
    pub fn new(wakeup: Arc<Wakeup>) -> Self {
        Self { reason: OnceLock::new(), wakeup }
    }

    /// Stops the replica. Every reason is logged, and the first one is kept.
    pub fn report(&self, reason: String) {
        let line =
            format!("this replica stops and acknowledges nothing until it is restarted: {reason}");
        let _ = self.reason.set(reason);
        self.wakeup.notify();
        // Last, because the host's logger may be slow.
        log::error!("{line}");
    }

    /// Runs `body`, and stops the replica if it panics.
    pub fn catch_panic(&self, body: impl FnOnce()) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(body)) {
            let thread = std::thread::current();
            let name = thread.name().unwrap_or_default();
            self.report(format!("thread {name} panicked: {}", panic_text(&*panic)));
        }
    }

    pub fn is_set(&self) -> bool {
        self.reason.get().is_some()
    }

    pub fn reason(&self) -> Option<String> {
        self.reason.get().cloned()
    }
}

/// The message of a caught panic.
pub fn panic_text(payload: &(dyn Any + Send)) -> &str {
    let as_str = payload.downcast_ref::<&str>().copied();
    as_str.or_else(|| payload.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}
