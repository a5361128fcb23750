//! Unlinked files and memory, for a replica without a data directory.

use std::fs::DirBuilder;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::RwLock;
use rustix::fs::{AtFlags, Mode, OFlags, CWD};

use crate::storage::disk::files::{real_file, FileIdentity, LogFile};
use crate::storage::disk::DiskError;
use crate::sys::descriptors;

use super::error::describe;

/// `f_type` of tmpfs and ramfs.
const MEMORY_FILE_SYSTEMS: [u32; 2] = [0x0102_1994, 0x8584_58f6];

/// The directory for temporary files: the configured one, or else the first usable one of
/// `$TMPDIR`, `/var/tmp` and `/tmp`.
///
/// # Errors
/// Every candidate is unwritable or keeps its files in memory.
pub fn spill_directory(configured: Option<&Path>) -> Result<PathBuf, String> {
    let candidates: Vec<PathBuf> = match configured {
        Some(directory) => vec![directory.into()],
        None => {
            let preferred = std::env::var_os("TMPDIR").filter(|value| !value.is_empty());
            let usual = ["/var/tmp".into(), "/tmp".into()];
            preferred.into_iter().chain(usual).map(PathBuf::from).collect()
        }
    };
    first_usable(&candidates)
}

pub(super) fn first_usable(candidates: &[PathBuf]) -> Result<PathBuf, String> {
    let mut reasons = Vec::new();
    for candidate in candidates {
        match check_directory(candidate) {
            Ok(directory) => return Ok(directory),
            Err(reason) => reasons.push(reason),
        }
    }
    Err(format!("{}; set raft.spill_dir to a writable directory on a disk", reasons.join("; ")))
}

fn check_directory(directory: &Path) -> Result<PathBuf, String> {
    let system = rustix::fs::statfs(directory);
    if system.is_ok_and(|system| MEMORY_FILE_SYSTEMS.contains(&(system.f_type as u32))) {
        return Err(format!("{} is in memory (tmpfs or ramfs)", directory.display()));
    }
    // The host may change its working directory later.
    let absolute = std::path::absolute(directory)
        .map_err(|e| describe(DiskError::io("resolve", directory, e)))?;
    unlinked_file(&absolute).map_err(describe)?;
    Ok(absolute)
}

/// `None` if the file system does not report its size.
pub(in crate::storage) fn free_bytes(directory: &Path) -> Option<u64> {
    let system = rustix::fs::statvfs(directory).ok()?;
    (system.f_blocks > 0).then(|| system.f_bavail.saturating_mul(system.f_frsize))
}

/// A private file that disappears when it is closed.
pub(super) fn unlinked_file(directory: &Path) -> Result<Arc<dyn LogFile>, DiskError> {
    unlinked_descriptor(directory)
        .map(real_file)
        .map_err(|e| DiskError::io("create a file in", directory, e))
}

fn unlinked_descriptor(directory: &Path) -> io::Result<OwnedFd> {
    descriptors::open(|| {
        create(directory, OFlags::TMPFILE).or_else(|_| create_and_unlink(directory))
    })
}

/// Such a file in a directory that was usable at the start.
pub(super) fn spill_file(directory: &Path) -> Result<Arc<dyn LogFile>, DiskError> {
    spill_descriptor(directory)
        .map(real_file)
        .map_err(|e| DiskError::io("create a file in", directory, e))
}

/// The directory always looks empty, so a cleaner of temporary files may have removed it.
pub(in crate::storage) fn spill_descriptor(directory: &Path) -> io::Result<OwnedFd> {
    unlinked_descriptor(directory).or_else(|error| {
        let created = || DirBuilder::new().mode(0o700).recursive(true).create(directory).is_ok();
        if !directory.exists() && created() {
            log::warn!(
                "the spill directory {} was missing, and has been created again",
                directory.display()
            );
            return unlinked_descriptor(directory);
        }
        Err(error)
    })
}

/// For file systems without `O_TMPFILE`.
pub(super) fn create_and_unlink(directory: &Path) -> io::Result<OwnedFd> {
    let random = RandomState::new().hash_one(std::process::id());
    let path = directory.join(format!(".mako-raft-{random:016x}"));
    let file = create(&path, OFlags::CREATE)?;
    rustix::fs::unlinkat(CWD, &path, AtFlags::empty())?;
    Ok(file)
}

fn create(path: &Path, how: OFlags) -> io::Result<OwnedFd> {
    let flags = how | OFlags::EXCL | OFlags::RDWR | OFlags::CLOEXEC;
    Ok(rustix::io::retry_on_intr(|| rustix::fs::openat(CWD, path, flags, Mode::RUSR | Mode::WUSR))?)
}

/// A file in memory. Running out of memory is an error, not an abort.
#[derive(Default)]
pub(super) struct MemoryFile(RwLock<Vec<u8>>);

impl LogFile for MemoryFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let contents = self.0.read();
        io::Read::read(&mut contents.get(offset as usize..).unwrap_or_default(), buffer)
    }

    fn write_at(&self, pieces: &[IoSlice<'_>], mut offset: u64) -> io::Result<()> {
        for piece in pieces {
            let end = offset + piece.len() as u64;
            self.allocate(end)?;
            self.0.write()[offset as usize..end as usize].copy_from_slice(piece);
            offset = end;
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn forget(&self, _bytes: Range<u64>) {}

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        let mut contents = self.0.write();
        if let Some(more) = (bytes as usize).checked_sub(contents.len()) {
            contents.try_reserve(more)?;
            contents.resize(bytes as usize, 0);
        }
        Ok(())
    }

    fn is_overwritten_in_place(&self) -> bool {
        true
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.0.read().len() as u64)
    }

    fn identity(&self) -> io::Result<FileIdentity> {
        Ok(FileIdentity(0, std::ptr::from_ref(self).addr() as u64))
    }
}
