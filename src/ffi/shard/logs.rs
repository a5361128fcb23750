//! Submissions, their receipts, promises, and the read barrier.

use std::ffi::{c_char, c_void};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Wake, Waker};

use crate::ffi::boundary::reading;
use crate::ffi::callbacks::Context;
use crate::ffi::failover::cluster::mako_raft_cluster;
use crate::ffi::{exiting, mako_raft_status};
use crate::helper::{in_callback, inside_callback};
use crate::{Applied, Error, Pending, Shard};

use super::lifecycle::mako_raft_shard;
use super::{checked, elements, required, store, timeout};

/// The outcome of one log. It stays valid after its shard has been freed.
pub struct mako_raft_receipt {
    pending: Pending<Applied>,
    /// Owns the bytes of the response.
    applied: OnceLock<Applied>,
    has_callback: AtomicBool,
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
    // SAFETY: the same promises.
    unsafe { submit(Shard::submit, shard, partition, log, length, receipt) }
}

/// The same without waiting: returns MAKO_RAFT_QUEUE_FULL at once if the queue is full or leadership
/// is being transferred. With `executes_before_submit`, that refusal diverges the database.
#[no_mangle]
pub unsafe extern "C" fn mako_raft_shard_try_submit(
    shard: *const mako_raft_shard,
    partition: u32,
    log: *const c_void,
    length: usize,
    receipt: *mut *mut mako_raft_receipt,
) -> mako_raft_status {
    // SAFETY: the same promises.
    unsafe { submit(Shard::try_submit, shard, partition, log, length, receipt) }
}

/// # Safety
/// The caller gives a live handle, `length` bytes, and null or a variable.
unsafe fn submit(
    method: impl FnOnce(&Shard, u32, &[u8]) -> Result<Pending<Applied>, Error>,
    shard: *const mako_raft_shard,
    partition: u32,
    log: *const c_void,
    length: usize,
    receipt: *mut *mut mako_raft_receipt,
) -> mako_raft_status {
    // SAFETY: by the caller's promise.
    checked(|| unsafe {
        let shard = &required(shard, "shard")?.shard;
        let log =
            elements(log.cast(), length, "log").inspect_err(|_| shard.report_invalid_log())?;
        exiting::before_submission();
        let pending = method(shard, partition, log)?;
        let (applied, has_callback) = Default::default();
        store(receipt, || {
            Box::into_raw(Box::new(mako_raft_receipt { pending, applied, has_callback }))
        });
        Ok(())
    })
}

/// For a host with `failover` callbacks: as mako_raft_promise. For another host it returns
/// MAKO_RAFT_INVALID.
#[no_mangle]
pub unsafe extern "C" fn mako_raft_shard_promise(
    shard: *const mako_raft_shard,
    partition: u32,
    timestamp: u64,
) -> mako_raft_status {
    // SAFETY: null or a live handle.
    checked(|| unsafe { required(shard, "shard") }?.shard.promise(partition, timestamp))
}

/// As mako_raft_watermark. It is 0 for null.
#[no_mangle]
pub unsafe extern "C" fn mako_raft_shard_watermark(shard: *const mako_raft_shard) -> u64 {
    // SAFETY: null or a live handle.
    reading(0, || unsafe { shard.as_ref() }.map_or(0, |handle| handle.shard.watermark()))
}

/// As mako_raft_replay_floor. It is 0 for null.
#[no_mangle]
pub unsafe extern "C" fn mako_raft_shard_replay_floor(shard: *const mako_raft_shard) -> u64 {
    // SAFETY: null or a live handle.
    reading(0, || unsafe { shard.as_ref() }.map_or(0, |handle| handle.shard.replay_floor()))
}

/// As mako_raft_get_cluster. It is null for null.
#[no_mangle]
pub unsafe extern "C" fn mako_raft_shard_get_cluster(
    shard: *const mako_raft_shard,
) -> *mut mako_raft_cluster {
    // SAFETY: null or a live handle.
    let cluster = || unsafe { shard.as_ref() }?.shard.cluster().cloned();
    reading(std::ptr::null_mut(), || mako_raft_cluster::handle(cluster()))
}

