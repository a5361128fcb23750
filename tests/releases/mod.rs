//! One Rust host for each release, compiled against the current library and run.
//!
//! A host uses only the API of its release. Each was verified once with `cargo check` in an export
//! of that release, as a test program that has this file without the other hosts. If a host stops
//! compiling or passing, restore the API (see `src/compat/`) instead of editing the host.
//!
//! Each `data_` folder has files that its release wrote, which the current library must still read.

#![allow(deprecated, reason = "the hosts use the names of their releases")]

mod data_32ddbe0b;
mod data_3ac14c7c;
mod data_9b1a0a26;
mod data_ee264b32;
mod host_32ddbe0b;
mod host_3ac14c7c;
mod host_6391976;
mod host_9b1a0a26;
mod host_d6cc33e;
mod host_d8e1c2c;
mod host_ee264b32;
mod support;

use harness::address;
