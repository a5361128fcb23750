//! The C ABI: pointers in, status codes out. No logic of its own.
//!
//! Every `extern "C"` function here checks its pointers, turns them into Rust values and calls one
//! function of [`crate::helper`]. The doc comments become the C headers in `include/`; they are written
//! for a C or C++ programmer, and the conventions that hold for all of them stand once at the top
//! of `mako_raft_shard.h` (`tools/header/`).
//!
//! What every function of this room relies on, in the order worth reading:
//! [`status`] (codes), [`boundary`] (panics stop here), [`last_error`] (the message),
//! [`callbacks`] (function pointer + context + destructor), [`c_text`] (strings). When the host goes first: [`exiting`], [`modules`].
//!
//! Only this room and `sys` have `unsafe`.

// The safety conditions are the header's documentation; C has no `unsafe` to hang them on.
#![allow(clippy::missing_safety_doc)]
// The types are named as C sees them.
#![allow(non_camel_case_types)]

pub mod status;
pub mod last_error;
mod boundary;
mod c_text;
pub mod callbacks;
pub mod setup;
pub mod registration;
pub mod submission;
pub mod leadership;
pub mod snapshot;
pub mod step_down;
pub mod failover;
pub mod published;
pub mod shard;
pub mod counters;
pub mod logging;
pub mod network_client;
mod message_queue;
mod message_writer;
mod forked;
mod exiting;
pub mod modules;

pub use status::mako_raft_status;

/// Whether the default shard is set up or a shard handle is open. It only reads atomics.
fn is_in_use() -> bool {
    crate::helper::is_set_up() || shard::registry::is_any_open()
}
