//! What the test programs share: one way to set up a shard for each level. Take the lowest that
//! shows the behaviour.
//!
//! | file | what runs |
//! |---|---|
//! | `replicas/` | replicas in one thread: the test moves clock, messages, disks and callbacks |
//! | `cluster.rs` | replica processes with their threads and sockets, several in one test process |
//! | `library.rs` | the library as a host calls it, with a configuration file |
//! | `child.rs` | a test that needs a process to itself, on any level |
//! | `process.rs` | the one place that starts a test program again as a child process |

#![allow(dead_code, reason = "no test program uses all of it")]

use std::time::Duration;

pub mod address;
pub mod child;
pub mod cluster;
pub mod library;
pub mod lines;
pub mod process;
pub mod replicas;

/// By when what a test waits for must have happened, also on a busy machine.
pub const SOON: Duration = Duration::from_secs(30);
