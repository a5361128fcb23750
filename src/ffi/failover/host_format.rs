//! The format of the host's own logs and snapshots. See `docs/upgrading.md`.

use crate::ffi::boundary::infallible;
use crate::helper;

/// Declares the newest format of its own logs and snapshots that this host can read. The numbers are
/// the host's, and a host that never calls this has format 0. It can be called at any time after
/// mako_raft_setup, and holds until the shutdown. A shard handle takes its format from
/// mako_raft_extended_host instead.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_set_host_format(newest: u32) {
    infallible((), || helper::set_host_format(newest));
}

/// The newest format that the host may write: the lowest among the members, including learners. An
/// absent member counts with its last report to this process, and one that was never heard as 0, so
/// the result can fall. It is 0 before mako_raft_setup2.
/// It waits for the library's event loop.
#[unsafe(no_mangle)]
pub extern "C" fn mako_raft_host_format() -> u32 {
    infallible(0, helper::host_format)
}
