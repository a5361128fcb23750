//! The log's directory, held open.
//!
//! Its files are made, found and renamed in the directory that was opened, whatever its path names by then: where somebody
//! moves it away and puts another one in its place, the log stays whole, and is found when it is moved back. Nor does a
//! segment fail because the process has no handle left for the directory.

pub(super) mod holder;
pub(super) mod layout;
pub(super) mod meta;
pub(super) mod ownership;
pub(super) mod presence;
pub(super) mod pinned;
pub(super) mod read_only;
mod watched;

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::Arc;

use super::error::DiskError;
use super::files::{FileSystem, LogFile, OpenDirectory, OpenMode};
use crate::storage::lease::Lease;
use pinned::PinnedDirectory;
use watched::Watched;

/// An open directory, and its path for messages.
#[derive(Clone)]
pub(in crate::storage) struct Directory {
    pub path: PathBuf,
    handle: Arc<dyn OpenDirectory>,
    failures: Arc<AtomicU64>,
}

impl Directory {
    pub fn open(files: &dyn FileSystem, path: &Path) -> Result<Self, DiskError> {
        let handle = files.open_directory(path).map_err(|e| DiskError::io("open", path, e))?;
        let failures = Arc::<AtomicU64>::default();
        Ok(Self { path: path.to_path_buf(), handle: Arc::new(Watched::new(handle, failures.clone())), failures })
    }

    /// Counts the operations on it and its files that the disk has failed.
    pub(super) fn failures(&self) -> Arc<AtomicU64> {
        self.failures.clone()
    }

    /// A read-only view of the files that it has now, and the means to release them.
    pub(super) fn pinned(&self, lease: Option<&Lease>) -> Result<(Self, Arc<PinnedDirectory>), DiskError> {
        let files = PinnedDirectory::new(&*self.handle, lease).map_err(|e| DiskError::io("open the files in", &self.path, e))?;
        let files = Arc::new(files);
        Ok((Self { handle: files.clone(), ..self.clone() }, files))
    }

    /// For messages.
    pub fn path_of(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    pub fn file(&self, name: &str, mode: OpenMode) -> Result<Arc<dyn LogFile>, DiskError> {
        self.handle.open(name, mode).map_err(|e| DiskError::io("open", &self.path_of(name), e))
    }

    pub fn names(&self) -> Result<Vec<String>, DiskError> {
        self.handle.list().map_err(|e| DiskError::io("list", &self.path, e))
    }

    pub fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.handle.rename(from, to).map_err(|e| DiskError::io("rename", &self.path_of(from), e))
    }

    pub fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.handle.remove(name).map_err(|e| DiskError::io("remove", &self.path_of(name), e))
    }

    /// Puts a file with these bytes in the place of the one with this name, durably: a crash leaves the former or the new one.
    pub fn replace(&self, name: &str, bytes: &[IoSlice<'_>]) -> Result<(), DiskError> {
        let new_name = format!("{name}.new");
        let path = self.path_of(&new_name);
        if self.names()?.contains(&new_name) {
            self.remove(&new_name)?;
        }
        let file = self.file(&new_name, OpenMode::CreateIfMissing)?;
        file.write_at(bytes, 0).map_err(|e| DiskError::io("write", &path, e))?;
        file.sync().map_err(|e| DiskError::io("sync", &path, e))?;
        self.rename(&new_name, name)?;
        self.sync()
    }

    pub fn sync(&self) -> Result<(), DiskError> {
        self.handle.sync().map_err(|e| DiskError::io("sync", &self.path, e))
    }

    /// Leaves it, and its files, to their owner alone.
    pub fn make_private(&self) -> io::Result<()> {
        if self.handle.make_private()? {
            let path = self.path.display();
            log::info!("durable log: other users had access to {path}; restricted its permissions to the owner");
        }
        Ok(())
    }

    /// An error where this process may not create files in it any more.
    pub fn check_rights(&self) -> Result<(), DiskError> {
        self.handle.check_rights().map_err(|e| DiskError::io("create files in", &self.path, e))
    }

    /// How many more bytes its files may take; `None` where the file system does not tell.
    pub fn free_bytes(&self) -> Option<u64> {
        self.handle.free_bytes().ok()
    }

    /// Takes space back from backups if less than `bytes` is free. Returns the free space afterwards.
    pub fn free_up(&self, bytes: u64) -> Option<u64> {
        let free = self.free_bytes()?;
        if free >= bytes {
            return Some(free);
        }
        self.handle.reclaim();
        self.free_bytes()
    }
}
