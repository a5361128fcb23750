//! The life of the library: set up, start, drain, shut down; and the hosts of a file.

use std::ffi::{c_char, CStr, CString};

use crate::helper::{self, sole_executor, HelperError};

use super::boundary::{checked, not_null, reading};
use super::c_text;
use super::exiting;
use super::forked;
use super::last_error::mako_raft_last_error;
use super::logging;
use super::mako_raft_status;
use crate::sys::signals;

/// The names of this process's sites, the last site of the file first. Made by mako_raft_setup,
/// given back by mako_raft_names_free.
pub struct mako_raft_names(Vec<CString>);

/// Process names and their addresses, sorted by name. Made by mako_raft_get_hosts, given back by
/// mako_raft_hosts_free.
pub struct mako_raft_hosts(Vec<(CString, CString)>);

/// The library's version, "major.minor.patch". A static string.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_version() -> *const c_char {
    concat!(env!("CARGO_PKG_VERSION"), "\0").as_ptr().cast()
}

/// Declares that the program uses Mako's own startup: it ignores the results of this library, and
/// only its designated process executes, on a database that starts empty. `mako-raft prepare-mako`
/// adds this call to init_env. Call it before mako_raft_setup, in every process. It is kept across a
/// shutdown, and has these effects:
///
/// - A failed mako_raft_setup or mako_raft_setup2 ends the process.
/// - The designated process also ends if one of its logs is lost or refused, if its replica stops
///   itself, or if the shard has the logs of an earlier run. A partition's first empty log is the
///   end of the run, so neither that log nor a later one counts.
/// - The other processes vote but never campaign, so a stall deposes nobody. The status reports a
///   failure tolerance of 0.
///
/// The process ends with status 1, after it has written the cause to standard error. Exit handlers
/// and destructors do not run, and the host's own streams are not flushed.
///
/// `election_codes` is null, or the YAML text of raft.election_codes, such as
/// "{first: null, gained: 0, lost: null}". It replaces the default of that setting.
///
/// Returns a mako_raft_status, as a plain integer so that Mako can declare the function without this
/// header. Errors: MAKO_RAFT_INVALID for wrong codes, MAKO_RAFT_ORDER after mako_raft_setup. Nothing
/// is declared then.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_declare_sole_executor(election_codes: *const c_char) -> i32 {
    let status = checked(|| {
        // SAFETY: not null, so a C string.
        let text = (!election_codes.is_null()).then(|| unsafe { c_text::read(election_codes, "election_codes") });
        sole_executor::declare(text.transpose()?.as_deref())
    });
    status as i32
}

/// Passes on the result of a step of the start, unless the host has declared that it would ignore a failure.
fn started(status: mako_raft_status) -> mako_raft_status {
    if status != mako_raft_status::MAKO_RAFT_OK && !forked::is_child() {
        // SAFETY: a C string that stays valid until this thread's next failing call.
        sole_executor::start_failed(&unsafe { CStr::from_ptr(mako_raft_last_error()) }.to_string_lossy());
    }
    logging::settled(status)
}

/// Parses the arguments and the YAML files they name, checks them, and opens storage. Binds
/// nothing, connects nowhere, starts nothing: mako_raft_setup2 does.
///
/// `argv` holds `argc` strings; the first is the program's name and is skipped, a null one ends the
/// list early. Understood are `-f FILE` (repeatable; .yml or .yaml), `-P PROCESS` (default
/// "localhost"), `-r DIR` for durable logs, and the other letters of Mako, which are accepted.
/// In C the `argv` of `main` needs a cast: `(const char *const *)argv`.
///
/// On MAKO_RAFT_OK, `*names` is a new list of this process's site names. `names` may be null.
/// Errors, each with file, line and key in mako_raft_last_error():
/// MAKO_RAFT_INVALID for a bad argument, file or environment variable (also one that is not UTF-8),
/// MAKO_RAFT_IO for a directory that can't be used,
/// MAKO_RAFT_ORDER for a second setup without a shutdown (which changes nothing), inside a
/// callback, or after a shutdown that returned MAKO_RAFT_UNFINISHED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_setup(
    argc: i32,
    argv: *const *const c_char,
    names: *mut *mut mako_raft_names,
) -> mako_raft_status {
    forked::watch();
    exiting::watch_this_thread();
    started(checked(|| {
        logging::install();
        // SAFETY: `argv` is null or holds `argc` strings.
        let arguments = unsafe { read_arguments(argc, argv) }?;
        let sites = signals::blocked(|| helper::setup(&arguments))?;
        if !names.is_null() {
            let list = mako_raft_names(sites.iter().map(|name| c_text::own(name)).collect());
            // SAFETY: not null, so the caller's variable.
            unsafe { *names = Box::into_raw(Box::new(list)) };
        }
        Ok(())
    }))
}

