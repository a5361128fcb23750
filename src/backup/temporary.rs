//! Files that disappear if a backup is interrupted.
//!
//! A file without a name (`O_TMPFILE`) disappears even after SIGKILL or a power cut. If the file
//! system has no such files, as on NFS, the backup is written to `FILE.RANDOM.partial` instead.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::{linkat, renameat_with, AtFlags, Mode, OFlags, RenameFlags, CWD};

use crate::sys::descriptors;

const SUFFIX: &str = ".partial";
const RANDOM_DIGITS: usize = 16;

/// The name that a file gets once it is complete.
pub struct Destination {
    path: PathBuf,
    /// The file's name until then, if it needs one.
    partial: Option<PathBuf>,
}

impl Destination {
    pub fn create(path: &Path, on_partial: fn(&Path)) -> io::Result<(File, Self)> {
        // Report an impossible name now, and not after the whole backup.
        if path.as_os_str().as_bytes().ends_with(b"/") {
            return Err(ErrorKind::IsADirectory.into());
        }
        path.try_exists()?;
        let path = std::path::absolute(path)?;
        match create_unnamed(path.parent().unwrap_or(&path)) {
            // The file can be linked only if /proc is mounted.
            Ok(file) if descriptor_path(&file).exists() => Ok((file, Self { path, partial: None })),
            _ => Self::create_partial(path, on_partial),
        }
    }

    fn create_partial(path: PathBuf, on_partial: fn(&Path)) -> io::Result<(File, Self)> {
        remove_abandoned(&path);
        let partial = partial_path(&path);
        on_partial(&partial);
        let file = create_private(&partial)?;
        // The lock marks the file as in use. Without lock support, nothing counts as abandoned.
        let _ = file.try_lock();
        Ok((file, Self { path, partial: Some(partial) }))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn set_path(&mut self, path: PathBuf) {
        self.path = path;
    }

    /// Gives `file` its name, unless another file has that name by now.
    pub fn link(&self, file: &File) -> io::Result<()> {
        let Some(partial) = &self.partial else {
            linkat(CWD, descriptor_path(file), CWD, &self.path, AtFlags::SYMLINK_FOLLOW)?;
            // The link count is part of the file, not of its directory.
            return file.sync_all();
        };
        rename_without_replacing(partial, &self.path, |from, to| {
            // NFS does not know the flag.
            renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE)
                .or_else(|_| fs::hard_link(from, to))
        })
    }
}

/// `atomically` fails if `to` exists. Some FUSE file systems support no such operation, and answer
/// with any error. A plain rename then follows a check for the name.
fn rename_without_replacing(
    from: &Path,
    to: &Path,
    atomically: impl FnOnce(&Path, &Path) -> io::Result<()>,
) -> io::Result<()> {
    match atomically(from, to) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => match to.symlink_metadata() {
            Ok(_) => Err(ErrorKind::AlreadyExists.into()),
            Err(error) if error.kind() == ErrorKind::NotFound => fs::rename(from, to),
            Err(error) => Err(error),
        },
        result => result,
    }
}

impl Drop for Destination {
    fn drop(&mut self) {
        if let Some(partial) = &self.partial {
            // It is gone already if it was renamed.
            let _ = fs::remove_file(partial);
        }
    }
}

fn create_unnamed(directory: &Path) -> io::Result<File> {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    descriptors::open(|| Ok(rustix::fs::open(directory, flags, Mode::RUSR | Mode::WUSR)?.into()))
}

fn create_private(path: &Path) -> io::Result<File> {
    descriptors::open(|| {
        File::options().read(true).write(true).create_new(true).mode(0o600).open(path)
    })
}

fn descriptor_path(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// The name is random because process ids repeat in containers.
fn partial_path(path: &Path) -> PathBuf {
    let mut partial = path.as_os_str().to_owned();
    partial.push(format!(".{:0RANDOM_DIGITS$x}{SUFFIX}", RandomState::new().hash_one(())));
    partial.into()
}

fn is_partial_of(path: &Path, candidate: &Path) -> bool {
    let rest = candidate.as_os_str().as_bytes().strip_prefix(path.as_os_str().as_bytes());
    let random = rest.and_then(|rest| rest.strip_prefix(b".")?.strip_suffix(SUFFIX.as_bytes()));
    random.is_some_and(|it| it.len() == RANDOM_DIGITS && it.iter().all(u8::is_ascii_hexdigit))
}

/// Removes what killed backups to `path` have left. A failure does not affect the new backup.
fn remove_abandoned(path: &Path) {
    let Some(Ok(entries)) = path.parent().map(descriptors::read_dir) else { return };
    for entry in entries.flatten() {
        let candidate = entry.path();
        if is_partial_of(path, &candidate)
            && entry.file_type().is_ok_and(|kind| kind.is_file())
            && descriptors::open_file(&candidate).is_ok_and(|file| file.try_lock_shared().is_ok())
        {
            let _ = fs::remove_file(candidate);
        }
    }
}

#[cfg(test)]
mod tests;
