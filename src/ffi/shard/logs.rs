//! Submissions, their receipts, and the read barrier.

use std::ffi::{c_char, c_void};
use std::sync::OnceLock;

use crate::ffi::mako_raft_status;
use crate::{Applied, Pending};

use super::lifecycle::mako_raft_shard;
use super::{checked, elements, required, store, timeout};

/// The outcome of one log. It stays valid after its shard has been freed.
pub struct mako_raft_receipt {
    pending: Pending<Applied>,
    /// Owns the bytes of the response.
    applied: OnceLock<Applied>,
}

/// Copies a log and queues it on the leader. Logs of one partition are applied in the order in which
/// they were accepted. If the queue is full, this waits at most raft.submit_wait_ms.
///
/// The first member also queues logs after its start, while it knows no leader. They are lost if
/// another member is elected. With `executes_before_submit`, that queue also ends when the replica
/// receives an earlier log or a snapshot.
///
/// `*receipt` is a new handle for the outcome; `receipt` may be null.
/// Errors, after which the log was not accepted: MAKO_RAFT_NOT_LEADER, MAKO_RAFT_QUEUE_FULL,
/// MAKO_RAFT_SHUT_DOWN, and MAKO_RAFT_INVALID for an unknown partition or a log that is too long.
#[no_mangle]
pub unsafe extern "C" fn mako_raft_shard_submit(
    shard: *const mako_raft_shard,
    partition: u32,
    log: *const c_void,
    length: usize,
    receipt: *mut *mut mako_raft_receipt,
) -> mako_raft_status {
    // SAFETY: the caller gives a live handle, `length` bytes, and null or a variable.
    checked(|| unsafe {
        let log = elements(log.cast(), length, "log")?;
        let pending = required(shard, "shard")?.shard.submit(partition, log)?;
        store(receipt, || {
            Box::into_raw(Box::new(mako_raft_receipt { pending, applied: OnceLock::new() }))
        });
        Ok(())
    })
}

/// Waits until the log is committed and has been applied here. A `timeout_ms` of 0 only polls.
///
/// Stores the log's slot, and what `apply` wrote as its response. Those bytes live as long as the
/// receipt. `slot`, `response` and `length` may be null.
/// Errors: MAKO_RAFT_LOST if the log is certainly not committed; MAKO_RAFT_OUTCOME_UNKNOWN if it may
/// be committed, but this replica will never report its result; MAKO_RAFT_UNFINISHED after the
/// timeout, when the wait may be repeated; MAKO_RAFT_ORDER if it would have to wait inside a callback.
/// Only MAKO_RAFT_LOST makes it safe to submit the log again.
#[no_mangle]
pub unsafe extern "C" fn mako_raft_receipt_wait(
    receipt: *const mako_raft_receipt,
    timeout_ms: i64,
    slot: *mut u64,
    response: *mut *const c_char,
    length: *mut usize,
) -> mako_raft_status {
    // SAFETY: the caller gives a live receipt, and null or a variable for each result.
    checked(|| unsafe {
        let receipt = required(receipt, "receipt")?;
        let applied = receipt.pending.wait_timeout(timeout(timeout_ms))?;
        let applied = receipt.applied.get_or_init(|| applied);
        store(slot, || applied.slot);
        store(response, || applied.response.as_ptr().cast());
        store(length, || applied.response.len());
        Ok(())
    })
}

/// Frees a receipt, which does not cancel its log. Null is ignored.
#[no_mangle]
pub unsafe extern "C" fn mako_raft_receipt_free(receipt: *mut mako_raft_receipt) {
    if !receipt.is_null() {
        // SAFETY: made by `Box::into_raw` in mako_raft_shard_submit, and given back once.
        drop(unsafe { Box::from_raw(receipt) });
    }
}

/// Returns once every log that was committed before this call has been applied here. A read of the
/// local database is then linearizable. It works on the leader and on followers.
///
/// Errors: MAKO_RAFT_UNAVAILABLE after the timeout, if the leader runs an earlier release, or if the
/// local database is missing, loading or diverged; MAKO_RAFT_SHUT_DOWN; MAKO_RAFT_ORDER inside a
/// callback.
#[no_mangle]
pub unsafe extern "C" fn mako_raft_shard_read_barrier(
    shard: *const mako_raft_shard,
    timeout_ms: i64,
) -> mako_raft_status {
    // SAFETY: null or a live handle.
    checked(|| unsafe { required(shard, "shard") }?.shard.read_barrier(timeout(timeout_ms)).wait())
}
