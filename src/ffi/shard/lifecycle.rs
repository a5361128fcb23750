//! Starts and ends a shard handle.

use std::ffi::c_char;
use std::sync::atomic::AtomicPtr;
use std::sync::Arc;

use crate::config::{self, Builder, Configuration};
use crate::ffi::boundary::infallible;
use crate::ffi::{exiting, forked, logging, mako_raft_status};
use crate::helper::in_callback;
use crate::shard::IfUnlisted;
use crate::sys::signals;
use crate::{Error, Shard};

use super::host::{mako_raft_host, ForeignHost};
use super::registry::Registration;
use super::{checked, elements, not_null, required, string};

/// One running replica of a shard. A process may hold any number of them, with or without the
/// default shard of mako_raft_setup. A `timeout_ms` below 0 means no limit.
pub struct mako_raft_shard {
    pub(super) shard: Arc<Shard>,
    /// A shutdown releases the host, and its destructor must wait for mako_raft_shard_free.
    _host: Arc<ForeignHost>,
    _registration: Registration,
}

/// A name and its value.
#[repr(C)]
pub struct mako_raft_pair {
    /// The name of a member, or a key of the `raft` section.
    pub name: *const c_char,
    /// The member's HOST:PORT, or the value of the setting.
    pub value: *const c_char,
}

/// Starts the replica named `process` of the shard that the YAML `files` describe, and never waits
/// for its peers. The variables MAKO_RAFT_* apply. `*host` is copied. `*shard` is stored before the
/// first callback can run, and is null after an error.
///
/// The files of a shard with raft.shard_name need not list the process. The replica then searches for
/// a member table that does, for as long as it takes. The handle works meanwhile: the role is
/// "unformed", logs get MAKO_RAFT_NOT_LEADER, read barriers MAKO_RAFT_UNAVAILABLE, and commands
/// MAKO_RAFT_ORDER. An error that only the table reveals, such as a busy port, reaches the host
/// through mako_raft_shard_state and the callback `replica_failed`.
///
/// Errors: MAKO_RAFT_INVALID for a wrong argument, file or setting, or if there is neither
/// raft.data_dir nor raft.durability "memory"; MAKO_RAFT_IO if the port or the data directory cannot
/// be used.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_launch(
    process: *const c_char,
    files: *const *const c_char,
    file_count: usize,
    host: *const mako_raft_host,
    shard: *mut *mut mako_raft_shard,
) -> mako_raft_status {
    // SAFETY: the caller gives C strings, an array of `file_count`, a host and a variable.
    unsafe {
        start(host, shard, IfUnlisted::SearchInBackground, || {
            from_files(process, files, file_count)
        })
    }
}

/// The same without files. The replicas that create a shard must be given the same `members` in the
/// same order; the first one is the preferred leader. `settings` are keys of the `raft` section, such
/// as "data_dir" or "tls.ca". Of the variables MAKO_RAFT_*, only DATA_DIR, DURABILITY, BOOTSTRAP and
/// TLS_MODE apply, each unless `settings` has that key.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_launch_with(
    process: *const c_char,
    partitions: u32,
    members: *const mako_raft_pair,
    member_count: usize,
    settings: *const mako_raft_pair,
    setting_count: usize,
    host: *const mako_raft_host,
    shard: *mut *mut mako_raft_shard,
) -> mako_raft_status {
    // SAFETY: the caller gives C strings, arrays with these counts, a host and a variable.
    unsafe {
        start(host, shard, IfUnlisted::SearchInBackground, || {
            from_pairs(process, partitions, members, member_count, settings, setting_count)
        })
    }
}

/// As mako_raft_shard_launch, but it blocks during the search, and returns the errors after it too.
/// If `process` is mistyped in a named shard, it therefore never returns.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_start(
    process: *const c_char,
    files: *const *const c_char,
    file_count: usize,
    host: *const mako_raft_host,
    shard: *mut *mut mako_raft_shard,
) -> mako_raft_status {
    // SAFETY: the caller gives C strings, an array of `file_count`, a host and a variable.
    unsafe { start(host, shard, IfUnlisted::Wait, || from_files(process, files, file_count)) }
}

/// As mako_raft_shard_launch_with, but it blocks as mako_raft_shard_start does.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_start_with(
    process: *const c_char,
    partitions: u32,
    members: *const mako_raft_pair,
    member_count: usize,
    settings: *const mako_raft_pair,
    setting_count: usize,
    host: *const mako_raft_host,
    shard: *mut *mut mako_raft_shard,
) -> mako_raft_status {
    // SAFETY: the caller gives C strings, arrays with these counts, a host and a variable.
    unsafe {
        start(host, shard, IfUnlisted::Wait, || {
            from_pairs(process, partitions, members, member_count, settings, setting_count)
        })
    }
}

