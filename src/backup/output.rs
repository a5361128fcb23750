//! Where a backup is written to.

use std::fs::File;
use std::io::{self, ErrorKind, Seek, Write};
use std::path::{Path, PathBuf};

use super::temporary::Destination;
use crate::storage::disk::{FileSystem, RealFiles};
use crate::storage::lease;
use crate::sys::descriptors;

/// One large sync at the end would hold up the syncs of a replica on the same file system.
const SYNC_BYTES: u64 = 16 << 20;
/// The free space is looked up once for this many bytes.
const LOOKUP_BYTES: u64 = 1 << 20;

/// The receiver of a backup.
pub trait Output: Write {
    /// Whether [`Output::restart`] is possible.
    fn can_restart(&self) -> bool {
        false
    }

    /// Discards what has been written.
    fn restart(&mut self) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    /// Declares the backup complete.
    fn commit(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// An output that cannot take back what was written.
pub struct Stream<W>(pub W);

impl<W: Write> Output for Stream<W> {}

impl<W: Write> Write for Stream<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// A file that gets its name only when it is committed, and never replaces another.
pub struct BackupFile {
    file: File,
    destination: Destination,
    bytes: u64,
    synced_bytes: u64,
}

impl BackupFile {
    /// If the file system requires a name for the unfinished file, `on_partial` is told it first.
    pub fn create(path: &Path, on_partial: fn(&Path)) -> io::Result<Self> {
        if path.symlink_metadata().is_ok() {
            return Err(io::Error::new(
                io::ErrorKind::AlreadyExists,
                format!("{} already exists; choose another name for the backup", path.display()),
            ));
        }
        let (file, destination) = Destination::create(path, on_partial).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot create {}: {error}", path.display()))
        })?;
        Ok(Self { file, destination, bytes: 0, synced_bytes: 0 })
    }

    /// Changes the name that it will get to another on the same file system.
    pub fn set_path(&mut self, path: PathBuf) {
        self.destination.set_path(path);
    }

    /// The bytes that have been written.
    pub fn length(&self) -> u64 {
        self.bytes
    }

    /// A replica on the same file system could not even vote if the backup filled it.
    fn check_space(&self, more: u64) -> io::Result<()> {
        if self.bytes.div_ceil(LOOKUP_BYTES) == (self.bytes + more).div_ceil(LOOKUP_BYTES) {
            return Ok(());
        }
        let Ok(system) = rustix::fs::fstatvfs(&self.file) else { return Ok(()) };
        let free = system.f_bavail.saturating_mul(system.f_frsize);
        let reserve = lease::reserve_on(&system);
        if free.saturating_sub(more) < reserve {
            let text = format!(
                "its file system is almost full, and {} MiB must stay free",
                reserve.div_ceil(1 << 20)
            );
            return Err(io::Error::new(ErrorKind::StorageFull, text));
        }
        Ok(())
    }
}

impl Output for BackupFile {
    fn can_restart(&self) -> bool {
        true
    }

    fn restart(&mut self) -> io::Result<()> {
        (self.bytes, self.synced_bytes) = (0, 0);
        self.file.set_len(0).and_then(|()| self.file.rewind())
    }

    fn commit(&mut self) -> io::Result<()> {
        self.file.sync_all()?;
        self.destination.link(&self.file)?;
        sync_parent(self.destination.path())
    }
}

impl Write for BackupFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // A write beyond `ulimit -f` would kill the host with SIGXFSZ.
        RealFiles.check_length(self.bytes + bytes.len() as u64)?;
        self.check_space(bytes.len() as u64)?;
        let count = self.file.write(bytes)?;
        self.bytes += count as u64;
        if self.bytes >= self.synced_bytes + SYNC_BYTES {
            self.file.sync_data()?;
            self.synced_bytes = self.bytes;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Makes the name of `path` durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    match descriptors::open_file(std::path::absolute(path)?.parent().unwrap_or(path)) {
        // A directory that may be written but not listed cannot be opened.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            Ok(rustix::fs::syncfs(descriptors::open_file(path)?)?)
        }
        directory => directory?.sync_all(),
    }
}