/// # Safety
/// `argv` is null or holds `argc` pointers, each null or a C string.
unsafe fn read_arguments(argc: i32, argv: *const *const c_char) -> Result<Vec<String>, HelperError> {
    let count = usize::try_from(argc)
        .map_err(|_| HelperError::Invalid(format!("argc is {argc}; expected the number of strings in argv")))?;
    if count > 0 {
        not_null(argv, "argv")?;
    }
    let mut arguments = Vec::with_capacity(count.min(1024));
    for at in 0..count {
        // SAFETY: `at` is below `argc`.
        let argument = unsafe { *argv.add(at) };
        if argument.is_null() {
            break;
        }
        // SAFETY: not null, so a C string.
        arguments.push(unsafe { c_text::read(argument, &format!("argv[{at}]")) }?);
    }
    Ok(arguments)
}

/// How many names the list holds; 0 for null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_names_count(names: *const mako_raft_names) -> usize {
    // SAFETY: null or a live list.
    unsafe { names.as_ref() }.map_or(0, |list| list.0.len())
}

/// The name at `index`; null past the end or for a null list. The text lives as long as the list.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_names_get(names: *const mako_raft_names, index: usize) -> *const c_char {
    // SAFETY: null or a live list.
    let name = unsafe { names.as_ref() }.and_then(|list| list.0.get(index));
    name.map_or(std::ptr::null(), |name| name.as_ptr())
}

/// Frees the list. Null is ignored.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_names_free(names: *mut mako_raft_names) {
    if !names.is_null() {
        // SAFETY: made by `Box::into_raw` in mako_raft_setup, and given back once.
        drop(unsafe { Box::from_raw(names) });
    }
}

/// Call this after mako_raft_setup if the program should not run in memory by default. It returns
/// MAKO_RAFT_INVALID, with the remedy in mako_raft_last_error(), unless the process has a data
/// directory or raft.durability is "memory". Before mako_raft_setup it returns MAKO_RAFT_ORDER.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_require_storage_choice() -> mako_raft_status {
    checked(helper::require_storage_choice)
}

/// Binds this process's port, starts to connect and to elect, and returns without waiting for peers.
///
/// `action` 1 leaves forming the shard and the first campaign to the other processes; any other
/// value is a normal start. `shard_index` only appears in messages; -1 where there is none.
/// Errors: MAKO_RAFT_ORDER before mako_raft_setup, a second time, or inside a callback;
/// MAKO_RAFT_IO when the address can't be bound, or there are no descriptors or threads left (after
/// which setup2 may be tried again). Looking up names takes the system's time for this process's own, which
/// is waited for, and 2 s at most for the peers', which goes on later.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_setup2(action: i32, shard_index: i32) -> mako_raft_status {
    started(checked(|| {
        exiting::watch();
        signals::blocked(|| helper::setup2(action, shard_index))
    }))
}

/// Stops accepting logs, drains what was accepted and delivers what is already committed here, for
/// at most raft.drain_ms (5 s), or 0.5 s where that is less; what is left is reported as lost, for which
/// the last half second of that time is kept (a fourth of less than 2 s). Says goodbye to the peers; the
/// process keeps acknowledging and delivering until mako_raft_shutdown. Where it leads, it hands leadership
/// to a process that stays, 2 s after nothing is undecided any more.
///
/// From its start on no callback is called but those of deliveries and their outcomes, and the
/// resume that a paused host is owed. An election callback
/// that had begun has returned when this returns, or has taken longer than raft.drain_ms (a warning).
///
/// May be called again, after a shutdown, or without a setup: then it does nothing.
/// Errors: MAKO_RAFT_ORDER inside a callback. Unless the host has a watermark, also MAKO_RAFT_LOST and
/// MAKO_RAFT_UNFINISHED, as mako_raft_wait_for_submit would return them for any partition.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_pre_shutdown_step() -> mako_raft_status {
    checked(helper::pre_shutdown_step)
}

