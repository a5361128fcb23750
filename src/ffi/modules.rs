//! Which program or shared object the functions belong to that the library holds: one that is unloaded is not called again.

use std::collections::BTreeMap;
use std::ffi::c_void;
use std::mem::MaybeUninit;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::helper::{self, HelperError};

use super::boundary::{checked, not_null};
use super::{exiting, logging, mako_raft_status};

/// For callbacks that run when their module is unloaded. As a shutdown's.
const PATIENCE: Duration = Duration::from_secs(10);

/// What a function was registered for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Log,
    Election,
    Outcome,
    Sink,
    /// The callbacks of a shard handle.
    Shard,
}

/// A function that the library may call.
pub(super) struct Held {
    pub(super) purpose: Purpose,
    /// Where its module begins in memory.
    module: usize,
}

/// By the order of registration.
static HELD: Mutex<BTreeMap<u64, Held>> = Mutex::new(BTreeMap::new());
static RELEASED: Condvar = Condvar::new();

fn held() -> MutexGuard<'static, BTreeMap<u64, Held>> {
    HELD.lock().unwrap_or_else(PoisonError::into_inner)
}

/// As long as it lives the library may call the function. Dropped behind the destructor of its context.
pub(super) struct Hold(u64);

impl Hold {
    pub(super) fn on(function: *const c_void, purpose: Purpose) -> Self {
        exiting::watch();
        let module = module_of(function);
        if module == 0 {
            exiting::watch_interpreter();
        }
        let mut held = held();
        let number = held.last_key_value().map_or(0, |(last, _)| last + 1);
        held.insert(number, Held { purpose, module });
        Self(number)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        held().remove(&self.0);
        RELEASED.notify_all();
    }
}

/// Where the program or shared object around `address` begins in memory; 0 where the system knows none, as in a program
/// that is linked statically.
fn module_of(address: *const c_void) -> usize {
    let mut found = MaybeUninit::<libc::Dl_info>::uninit();
    // SAFETY: looks the address up and does not read what is there; `found` was written when the result is not 0.
    unsafe {
        match libc::dladdr(address, found.as_mut_ptr()) {
            0 => 0,
            _ => found.assume_init().dli_fbase as usize,
        }
    }
}

/// False: some are still in use at the deadline.
pub(super) fn wait_until_unused(which: impl Fn(&Held) -> bool, deadline: Instant) -> bool {
    let left = deadline.saturating_duration_since(Instant::now());
    let in_use = |held: &mut BTreeMap<u64, Held>| held.values().any(&which);
    let waited = RELEASED.wait_timeout_while(held(), left, in_use);
    !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
}

/// Withdraws every function registered by the module (program or shared object) that contains the
/// address `inside`. This is for a host, such as a plugin, that is unloaded with dlclose while the
/// process continues. After MAKO_RAFT_OK, the library calls no callback, context destructor or log
/// sink of that module again.
///
/// If the module has registered log callbacks, the library is shut down, as by mako_raft_shutdown.
/// It is safer to shut it down beforehand, because callbacks may use objects that dlclose destroys
/// first.
///
/// A host written in C calls this before dlclose, or from a function that dlclose runs:
///
/// __attribute__((destructor)) static void unload(void) { mako_raft_withdraw_module(&plugin_data); }
///
/// Mako's C++ functions do this automatically. At exit() the call is unnecessary and does nothing.
///
/// Errors: MAKO_RAFT_ORDER inside a callback, and while a shard handle has callbacks in the module;
/// MAKO_RAFT_UNFINISHED if a function of the module is still running after 10 s, in which case the
/// module must not be unloaded.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_withdraw_module(inside: *const c_void) -> mako_raft_status {
    checked(|| {
        not_null(inside, "inside")?;
        if exiting::is_over() {
            return Ok(());
        }
        let module = module_of(inside);
        if held().values().all(|held| held.module != module) {
            return Ok(());
        }
        if helper::in_callback() {
            return Err(HelperError::Order(
                "withdraw_module was called inside a callback, which would deadlock; call it \
                 from another thread"
                    .into(),
            ));
        }
        if held().values().any(|held| held.module == module && held.purpose == Purpose::Shard) {
            let text = "withdraw_module: the module is the host of a shard handle; call mako_raft_shard_free first";
            return Err(HelperError::Order(text.into()));
        }
        if held().values().any(|held| held.module == module && held.purpose == Purpose::Log) {
            helper::shutdown_and_forget()?;
        }
        // Another module may have replaced it since.
        let is_current = |purpose| {
            let current =
                held().values().rev().find(|held| held.purpose == purpose).map(|held| held.module);
            current == Some(module)
        };
        if is_current(Purpose::Election) {
            helper::register_election(None)?;
        }
        if is_current(Purpose::Outcome) {
            helper::register_outcome(None)?;
        }
        if is_current(Purpose::Sink) {
            // SAFETY: all may be null.
            unsafe { logging::mako_raft_set_log_sink(None, std::ptr::null_mut(), None) };
        }
        if !wait_until_unused(|held| held.module == module, Instant::now() + PATIENCE) {
            let text = format!(
                "withdraw_module: a function of the module is still running after {PATIENCE:?}; \
                 do not unload it"
            );
            return Err(HelperError::Unfinished(text));
        }
        Ok(())
    })
}
