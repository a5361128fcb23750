//! A read-only view of a directory as it was at one moment, while its replica goes on compacting.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use parking_lot::Mutex;

use super::read_only::ReadableDirectory;
use crate::storage::disk::files::{LogFile, OpenDirectory, OpenMode};
use crate::storage::lease::Lease;

/// Each attempt takes microseconds per file, and a replica renames or removes few per second.
const ATTEMPTS_MAX: usize = 100;

/// All files of a directory, open. They stay readable after the replica has removed them.
pub(in crate::storage::disk) struct PinnedDirectory(Mutex<BTreeMap<String, Arc<dyn LogFile>>>);

impl PinnedDirectory {
    /// Repeats until no name has changed while the files were opened.
    pub fn new(directory: &dyn OpenDirectory, lease: Option<&Lease>) -> io::Result<Self> {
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
            let file = match lease {
                Some(lease) => lease.hold(file, None),
                None => file,
            };
            Ok((name.clone(), file))
        };
        for _ in 0..ATTEMPTS_MAX {
            let before = names()?;
            match before.iter().map(open).collect::<io::Result<_>>() {
                Ok(files) if names()? == before => return Ok(Self(Mutex::new(files))),
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Err(io::Error::other("its files keep changing"))
    }

    /// Closes the other files, unless they have been opened through this view and are still in use.
    pub fn retain(&self, is_needed: impl Fn(&str) -> bool) {
        self.0.lock().retain(|name, _| is_needed(name));
    }
}

impl ReadableDirectory for PinnedDirectory {
    fn open_file(&self, name: &str) -> io::Result<Arc<dyn LogFile>> {
        self.0.lock().get(name).cloned().ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.0.lock().keys().cloned().collect())
    }
}
