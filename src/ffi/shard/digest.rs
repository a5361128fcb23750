//! Digest callbacks, for shard handles and for the default shard.

use std::cell::Cell;
use std::ffi::c_void;
use std::ptr::null;
use std::sync::atomic::AtomicBool;
use std::sync::Arc;

use crate::ffi::callbacks::{mako_raft_destructor, Context};
use crate::ffi::modules::Purpose;
use crate::ffi::{boundary, exiting, mako_raft_status};
use crate::helper::{self, DigestCallback};
use crate::{Cancellation, Digest};

/// Stores a hash of the partition's database in `*digest`, and the version of the hash function in
/// `*version`. Equal contents must give equal digests on every replica, and only digests of the same
/// version are compared. After false, this replica is left out of the check.
///
/// Called on the partition's own thread, while no log of any partition is delivered and a leading host
/// is paused. If it takes long, it should poll mako_raft_digest_is_cancelled.
pub type mako_raft_digest_callback = Option<
    unsafe extern "C" fn(
        context: *mut c_void,
        partition: u32,
        digest: *mut u64,
        version: *mut u32,
    ) -> bool,
>;

thread_local! {
    /// That of the digest callback which runs on this thread, or null.
    static CANCELLATION: Cell<*const Cancellation> = const { Cell::new(null()) };
}

/// A host's digest callback, which may be null.
pub(super) struct DigestFunction {
    pointer: mako_raft_digest_callback,
    has_returned: AtomicBool,
}

impl DigestFunction {
    pub fn new(pointer: mako_raft_digest_callback) -> Self {
        Self { pointer, has_returned: AtomicBool::new(false) }
    }

    pub fn exists(&self) -> bool {
        self.pointer.is_some()
    }

    /// # Safety
    /// The host gave the function for `context`.
    pub unsafe fn call(
        &self,
        context: &Context,
        partition: u32,
        cancellation: &Cancellation,
    ) -> Result<Digest, String> {
        let function = self.pointer.filter(|_| !exiting::is_over()).ok_or("the process exits")?;
        let mut digest = Digest::default();
        let (value, version) = (&raw mut digest.value, &raw mut digest.version);
        CANCELLATION.set(cancellation);
        // SAFETY: by the caller's promise; the other pointers are to a local variable.
        let call = || unsafe { function(context.pointer(), partition, value, version) };
        let has_digest = exiting::call_host_alone(call);
        CANCELLATION.set(null());
        exiting::note_first(&self.has_returned);
        has_digest.then_some(digest).ok_or_else(|| "the callback returned false".to_owned())
    }
}

/// Whether the digest that this thread is computing is no longer wanted, because of an election, a
/// timeout or a shutdown. The callback should then return at once; its result is ignored. False
/// outside a digest callback. It takes no lock.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_digest_is_cancelled() -> bool {
    // SAFETY: the pointer is set only during the call that borrows its target.
    unsafe { CANCELLATION.get().as_ref() }.is_some_and(Cancellation::is_cancelled)
}

/// Registers the digest callback of a partition of the default shard, for `mako-raft check` and
/// raft.check_interval_ms. One registration may stand for the whole database. All processes of the
/// shard register the same partitions.
///
/// Allowed at any time; the last registration of a partition wins, and a null callback removes it.
/// Forgotten by a clean shutdown. Errors: MAKO_RAFT_INVALID for an unknown partition; the destructor
/// has then been called.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn mako_raft_register_digest(
    partition: u32,
    callback: mako_raft_digest_callback,
    context: *mut c_void,
    destructor: mako_raft_destructor,
) -> mako_raft_status {
    let address = callback.map_or(null(), |callback| callback as *const c_void);
    let context = Context::new(context, destructor).with(address, Purpose::Log);
    let function = DigestFunction::new(callback);
    boundary::checked(|| {
        let call: DigestCallback = Arc::new(move |partition, cancellation| {
            // SAFETY: the host gave both in this call.
            unsafe { function.call(&context, partition, cancellation) }
        });
        helper::register_digest(partition, callback.and(Some(call)))
    })
}
