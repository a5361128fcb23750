//! Whose the files of a log are, and who may read them: their owner alone, whatever the umask is.
//!
//! A host may be started by root and give up its privileges later. What root creates in a directory that belongs to
//! another user is that user's, so a data directory that was made for the later user serves before and after.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;

use rustix::fs::{Access, AtFlags, Dir, FileType, Mode, OFlags, CWD};
use rustix::io::Errno;

use crate::storage::disk::files::parent_of;

const OF_DIRECTORIES: Mode = Mode::RWXU;
const OF_FILES: Mode = Mode::RUSR.union(Mode::WUSR);

/// Creates `directory` and those above it that are missing.
pub(in crate::storage::disk) fn create_directory(directory: &Path) -> io::Result<()> {
    if directory.is_dir() {
        return Ok(());
    }
    let above = parent_of(directory);
    create_directory(above)?;
    match DirBuilder::new().mode(OF_DIRECTORIES.bits()).create(directory) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && directory.is_dir() => {
            return Ok(())
        }
        Err(error) => return Err(error),
    }
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    // Not `open`, which seccomp filters may not know.
    let created = rustix::fs::openat(CWD, directory, flags, Mode::empty())?;
    settle(created, OF_DIRECTORIES, &File::open(above)?).map(drop)
}

/// Opens a file for reading and writing; creates it where there is none.
pub(in crate::storage::disk) fn create_or_open(
    directory: &File,
    name: &str,
) -> io::Result<OwnedFd> {
    let flags = OFlags::RDWR | OFlags::CLOEXEC;
    let create =
        || rustix::fs::openat(directory, name, flags | OFlags::CREATE | OFlags::EXCL, OF_FILES);
    match rustix::io::retry_on_intr(create) {
        Ok(created) => settle(created, OF_FILES, directory),
        Err(Errno::EXIST) => Ok(rustix::io::retry_on_intr(|| {
            rustix::fs::openat(directory, name, flags, Mode::empty())
        })?),
        Err(error) => Err(error.into()),
    }
}

/// What was created in `directory` gets its mode, of which the umask may have taken some, and its owner.
fn settle(created: OwnedFd, mode: Mode, directory: &File) -> io::Result<OwnedFd> {
    // Some file systems know no modes, and refuse.
    let _ = rustix::fs::fchmod(&created, mode);
    let above = directory.metadata()?;
    if rustix::process::geteuid().is_root() && above.uid() != 0 {
        // Where that is refused, as by some network file systems, root goes on as the owner.
        let _ = std::os::unix::fs::fchown(&created, Some(above.uid()), Some(above.gid()));
    }
    Ok(created)
}

/// Takes the rights of others from `directory` and the files in it. True where there were any.
pub(in crate::storage::disk) fn make_private(directory: &File) -> io::Result<bool> {
    let others = Mode::RWXG | Mode::RWXO;
    let mode = Mode::from_raw_mode(rustix::fs::fstat(directory)?.st_mode);
    let mut was_open = mode.intersects(others);
    if was_open {
        rustix::fs::fchmod(directory, mode - others)?;
    }
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        let found = rustix::fs::statat(directory, entry.file_name(), AtFlags::SYMLINK_NOFOLLOW)?;
        let mode = Mode::from_raw_mode(found.st_mode);
        if FileType::from_raw_mode(found.st_mode) == FileType::RegularFile
            && mode.intersects(others)
        {
            rustix::fs::chmodat(directory, entry.file_name(), mode - others, AtFlags::empty())?;
            was_open = true;
        }
    }
    Ok(was_open)
}

/// An error where this process may not create files in `directory`, as after it has given up its privileges.
pub(in crate::storage::disk) fn check_rights(directory: impl AsFd) -> io::Result<()> {
    match rustix::fs::accessat(directory, ".", Access::WRITE_OK | Access::EXEC_OK, AtFlags::EACCESS)
    {
        Err(error @ (Errno::ACCESS | Errno::ROFS)) => Err(error.into()),
        // Old systems, and the filters of old containers, refuse the question itself.
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::seccomp;

    #[test]
    #[cfg(target_arch = "x86_64")]
    fn a_directory_is_created_where_a_filter_knows_openat_only() {
        let place = tempfile::tempdir().unwrap();
        let directory = place.path().join("a/b");
        let creating = std::thread::spawn(move || {
            seccomp::refuse(libc::SYS_open);
            create_directory(&directory)
        });
        creating.join().unwrap().expect("it asks for nothing else");
    }
}
