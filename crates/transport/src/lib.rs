//! Links between processes, their encryption, and the memory that they receive into.
//!
//! This is an internal layer. Hosts depend on the crate `mako-raft`.
#![forbid(unsafe_code)]

// Its logging macros keep the targets under `mako_raft`.
extern crate mako_raft_base as log;

pub mod memory;
pub mod tls;
pub mod transport;

use mako_raft_base::sys;
use mako_raft_base::types::{self, ids};
