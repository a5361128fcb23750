//! Deprecated names that keep Rust programs written against an earlier release compiling.
//!
//! Each item is re-exported at its released path by one `pub use crate::compat::...` line, and the
//! library's behaviour depends on none of them. `tests/releases/` uses them as a host does.
//!
//! - `status_endpoint.rs`: `helper::status_endpoint`
//! - `member_commands.rs`: `helper::status::member_commands`
//! - `ffi.rs`, `runtime.rs`: public internal items that have been renamed or moved
//!
//! A crate in `crates/` keeps its former names in its own `compat.rs`.
//!
//! Deprecated fields and methods are with their types: `Settings::grouping`,
//! `RestoreOrder::formations` and `LogBytes::new`.
//!
//! If two releases gave one name different types, the later release is followed. This concerns
//! `Topology::groups` and `Topology::greeted_fingerprint`, which no longer take a `Grouping`; the
//! settings `queue_bytes`, `log_memory_bytes` and `moved_from`; and `LogCall::log`, which is
//! writable and therefore not `Copy`.

#![allow(deprecated, reason = "this module defines the deprecated items")]

pub mod ffi;
pub mod member_commands;
pub mod runtime;
pub mod status_endpoint;
