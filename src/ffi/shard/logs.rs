//! Submissions, promises, the read barrier, and what a host reports about its own files.

use std::ffi::{c_char, c_void, CStr};

use crate::ffi::boundary::reading;
use crate::ffi::failover::cluster::mako_raft_cluster;
use crate::ffi::{exiting, mako_raft_status};
use crate::helper::in_callback;
use crate::{Applied, Error, Pending, Shard};

use super::lifecycle::mako_raft_shard;
use super::receipt::{self, Awaited};
// These were released under this module's path.
pub use super::receipt::{
    mako_raft_ready_callback, mako_raft_receipt, mako_raft_receipt_free, mako_raft_receipt_notify,
    mako_raft_receipt_wait,
};
use super::{checked, elements, not_null, required, store, timeout};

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
#[unsafe(no_mangle)]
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
#[unsafe(no_mangle)]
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

/// `*receipt` is a new handle that is ready once mako_raft_shard_try_submit may no longer return
/// MAKO_RAFT_QUEUE_FULL for a log of `length` bytes: the queue has space and no transfer is in
/// progress, or this replica has lost its leadership or has ended. It is ready at once if that is
/// already so, and its result is always MAKO_RAFT_OK.
///
/// It reserves nothing, so watch again if the next attempt is refused too. Make that attempt on one
/// of your own threads, because a submission inside a callback ignores the limits of the queue.
/// Errors: MAKO_RAFT_INVALID for an unknown partition.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_watch_queue(
    shard: *const mako_raft_shard,
    partition: u32,
    length: usize,
    receipt: *mut *mut mako_raft_receipt,
) -> mako_raft_status {
    let begin = |shard: &Shard| {
        let space = shard.watch_queue(partition, length);
        match space.wait_timeout(timeout(0)) {
            Err(error @ Error::Invalid(_)) => Err(error),
            _ => Ok(Awaited::Event(space)),
        }
    };
    // SAFETY: the caller gives a live handle and a variable.
    unsafe { receipt::issue(shard, receipt, begin) }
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
        store(receipt, || mako_raft_receipt::handle(Awaited::Log(pending)));
        Ok(())
    })
}

/// For a host with `failover` callbacks: as mako_raft_promise. For another host it returns
/// MAKO_RAFT_INVALID.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_promise(
    shard: *const mako_raft_shard,
    partition: u32,
    timestamp: u64,
) -> mako_raft_status {
    // SAFETY: null or a live handle.
    checked(|| unsafe { required(shard, "shard") }?.shard.promise(partition, timestamp))
}

/// As mako_raft_watermark. It is 0 for null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_watermark(shard: *const mako_raft_shard) -> u64 {
    // SAFETY: null or a live handle.
    reading(0, || unsafe { shard.as_ref() }.map_or(0, |handle| handle.shard.watermark()))
}

/// As mako_raft_replay_floor. It is 0 for null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_replay_floor(shard: *const mako_raft_shard) -> u64 {
    // SAFETY: null or a live handle.
    reading(0, || unsafe { shard.as_ref() }.map_or(0, |handle| handle.shard.replay_floor()))
}

/// As mako_raft_get_cluster. It is null for null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_get_cluster(
    shard: *const mako_raft_shard,
) -> *mut mako_raft_cluster {
    // SAFETY: null or a live handle.
    let cluster = || unsafe { shard.as_ref() }?.shard.cluster().cloned();
    reading(std::ptr::null_mut(), || mako_raft_cluster::handle(cluster()))
}

/// Returns once every log that was committed before this call has been applied here. A read of the
/// local database is then linearizable. It works on the leader and on followers.
///
/// Errors: MAKO_RAFT_UNAVAILABLE after the timeout, or if the
/// local database is unusable and cannot be reloaded; MAKO_RAFT_SHUT_DOWN; MAKO_RAFT_ORDER inside a
/// callback.
#[unsafe(no_mangle)]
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

/// Starts the same barrier without waiting, also inside a callback. `*receipt` is a new handle for
/// its result, which includes the errors above. Concurrent barriers share their messages. Freeing the
/// receipt does not end the barrier, so give it a timeout.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_begin_read_barrier(
    shard: *const mako_raft_shard,
    timeout_ms: i64,
    receipt: *mut *mut mako_raft_receipt,
) -> mako_raft_status {
    let begin = |shard: &Shard| Ok(Awaited::Event(shard.read_barrier(timeout(timeout_ms))));
    // SAFETY: the caller gives a live handle and a variable.
    unsafe { receipt::issue(shard, receipt, begin) }
}

/// For a host with its own files: they now hold all logs of `partition` up to `slot` durably, so the
/// Raft log may be compacted that far. It may be called inside a callback.
///
/// Errors: MAKO_RAFT_INVALID for an unknown partition, or a slot that this replica has not reached.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_set_persisted(
    shard: *const mako_raft_shard,
    partition: u32,
    slot: u64,
) -> mako_raft_status {
    // SAFETY: null or a live handle.
    checked(|| unsafe { required(shard, "shard") }?.shard.set_persisted(partition, slot))
}

/// For a host with its own files: a snapshot of all partitions would now have about this size. The
/// replica leaves space for one, and warns if none would fit. Otherwise it assumes the size of the
/// last snapshot that it has seen since its start. It never blocks, and ignores 0.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_set_snapshot_bytes(
    shard: *const mako_raft_shard,
    bytes: u64,
) -> mako_raft_status {
    // SAFETY: null or a live handle.
    checked(|| unsafe { required(shard, "shard") }.map(|it| it.shard.set_snapshot_bytes(bytes)))
}

/// Stops this replica as a failed `try_apply` does. Any thread may call it, also inside a callback.
/// It never blocks, and does nothing once the replica has ended. `replica_failed` follows.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_shard_fail(
    shard: *const mako_raft_shard,
    reason: *const c_char,
) -> mako_raft_status {
    checked(|| {
        not_null(reason, "reason")?;
        // SAFETY: null or a live handle, and a C string. Its encoding must not prevent the stop.
        let (handle, reason) = unsafe { (required(shard, "shard")?, CStr::from_ptr(reason)) };
        handle.shard.fail(&reason.to_string_lossy());
        Ok(())
    })
}
