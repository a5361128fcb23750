//! The failover callbacks of a C host.

use std::ffi::{c_char, c_void, CStr};
use std::sync::atomic::AtomicBool;

use crate::ffi::callbacks::Context;
use crate::ffi::exiting;
use crate::sys::cancel;
use crate::ExecutionStart;

/// `MAKO_RAFT_NO_CUT`, which `cbindgen.toml` defines.
pub(in crate::ffi) const NO_CUT: u64 = u64::MAX;

/// A committed log that the watermark has passed, or that a takeover has cut. It and its bytes are
/// valid during the call of `apply`.
#[repr(C)]
pub struct mako_raft_failover_log {
    /// The partition that it was submitted to.
    pub partition: u32,
    /// Its number there: 1, 2, 3 and so on, the same on every replica.
    pub slot: u64,
    /// The submitted bytes. They are read-only for a shard handle. For the default shard, the rules
    /// of mako_raft_log_callback apply.
    pub bytes: *const c_char,
    /// The number of bytes.
    pub length: usize,
    /// Whether this database has already executed the log.
    pub is_own: bool,
    /// The value that the `timestamp` callback returned on the leader; 0 means none.
    pub timestamp: u64,
    /// Replay only the transactions whose timestamp is at most this. It is MAKO_RAFT_NO_CUT unless
    /// a takeover has dropped some or all of them.
    pub cut: u64,
}

/// Returns the timestamp of the newest transaction in a log, or 0 if it has none. It runs inside
/// each submission, on the submitting thread, and must not call the library.
pub type mako_raft_timestamp_callback = Option<
    unsafe extern "C" fn(
        context: *mut c_void,
        partition: u32,
        log: *const c_char,
        length: usize,
    ) -> u64,
>;

/// Replays a log up to its cut, unless it is the host's own, and returns null. It runs on the
/// partition's thread. Any other result stops this replica, and is the reason: a string that the
/// library copies at once and does not free.
pub type mako_raft_failover_apply_callback = Option<
    unsafe extern "C" fn(context: *mut c_void, log: *const mako_raft_failover_log) -> *const c_char,
>;

/// Lets the host's workers run, with timestamps above `after`. With `is_takeover`, this replica has
/// just become the leader, and must never acknowledge its earlier transactions that are still pending.
pub type mako_raft_start_callback =
    Option<unsafe extern "C" fn(context: *mut c_void, after: u64, is_takeover: bool)>;

/// Returns once every worker has submitted its batch and parked.
pub type mako_raft_stop_callback = Option<unsafe extern "C" fn(context: *mut c_void)>;

/// Removes the effect of every transaction above `cut` that the host has executed since its last start
/// with `is_takeover`, and returns null. It follows a stop, on the same thread, and no other callback
/// uses the database meanwhile. The cut is never below the watermark that the host has seen. After any
/// other result the database is reloaded. That result is the reason, as for `apply`.
pub type mako_raft_undo_callback =
    Option<unsafe extern "C" fn(context: *mut c_void, cut: u64) -> *const c_char>;

/// The callbacks of a host that executes transactions before it submits their logs.
/// All four are required. See docs/failover.md.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct mako_raft_failover_callbacks {
    /// Timestamps rise within a partition, and exceed those of everything that a transaction read.
    pub timestamp: mako_raft_timestamp_callback,
    /// It gets no log of another replica between a start and the return of the next stop.
    pub apply: mako_raft_failover_apply_callback,
    /// Starts and stops alternate, on one thread of the library.
    pub start_executing: mako_raft_start_callback,
    /// An orderly shutdown calls it. exit() does not.
    pub stop_executing: mako_raft_stop_callback,
}

#[derive(Clone, Copy)]
enum Callback {
    Timestamp,
    Apply,
    StartExecuting,
    StopExecuting,
    Undo,
}

impl Callback {
    const COUNT: usize = Self::Undo as usize + 1;
}

