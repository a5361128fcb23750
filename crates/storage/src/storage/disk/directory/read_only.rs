//! Directories that refuse every change.

use std::io;
use std::sync::Arc;

use crate::storage::disk::files::{LogFile, OpenDirectory, OpenMode};

/// The part of [`OpenDirectory`] that only reads. All other operations fail.
pub(in crate::storage::disk) trait ReadableDirectory: Send + Sync {
    fn open_file(&self, name: &str) -> io::Result<Arc<dyn LogFile>>;
    fn names(&self) -> io::Result<Vec<String>>;
}

pub(in crate::storage::disk) fn refused<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl<D: ReadableDirectory> OpenDirectory for D {
    fn open(&self, name: &str, _mode: OpenMode) -> io::Result<Arc<dyn LogFile>> {
        self.open_file(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.names()
    }

    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        refused()
    }

    fn remove(&self, _name: &str) -> io::Result<()> {
        refused()
    }

    fn sync(&self) -> io::Result<()> {
        refused()
    }

    fn make_private(&self) -> io::Result<bool> {
        refused()
    }

    fn check_rights(&self) -> io::Result<()> {
        refused()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        refused()
    }
}
