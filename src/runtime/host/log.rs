//! The memory in which the host gets a log.
//!
//! A host that only reads gets the bytes of the Raft entry. A host that writes, as Mako's replay
//! does, gets a copy, because the entry may still be sent to a peer or written to disk. A
//! compressed entry is decompressed into memory of the apply worker, and needs no further copy.

use std::fmt;

use crate::types::payload::codec::Decoder;
use crate::types::payload::{Body, PayloadError};

/// A larger buffer is freed after its log.
const KEPT_BYTES: usize = 4 << 20;

/// An apply worker's memory for the logs that have to be copied.
#[derive(Default)]
pub struct HostBuffer {
    bytes: Vec<u8>,
    decoder: Decoder,
}

impl HostBuffer {
    /// A log that is copied here only if the host asks to write to it.
    pub fn lend<'a>(&'a mut self, with_nul: &'a [u8]) -> HostLog<'a> {
        HostLog(Memory::Shared { with_nul, spare: &mut self.bytes })
    }

    /// The original bytes of a compressed body.
    pub fn decompress(&mut self, body: &Body) -> Result<&mut [u8], PayloadError> {
        // What the last log has left is overwritten, so only additional bytes are zeroed.
        self.bytes.reserve_exact(body.len().saturating_sub(self.bytes.len()));
        self.bytes.resize(body.len(), 0);
        body.restore(&mut self.bytes, &mut self.decoder)?;
        Ok(&mut self.bytes)
    }

    /// Joins the fragments of a log of `length` bytes.
    pub fn join(&mut self, fragments: &[Body], length: usize) -> Result<HostLog<'_>, PayloadError> {
        self.bytes.clear();
        self.bytes.reserve_exact(length + 1);
        for fragment in fragments {
            fragment.append_to(&mut self.bytes, &mut self.decoder)?;
        }
        assert_eq!(self.bytes.len(), length, "a log is delivered whole");
        self.bytes.push(0);
        Ok(HostLog::new(&mut self.bytes))
    }

    /// Frees the memory that only a rare, long log needs.
    pub fn trim(&mut self) {
        if self.bytes.capacity() > KEPT_BYTES + 1 {
            self.bytes = Vec::new();
        }
    }
}

/// One log, as a callback gets it. Reading it is free, and the first write copies it.
pub struct HostLog<'a>(Memory<'a>);

enum Memory<'a> {
    Shared { with_nul: &'a [u8], spare: &'a mut Vec<u8> },
    Private(&'a mut [u8]),
}

impl<'a> HostLog<'a> {
    /// `with_nul` must end in a NUL that is not part of the log.
    pub fn new(with_nul: &'a mut [u8]) -> Self {
        assert_eq!(with_nul.last(), Some(&0), "a delivered log is NUL-terminated");
        Self(Memory::Private(with_nul))
    }

    /// The log itself.
    pub fn bytes(&self) -> &[u8] {
        let with_nul = self.with_nul();
        &with_nul[..with_nul.len() - 1]
    }

    /// The log and its terminating NUL.
    pub fn with_nul(&self) -> &[u8] {
        match &self.0 {
            Memory::Shared { with_nul, .. } => with_nul,
            Memory::Private(with_nul) => with_nul,
        }
    }

    /// The same in memory that nothing else reads, so that the host may write to it.
    pub fn with_nul_mut(&mut self) -> &mut [u8] {
        self.0 = match std::mem::replace(&mut self.0, Memory::Private(&mut [])) {
            Memory::Shared { with_nul, spare } => {
                spare.clear();
                spare.reserve_exact(with_nul.len());
                spare.extend_from_slice(with_nul);
                Memory::Private(spare)
            }
            private => private,
        };
        let Memory::Private(with_nul) = &mut self.0 else { unreachable!("it was just copied") };
        with_nul
    }
}

impl fmt::Debug for HostLog<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostLog").field("with_nul", &self.with_nul()).finish()
    }
}

impl PartialEq for HostLog<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.with_nul() == other.with_nul()
    }
}

impl Eq for HostLog<'_> {}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn a_log_is_copied_only_for_its_first_write() {
        let (mut buffer, entry) = (HostBuffer::default(), b"abc\0");
        let mut log = buffer.lend(entry);
        assert_eq!(log.bytes().as_ptr(), entry.as_ptr());
        log.with_nul_mut()[0] = b'x';
        log.with_nul_mut()[1] = b'y';
        assert_eq!(log.with_nul(), b"xyc\0");
        assert_eq!(buffer.lend(b"\0").with_nul_mut(), b"\0");
        assert_eq!(
            buffer.join(&["ab", "", "c"].map(|it| Bytes::from(it).into()), 3).unwrap().with_nul(),
            b"abc\0"
        );
    }

    #[test]
    fn only_a_log_of_a_usual_length_leaves_its_memory_with_the_thread() {
        let mut buffer = HostBuffer::default();
        for (length, is_kept) in [(KEPT_BYTES, true), (KEPT_BYTES + 1, false)] {
            buffer.join(&[Bytes::from(vec![1; length]).into()], length).unwrap();
            buffer.trim();
            assert_eq!(buffer.bytes.capacity() > 0, is_kept, "{length}");
        }
    }
}
