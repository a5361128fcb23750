//! Failover for the shard of the global functions.

use std::ffi::c_void;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::Arc;
use std::time::Duration;

use crate::ffi::boundary::{checked, checked_with, infallible, not_null, reading};
use crate::ffi::callbacks::{mako_raft_destructor, mako_raft_failure_callback, Context};
use crate::ffi::modules::Purpose;
use crate::ffi::{c_text, exiting, mako_raft_status};
use crate::helper::{self, FailoverHost, FailoverLog, HelperError};
use crate::ExecutionStart;

use super::callbacks::{
    mako_raft_failover_callbacks, mako_raft_failover_log, mako_raft_undo_callback, Callbacks,
    NO_CUT,
};

/// How many values of [`Registered`] exist.
static REGISTRATIONS: AtomicUsize = AtomicUsize::new(0);

pub(in crate::ffi) fn is_registered() -> bool {
    REGISTRATIONS.load(Ordering::Relaxed) > 0
}

struct Registered {
    callbacks: Callbacks,
    replica_failed: mako_raft_failure_callback,
    context: Context,
}

impl Registered {
    fn new(
        callbacks: Callbacks,
        replica_failed: mako_raft_failure_callback,
        context: Context,
    ) -> Self {
        REGISTRATIONS.fetch_add(1, Ordering::Relaxed);
        Self { callbacks, replica_failed, context }
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        REGISTRATIONS.fetch_sub(1, Ordering::Relaxed);
    }
}

impl FailoverHost for Registered {
    fn timestamp(&self, partition: u32, log: &[u8]) -> Option<u64> {
        self.callbacks.timestamp(&self.context, partition, log)
    }

    fn apply(&self, mut call: FailoverLog<'_>) -> Result<(), String> {
        let length = call.log.bytes().len();
        // Asking for a mutable pointer copies the log.
        let bytes = if helper::has_read_only_logs() {
            call.log.with_nul().as_ptr()
        } else {
            call.log.with_nul_mut().as_mut_ptr()
        };
        let log = mako_raft_failover_log {
            partition: call.partition,
            slot: call.slot,
            bytes: bytes.cast(),
            length,
            is_own: call.is_own,
            timestamp: call.timestamp.unwrap_or(0),
            cut: call.cut.unwrap_or(NO_CUT),
        };
        self.callbacks.apply(&self.context, &log)
    }

    fn start_executing(&self, start: ExecutionStart) {
        self.callbacks.start_executing(&self.context, start);
    }

    fn stop_executing(&self) {
        self.callbacks.stop_executing(&self.context);
    }

    fn has_undo(&self) -> bool {
        self.callbacks.has_undo()
    }

    fn undo(&self, cut: u64) -> Result<(), String> {
        self.callbacks.undo(&self.context, cut)
    }

    fn replica_failed(&self, reason: &str) {
        let Some(failed) = self.replica_failed.filter(|_| !exiting::is_over()) else { return };
        let reason = c_text::own(reason);
        // SAFETY: the host gave the function for this context, and the text outlives the call.
        exiting::call_host(|| unsafe { failed(self.context.pointer(), reason.as_ptr()) });
    }
}

/// Turns on failover with a watermark (docs/failover.md). `*callbacks` is copied, and replaces the
/// leader, follower and pause callbacks. Logs are submitted with mako_raft_submit, between a start
/// and the return of the next stop. Any refused log stops execution, and the replica then loads a
/// snapshot, so register snapshot callbacks too. mako_raft_submit is no longer a cancellation point.
/// `replica_failed` may be null. It is the last call on the thread that starts and stops the host.
///
/// Call it before mako_raft_setup2, on every replica. A clean shutdown forgets it.
/// Errors: MAKO_RAFT_INVALID for a null callback; MAKO_RAFT_ORDER after mako_raft_setup2.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_register_failover(
    callbacks: *const mako_raft_failover_callbacks,
    replica_failed: mako_raft_failure_callback,
    context: *mut c_void,
    destructor: mako_raft_destructor,
) -> mako_raft_status {
    // SAFETY: the same contract.
    unsafe {
        mako_raft_register_failover_with_undo(callbacks, None, replica_failed, context, destructor)
    }
}

