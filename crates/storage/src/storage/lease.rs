//! Files that a backup keeps open, and that are closed when a replica needs their space.
//!
//! The thread that lacks the space closes them itself, so it never waits for a backup's reader. The
//! list is global, because the shards of a process may share a file system.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};

use super::disk::files::{optional_file, FileIdentity, LogFile};
use super::snapshot::{free_bytes, spill_descriptor};

/// What a backup or a spill file leaves free on a large file system.
pub const RESERVE_BYTES: u64 = 256 << 20;

/// What they leave free on the file system of `directory`, whose other users they do not know.
pub fn reserve_bytes(directory: &Path) -> u64 {
    rustix::fs::statvfs(directory).map_or(RESERVE_BYTES, |system| reserve_on(&system))
}

/// The same for a file system that has been inspected.
pub fn reserve_on(system: &rustix::fs::StatVfs) -> u64 {
    RESERVE_BYTES.min(system.f_blocks.saturating_mul(system.f_frsize) / 16)
}

const REVOKED: &str = "the backup was cancelled because the replica needs its disk space; add \
                       space, or fetch the backup faster";

/// Locked until revoked files are closed, so that a second thread that lacks space waits for that.
static FILES: Mutex<Vec<Weak<LeasedFile>>> = Mutex::new(Vec::new());

/// The right of one backup to keep files open. All of them are closed together.
#[derive(Clone, Default)]
pub struct Lease {
    is_revoked: Arc<AtomicBool>,
}

impl Lease {
    /// # Errors
    /// Its files have been closed.
    pub fn check(&self) -> Result<(), String> {
        match self.is_revoked.load(Ordering::Relaxed) {
            true => Err(REVOKED.to_owned()),
            false => Ok(()),
        }
    }

    /// While `owner` exists, the replica has the file open too, so closing it would free nothing.
    pub(super) fn hold(
        &self,
        file: Arc<dyn LogFile>,
        owner: Option<Weak<dyn Send + Sync>>,
    ) -> Arc<dyn LogFile> {
        let file = Arc::new(LeasedFile { file: Some(file).into(), owner, lease: self.clone() });
        let mut files = FILES.lock();
        files.retain(|it| it.strong_count() > 0);
        files.push(Arc::downgrade(&file));
        file
    }
}

/// Revokes the leases that keep removed files on this device from being freed.
pub(super) fn reclaim(device: u64) {
    let list = FILES.lock();
    let files: Vec<_> = list.iter().filter_map(Weak::upgrade).collect();
    let mut has_revoked = false;
    for file in files.iter().filter(|it| it.occupies(device)) {
        has_revoked |= !file.lease.is_revoked.swap(true, Ordering::Relaxed);
    }
    for file in files.iter().filter(|it| it.lease.check().is_err()) {
        *file.file.write() = None;
    }
    drop(list);
    if has_revoked {
        log::warn!("{REVOKED}");
    }
}

/// Revokes leases on the file system of `directory` if it has less than `bytes` of free space.
/// Returns the free space afterwards, if the file system reports it.
pub fn free_up(directory: &Path, bytes: u64) -> Option<u64> {
    let free = free_bytes(directory)?;
    if free >= bytes {
        return Some(free);
    }
    reclaim(directory.metadata().ok()?.dev());
    free_bytes(directory)
}

struct LeasedFile {
    /// Locked during I/O, so that the space is free once this is `None`.
    file: RwLock<Option<Arc<dyn LogFile>>>,
    owner: Option<Weak<dyn Send + Sync>>,
    lease: Lease,
}

impl LeasedFile {
    fn with<T>(&self, action: impl FnOnce(&dyn LogFile) -> io::Result<T>) -> io::Result<T> {
        action(self.file.read().as_deref().ok_or_else(|| io::Error::other(REVOKED))?)
    }

    fn occupies(&self, device: u64) -> bool {
        self.owner.as_ref().is_none_or(|it| it.strong_count() == 0)
            && self.is_unlinked()
            && self.identity().is_ok_and(|it| it.0 == device)
    }
}

