//! Arguments, YAML files and environment variables.
//!
//! This is an internal layer. Hosts depend on the crate `mako-raft`.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

// Its logging macros keep the targets under `mako_raft`.
extern crate mako_raft_base as log;

pub mod config;

use mako_raft_base::sys;
use mako_raft_base::types::{self, ids};
