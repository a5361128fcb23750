//! Memory for direct I/O.

use std::io;
use std::ptr;

/// The kernel pins one huge page much faster than 512 small ones.
pub const HUGE_PAGE_BYTES: usize = 2 << 20;

/// A buffer that begins at a page. If it is large enough, it consists of huge pages.
pub struct AlignedBuffer {
    mapping: *mut u8,
    mapped_bytes: usize,
    start: usize,
    length: usize,
}

// SAFETY: the buffer owns its mapping, which belongs to no thread.
unsafe impl Send for AlignedBuffer {}

impl AlignedBuffer {
    /// Maps `length` zero bytes.
    ///
    /// # Errors
    /// The system has no memory for them.
    pub fn new(length: usize) -> io::Result<Self> {
        let alignment = if length >= HUGE_PAGE_BYTES { HUGE_PAGE_BYTES } else { 1 };
        let mapped_bytes = length.checked_add(alignment - 1).ok_or(io::ErrorKind::OutOfMemory)?;
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        // SAFETY: the kernel chooses the address, so no existing memory is affected.
        let mapping = unsafe { libc::mmap(ptr::null_mut(), mapped_bytes, access, flags, -1, 0) };
        if mapping == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        // If the host forked and shared the page with its child, the next write would split it.
        // A kernel that refuses either advice only makes writes more expensive.
        for advice in [libc::MADV_HUGEPAGE, libc::MADV_WIPEONFORK] {
            // SAFETY: the range is the new mapping, and the advice changes no byte in this process.
            unsafe { libc::madvise(mapping, mapped_bytes, advice) };
        }
        let start = mapping.addr().next_multiple_of(alignment) - mapping.addr();
        Ok(Self { mapping: mapping.cast(), mapped_bytes, start, length })
    }

    /// The whole buffer.
    pub fn bytes_mut(&mut self) -> &mut [u8] {
        // SAFETY: the range is initialised and within the mapping, which `self` borrows exclusively.
        unsafe { std::slice::from_raw_parts_mut(self.mapping.add(self.start), self.length) }
    }
}

impl Drop for AlignedBuffer {
    fn drop(&mut self) {
        // SAFETY: this is the mapping from `new`, and no borrow of it is left.
        unsafe { libc::munmap(self.mapping.cast(), self.mapped_bytes) };
    }
}
