//! Prefetching for buffers that are written one short log at a time.
//!
//! The processor's own prefetcher stops at each page, and the atomic operations between two logs
//! wait for every cache miss. Without a hint, each log of a kilobyte costs about one such miss.

const LINE_BYTES: usize = 64;
/// Nearer bytes would be needed before they have arrived.
const DISTANCE_BYTES: usize = 1 << 10;
/// Within a longer log, the processor's prefetcher is sufficient.
const STEP_BYTES_MAX: usize = 4 << 10;

/// Call this after each log of `length` bytes. `written` ends where that log ends.
#[inline]
pub fn prefetch_after(written: &[u8], length: usize) {
    let ahead = written.as_ptr_range().end.wrapping_add(DISTANCE_BYTES);
    for offset in (0..length.min(STEP_BYTES_MAX)).step_by(LINE_BYTES) {
        prefetch(ahead.wrapping_add(offset));
    }
}

#[cfg(target_arch = "x86_64")]
#[inline]
fn prefetch(address: *const u8) {
    use std::arch::x86_64::{_mm_prefetch, _MM_HINT_T1};
    // SAFETY: every x86-64 processor has SSE. The instruction is a hint, and any address is valid.
    unsafe { _mm_prefetch::<_MM_HINT_T1>(address.cast()) }
}

/// Stable Rust has no such hint for other processors.
#[cfg(not(target_arch = "x86_64"))]
fn prefetch(_: *const u8) {}
