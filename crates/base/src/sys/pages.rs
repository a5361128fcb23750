//! Making the kernel back memory with pages before it is used.

use std::mem::MaybeUninit;

use rustix::param::page_size;

/// The kernel blocks the other threads' `mmap` and `munmap` during one call, so calls stay short.
const STEP_BYTES: usize = 1 << 20;
const GENTLE_STEP_BYTES: usize = 128 << 10;
/// Memory of this size contains at least one aligned huge page.
const HUGE_BYTES_MIN: usize = 4 << 20;

/// How to take page faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FaultMode {
    /// Other threads may have to wait milliseconds for this core.
    Fast,
    /// With small pages, and letting other threads run in between. It takes more CPU time.
    #[default]
    Gentle,
}

/// Takes the page faults of `memory` on the calling thread. A gentle `mode` is asked for again after
/// each step, because on a busy machine it could not follow a load that has just begun.
pub fn populate(memory: &mut [MaybeUninit<u8>], mode: impl Fn() -> FaultMode) {
    let unaligned = memory.as_ptr().align_offset(page_size()).min(memory.len());
    let mut memory = &mut memory[unaligned..];
    while !memory.is_empty() && mode() == FaultMode::Gentle {
        let (step, rest) = memory.split_at_mut(GENTLE_STEP_BYTES.min(memory.len()));
        touch(step);
        memory = rest;
        std::thread::yield_now();
    }
    if memory.len() >= HUGE_BYTES_MIN {
        // Huge pages cost a fifth as much to create. If they are turned off, this has no effect.
        advise(memory, libc::MADV_HUGEPAGE);
    }
    memory.chunks_mut(STEP_BYTES).for_each(touch);
}

fn touch(memory: &mut [MaybeUninit<u8>]) {
    // Linux before 5.14 does not know the advice. One fault per page costs twice as much.
    if !advise(memory, libc::MADV_POPULATE_WRITE) {
        for page in memory.chunks_mut(page_size()) {
            std::hint::black_box(page[0].write(0));
        }
    }
}

/// `memory` must begin at a page, and `advice` must be one that leaves the contents as they are.
fn advise(memory: &mut [MaybeUninit<u8>], advice: libc::c_int) -> bool {
    // SAFETY: every page of the range holds a part of `memory`, and the advice changes no byte.
    unsafe { libc::madvise(memory.as_mut_ptr().cast(), memory.len(), advice) == 0 }
}
