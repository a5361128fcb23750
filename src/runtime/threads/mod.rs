//! Threads and how they wait: `roster.rs` starts and joins them, `wakeup.rs` wakes the event loop.

pub(super) mod busy_poll;
pub(crate) mod clock;
pub(super) mod context;
pub(crate) mod failure;
pub(crate) mod roster;
pub(crate) mod sync;
pub(super) mod ticks;
pub(super) mod wakeup;
