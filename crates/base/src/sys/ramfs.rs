//! For tests: a file system that refuses direct I/O.

use std::ffi::CString;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::ptr::null;

/// Mounts a ramfs that only the calling thread and those that it starts can see. It ends with them.
///
/// # Errors
/// The thread lacks the privilege to mount.
pub fn mount_for_thread(directory: &Path) -> io::Result<()> {
    let (directory, kind) = (CString::new(directory.as_os_str().as_bytes())?, c"ramfs".as_ptr());
    let private = libc::MS_REC | libc::MS_PRIVATE;
    // SAFETY: the strings outlive the calls, and the thread keeps sharing its descriptors.
    let is_mounted = unsafe {
        libc::unshare(libc::CLONE_NEWNS) == 0
            && libc::mount(null(), c"/".as_ptr(), null(), private, null()) == 0
            && libc::mount(kind, directory.as_ptr(), kind, 0, null()) == 0
    };
    is_mounted.then_some(()).ok_or_else(io::Error::last_os_error)
}
