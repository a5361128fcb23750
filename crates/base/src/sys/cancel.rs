//! Threads that are cancelled (pthread_cancel) while they are in the library.
//!
//! The C library ends such a thread by unwinding its stack from the next system call that is a cancellation point, and aborts the
//! process where that meets a function of Rust's with something to drop. So cancellation is held off where a call of ours may
//! reach one, and honoured where nothing of ours is on the stack but the exported function.

use std::ffi::{c_int, c_void};
use std::mem::MaybeUninit;

const PTHREAD_CANCEL_DISABLE: c_int = 1;

/// `struct _pthread_cleanup_buffer`.
type Cleanup = [usize; 4];
type CleanupHandler = extern "C" fn(*mut c_void);

// Not in the libc crate for Linux.
unsafe extern "C" {
    fn pthread_setcancelstate(state: c_int, former: *mut c_int) -> c_int;
    fn _pthread_cleanup_push(buffer: *mut Cleanup, handler: CleanupHandler, argument: *mut c_void);
    fn _pthread_cleanup_pop(buffer: *mut Cleanup, execute: c_int);
}
unsafe extern "C-unwind" {
    fn pthread_testcancel();
}

/// While it lives the calling thread can't be cancelled; a request waits. About 8 ns for both ends.
pub struct HeldOff {
    former: c_int,
}

impl Drop for HeldOff {
    fn drop(&mut self) {
        // SAFETY: the state is one that the function gave; a null place is allowed.
        unsafe { pthread_setcancelstate(self.former, std::ptr::null_mut()) };
    }
}

/// See [`HeldOff`].
pub fn hold_off() -> HeldOff {
    let mut former = PTHREAD_CANCEL_DISABLE;
    // SAFETY: writes one number there.
    unsafe { pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &mut former) };
    HeldOff { former }
}

/// For a thread of the library: whatever the host does on it, it is not cancelled.
pub fn hold_off_for_good() {
    std::mem::forget(hold_off());
}

/// Ends the calling thread here if it was cancelled.
///
/// # Safety
/// No function on the stack, up to the host's, has anything to drop, and each may be unwound ("C-unwind").
pub unsafe fn honour() {
    // SAFETY: the caller's.
    unsafe { pthread_testcancel() };
}

/// Runs `call`, a single call of a C function. If that function ends the thread with pthread_exit,
/// `handler` runs before the unwinding reaches our caller, where it would abort the process.
// The C library runs the handler when it leaves this frame, so the frame must be separate, and must
// have nothing to drop (hence `Copy`).
#[inline(never)]
pub fn on_thread_exit<T: Copy>(handler: CleanupHandler, call: impl FnOnce() -> T + Copy) -> T {
    let mut buffer = MaybeUninit::<Cleanup>::uninit();
    // SAFETY: the buffer stays in place until it is popped below; a C function does not panic.
    unsafe { _pthread_cleanup_push(buffer.as_mut_ptr(), handler, std::ptr::null_mut()) };
    let result = call();
    // SAFETY: this is the buffer that the thread pushed last.
    unsafe { _pthread_cleanup_pop(buffer.as_mut_ptr(), 0) };
    result
}
