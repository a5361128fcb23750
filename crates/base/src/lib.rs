//! Identifiers, encodings and system calls, on which all other layers build.
//!
//! This is an internal layer. Hosts depend on the crate `mako-raft`.
#![deny(unsafe_code)]

pub mod logging;
pub mod sys;
pub mod types;

use types::ids;
