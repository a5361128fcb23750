//! The memory in which the host gets a log.
//!
//! The host may write into a callback's buffer, and Mako's replay does: it clears the delete flag in each key's header. What
//! the library keeps, sends or writes to disk must never be that memory, or a replica that is rebuilt from it has another
//! database. So each apply worker copies a log into a buffer of its own just before the call. That is the cheapest place: the copy
//! is made on the partition's thread, beside the others, and leaves the log in the cache for the host that reads it.

/// Longer logs don't leave their memory with the apply worker.
const KEPT_BYTES: usize = 4 << 20;

/// An apply worker's own memory for one log at a time, and the NUL behind it.
#[derive(Default)]
pub(in crate::runtime) struct HostBuffer {
    with_nul: Vec<u8>,
}

impl HostBuffer {
    /// Copies the log that `parts` make up, `length` bytes in all.
    pub(in crate::runtime) fn fill<'a>(
        &mut self,
        parts: impl IntoIterator<Item = &'a [u8]>,
        length: usize,
    ) -> HostLog<'_> {
        self.with_nul.clear();
        self.with_nul.reserve_exact(length + 1);
        parts.into_iter().for_each(|part| self.with_nul.extend_from_slice(part));
        assert_eq!(self.with_nul.len(), length, "a log is delivered whole");
        self.with_nul.push(0);
        HostLog::new(&mut self.with_nul)
    }

    /// After the call: gives back what only a rare, long log needs.
    pub(in crate::runtime) fn trim(&mut self) {
        if self.with_nul.capacity() > KEPT_BYTES + 1 {
            self.with_nul = Vec::new();
        }
    }
}

/// One log, as the host gets it: nothing else reads this memory, so the host may write there.
#[derive(Debug, PartialEq, Eq)]
pub struct HostLog<'a> {
    with_nul: &'a mut [u8],
}

impl<'a> HostLog<'a> {
    /// `with_nul` must end in a NUL that is not part of the log.
    pub fn new(with_nul: &'a mut [u8]) -> Self {
        assert_eq!(with_nul.last(), Some(&0), "a delivered log is NUL-terminated");
        Self { with_nul }
    }

    /// The log itself.
    pub fn bytes(&self) -> &[u8] {
        &self.with_nul[..self.with_nul.len() - 1]
    }

    /// The log and its terminating NUL.
    pub fn with_nul(&self) -> &[u8] {
        self.with_nul
    }

    /// The log and the NUL behind it, to be written to.
    pub fn with_nul_mut(&mut self) -> &mut [u8] {
        self.with_nul
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_copied_whole_with_a_nul_behind_it_whatever_was_there_before() {
        let mut buffer = HostBuffer::default();
        buffer.fill([&b"a longer one"[..]], 12).with_nul_mut().fill(7);
        assert_eq!(buffer.fill([&b"ab"[..], b"", b"c"], 3).with_nul_mut(), b"abc\0");
        assert_eq!(buffer.fill([], 0).with_nul_mut(), b"\0");
    }

    #[test]
    fn only_a_log_of_a_usual_length_leaves_its_memory_with_the_worker() {
        let mut buffer = HostBuffer::default();
        let log = vec![1; KEPT_BYTES + 1];
        for (length, is_kept) in [(KEPT_BYTES, true), (KEPT_BYTES + 1, false)] {
            buffer.fill([&log[..length]], length);
            buffer.trim();
            assert_eq!(buffer.with_nul.capacity() > 0, is_kept, "{length}");
        }
    }
}
