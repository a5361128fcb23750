//! What the library asks of the operating system beside files, sockets and threads. Imports nothing of ours.
//!
//! - `affinity.rs`: the cores on which a thread runs
//! - `aligned.rs`: memory for direct I/O
//! - `cache.rs`: prefetching
//! - `cancel.rs`: threads that the host cancels
//! - `descriptors.rs`: the numbers of open files and sockets
//! - `exit.rs`: being the first to run when the process exits
//! - `joining.rs`: waiting for a thread's very end, but not for ever
//! - `limits.rs`: the process's limits
//! - `pages.rs`: taking page faults ahead of time
//! - `polling.rs`: the pauses between repeated requests
//! - `python.rs`: running before a Python interpreter shuts down
//! - `ramfs.rs`: a file system without direct I/O, for tests
//! - `sanitizer.rs`: annotations for a host under ThreadSanitizer
//! - `seccomp.rs`: refusing a system call, for the unit tests of several crates
//! - `signals.rs`: the host's signal handlers, which run on the host's threads
//! - `socket_owner.rs`: the user at the other end of a loopback connection
//! - `tcp.rs`: the kernel's view of a connection
//! - `termination.rs`: cleaning up when a signal ends the command

#![allow(unsafe_code)]

pub mod affinity;
pub mod aligned;
pub mod cache;
pub mod cancel;
pub mod descriptors;
pub mod exit;
pub mod joining;
pub mod limits;
pub mod pages;
pub mod polling;
pub mod python;
pub mod ramfs;
pub mod sanitizer;
pub mod seccomp;
pub mod signals;
pub mod socket_owner;
pub mod tcp;
pub mod termination;
