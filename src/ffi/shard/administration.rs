//! The status, leadership, members, snapshots and backups of a shard handle.

use std::ffi::{c_char, CString};

use crate::config::members;
use crate::ffi::boundary::reading;
use crate::ffi::{c_text, mako_raft_status};
use crate::shard::{Address, MemberChange};
use crate::{Error, Shard};

use super::lifecycle::mako_raft_shard;
use super::{checked, not_null, required, store, string, timeout};

/// Whether this replica leads and accepts logs; false for null. Another replica may have taken over
/// without its knowledge, so this does not replace mako_raft_shard_read_barrier.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_is_leader(shard: *const mako_raft_shard) -> bool {
    // SAFETY: null or a live handle.
    reading(false, || unsafe { shard.as_ref() }.is_some_and(|handle| handle.shard.is_leader()))
}

/// Stores the status as JSON, as the status endpoint serves it. Free it with mako_raft_text_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_status(
    shard: *const mako_raft_shard,
    json: *mut *mut c_char,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle and a variable.
    unsafe { store_text(shard, json, Shard::status_json) }
}

/// Stores the file for a process that has been added or moved, as YAML. It has the members, and the
/// shard's name and other shared settings as defaults. Free it with mako_raft_text_free.
///
/// If this replica has raft.data_dir, raft.tls or raft.cluster, that process needs its own: append a
/// `raft` section, pass a second file, or set MAKO_RAFT_*. Its start names those that it lacks.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_members(
    shard: *const mako_raft_shard,
    yaml: *mut *mut c_char,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle and a variable.
    unsafe { store_text(shard, yaml, Shard::members_yaml) }
}

/// # Safety
/// `shard` is null or a live handle, and `target` is null or writable.
unsafe fn store_text(
    shard: *const mako_raft_shard,
    target: *mut *mut c_char,
    text: impl FnOnce(&Shard) -> String,
) -> mako_raft_status {
    // SAFETY: by the caller's promise.
    checked(|| unsafe {
        let handle = required(shard, "shard")?;
        not_null(target, "the pointer for the text")?;
        store(target, || c_text::own(&text(&handle.shard)).into_raw());
        Ok(())
    })
}

/// Frees the text of mako_raft_shard_status, mako_raft_shard_members or mako_raft_shard_check. Null is
/// ignored.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_text_free(text: *mut c_char) {
    if !text.is_null() {
        // SAFETY: made by `CString::into_raw`, and given back once with its length unchanged.
        drop(unsafe { CString::from_raw(text) });
    }
}

/// Creates a new, empty shard, and waits until it has a leader. A shard with data directories needs
/// this once, on one voter. It waits until all voters are running. Do not call it at every start: if
/// all voters have started without their data, it creates an empty shard.
///
/// Errors: MAKO_RAFT_ORDER if the shard exists, and inside a callback; MAKO_RAFT_UNFINISHED after the
/// timeout.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_init(
    shard: *const mako_raft_shard,
    timeout_ms: i64,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle.
    checked(|| unsafe { required(shard, "shard") }?.shard.init(timeout(timeout_ms)))
}

/// Lets this replica continue after it was halted, because its shard was bootstrapped by accident and
/// has met an older one. Stop the older shard permanently first.
///
/// Errors: MAKO_RAFT_ORDER if it is not halted or still reaches the older shard, and inside a callback.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_resume(shard: *const mako_raft_shard) -> mako_raft_status {
    // SAFETY: the caller gives a live handle.
    checked(|| unsafe { required(shard, "shard") }?.shard.resume())
}

/// Makes `process` the preferred leader, and waits until it leads. Any member may ask. If
/// another member asks, `process` may accept logs a moment later, as its state shows.
///
/// Errors: MAKO_RAFT_INVALID if it is not a voter; MAKO_RAFT_UNFINISHED after the timeout;
/// MAKO_RAFT_ORDER inside a callback.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_transfer_leadership(
    shard: *const mako_raft_shard,
    process: *const c_char,
    timeout_ms: i64,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle and a C string.
    checked(|| unsafe {
        let handle = required(shard, "shard")?;
        handle.shard.transfer_leadership(&string(process, "process")?, timeout(timeout_ms))
    })
}

/// Adds a member at `address` (HOST:PORT), and waits until the change is committed. Any member may
/// ask, and a change may be repeated.
///
/// Errors: MAKO_RAFT_ORDER if the change would cost the quorum or the last usable database, and
/// inside a callback; MAKO_RAFT_UNFINISHED after the timeout.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_add_member(
    shard: *const mako_raft_shard,
    process: *const c_char,
    address: *const c_char,
    timeout_ms: i64,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle and C strings.
    unsafe {
        change(shard, process, timeout_ms, |name| {
            Ok(MemberChange::Add(name, read_address(address)?))
        })
    }
}