/// Stops everything: on MAKO_RAFT_OK or MAKO_RAFT_LOST every thread of the library has ended (but for one kind, below),
/// every port is released and every partition callback is forgotten (its destructor has run when the
/// call that shut down returns); the election callback is kept. Drains first where
/// mako_raft_pre_shutdown_step was not called. Bounded, with or without peers. May be called again or
/// without a setup: then it does nothing.
///
/// What may outlive it is a look-up of a peer's name that the system's resolver has not answered yet
/// (a thread "mako-resolve", two for each such peer at most). Nothing can end it but that answer; it
/// calls nobody back and touches nothing of the library. Addresses written as numbers need none.
///
/// Errors: MAKO_RAFT_ORDER inside a callback; MAKO_RAFT_UNFINISHED when a callback, or the destructor of
/// a thread_local object on a thread that has called back, is still running 10 s after shutdown began, or
/// 2 s after the drain where raft.drain_ms is longer (its thread is left alone, and a later setup is refused).
/// MAKO_RAFT_LOST if the shutdown is complete, but a log that this process accepted since mako_raft_setup2
/// was not delivered here. A host with a watermark never gets that, because it has acknowledged no such log.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_shutdown() -> mako_raft_status {
    logging::settled(checked(helper::shutdown))
}

/// Forces a new cluster. Use it on a survivor that can no longer reach a quorum because too many members
/// have lost their state. This process continues alone from its own log, and the others then join as
/// new members. Entries that only the lost processes had are lost. docs/recovery.md says when to use it.
/// A repeated call changes nothing. It takes at most 10 s.
///
/// Errors: MAKO_RAFT_ORDER where this process is not in that state, where the library is held up and
/// does not answer (and will not do it later), before setup2, and on the library's own thread that
/// would have to do it (in a logger that a program in Rust has installed); nothing was changed, and the text says why.
/// MAKO_RAFT_UNFINISHED where it was begun and no answer came: the status shows whether it was done.
/// MAKO_RAFT_SHUT_DOWN after shutdown, MAKO_RAFT_INTERNAL when the replica has stopped itself.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_restore_alone() -> mako_raft_status {
    checked(helper::restore_alone)
}

/// Reads the "host" section of a YAML file: process name to address. Needs no setup.
///
/// On MAKO_RAFT_OK, `*hosts` is a new list. Errors: MAKO_RAFT_INVALID for a file
/// that can't be read, is not YAML, or has no such section.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_get_hosts(
    file: *const c_char,
    hosts: *mut *mut mako_raft_hosts,
) -> mako_raft_status {
    checked(|| {
        logging::install();
        not_null(hosts, "hosts")?;
        // SAFETY: null or a C string.
        let file = unsafe { c_text::read(file, "file") }?;
        let map = helper::hosts(&file)?;
        let list = map.iter().map(|(name, address)| (c_text::own(name), c_text::own(address))).collect();
        // SAFETY: not null, so the caller's variable.
        unsafe { *hosts = Box::into_raw(Box::new(mako_raft_hosts(list))) };
        Ok(())
    })
}

/// How many hosts the list holds; 0 for null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_hosts_count(hosts: *const mako_raft_hosts) -> usize {
    // SAFETY: null or a live list.
    unsafe { hosts.as_ref() }.map_or(0, |list| list.0.len())
}

/// The process name at `index`; null past the end or for a null list. Lives as long as the list.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_hosts_name(hosts: *const mako_raft_hosts, index: usize) -> *const c_char {
    // SAFETY: null or a live list.
    let host = unsafe { hosts.as_ref() }.and_then(|list| list.0.get(index));
    host.map_or(std::ptr::null(), |(name, _)| name.as_ptr())
}

/// The address at `index`; null past the end or for a null list. Lives as long as the list.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_hosts_address(
    hosts: *const mako_raft_hosts,
    index: usize,
) -> *const c_char {
    // SAFETY: null or a live list.
    let host = unsafe { hosts.as_ref() }.and_then(|list| list.0.get(index));
    host.map_or(std::ptr::null(), |(_, address)| address.as_ptr())
}

/// Frees the list. Null is ignored.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_hosts_free(hosts: *mut mako_raft_hosts) {
    if !hosts.is_null() {
        // SAFETY: made by `Box::into_raw` in mako_raft_get_hosts, and given back once.
        drop(unsafe { Box::from_raw(hosts) });
    }
}

/// True on a thread that is inside one of this library's callbacks or the destructor of its context, and
/// on the library's own threads in the destructors of C++ thread_local objects.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_in_callback() -> bool {
    reading(false, helper::in_callback)
}
