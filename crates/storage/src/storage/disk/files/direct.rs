//! Writes to a real file without the page cache.
//!
//! `O_DIRECT` is set only for the write. A second descriptor would have to be opened by name, which
//! fails once the file is renamed or the process is out of descriptors.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;

use rustix::fs::{fcntl_getfl, fcntl_setfl, fstatfs, OFlags};
use rustix::io::Errno;

use super::in_place;

const TMPFS: u32 = 0x0102_1994;

/// tmpfs and file systems that copy on write may accept the flag, but gain nothing from it.
pub(super) fn is_useful(file: &File) -> bool {
    in_place::is_overwritten(file) && fstatfs(file).is_ok_and(|it| it.f_type as u32 != TMPFS)
}

/// See [`super::LogFile::write_direct`]. No other thread may read or write `file` meanwhile.
pub(super) fn write(file: &File, blocks: &[u8], offset: u64) -> io::Result<()> {
    let flags = fcntl_getfl(file).map_err(|_| ErrorKind::Unsupported)?;
    fcntl_setfl(file, flags | OFlags::DIRECT).map_err(|_| ErrorKind::Unsupported)?;
    let written = file.write_all_at(blocks, offset);
    fcntl_setfl(file, flags)?;
    written.map_err(|error| match Errno::from_io_error(&error) {
        // The device needs larger blocks, or the kernel cannot pin the memory.
        Some(Errno::INVAL | Errno::OPNOTSUPP | Errno::FAULT | Errno::NOMEM) => {
            ErrorKind::Unsupported.into()
        }
        _ => error,
    })
}
