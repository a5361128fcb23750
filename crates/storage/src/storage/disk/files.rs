//! The seam to the file system: what the durable log asks of it, and the real one.
//!
//! The other implementation, in memory and with crashes, is [`super::simulated`].

mod direct;
mod in_place;

use std::fs::{File, Metadata};
use std::io::{self, IoSlice, Write};
use std::num::NonZeroU64;
use std::os::fd::OwnedFd;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use parking_lot::RwLock;
use rustix::buffer::spare_capacity;
use rustix::fs::{Advice, AtFlags, Dir, FallocateFlags, FlockOperation, Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{getrlimit, Resource};

use super::directory::{holder, ownership};
use crate::storage::lease;
use crate::sys::descriptors;

/// The unit of direct I/O.
pub const BLOCK_BYTES: usize = 4096;

/// Where directories of log files are. Paths are whole paths; methods may be called from any thread.
pub trait FileSystem: Send + Sync {
    /// An error where this process may not have a file of so many bytes.
    fn check_length(&self, bytes: u64) -> io::Result<()>;
    /// Creates `directory` and its parents unless they exist. They last from [`Self::sync_parents`] on.
    fn create_directory(&self, directory: &Path) -> io::Result<()>;
    /// Makes the names durable that lead to `directory`, whoever created them.
    fn sync_parents(&self, directory: &Path) -> io::Result<()>;
    /// Takes the directory of the lock file `path` for this process until the guard is dropped, and leaves this
    /// process's number in the file. `Err(Held)` when another holder has it, whatever became of the file.
    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError>;
    /// Opens `directory`.
    fn open_directory(&self, directory: &Path) -> io::Result<Box<dyn OpenDirectory>>;
    /// Which file `path` names now.
    fn identity(&self, path: &Path) -> io::Result<FileIdentity>;
}

/// Tells a file from every other that exists at the same time, under whatever name: device and inode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileIdentity(pub u64, pub u64);

/// One open directory: the same one wherever it is moved, and whatever takes its place.
pub trait OpenDirectory: Send + Sync {
    /// Opens a file in it for reading and writing; creates an empty one when there is none and `mode` says so.
    fn open(&self, name: &str, mode: OpenMode) -> io::Result<Arc<dyn LogFile>>;
    /// Names of the files in it, in no particular order.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Renames within it, replacing `to`.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes creations, renames and removals in it durable.
    fn sync(&self) -> io::Result<()>;
    /// Takes the rights of other users from it and from its files. True where they had any.
    fn make_private(&self) -> io::Result<bool>;
    /// An error where this process may not create files in it (any more).
    fn check_rights(&self) -> io::Result<()>;
    /// How many more bytes files in it may take; an error where the file system does not tell.
    fn free_bytes(&self) -> io::Result<u64>;
    /// Takes back the space that backups hold on its file system.
    fn reclaim(&self) {}
}

/// One open file. Shared between the writer and readers.
pub trait LogFile: Send + Sync {
    /// Fills as much of `buffer` as the file has from `offset` on; returns how much.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Appends `bytes` bytes from `offset` on to `buffer`, or fewer at the end of the file. Prefer it to a new zeroed buffer:
    /// jemalloc zeroes a large one by returning its pages to the kernel, which costs more than the read.
    fn read_onto(&self, buffer: &mut Vec<u8>, bytes: usize, offset: u64) -> io::Result<()> {
        let start = buffer.len();
        buffer.resize(start + bytes, 0);
        let read = self.read_at(&mut buffer[start..], offset);
        buffer.truncate(start + read.as_ref().unwrap_or(&0));
        read.map(drop)
    }
    /// Writes all the pieces, one behind the other, from `offset` on.
    fn write_at(&self, pieces: &[IoSlice<'_>], offset: u64) -> io::Result<()>;
    /// Writes without the page cache, and still needs a sync. The address, the length and the offset are multiples of
    /// [`BLOCK_BYTES`]. After an error of the kind `Unsupported`, write the same bytes with [`Self::write_at`].
    fn write_direct(&self, _blocks: &[u8], _offset: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Makes the data written so far, and the length, durable (fdatasync).
    fn sync(&self) -> io::Result<()>;
    /// These bytes are synced and are not read soon: the system need not keep them in memory.
    fn forget(&self, bytes: Range<u64>);
    /// Makes the file at least `bytes` long and reserves the space; what is new reads as zeros.
    fn allocate(&self, bytes: u64) -> io::Result<()>;
    /// What is written over something takes no other blocks than that.
    fn is_overwritten_in_place(&self) -> bool;
    /// The file's length in bytes.
    fn length(&self) -> io::Result<u64>;
    /// Which file this is.
    fn identity(&self) -> io::Result<FileIdentity>;
    /// Whether it is known to have no name.
    fn is_unlinked(&self) -> bool {
        false
    }
    /// Protects the file from reuse and from [`Self::shrink_if_unused`] on other handles, in any process, until this one is closed.
    fn pin(&self) {}
    /// Whether the file has one name, and no handle pins it. Call it on a handle that does not.
    fn is_unshared(&self) -> bool {
        false
    }
    /// Called before closing. If the file has no name and no other handle pins it, frees its space in synced steps:
    /// freeing gigabytes in one transaction of the file system would delay the log's syncs.
    fn shrink_if_unused(&self) {}
}

/// Holds a lock until dropped.
pub trait LockGuard: Send {}

/// Why a lock could not be had.
#[derive(Debug)]
pub enum LockError {
    /// Somebody has it.
    Held {
        /// Their process number, where the lock file names it.
        pid: Option<u32>,
    },
    /// The lock file can't be used.
    Io(io::Error),
}

/// What to do when a file does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Fail.
    Existing,
    /// Create it, empty.
    CreateIfMissing,
}

/// Most pieces that one gathering write may have (IOV_MAX on Linux).
const PIECES_MAX: usize = 1024;
/// The space of a removed file is freed in steps of this size.
const SHRINK_BYTES: u64 = 4 << 20;

/// The operating system's files.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealFiles;

impl FileSystem for RealFiles {
    /// Asked before each write that could be too long, which would raise SIGXFSZ: its default ends the host.
    fn check_length(&self, bytes: u64) -> io::Result<()> {
        let is_too_long = getrlimit(Resource::Fsize).current.is_some_and(|most| bytes > most);
        if is_too_long { Err(Errno::FBIG.into()) } else { Ok(()) }
    }

    fn create_directory(&self, directory: &Path) -> io::Result<()> {
        descriptors::with_standard_taken(|| ownership::create_directory(directory))
    }

    fn sync_parents(&self, directory: &Path) -> io::Result<()> {
        let file_system = std::fs::metadata(directory)?.dev();
        let mut below = directory;
        while below.file_name().is_some() {
            let parent = parent_of(below);
            // A mount point is its administrator's, and was there before.
            if std::fs::metadata(parent)?.dev() != file_system {
                return Ok(());
            }
            match descriptors::open(|| File::open(parent)).and_then(|parent| parent.sync_all()) {
                // Nor was anything created in what this process may not read.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
                synced => synced?,
            }
            below = parent;
        }
        Ok(())
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        // Not the file alone: it can be removed under its holder, and the next one would lock another.
        let directory = descriptors::open(|| File::open(parent_of(path))).map_err(LockError::Io)?;
        let locked = rustix::fs::flock(&directory, FlockOperation::NonBlockingLockExclusive);
        // Another error is no reason to stop: some network file systems lock no directories, and there the file must do.
        if locked == Err(Errno::WOULDBLOCK) {
            return Err(held(path));
        }
        let name = path.file_name().and_then(|name| name.to_str()).ok_or(Errno::INVAL);
        let name = name.map_err(|error| LockError::Io(error.into()))?;
        let file = descriptors::open(|| ownership::create_or_open(&directory, name)).map_err(LockError::Io)?;
        let mut file = File::from(file);
        match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(Errno::WOULDBLOCK) => return Err(held(path)),
            Err(error) => return Err(LockError::Io(error.into())),
        }
        file.set_len(0).map_err(LockError::Io)?;
        writeln!(file, "{}", std::process::id()).map_err(LockError::Io)?;
        Ok(Box::new(RealLock { directory, file, owner: std::process::id() }))
    }

    fn open_directory(&self, directory: &Path) -> io::Result<Box<dyn OpenDirectory>> {
        Ok(Box::new(RealDirectory { directory: descriptors::open(|| File::open(directory))? }))
    }

    fn identity(&self, path: &Path) -> io::Result<FileIdentity> {
        std::fs::metadata(path).map(|metadata| identity_of(&metadata))
    }
}

pub(super) fn parent_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// A lock file that can't be read costs at most the number in the message.
fn held(path: &Path) -> LockError {
    let noted = descriptors::read_to_string(path).unwrap_or_default().trim().parse().ok();
    let files: Vec<FileIdentity> = [parent_of(path), path].into_iter().filter_map(holder::identity).collect();
    LockError::Held { pid: holder::find(&files, noted) }
}

struct RealDirectory {
    directory: File,
}

impl OpenDirectory for RealDirectory {
    fn open(&self, name: &str, mode: OpenMode) -> io::Result<Arc<dyn LogFile>> {
        let open = || rustix::fs::openat(&self.directory, name, OFlags::RDWR | OFlags::CLOEXEC, Mode::empty());
        let file = descriptors::open(|| match mode {
            OpenMode::Existing => Ok(rustix::io::retry_on_intr(open)?),
            OpenMode::CreateIfMissing => reclaiming(&self.directory, || ownership::create_or_open(&self.directory, name)),
        })?;
        Ok(real_file(file))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        list(&self.directory)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        reclaiming(&self.directory, || Ok(rustix::fs::renameat(&self.directory, from, &self.directory, to)?))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        Ok(rustix::fs::unlinkat(&self.directory, name, AtFlags::empty())?)
    }

    fn sync(&self) -> io::Result<()> {
        self.directory.sync_all()
    }

    fn make_private(&self) -> io::Result<bool> {
        descriptors::with_standard_taken(|| ownership::make_private(&self.directory))
    }

    fn check_rights(&self) -> io::Result<()> {
        ownership::check_rights(&self.directory)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let system = rustix::fs::fstatvfs(&self.directory)?;
        // Not even root can count on the blocks that are kept for it: btrfs, user namespaces and quotas withhold them.
        let free = (system.f_blocks > 0).then(|| system.f_bavail.saturating_mul(system.f_frsize));
        free.ok_or_else(|| io::ErrorKind::Unsupported.into())
    }

    fn reclaim(&self) {
        reclaim_beside(&self.directory);
    }
}

fn reclaim_beside(file: &File) {
    if let Ok(metadata) = file.metadata() {
        lease::reclaim(metadata.dev());
    }
}

/// If `operation` finds the disk full, repeats it with the space that backups have held. A check of the free space cannot
/// foresee a quota or another program.
fn reclaiming<T>(file: &File, operation: impl Fn() -> io::Result<T>) -> io::Result<T> {
    match operation() {
        Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::NOSPC | Errno::DQUOT)) => {
            reclaim_beside(file);
            operation()
        }
        result => result,
    }
}

