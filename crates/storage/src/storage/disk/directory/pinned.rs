//! A read-only view of a directory as it was at one moment, while its replica goes on compacting.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use super::read_only::ReadableDirectory;
use crate::storage::disk::files::{LogFile, OpenDirectory, OpenMode};

/// Each attempt takes microseconds per file, and a replica renames or removes few per second.
const ATTEMPTS_MAX: usize = 100;

/// All files of a directory, open. They stay readable after the replica has removed them.
pub(super) struct PinnedDirectory(BTreeMap<String, Arc<dyn LogFile>>);

impl PinnedDirectory {
    /// Repeats until no name has changed while the files were opened.
    pub fn new(directory: &dyn OpenDirectory) -> io::Result<Self> {
        let names = || -> io::Result<Vec<String>> {
            let mut names = directory.list()?;
            // Pinning takes a shared lock, which on `LOCK` would keep the replica from starting.
            names.retain(|name| !name.starts_with('.') && name != "LOCK");
            // A spare segment that is pinned would not be reused.
            names.retain(|name| !name.starts_with("spare"));
            names.sort();
            Ok(names)
        };
        let open = |name: &String| {
            let file = directory.open(name, OpenMode::Existing)?;
            file.pin();
            Ok((name.clone(), file))
        };
        for _ in 0..ATTEMPTS_MAX {
            let before = names()?;
            match before.iter().map(open).collect::<io::Result<_>>() {
                Ok(files) if names()? == before => return Ok(Self(files)),
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Err(io::Error::other("its files keep changing"))
    }
}

impl ReadableDirectory for PinnedDirectory {
    fn open_file(&self, name: &str) -> io::Result<Arc<dyn LogFile>> {
        self.0.get(name).cloned().ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.0.keys().cloned().collect())
    }
}
