//! Counts the operations that the disk has failed. Every file of a data directory is opened through
//! this, so no caller can keep a failure from the judgement of the disk.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;

use crate::storage::disk::error::is_failure_of_disk;
use crate::storage::disk::files::{FileIdentity, LogFile, OpenDirectory, OpenMode};

/// A directory or one of its files.
pub(super) struct Watched<T> {
    inner: T,
    failures: Arc<AtomicU64>,
}

impl<T> Watched<T> {
    pub fn new(inner: T, failures: Arc<AtomicU64>) -> Self {
        Self { inner, failures }
    }

    /// A lack of space is measured separately, and a lack of descriptors is not the disk's fault.
    fn count<R>(&self, result: io::Result<R>) -> io::Result<R> {
        result.inspect_err(|error| {
            if is_failure_of_disk(error) || error.kind() == io::ErrorKind::PermissionDenied {
                self.failures.fetch_add(1, Ordering::Relaxed);
            }
        })
    }
}

impl OpenDirectory for Watched<Box<dyn OpenDirectory>> {
    fn open(&self, name: &str, mode: OpenMode) -> io::Result<Arc<dyn LogFile>> {
        let file = self.count(self.inner.open(name, mode))?;
        Ok(Arc::new(Watched::new(file, self.failures.clone())))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.count(self.inner.list())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.count(self.inner.rename(from, to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.count(self.inner.remove(name))
    }

    fn sync(&self) -> io::Result<()> {
        self.count(self.inner.sync())
    }

    /// Only the owner may do this, and the log works without it.
    fn make_private(&self) -> io::Result<bool> {
        self.inner.make_private()
    }

    fn check_rights(&self) -> io::Result<()> {
        self.count(self.inner.check_rights())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.count(self.inner.free_bytes())
    }

    fn reclaim(&self) {
        self.inner.reclaim();
    }
}

impl LogFile for Watched<Arc<dyn LogFile>> {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.count(self.inner.read_at(buffer, offset))
    }

    fn read_onto(&self, buffer: &mut Vec<u8>, bytes: usize, offset: u64) -> io::Result<()> {
        self.count(self.inner.read_onto(buffer, bytes, offset))
    }

    fn write_at(&self, pieces: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.count(self.inner.write_at(pieces, offset))
    }

    fn write_direct(&self, blocks: &[u8], offset: u64) -> io::Result<()> {
        self.count(self.inner.write_direct(blocks, offset))
    }

    fn sync(&self) -> io::Result<()> {
        self.count(self.inner.sync())
    }

    fn forget(&self, bytes: Range<u64>) {
        self.inner.forget(bytes);
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        self.count(self.inner.allocate(bytes))
    }

    fn is_overwritten_in_place(&self) -> bool {
        self.inner.is_overwritten_in_place()
    }

    fn length(&self) -> io::Result<u64> {
        self.count(self.inner.length())
    }

    fn identity(&self) -> io::Result<FileIdentity> {
        self.count(self.inner.identity())
    }

    fn is_unlinked(&self) -> bool {
        self.inner.is_unlinked()
    }

    fn pin(&self) {
        self.inner.pin();
    }

    fn is_unshared(&self) -> bool {
        self.inner.is_unshared()
    }

    fn shrink_if_unused(&self) {
        self.inner.shrink_if_unused();
    }
}
