//! Receipts: results that a C host can wait for, poll or be notified of.

use std::ffi::{c_char, c_void};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Wake, Waker};
use std::time::Duration;

use crate::ffi::callbacks::Context;
use crate::ffi::{exiting, mako_raft_status};
use crate::helper::inside_callback;
use crate::{Applied, Error, Pending, Shard, State};

use super::lifecycle::mako_raft_shard;
use super::{checked, not_null, notifications, required, store, timeout};

/// What a receipt waits for.
pub(super) enum Awaited {
    Log(Pending<Applied>),
    State(Pending<State>),
    /// Anything that has no value, such as a read barrier.
    Event(Pending<()>),
}

impl Awaited {
    fn share(&self) -> Self {
        match self {
            Self::Log(pending) => Self::Log(pending.share()),
            Self::State(pending) => Self::State(pending.share()),
            Self::Event(pending) => Self::Event(pending.share()),
        }
    }

    fn is_ready_or_wake(&self, waker: &Waker) -> bool {
        match self {
            Self::Log(pending) => pending.is_ready_or_wake(waker),
            Self::State(pending) => pending.is_ready_or_wake(waker),
            Self::Event(pending) => pending.is_ready_or_wake(waker),
        }
    }

    fn wait_timeout(&self, timeout: Duration) -> Result<Applied, Error> {
        match self {
            Self::Log(pending) => pending.wait_timeout(timeout),
            Self::State(pending) => pending.wait_timeout(timeout).map(|_| Applied::default()),
            Self::Event(pending) => pending.wait_timeout(timeout).map(|()| Applied::default()),
        }
    }
}

/// The outcome of a log, a read barrier or a watch. It stays valid after its shard has been freed.
pub struct mako_raft_receipt {
    awaited: Awaited,
    /// Owns the bytes of the response.
    applied: OnceLock<Applied>,
    has_callback: AtomicBool,
}

impl mako_raft_receipt {
    pub(super) fn handle(awaited: Awaited) -> *mut Self {
        let (applied, has_callback) = Default::default();
        Box::into_raw(Box::new(Self { awaited, applied, has_callback }))
    }
}

/// The body of a function whose only result is a receipt. That is null after an error.
///
/// # Safety
/// `shard` is null or a live handle, and `receipt` is null or writable.
pub(super) unsafe fn issue(
    shard: *const mako_raft_shard,
    receipt: *mut *mut mako_raft_receipt,
    begin: impl FnOnce(&Shard) -> Result<Awaited, Error>,
) -> mako_raft_status {
    // SAFETY: by the caller's promise.
    checked(|| unsafe {
        not_null(receipt, "receipt")?;
        store(receipt, std::ptr::null_mut);
        let awaited = begin(&required(shard, "shard")?.shard)?;
        store(receipt, || mako_raft_receipt::handle(awaited));
        Ok(())
    })
}

/// Called when the outcome of a receipt is known. It must not block, because it runs on a thread that
/// applies logs or talks to the peers. That thread may block signals, and have a stack of only 2 MiB.
pub type mako_raft_ready_callback = Option<unsafe extern "C" fn(context: *mut c_void)>;

struct ReadyCallback {
    function: unsafe extern "C" fn(*mut c_void),
    context: Context,
    /// Keeps a watch from counting as abandoned if its receipt is freed. The outcome drops the
    /// callback, which ends this cycle of references.
    awaited: Awaited,
}

impl Wake for ReadyCallback {
    fn wake(self: Arc<Self>) {
        let (function, context) = (self.function, self.context.pointer());
        // SAFETY: the host gave the function for this context.
        notifications::run(|| {
            inside_callback(|| exiting::call_host(|| unsafe { function(context) }))
        });
    }
}

/// For hosts with an event loop or coroutines: calls `callback` once, when mako_raft_receipt_wait
/// would no longer block. That happens inside this call if the outcome is known. Otherwise it happens
/// on a thread of the library or inside the call that decides the outcome, such as a shutdown, even
/// if the receipt has been freed. The callback may read and free the receipt.
///
/// Errors: MAKO_RAFT_ORDER if the receipt already has a callback.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_receipt_notify(
    receipt: *const mako_raft_receipt,
    callback: mako_raft_ready_callback,
    context: *mut c_void,
) -> mako_raft_status {
    checked(|| {
        // SAFETY: null or a live receipt.
        let receipt = unsafe { required(receipt, "receipt") }?;
        let function = callback.ok_or_else(|| Error::Invalid("callback is null".into()))?;
        if receipt.has_callback.swap(true, Ordering::Relaxed) {
            return Err(Error::Refused("the receipt already has a callback".into()));
        }
        // The callback may free the receipt before this call returns.
        let (context, awaited) = (Context::new(context, None), receipt.awaited.share());
        let callback = Arc::new(ReadyCallback { function, context, awaited });
        let waker = Waker::from(callback.clone());
        if callback.awaited.is_ready_or_wake(&waker) {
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
///
/// A read barrier or a watch has slot 0, an empty response, and the errors that its function lists.
#[unsafe(no_mangle)]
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
        let applied = receipt.awaited.wait_timeout(timeout(timeout_ms))?;
        let applied = receipt.applied.get_or_init(|| applied);
        store(slot, || applied.slot);
        store(response, || applied.response.as_ptr().cast());
        store(length, || applied.response.len());
        Ok(())
    })
}

/// Frees a receipt, which does not cancel its log or its callback. Null is ignored.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_receipt_free(receipt: *mut mako_raft_receipt) {
    if !receipt.is_null() {
        // SAFETY: made by `Box::into_raw` in `handle`, and given back once.
        drop(unsafe { Box::from_raw(receipt) });
    }
}
