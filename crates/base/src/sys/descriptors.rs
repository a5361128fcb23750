//! Descriptors 0, 1 and 2 are the host's: no file or socket of the library gets one of these numbers.
//!
//! The system gives the lowest free number. Where a daemon has closed its standard error, a segment of the log or a peer's
//! connection would become descriptor 2, and whatever is printed would be written into it.
//!
//! So while something is opened, placeholders have the free ones of the three numbers. They refuse reads and writes as a
//! closed descriptor does. To move a file afterwards would not do alone: a line printed before the move would be in it.

use std::fs::{self, File, ReadDir};
use std::io;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::os::fd::{AsRawFd, IntoRawFd, OwnedFd, RawFd};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use mio::net::{TcpListener, TcpStream};
use rustix::fs::{Mode, OFlags, CWD};

/// Behind standard error.
const FIRST_OF_OURS: RawFd = 3;

/// Several threads open at once: the last one to end releases the numbers.
struct Placeholders {
    users: usize,
    held: Vec<OwnedFd>,
}

static PLACEHOLDERS: Mutex<Placeholders> = Mutex::new(Placeholders { users: 0, held: Vec::new() });

/// Opens a file or socket that is kept.
///
/// # Errors
/// That of `open`, or that the process has no descriptor left.
pub fn open<T: From<OwnedFd> + Into<OwnedFd>>(
    open: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    let opened: OwnedFd = with_standard_taken(open)?.into();
    if opened.as_raw_fd() >= FIRST_OF_OURS {
        return Ok(opened.into());
    }
    // The host has closed one of the three in this very moment.
    Ok(rustix::io::fcntl_dupfd_cloexec(&opened, FIRST_OF_OURS)?.into())
}

/// Opens a file or a directory for reading.
///
/// # Errors
/// As [`open`].
pub fn open_file(path: impl AsRef<Path>) -> io::Result<File> {
    open(|| File::open(path))
}

/// Reads a whole text file.
///
/// # Errors
/// As [`open`], or that of the read.
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    io::read_to_string(open_file(path)?)
}

/// Lists a directory.
///
/// # Errors
/// As [`open`].
pub fn read_dir(path: impl AsRef<Path>) -> io::Result<ReadDir> {
    with_standard_taken(|| fs::read_dir(path))
}

/// The number of cores that the process may use. The standard library reads it from cgroup files.
pub fn cores() -> NonZeroUsize {
    with_standard_taken(std::thread::available_parallelism).unwrap_or(NonZeroUsize::MIN)
}

/// Accepts a connection.
///
/// # Errors
/// As [`open`].
pub fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    let mut from = None;
    let stream = open(|| {
        let (stream, address) = listener.accept()?;
        from = Some(address);
        Ok(stream)
    })?;
    Ok((stream, from.expect("it comes with the connection")))
}

/// Runs `open` while 0, 1 and 2 are taken: for what has descriptors that can't be moved.
///
/// # Errors
/// As [`open`].
pub fn with_standard_taken<T>(open: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    struct Release;
    impl Drop for Release {
        fn drop(&mut self) {
            placeholders().release();
        }
    }
    placeholders().take()?;
    let _release = Release;
    open()
}

fn placeholders() -> MutexGuard<'static, Placeholders> {
    PLACEHOLDERS.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Placeholders {
    fn take(&mut self) -> io::Result<()> {
        loop {
            // Not `open`: today's C library does not use it, and a seccomp filter may not know it.
            let placeholder =
                rustix::fs::openat(CWD, "/", OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
            if placeholder.as_raw_fd() >= FIRST_OF_OURS {
                self.users += 1;
                return Ok(());
            }
            self.held.push(placeholder);
        }
    }

    fn release(&mut self) {
        self.users -= 1;
        if self.users > 0 {
            return;
        }
        for placeholder in self.held.drain(..) {
            let is_ours = rustix::fs::fcntl_getfl(&placeholder)
                .is_ok_and(|flags| flags.contains(OFlags::PATH));
            if !is_ours {
                // The host has put a file of its own there meanwhile (dup2), or closed it.
                let _ = placeholder.into_raw_fd();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::seccomp;

    #[test]
    #[cfg(target_arch = "x86_64")]
    fn files_are_opened_where_a_filter_knows_openat_only() {
        let opening = std::thread::spawn(|| {
            seccomp::refuse(libc::SYS_open);
            with_standard_taken(|| Ok(()))
        });
        opening.join().unwrap().expect("it asks for nothing else");
    }
}
