//! Raft and the rules around it, without I/O, threads or clocks.
//!
//! This is an internal layer. Hosts depend on the crate `mako-raft`.
#![forbid(unsafe_code)]

pub mod replica;

use mako_raft_base::types::{self, ids};
use mako_raft_storage::storage;
