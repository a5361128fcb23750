//! The parts that all tests share, whatever their host.
//!
//! - `launcher.rs`: starts, signals and reaps a process, and exchanges lines with it. Start here
//! - `programs.rs`: finds the hosts and the `mako-raft` command
//! - `scratch.rs`: a temporary directory, whose logs are printed if the test fails
//! - `topology.rs`: loopback addresses, and the configuration file of a shard
//! - `status_port.rs`: reads a replica's status
//! - `wait.rs`: polls with a timeout
//! - `injector.rs`: picks random faults
//! - `sandbox.rs`: private namespaces, and disks that can fill up

pub mod injector;
pub mod launcher;
#[path = "../../../../tests/harness/process.rs"]
mod process;
pub mod programs;
pub mod sandbox;
mod scratch;
pub mod status_port;
pub mod topology;
pub mod wait;

pub use launcher::Launcher;
pub use scratch::Scratch;

/// Ends the driver with the status that ctest reports as "skipped".
pub fn skip(reason: &str) -> ! {
    eprintln!("Skipped: {reason}");
    std::process::exit(77)
}