/// Called when the outcome of a receipt is known. It must not block, because that delays the
/// partition's next log.
pub type mako_raft_ready_callback = Option<unsafe extern "C" fn(context: *mut c_void)>;

struct ReadyCallback(unsafe extern "C" fn(*mut c_void), Context);

impl Wake for ReadyCallback {
    fn wake(self: Arc<Self>) {
        if !exiting::is_over() {
            // SAFETY: the host gave the function for this context.
            inside_callback(|| exiting::call_host(|| unsafe { (self.0)(self.1.pointer()) }));
        }
    }
}

/// For hosts with an event loop or coroutines: calls `callback` once, when mako_raft_receipt_wait
/// would no longer block. That happens inside this call if the outcome is known, and otherwise on
/// another thread, even if the receipt has been freed. The callback may read and free the receipt.
///
/// Errors: MAKO_RAFT_ORDER if the receipt already has a callback.
#[no_mangle]
pub unsafe extern "C" fn mako_raft_receipt_notify(
    receipt: *const mako_raft_receipt,
    callback: mako_raft_ready_callback,
    context: *mut c_void,
) -> mako_raft_status {
    checked(|| {
        // SAFETY: null or a live receipt.
        let receipt = unsafe { required(receipt, "receipt") }?;
        let callback = callback.ok_or_else(|| Error::Invalid("callback is null".into()))?;
        if receipt.has_callback.swap(true, Ordering::Relaxed) {
            return Err(Error::Refused("the receipt already has a callback".into()));
        }
        // The callback may free the receipt before this call returns.
        let pending = receipt.pending.share();
        let waker = Waker::from(Arc::new(ReadyCallback(callback, Context::new(context, None))));
        if pending.is_ready_or_wake(&waker) {
            waker.wake();
        }
        Ok(())
    })
}

/// Waits until the log is committed and has been applied here. A `timeout_ms` of 0 only polls.
///
/// Stores the log's slot, and what `apply` wrote as its response. Those bytes live as long as the
/// receipt. `slot`, `response` and `length` may be null.
/// Errors: MAKO_RAFT_LOST if the log is certainly not committed; MAKO_RAFT_OUTCOME_UNKNOWN if it may
/// be committed, but this replica will never report its result; MAKO_RAFT_UNFINISHED after the
/// timeout, or at once inside a callback. The log is then undecided, and the wait may be repeated.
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
        // SAFETY: made by `Box::into_raw` in `submit`, and given back once.
        drop(unsafe { Box::from_raw(receipt) });
    }
}

/// Returns once every log that was committed before this call has been applied here. A read of the
/// local database is then linearizable. It works on the leader and on followers.
///
/// Errors: MAKO_RAFT_UNAVAILABLE after the timeout, if the leader runs an earlier release, or if the
/// local database is unusable and cannot be reloaded; MAKO_RAFT_SHUT_DOWN; MAKO_RAFT_ORDER inside a
/// callback.
#[no_mangle]
pub unsafe extern "C" fn mako_raft_shard_read_barrier(
    shard: *const mako_raft_shard,
    timeout_ms: i64,
) -> mako_raft_status {
    checked(|| {
        // SAFETY: null or a live handle.
        let shard = &unsafe { required(shard, "shard") }?.shard;
        if in_callback() {
            return Err(Error::Refused("a callback cannot wait for a read barrier".into()));
        }
        shard.read_barrier(timeout(timeout_ms)).wait()
    })
}

/// For a host with its own files: they now hold all logs of `partition` up to `slot` durably, so the
/// Raft log may be compacted that far. It may be called inside `apply`.
///
/// Errors: MAKO_RAFT_INVALID for an unknown partition, or a slot that this replica has not reached.
#[no_mangle]
pub unsafe extern "C" fn mako_raft_shard_set_persisted(
    shard: *const mako_raft_shard,
    partition: u32,
    slot: u64,
) -> mako_raft_status {
    // SAFETY: null or a live handle.
    checked(|| unsafe { required(shard, "shard") }?.shard.set_persisted(partition, slot))
}