/// The same for a host that can undo. After a change of leader or a refused log, `undo` then takes the
/// place of the snapshot. If it is null, this is mako_raft_register_failover.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_register_failover_with_undo(
    callbacks: *const mako_raft_failover_callbacks,
    undo: mako_raft_undo_callback,
    replica_failed: mako_raft_failure_callback,
    context: *mut c_void,
    destructor: mako_raft_destructor,
) -> mako_raft_status {
    let context = Context::new(context, destructor);
    checked(|| {
        not_null(callbacks, "callbacks")?;
        // SAFETY: not null, so the caller's structure.
        let functions = unsafe { *callbacks };
        let callbacks = Callbacks::new(functions, undo, "callbacks")
            .and_then(|it| it.ok_or_else(|| "all callbacks are null; give all four".to_owned()))
            .map_err(HelperError::Invalid)?;
        let function = functions.apply.map(|apply| apply as *const c_void);
        let context = context.with(function.unwrap_or_default(), Purpose::Log);
        helper::register_failover(Arc::new(Registered::new(callbacks, replica_failed, context)))
    })
}

/// Promises that all transactions of `partition` that are not submitted yet have timestamps above
/// `timestamp`. An idle partition holds back the watermark until it promises. Submit its batch first.
///
/// It never waits. Errors, which do not affect the database: MAKO_RAFT_NOT_LEADER;
/// MAKO_RAFT_SHUT_DOWN; MAKO_RAFT_INVALID for an unknown partition; MAKO_RAFT_ORDER before
/// mako_raft_setup2 or without mako_raft_register_failover.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_promise(partition: u32, timestamp: u64) -> mako_raft_status {
    checked(|| helper::promise(partition, timestamp))
}

/// Returns the watermark. Transactions that this host has executed since its last takeover, with
/// timestamps up to the watermark, survive any failover and may be acknowledged. It is 0 at first,
/// and does not advance while another replica leads. The call does not block.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_watermark() -> u64 {
    reading(0, helper::watermark)
}

/// Returns the replay floor, on any replica of a host with a watermark. Every transaction up to it has
/// been applied in all partitions, and so have the logs without a timestamp before them. None of them
/// is delivered again unless a load comes first, no undo cuts below it, and no takeover starts below
/// it. The host may therefore forget the rows that those transactions have deleted.
///
/// It stays fixed from the moment at which a save's position is fixed until that save has ended.
/// It is 0 at first, and while a snapshot is loaded. The call does not block.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_replay_floor() -> u64 {
    reading(0, helper::replay_floor)
}

/// For readers of a host with a watermark. Returns the timestamp up to which the host has applied every
/// transaction, once that is at least `timestamp` or `timeout_ms` have passed. Unlike the replay floor,
/// it also rises during a save. It is 0 at first, and while the database is missing, loading or diverged.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_wait_until_applied(timestamp: u64, timeout_ms: u32) -> u64 {
    infallible(0, || {
        helper::wait_until_applied(timestamp, Duration::from_millis(timeout_ms.into()))
    })
}

/// Waits until the host has been given every log that was committed before this call, on any replica.
/// A read that follows is linearizable. It cannot be called from a callback.
///
/// Errors: MAKO_RAFT_UNAVAILABLE after `timeout_ms`, or at once if this replica cannot serve reads;
/// MAKO_RAFT_SHUT_DOWN unless a replica is running; MAKO_RAFT_INVALID with several Raft groups.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_read_barrier(timeout_ms: u32) -> mako_raft_status {
    checked_with(|| {
        helper::read_barrier(Duration::from_millis(timeout_ms.into()))
            .map_err(|error| (mako_raft_status::of_shard(&error), error.to_string()))
    })
}

/// For a host whose timestamps can run out. `own` is the highest that it can handle, and `unreported`
/// is assumed for a member that has declared nothing. Once half of the lowest limit is used, the log
/// and the status warn. It can be called at any time, and holds until the shutdown.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_set_timestamp_limit(own: u64, unreported: u64) {
    infallible((), || helper::set_timestamp_limit(own, unreported));
}

/// The lowest such limit among the members, which the host must not pass. An absent member counts with
/// its last report to this process. It is 0 if unknown. It waits for the library's event loop.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_timestamp_limit() -> u64 {
    infallible(0, || helper::timestamp_limit().unwrap_or(0))
}