/// # Safety
/// The arguments are as [`mako_raft_shard_launch`] requires.
unsafe fn from_files(
    process: *const c_char,
    files: *const *const c_char,
    file_count: usize,
) -> Result<Configuration, Error> {
    // SAFETY: by the caller's promise.
    unsafe {
        let files =
            elements(files, file_count, "files")?.iter().map(|&file| string(file, "a file"));
        let files = files.collect::<Result<Vec<_>, _>>()?;
        Ok(config::from_files(&files, &string(process, "process")?)?)
    }
}

/// # Safety
/// The arguments are as [`mako_raft_shard_launch_with`] requires.
unsafe fn from_pairs(
    process: *const c_char,
    partitions: u32,
    members: *const mako_raft_pair,
    member_count: usize,
    settings: *const mako_raft_pair,
    setting_count: usize,
) -> Result<Configuration, Error> {
    // SAFETY: by the caller's promise.
    unsafe {
        let mut builder = Builder::new(&string(process, "process")?).partitions(partitions);
        for member in elements(members, member_count, "members")? {
            let name = string(member.name, "the name of a member")?;
            builder = builder.member(&name, &string(member.value, "the address of a member")?);
        }
        for setting in elements(settings, setting_count, "settings")? {
            let key = string(setting.name, "the key of a setting")?;
            builder = builder.set(&key, &string(setting.value, "the value of a setting")?);
        }
        Ok(builder.build()?)
    }
}

/// # Safety
/// `host` is as [`ForeignHost::new`] requires, and `handle` is null or writable.
unsafe fn start(
    host: *const mako_raft_host,
    handle: *mut *mut mako_raft_shard,
    if_unlisted: IfUnlisted,
    configure: impl FnOnce() -> Result<Configuration, Error>,
) -> mako_raft_status {
    forked::watch();
    logging::settled(checked(|| {
        logging::install();
        // SAFETY: by the caller's promise, here and for each use of `handle`.
        let host = unsafe {
            super::store(handle, std::ptr::null_mut);
            Arc::new(ForeignHost::new(host)?)
        };
        not_null(handle, "shard")?;
        exiting::watch();
        signals::blocked(|| {
            let (shard, unstarted) = Shard::bind(configure()?, host.clone(), if_unlisted)?;
            let shard = Arc::new(shard);
            let owned = mako_raft_shard {
                _registration: Registration::new(&shard)?,
                shard: shard.clone(),
                _host: host,
            };
            let owned = Box::into_raw(Box::new(owned));
            unsafe { *handle = owned };
            // SAFETY: a failed start has ended its threads, so nothing else uses the handle.
            shard.instance.start(unstarted).inspect_err(|_| unsafe {
                *handle = std::ptr::null_mut();
                drop(Box::from_raw(owned));
            })
        })
    }))
}

/// Stops accepting logs, waits at most raft.drain_ms for the accepted ones, and ends the replica's
/// threads. Other threads may use the handle meanwhile. A repeated call returns the same status.
///
/// Errors: MAKO_RAFT_INTERNAL if the replica had stopped itself; MAKO_RAFT_UNFINISHED if a callback
/// is still running after 10 s; MAKO_RAFT_ORDER inside a callback.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_shutdown(
    shard: *const mako_raft_shard,
) -> mako_raft_status {
    // SAFETY: null or a live handle.
    logging::settled(checked(|| unsafe { required(shard, "shard") }?.shard.shutdown()))
}

/// Shuts the replica down if it is still running, calls the host's destructor and frees the handle.
/// Callbacks may use the handle until the shutdown has ended; other threads must not. Null is ignored.
///
/// Inside a callback, it stops the replica and leaves the rest to a background thread. If a callback
/// does not return within 10 s, the handle is never freed and the destructor is not called.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_free(shard: *mut mako_raft_shard) {
    infallible((), || {
        // SAFETY: null or a live handle.
        let Some(handle) = (unsafe { shard.as_ref() }) else { return };
        let (replica, pointer) = (handle.shard.clone(), AtomicPtr::new(shard));
        let launch = replica.instance.clone();
        let free = move || {
            if !matches!(replica.shutdown(), Err(Error::Unfinished(_))) {
                // SAFETY: made by `Box::into_raw` in `start`, and no callback is left that could use it.
                drop(unsafe { Box::from_raw(pointer.into_inner()) });
            }
        };
        if in_callback() {
            launch.stop();
            launch.lifecycle().end_in_background(free);
        } else {
            free();
        }
    });
    logging::settled(());
}