/// Gives a member another address. Otherwise as mako_raft_shard_add_member.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_update_member(
    shard: *const mako_raft_shard,
    process: *const c_char,
    address: *const c_char,
    timeout_ms: i64,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle and C strings.
    unsafe {
        change(shard, process, timeout_ms, |name| {
            Ok(MemberChange::Update(name, read_address(address)?))
        })
    }
}

/// Removes a member. Otherwise as mako_raft_shard_add_member.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_remove_member(
    shard: *const mako_raft_shard,
    process: *const c_char,
    timeout_ms: i64,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle and a C string.
    unsafe { change(shard, process, timeout_ms, |name| Ok(MemberChange::Remove(name))) }
}

/// # Safety
/// `shard` is null or a live handle, and `process` is null or a C string.
unsafe fn change(
    shard: *const mako_raft_shard,
    process: *const c_char,
    timeout_ms: i64,
    change: impl FnOnce(String) -> Result<MemberChange, Error>,
) -> mako_raft_status {
    // SAFETY: by the caller's promise.
    checked(|| unsafe {
        let handle = required(shard, "shard")?;
        handle.shard.change_members(change(string(process, "process")?)?, timeout(timeout_ms))
    })
}

/// # Safety
/// `address` is null or a C string.
unsafe fn read_address(address: *const c_char) -> Result<Address, Error> {
    // SAFETY: by the caller's promise.
    members::parse_address(&unsafe { string(address, "address") }?).map_err(Error::Invalid)
}

/// Takes a snapshot of everything applied here so far, and waits until this replica has stored it.
/// `*index` is its last entry of the Raft log; `index` may be null.
///
/// Errors: MAKO_RAFT_ORDER if no replica can save, and inside a callback; MAKO_RAFT_UNFINISHED after
/// the timeout.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_snapshot(
    shard: *const mako_raft_shard,
    timeout_ms: i64,
    index: *mut u64,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle, and null or a variable.
    checked(|| unsafe {
        let last = required(shard, "shard")?.shard.snapshot(timeout(timeout_ms))?;
        store(index, || last);
        Ok(())
    })
}

/// Compares the digests of all replicas, as `mako-raft check` does. Any member may ask. `*is_equal` is
/// true only if every configured voter was compared and all agree. If `json` is not null, it receives
/// the details on success; free them with mako_raft_text_free.
///
/// Errors: MAKO_RAFT_ORDER without a digest callback, if an election has cancelled the check, and inside
/// a callback; MAKO_RAFT_UNFINISHED after the timeout.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_check(
    shard: *const mako_raft_shard,
    timeout_ms: i64,
    is_equal: *mut bool,
    json: *mut *mut c_char,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle, a variable, and null or another variable.
    checked(|| unsafe {
        not_null(is_equal, "is_equal")?;
        store(is_equal, || false);
        let comparison = required(shard, "shard")?.shard.check(timeout(timeout_ms))?;
        store(is_equal, || comparison.is_equal());
        store(json, || c_text::own(&comparison.to_json()).into_raw());
        Ok(())
    })
}

/// Writes a backup for `mako-raft restore`, with everything committed so far. The file appears only
/// when it is complete and durable. `*index` is its last entry of the Raft log; `index` may be null.
/// The replica may have to catch up first, and in memory to take a snapshot. The timeout limits only
/// those waits.
///
/// Errors: MAKO_RAFT_UNAVAILABLE if no leader confirms the commit index within five seconds. The file is
/// then kept, but may lack acknowledged logs. The other errors leave no file: MAKO_RAFT_ORDER if this
/// replica belongs to a cluster, is not a current member or cannot supply a complete backup, and inside
/// a callback; MAKO_RAFT_IO if the file exists or cannot be written.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_backup(
    shard: *const mako_raft_shard,
    path: *const c_char,
    timeout_ms: i64,
    index: *mut u64,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle, a C string, and null or a variable.
    checked(|| unsafe {
        let handle = required(shard, "shard")?;
        let last = handle.shard.backup(string(path, "path")?, timeout(timeout_ms))?;
        store(index, || last);
        Ok(())
    })
}

/// Lets this replica continue alone after a majority is lost for good, and waits until it leads. Logs
/// that only the others had are lost. Stop the others permanently first, or there will be two shards.
///
/// Errors: MAKO_RAFT_ORDER if a leader, a majority or a better survivor is within reach, for a few
/// seconds after the failure, and inside a callback; MAKO_RAFT_UNFINISHED after the timeout.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_force_new_cluster(
    shard: *const mako_raft_shard,
    timeout_ms: i64,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle.
    checked(|| unsafe { required(shard, "shard") }?.shard.force_new_cluster(timeout(timeout_ms)))
}
