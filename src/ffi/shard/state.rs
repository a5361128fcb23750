//! Reads the state of a shard handle, and waits for it to change.

use std::ffi::{c_char, CString};

use super::lifecycle::mako_raft_shard;
use super::receipt::{self, mako_raft_receipt, Awaited};
use super::{checked, not_null, required, store, timeout};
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
}

impl From<State> for mako_raft_state {
    fn from(State { version, is_leader, has_quorum, leader, role, database }: State) -> Self {
        let own = |text: String| c_text::own(&text).into_raw().cast_const();
        let (role, database) = (own(role.to_string()), own(database.to_string()));
        Self {
            version,
            is_leader,
            has_quorum,
            leader: leader.map(own).unwrap_or_default(),
            role,
            database,
        }
    }
}

/// Waits until the version of the state is not `seen`, and stores that state. With a `seen` of 0 it
/// returns the current state at once. `*state` is null after an error.
///
/// Errors: MAKO_RAFT_UNFINISHED after the timeout, or if it would wait inside a callback;
/// MAKO_RAFT_SHUT_DOWN or MAKO_RAFT_INTERNAL once the replica has ended.
#[no_mangle]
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
#[no_mangle]
pub unsafe extern "C" fn mako_raft_shard_watch_state(
    shard: *const mako_raft_shard,
    seen: u64,
    receipt: *mut *mut mako_raft_receipt,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle and a variable.
    unsafe { receipt::issue(shard, receipt, |shard| Ok(Awaited::State(shard.state_changed(seen)))) }
}

/// Frees a state and its texts. Null is ignored.
#[no_mangle]
pub unsafe extern "C" fn mako_raft_state_free(state: *mut mako_raft_state) {
    if state.is_null() {
        return;
    }
    // SAFETY: the state and its texts were made by `into_raw`, and are given back once.
    unsafe {
        let mako_raft_state { leader, role, database, .. } = *Box::from_raw(state);
        for text in [leader, role, database].into_iter().filter(|text| !text.is_null()) {
            drop(CString::from_raw(text.cast_mut()));
        }
    }
}
