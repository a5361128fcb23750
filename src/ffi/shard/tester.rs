//! The tester for hosts.

use std::ffi::{c_char, c_void, CString};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use crate::ffi::{exiting, logging, mako_raft_status};
use crate::{test_host, Error, HostError};

use super::host::{mako_raft_host, ForeignHost};
use super::{checked, elements, store};

/// A log for mako_raft_test_host.
#[repr(C)]
pub struct mako_raft_test_log {
    /// The partition that it is applied to.
    pub partition: u32,
    /// Its bytes.
    pub bytes: *const c_char,
    /// The number of bytes.
    pub length: usize,
}

/// Returns a new host that keeps its files, if it has any, in `directory`, or null after an error.
/// The directory is empty, except for a restart. The structure is copied after the call has returned,
/// so it must not be a local variable.
pub type mako_raft_new_host_callback = Option<
    unsafe extern "C" fn(context: *mut c_void, directory: *const c_char) -> *const mako_raft_host,
>;

/// Tests that a host gives the same results on every replica, whatever that has done before. It needs
/// no shard and no network, and takes a few seconds for a few hundred logs.
///
/// The logs are applied singly, and then again after a second, in batches, through saves and loads,
/// and through restarts if the host has its own files. Each response and digest must be as in the first
/// run. A host's destructor is called before the next is made.
///
/// `*is_partial` is true if the host has no digest, so that only its responses were compared.
/// `is_partial` may be null.
///
/// Errors: MAKO_RAFT_INTERNAL for the first difference or failed callback. mako_raft_last_error() names
/// the log or save, and the likely cause.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_test_host(
    new_host: mako_raft_new_host_callback,
    context: *mut c_void,
    logs: *const mako_raft_test_log,
    log_count: usize,
    is_partial: *mut bool,
) -> mako_raft_status {
    // SAFETY: the caller gives a function for `context`, `log_count` logs, and null or a variable.
    logging::settled(checked(|| unsafe {
        logging::install();
        let new_host = new_host.ok_or_else(|| Error::Invalid("new_host is null".to_owned()))?;
        let logs = elements(logs, log_count, "logs")?
            .iter()
            .map(|log| Ok((log.partition, elements(log.bytes.cast::<u8>(), log.length, "a log")?)));
        let logs = logs.collect::<Result<Vec<_>, Error>>()?;
        let make = |directory: &Path| -> Result<ForeignHost, HostError> {
            let directory = CString::new(directory.as_os_str().as_bytes())?;
            Ok(ForeignHost::new(exiting::call_host(|| new_host(context, directory.as_ptr())))?)
        };
        let coverage =
            test_host(make, &logs).map_err(|fault| Error::Internal(fault.to_string()))?;
        store(is_partial, || !coverage.has_digest);
        Ok(())
    }))
}