pub(super) fn identity_of(metadata: &Metadata) -> FileIdentity {
    FileIdentity(metadata.dev(), metadata.ino())
}

/// Names of the files in `directory`.
pub(super) fn list(directory: &File) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in descriptors::with_standard_taken(|| Ok(Dir::read_from(directory)?))? {
        // Our own names are ASCII: anything else is not ours and is left alone.
        if let Ok(name) = entry?.file_name().to_str() {
            names.push(name.to_owned());
        }
    }
    Ok(names)
}

/// flock(2): released by the kernel when the process ends, however it ends.
struct RealLock {
    directory: File,
    file: File,
    /// The process that took the lock. A forked child must not release it.
    owner: u32,
}

impl LockGuard for RealLock {}

impl Drop for RealLock {
    /// Closing is not enough, because a program that the host is starting has copies of the descriptors until its `exec`.
    fn drop(&mut self) {
        if self.owner == std::process::id() {
            for file in [&self.file, &self.directory] {
                let _ = rustix::fs::flock(file, FlockOperation::Unlock);
            }
        }
    }
}

struct RealFile {
    file: File,
    is_optional: bool,
    suits_direct_io: OnceLock<bool>,
    /// Held exclusively while the descriptor has `O_DIRECT`, with which other reads and writes would fail.
    mode: RwLock<()>,
}

