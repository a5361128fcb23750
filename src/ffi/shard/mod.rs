//! The C ABI of [`crate::Shard`].
//!
//! - `host.rs`: the host's callbacks, and the streams that they read and write
//! - `digest.rs`: the digest callback, which the default shard also uses
//! - `lifecycle.rs`: the handle, from its start to its end
//! - `logs.rs`: submissions, promises and the read barrier
//! - `receipt.rs`: results that arrive later, and their notifications
//! - `state.rs`: the state, its changes, and what the members publish and declare
//! - `administration.rs`: status, leadership, members and snapshots
//! - `tester.rs`: the tester for hosts
//! - `registry.rs`: the open handles, which `exit()` and `fork()` must know about

// The header keeps this order.
pub mod digest;
pub mod host;
pub mod lifecycle;
pub mod logs;
mod notifications;
pub mod receipt;
pub mod state;

pub mod administration;
pub(super) mod registry;
pub mod tester;

use std::time::Duration;

use super::boundary::checked_with;
use super::mako_raft_status;
use crate::Error;

/// Runs the body of a function with a status. See [`super::boundary::checked`].
fn checked(body: impl FnOnce() -> Result<(), Error>) -> mako_raft_status {
    checked_with(|| body().map_err(|error| (mako_raft_status::of_shard(&error), error.to_string())))
}

fn not_null<T>(pointer: *const T, name: &str) -> Result<(), Error> {
    super::boundary::not_null(pointer, name).map_err(|error| Error::Invalid(error.to_string()))
}

/// The target of an in-pointer.
///
/// # Safety
/// `pointer` is null, or valid for `'a`.
unsafe fn required<'a, T>(pointer: *const T, name: &str) -> Result<&'a T, Error> {
    // SAFETY: by the caller's promise.
    not_null(pointer, name).map(|()| unsafe { &*pointer })
}

/// The elements of an array, whose pointer may be null if it is empty.
///
/// # Safety
/// `first` is null, or points at `count` elements that are valid for `'a`.
unsafe fn elements<'a, T>(first: *const T, count: usize, name: &str) -> Result<&'a [T], Error> {
    if count == 0 {
        return Ok(&[]);
    }
    if std::alloc::Layout::array::<T>(count).is_err() {
        return Err(Error::Invalid(format!("{name} has the impossible length {count}")));
    }
    // SAFETY: by the caller's promise.
    not_null(first, name).map(|()| unsafe { std::slice::from_raw_parts(first, count) })
}

/// Copies a C string.
///
/// # Safety
/// `text` is null or NUL-terminated.
unsafe fn string(text: *const std::ffi::c_char, name: &str) -> Result<String, Error> {
    // SAFETY: by the caller's promise.
    unsafe { super::c_text::read(text, name) }.map_err(|error| Error::Invalid(error.to_string()))
}

/// Stores a value through an out-pointer that may be null.
///
/// # Safety
/// `target` is null or writable.
unsafe fn store<T>(target: *mut T, value: impl FnOnce() -> T) {
    if !target.is_null() {
        // SAFETY: by the caller's promise.
        unsafe { target.write(value()) };
    }
}

/// A negative timeout means no limit.
fn timeout(milliseconds: i64) -> Duration {
    u64::try_from(milliseconds).map_or(Duration::MAX, Duration::from_millis)
}