impl LogFile for LeasedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.with(|file| file.read_at(buffer, offset))
    }

    fn read_onto(&self, buffer: &mut Vec<u8>, bytes: usize, offset: u64) -> io::Result<()> {
        self.with(|file| file.read_onto(buffer, bytes, offset))
    }

    fn write_at(&self, pieces: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.with(|file| file.write_at(pieces, offset))
    }

    fn sync(&self) -> io::Result<()> {
        self.with(|file| file.sync())
    }

    fn forget(&self, bytes: Range<u64>) {
        if let Some(file) = &*self.file.read() {
            file.forget(bytes);
        }
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        self.with(|file| file.allocate(bytes))
    }

    fn is_overwritten_in_place(&self) -> bool {
        self.file.read().as_ref().is_some_and(|file| file.is_overwritten_in_place())
    }

    fn length(&self) -> io::Result<u64> {
        self.with(|file| file.length())
    }

    fn identity(&self) -> io::Result<FileIdentity> {
        self.with(|file| file.identity())
    }

    fn is_unlinked(&self) -> bool {
        self.file.read().as_ref().is_some_and(|file| file.is_unlinked())
    }
}

/// A backup's temporary file, which has no name and a lease of its own.
pub struct ScratchFile {
    file: Arc<dyn LogFile>,
    directory: PathBuf,
    length: u64,
    reserve_bytes: u64,
}

impl ScratchFile {
    /// # Errors
    /// The directory is not writable.
    pub fn create(directory: &Path) -> io::Result<Self> {
        let file = Lease::default().hold(optional_file(spill_descriptor(directory)?), None);
        Ok(Self {
            file,
            directory: directory.into(),
            length: 0,
            reserve_bytes: reserve_bytes(directory),
        })
    }

    /// The number of bytes that have been appended.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// # Errors
    /// Less than [`reserve_bytes`] would remain free, the lease is revoked, or the write fails.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let count = bytes.len() as u64;
        if free_bytes(&self.directory).is_some_and(|free| free < count + self.reserve_bytes) {
            let text = format!(
                "not enough free space: {} MiB must stay free",
                self.reserve_bytes.div_ceil(1 << 20)
            );
            return Err(io::Error::other(text));
        }
        self.file.write_at(&[IoSlice::new(bytes)], self.length)?;
        self.length += count;
        Ok(())
    }

    /// Fills `buffer`, unless the file ends first. Returns the number of bytes.
    ///
    /// # Errors
    /// The lease is revoked, or the read fails.
    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    /// Gives the space back if other programs have used up the reserve. Call it regularly.
    pub fn keep_reserve(&self) {
        free_up(&self.directory, self.reserve_bytes);
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use super::*;

    #[test]
    fn a_lease_is_revoked_only_if_that_frees_space_and_then_loses_all_its_files() {
        let place = tempfile::tempdir().unwrap();
        let open = |name| optional_file(File::create(place.path().join(name)).unwrap().into());
        let (lease, other) = (Lease::default(), Lease::default());
        let owner: Arc<dyn Send + Sync> = Arc::new(());
        let shared = lease.hold(open("shared"), Some(Arc::downgrade(&owner)));
        let (named, unrelated) = (lease.hold(open("named"), None), other.hold(open("other"), None));
        fs::remove_file(place.path().join("shared")).unwrap();
        free_up(place.path(), u64::MAX);
        assert_eq!(lease.check(), Ok(()));

        drop(owner);
        let copy = ScratchFile::create(place.path()).unwrap();
        free_up(place.path(), u64::MAX);
        assert!(lease.check().is_err() && shared.length().is_err() && named.length().is_err());
        assert_eq!(copy.read_at(&mut [0], 0).unwrap_err().to_string(), REVOKED);
        assert!(other.check().is_ok() && unrelated.length().is_ok());
    }
}