impl RealFile {
    fn new(file: OwnedFd, is_optional: bool) -> Self {
        Self { file: file.into(), is_optional, suits_direct_io: OnceLock::new(), mode: RwLock::new(()) }
    }

    fn grow<T>(&self, operation: impl Fn() -> io::Result<T>) -> io::Result<T> {
        if self.is_optional { operation() } else { reclaiming(&self.file, operation) }
    }
}

/// An open file of the log.
pub(in crate::storage) fn real_file(file: OwnedFd) -> Arc<dyn LogFile> {
    Arc::new(RealFile::new(file, false))
}

/// A file that a backup writes. It takes no space back from backups, since it would wait for its own lease.
pub(in crate::storage) fn optional_file(file: OwnedFd) -> Arc<dyn LogFile> {
    Arc::new(RealFile::new(file, true))
}

impl LogFile for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let _buffered = self.mode.read();
        let mut done = 0;
        while done < buffer.len() {
            match self.file.read_at(&mut buffer[done..], offset + done as u64) {
                Ok(0) => break,
                Ok(read) => done += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn read_onto(&self, buffer: &mut Vec<u8>, bytes: usize, mut offset: u64) -> io::Result<()> {
        let _buffered = self.mode.read();
        let end = buffer.len() + bytes;
        buffer.reserve_exact(bytes);
        while buffer.len() < end {
            match rustix::io::retry_on_intr(|| rustix::io::pread(&self.file, spare_capacity(buffer), offset))? {
                0 => break,
                read => offset += read as u64,
            }
        }
        // The buffer may have had space for more.
        buffer.truncate(end);
        Ok(())
    }

    fn write_at(&self, pieces: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let bytes: u64 = pieces.iter().map(|piece| piece.len() as u64).sum();
        RealFiles.check_length(offset + bytes)?;
        let mut at = offset;
        for group in pieces.chunks(PIECES_MAX) {
            at += self.grow(|| {
                let _buffered = self.mode.read();
                write_group(&self.file, group, at)
            })?;
        }
        Ok(())
    }

    fn write_direct(&self, blocks: &[u8], offset: u64) -> io::Result<()> {
        if !self.suits_direct_io.get_or_init(|| direct::is_useful(&self.file)) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        RealFiles.check_length(offset + blocks.len() as u64)?;
        self.grow(|| {
            let _direct = self.mode.write();
            direct::write(&self.file, blocks, offset)
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn forget(&self, bytes: Range<u64>) {
        // Without a length it would be the whole rest of the file.
        let Some(length) = NonZeroU64::new(bytes.end - bytes.start) else { return };
        // A file system that can't keeps them: that costs memory, nothing else.
        let _ = rustix::fs::fadvise(&self.file, bytes.start, Some(length), Advice::DontNeed);
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        let length = self.length()?;
        if length >= bytes {
            return Ok(());
        }
        RealFiles.check_length(bytes)?;
        if length == 0 {
            in_place::ask_for(&self.file);
        }
        let reserve = || rustix::fs::fallocate(&self.file, FallocateFlags::empty(), length, bytes - length);
        self.grow(|| match rustix::io::retry_on_intr(reserve) {
            Ok(()) => Ok(()),
            // A file system without fallocate: the space is then found missing by a write, not before.
            Err(Errno::OPNOTSUPP) => self.file.set_len(bytes),
            Err(error) => Err(error.into()),
        })
    }

    fn is_overwritten_in_place(&self) -> bool {
        in_place::is_overwritten(&self.file)
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn identity(&self) -> io::Result<FileIdentity> {
        self.file.metadata().map(|metadata| identity_of(&metadata))
    }

    fn is_unlinked(&self) -> bool {
        self.file.metadata().is_ok_and(|metadata| metadata.nlink() == 0)
    }

    fn pin(&self) {
        // A file system without locks also refuses the lock that shrinking needs.
        let _ = rustix::fs::flock(&self.file, FlockOperation::NonBlockingLockShared);
    }

    fn is_unshared(&self) -> bool {
        // Closing the handle would not unlock it if a forked child has a copy.
        let probe = [FlockOperation::NonBlockingLockExclusive, FlockOperation::Unlock];
        self.file.metadata().is_ok_and(|metadata| metadata.nlink() == 1)
            && probe.into_iter().all(|operation| rustix::fs::flock(&self.file, operation).is_ok())
    }

    fn shrink_if_unused(&self) {
        let Ok(metadata) = self.file.metadata() else { return };
        if metadata.nlink() > 0 || metadata.len() < SHRINK_BYTES {
            return;
        }
        if rustix::fs::flock(&self.file, FlockOperation::NonBlockingLockExclusive).is_err() {
            return;
        }
        // Closing the file frees the rest, also after an error.
        let mut lengths = (1..=metadata.len() / SHRINK_BYTES).map(|step| metadata.len() - step * SHRINK_BYTES);
        let _ = lengths.try_for_each(|length| self.file.set_len(length).and_then(|()| self.sync()));
    }
}

/// Writes one group of pieces; returns its length.
fn write_group(file: &File, group: &[IoSlice<'_>], offset: u64) -> io::Result<u64> {
    let total: u64 = group.iter().map(|piece| piece.len() as u64).sum();
    let mut done = 0u64;
    loop {
        match rustix::io::pwritev(file, group, offset) {
            Ok(written) => {
                done += written as u64;
                break;
            }
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    // A short write is rare (a signal, a nearly full disk): finish piece by piece.
    let mut skip = done;
    let mut at = offset;
    for piece in group {
        let length = piece.len() as u64;
        if skip < length {
            file.write_all_at(&piece[skip as usize..], at + skip)?;
        }
        skip = skip.saturating_sub(length);
        at += length;
    }
    Ok(total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_owner_releases_a_lock_whose_descriptors_have_copies() {
        let lock = |file: &File| rustix::fs::flock(file, FlockOperation::NonBlockingLockExclusive);
        for (owner, is_released) in [(std::process::id(), true), (0, false)] {
            let root = tempfile::tempdir().unwrap();
            let path = root.path().join("LOCK");
            let held = RealLock { directory: File::open(root.path()).unwrap(), file: File::create(&path).unwrap(), owner };
            let _copies = [&held.directory, &held.file].map(|file| {
                lock(file).unwrap();
                file.try_clone().unwrap()
            });
            drop(held);
            assert_eq!([root.path(), &path].map(|it| lock(&File::open(it).unwrap()).is_ok()), [is_released; 2]);
        }
    }
}