/// Checked [`mako_raft_failover_callbacks`]. The owner keeps their context.
pub(in crate::ffi) struct Callbacks {
    functions: mako_raft_failover_callbacks,
    undo: mako_raft_undo_callback,
    /// For each function, whether it has returned once.
    has_returned: [AtomicBool; Callback::COUNT],
}

// SAFETY, for every call below: the host gave the function for this context, and the header limits
// the use of the other pointers to the call.
impl Callbacks {
    /// `None` if all functions are null. `name` is what an error message calls the structure.
    pub fn new(
        functions: mako_raft_failover_callbacks,
        undo: mako_raft_undo_callback,
        name: &str,
    ) -> Result<Option<Self>, String> {
        let given = [
            ("timestamp", functions.timestamp.is_some()),
            ("apply", functions.apply.is_some()),
            ("start_executing", functions.start_executing.is_some()),
            ("stop_executing", functions.stop_executing.is_some()),
        ];
        match given.iter().find(|(_, is_given)| !is_given) {
            None => Ok(Some(Self { functions, undo, has_returned: Default::default() })),
            Some(_) if given.iter().all(|(_, is_given)| !is_given) => Ok(None),
            Some((field, _)) => Err(format!("{name}.{field} is null; give all four callbacks")),
        }
    }

    pub fn timestamp(&self, context: &Context, partition: u32, log: &[u8]) -> Option<u64> {
        // This is the host's thread, and a cancellation must not unwind through the submission.
        let _held_off = cancel::hold_off();
        let timestamp =
            self.call(Callback::Timestamp, self.functions.timestamp, |timestamp| unsafe {
                timestamp(context.pointer(), partition, log.as_ptr().cast(), log.len())
            });
        timestamp.filter(|&timestamp| timestamp != 0)
    }

    pub fn apply(&self, context: &Context, log: &mako_raft_failover_log) -> Result<(), String> {
        let reason = self.call(Callback::Apply, self.functions.apply, |apply| unsafe {
            apply(context.pointer(), log)
        });
        // SAFETY: the callback returns null or a C string.
        unsafe { result_of(reason) }
    }

    pub fn start_executing(&self, context: &Context, start: ExecutionStart) {
        self.call(Callback::StartExecuting, self.functions.start_executing, |function| unsafe {
            function(context.pointer(), start.after, start.is_takeover)
        });
    }

    pub fn stop_executing(&self, context: &Context) {
        self.call(Callback::StopExecuting, self.functions.stop_executing, |stop| unsafe {
            stop(context.pointer())
        });
    }

    pub fn has_undo(&self) -> bool {
        self.undo.is_some()
    }

    pub fn undo(&self, context: &Context, cut: u64) -> Result<(), String> {
        let reason =
            self.call(Callback::Undo, self.undo, |undo| unsafe { undo(context.pointer(), cut) });
        // SAFETY: the callback returns null or a C string.
        unsafe { result_of(Some(reason.ok_or("the process is exiting")?)) }
    }

    /// Calls the function, unless the host's static objects are gone.
    fn call<F: Copy, T: Copy>(
        &self,
        callback: Callback,
        function: Option<F>,
        call: impl FnOnce(F) -> T + Copy,
    ) -> Option<T> {
        let function = function.filter(|_| !exiting::is_over())?;
        let call = move || call(function);
        let result = match callback {
            Callback::Timestamp => exiting::call_host_in_submission(call),
            Callback::Apply => exiting::call_host(call),
            Callback::StartExecuting | Callback::StopExecuting | Callback::Undo => {
                exiting::call_host_alone(call)
            }
        };
        exiting::note_first(&self.has_returned[callback as usize]);
        Some(result)
    }
}

/// # Safety
/// `reason` is null or a C string.
unsafe fn result_of(reason: Option<*const c_char>) -> Result<(), String> {
    match reason.filter(|reason| !reason.is_null()) {
        // SAFETY: not null, so a C string.
        Some(reason) => Err(unsafe { CStr::from_ptr(reason) }.to_string_lossy().into_owned()),
        None => Ok(()),
    }
}
