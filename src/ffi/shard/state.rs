//! The state of a shard handle, its changes, and what the members publish and declare.

use std::ffi::c_char;

use super::lifecycle::mako_raft_shard;
use super::receipt::{self, mako_raft_receipt, Awaited};
use super::{checked, not_null, required, store, string, timeout};
use crate::ffi::boundary::{infallible, reading};
use crate::ffi::{c_text, mako_raft_status};
use crate::State;

/// The leadership and health of a replica. The library allocates it, and later releases may add
/// fields at the end. Free it with mako_raft_state_free.
#[repr(C)]
pub struct mako_raft_state {
    /// Grows with every change of the other fields. The first version is 1.
    pub version: u64,
    /// This replica leads, has applied all logs of earlier leaders, and accepts logs.
    pub is_leader: bool,
    /// This replica follows a leader, or reaches a majority of the voters.
    pub has_quorum: bool,
    /// The name of the leader, or null if none is known.
    pub leader: *const c_char,
    /// The word that the status shows, such as "leader" or "follower".
    pub role: *const c_char,
    /// The same for the database, such as "clean" or "loading".
    pub database: *const c_char,
    /// The Raft term, or 0 before this process has joined a shard.
    pub term: u64,
    /// The length of `members` and `published`.
    pub member_count: usize,
    /// The names of all members, including learners, and this process once it is known to be one.
    pub members: *const *const c_char,
    /// What each has given to mako_raft_shard_publish. It is null if that member has published
    /// nothing, or is not connected to this one.
    pub published: *const *const c_char,
    /// See mako_raft_shard_host_format.
    pub host_format: u32,
}

impl From<State> for mako_raft_state {
    fn from(state: State) -> Self {
        let State {
            version,
            is_leader,
            has_quorum,
            leader,
            role,
            database,
            term,
            members,
            published,
            host_format,
        } = state;
        Self {
            version,
            is_leader,
            has_quorum,
            leader: leader.as_deref().map(c_text::leak).unwrap_or_default(),
            role: c_text::leak(&role.to_string()),
            database: c_text::leak(&database.to_string()),
            term,
            member_count: members.len(),
            members: c_text::leak_array(members.iter().map(Some)),
            published: c_text::leak_array(members.iter().map(|name| published.get(name))),
            host_format,
        }
    }
}

/// Waits until the version of the state is not `seen`, and stores that state. With a `seen` of 0 it
/// returns the current state at once. `*state` is null after an error.
///
/// Errors: MAKO_RAFT_UNFINISHED after the timeout, or if it would wait inside a callback;
/// MAKO_RAFT_SHUT_DOWN or MAKO_RAFT_INTERNAL once the replica has ended.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_state(
    shard: *const mako_raft_shard,
    seen: u64,
    timeout_ms: i64,
    state: *mut *mut mako_raft_state,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle and a variable.
    checked(|| unsafe {
        not_null(state, "state")?;
        store(state, std::ptr::null_mut);
        let shard = &required(shard, "shard")?.shard;
        let next = shard.state_changed(seen).wait_timeout(timeout(timeout_ms))?;
        store(state, || Box::into_raw(Box::new(next.into())));
        Ok(())
    })
}

/// Stores a new receipt that is ready once the version of the state is not `seen`, which may be at
/// once. Then read the state with mako_raft_shard_state, and watch its version. The receipt has
/// MAKO_RAFT_SHUT_DOWN or MAKO_RAFT_INTERNAL once the replica has ended.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_watch_state(
    shard: *const mako_raft_shard,
    seen: u64,
    receipt: *mut *mut mako_raft_receipt,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle and a variable.
    unsafe { receipt::issue(shard, receipt, |shard| Ok(Awaited::State(shard.state_changed(seen)))) }
}

/// Frees a state and its texts. Null is ignored.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_state_free(state: *mut mako_raft_state) {
    if state.is_null() {
        return;
    }
    // SAFETY: made by `mako_raft_shard_state`, and given back once and unchanged.
    unsafe {
        let state = Box::from_raw(state);
        for text in [state.leader, state.role, state.database] {
            c_text::free(text);
        }
        c_text::free_array(state.members, state.member_count);
        c_text::free_array(state.published, state.member_count);
    }
}

/// Publishes a short text, such as the address for this replica's clients, in place of the last one.
/// The empty text withdraws it. Members find it in their mako_raft_state, and the voters of other
/// shards with mako_raft_cluster_get_published. It is not stored, and the call does not block.
///
/// Errors: MAKO_RAFT_INVALID unless it is at most 512 bytes of UTF-8 without control characters;
/// MAKO_RAFT_SHUT_DOWN or MAKO_RAFT_INTERNAL once the replica has ended.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_publish(
    shard: *const mako_raft_shard,
    text: *const c_char,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle and a C string.
    checked(|| unsafe { required(shard, "shard")?.shard.publish(&string(text, "text")?) })
}

/// As mako_raft_host_format, for the `format` of an extended host. It does not block, and is 0 for null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_host_format(shard: *const mako_raft_shard) -> u32 {
    // SAFETY: null or a live handle.
    reading(0, || unsafe { shard.as_ref() }.map_or(0, |handle| handle.shard.host_format()))
}

/// As mako_raft_timestamp_limit. It is 0 for null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_timestamp_limit(shard: *const mako_raft_shard) -> u64 {
    // SAFETY: null or a live handle.
    let limit = || unsafe { shard.as_ref() }?.shard.timestamp_limit();
    infallible(0, || limit().unwrap_or(0))
}
