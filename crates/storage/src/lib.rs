//! The Raft log in memory and on disk, snapshots and spill files.
//!
//! This is an internal layer. Hosts depend on the crate `mako-raft`.
#![forbid(unsafe_code)]

// Its logging macros keep the targets under `mako_raft`.
extern crate mako_raft_base as log;

pub mod storage;

use mako_raft_base::sys;
use mako_raft_base::types::{self, ids};
