//! Removes a file when a signal ends the `mako-raft` command, because destructors do not run then.
//! The library never calls this, since it must leave the signal handlers of its host alone.

use std::ffi::{c_int, CString};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::OnceLock;

static PATH: OnceLock<CString> = OnceLock::new();

/// Only the first call has an effect, since a command writes one backup.
pub fn remove_on_termination(path: &Path) {
    let Ok(path) = CString::new(path.as_os_str().as_bytes()) else { return };
    if PATH.set(path).is_err() {
        return;
    }
    let handler = remove_and_exit as extern "C" fn(c_int) as libc::sighandler_t;
    for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT, libc::SIGTERM, libc::SIGXFSZ] {
        // SAFETY: the handler only reads an initialized static and makes async-signal-safe calls.
        unsafe {
            // A signal that is ignored, as under nohup, must stay ignored.
            if libc::signal(signal, handler) == libc::SIG_IGN {
                libc::signal(signal, libc::SIG_IGN);
            }
        }
    }
}

extern "C" fn remove_and_exit(signal: c_int) {
    // SAFETY: these calls are async-signal-safe, and the path is a C string that is never freed.
    unsafe {
        if let Some(path) = PATH.get() {
            libc::unlink(path.as_ptr());
        }
        // The first process of a container is immune to the default action.
        if libc::getpid() == 1 {
            libc::_exit(128 + signal);
        }
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
    }
}
