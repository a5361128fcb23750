//! The boundary for whatever unwinds: no panic goes into C, and a thread that is cancelled (pthread_cancel) does not unwind
//! through Rust.

use std::any::Any;
use std::panic::{catch_unwind, AssertUnwindSafe};

use crate::helper::HelperError;
use crate::sys::cancel;

use super::{forked, last_error};
use super::status::mako_raft_status;

/// Runs the body of a fallible function: an error or a panic becomes a code and the last error; in a
/// forked child it does not run. The thread can't be cancelled meanwhile.
pub(super) fn checked(body: impl FnOnce() -> Result<(), HelperError>) -> mako_raft_status {
    let _held_off = cancel::hold_off();
    status_of(body)
}

/// The same for a body that gives the status and the text of its error itself.
pub(super) fn checked_with(body: impl FnOnce() -> Result<(), (mako_raft_status, String)>) -> mako_raft_status {
    let mut failure = None;
    let status = checked(|| {
        failure = body().err();
        Ok(())
    });
    failure.map_or(status, |(status, text)| {
        last_error::set(&text);
        status
    })
}

/// The same for what may wait for long: in steps, until one has a result. Before each the thread ends here if it was
/// cancelled. The hot path goes through this, so the steps hold cancellation off themselves, where they reach a
/// cancellation point.
///
/// # Safety
/// The caller is "C-unwind", and neither it nor `step` has anything to drop.
pub(super) unsafe fn checked_in_steps(is_cancellable: bool, mut step: impl FnMut() -> Option<Result<(), HelperError>>) -> mako_raft_status {
    loop {
        if is_cancellable {
            // SAFETY: by the caller's promise; this function has nothing to drop here either.
            unsafe { cancel::honour() };
        }
        let mut is_over = true;
        let status = status_of(|| {
            let result = step();
            is_over = result.is_some();
            result.unwrap_or(Ok(()))
        });
        if is_over {
            return status;
        }
    }
}

fn status_of(body: impl FnOnce() -> Result<(), HelperError>) -> mako_raft_status {
    match forked::refuse().and_then(|()| caught(body)).and_then(|result| result) {
        Ok(()) => mako_raft_status::MAKO_RAFT_OK,
        Err(error) => {
            last_error::set(&error.to_string());
            mako_raft_status::of(&error)
        }
    }
}

/// Runs the body of a function that has no status; a panic, or a forked child, gives `fallback` and the last
/// error.
pub(super) fn infallible<T>(fallback: T, body: impl FnOnce() -> T) -> T {
    let _held_off = cancel::hold_off();
    reading(fallback, body)
}

/// The same for what only reads, and reaches no cancellation point: hosts call it for each transaction.
pub(super) fn reading<T>(fallback: T, body: impl FnOnce() -> T) -> T {
    forked::refuse().and_then(|()| caught(body)).unwrap_or_else(|error| {
        last_error::set(&error.to_string());
        fallback
    })
}

/// `AssertUnwindSafe`: the helper's state is behind locks and atomics that a panic leaves usable,
/// and a replica whose own threads panic stops itself.
fn caught<T>(body: impl FnOnce() -> T) -> Result<T, HelperError> {
    catch_unwind(AssertUnwindSafe(body)).map_err(|panic| {
        let text = format!("panic stopped at the C boundary: {}", panic_text(&*panic));
        // The payload's own Drop could panic; it is a string in practice, and leaking it is safe.
        std::mem::forget(panic);
        HelperError::Internal(text)
    })
}

fn panic_text(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&'static str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("(no text)")
}

/// `MAKO_RAFT_INVALID` for a pointer that must not be null.
pub(super) fn not_null<T>(pointer: *const T, name: &str) -> Result<(), HelperError> {
    if pointer.is_null() {
        return Err(HelperError::Invalid(format!("{name} is null")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_becomes_the_internal_code_and_its_text_the_last_error() {
        let status = checked(|| panic!("the {} broke", "thing"));
        assert_eq!(status, mako_raft_status::MAKO_RAFT_INTERNAL);
        // SAFETY: NUL-terminated, and not set again meanwhile.
        let text = unsafe { std::ffi::CStr::from_ptr(last_error::mako_raft_last_error()) };
        assert!(text.to_str().unwrap().ends_with("the thing broke"), "{text:?}");
        assert_eq!(infallible(7, || panic!("no status here")), 7);
    }
}
