//! Whether the directory of an open log is still where a restart would look for it.
//!
//! A file that was unlinked or moved goes on taking writes, so nothing else shows that they are in vain: a restart
//! would find an empty place, or another directory, and the replica would have forgotten all that it acknowledged.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::Arc;

use crate::storage::disk::error::DiskError;
use crate::storage::disk::files::{FileIdentity, FileSystem};
use crate::storage::disk::reader::Shared;

/// The files by which an open log knows its directory again: `META` and the segment in use.
pub struct Presence {
    pub(in crate::storage::disk) files: Arc<dyn FileSystem>,
    pub(in crate::storage::disk) shared: Arc<Shared>,
    pub(in crate::storage::disk) known: [(PathBuf, FileIdentity); 2],
    /// [`Shared::log_starts`] when these were the files.
    pub(in crate::storage::disk) log_starts: u64,
}

impl Presence {
    /// Looks for them, by name.
    ///
    /// # Errors
    /// [`DiskError::Gone`] when a name is gone or is another file's. A look that the system refuses for another
    /// reason shows nothing: the next write tells of a broken disk.
    pub fn check(&self) -> Result<(), DiskError> {
        for (path, identity) in &self.known {
            let found = match self.files.identity(path) {
                Ok(found) if found == *identity => continue,
                Ok(_) => "is now a different file",
                Err(error) if is_gone(&error) => "is gone",
                Err(_) => continue,
            };
            if self.shared.log_starts.load(Ordering::Acquire) != self.log_starts {
                // The log itself has done that: the next look knows the files of now.
                return Ok(());
            }
            return Err(DiskError::Gone { directory: self.shared.directory.path.clone(), path: path.clone(), found });
        }
        Ok(())
    }

    /// Whether this process may still create the next segment there.
    ///
    /// # Errors
    /// [`DiskError::Denied`] after it has given up its privileges, say.
    pub fn check_rights(&self) -> Result<(), DiskError> {
        self.shared.directory.check_rights()
    }
}

fn is_gone(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}
