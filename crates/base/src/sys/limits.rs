//! The limits of this process.

use std::mem::MaybeUninit;

/// The soft limit on a stack, in bytes. `None` for no limit, and where the system refuses to answer, as a seccomp filter
/// may make it.
pub fn stack_bytes() -> Option<u64> {
    let mut limit = MaybeUninit::<libc::rlimit>::uninit();
    // SAFETY: the system writes one rlimit there.
    let result = unsafe { libc::getrlimit(libc::RLIMIT_STACK, limit.as_mut_ptr()) };
    if result != 0 {
        return None;
    }
    // SAFETY: the call succeeded, so it was written.
    let soft = unsafe { limit.assume_init() }.rlim_cur;
    (soft != libc::RLIM_INFINITY).then_some(soft)
}
