//! The fixtures that the test programs share. `tests/README.md` says which one to use.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

pub mod address;
pub mod child;
pub mod cluster;
pub mod library;
pub mod lines;
pub mod process;
pub mod replicas;
pub mod shard;
pub mod wait;

/// The longest wait for an event, generous enough for a busy machine.
pub const SOON: Duration = Duration::from_secs(30);

/// The root of the checkout.
pub fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// Copies a file or a directory, with its modes and times, to a path that does not exist yet.
pub fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}
