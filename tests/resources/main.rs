//! What the library takes of its process: memory, system calls, threads, descriptors.

mod allocator;
mod descriptors;
mod disk_space;
mod hot_path;
mod many_shards;
mod memory;
mod small_logs;
mod threads;

use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// In a process of its own, while no other test of this program takes processor time.
fn alone<Body: Fn(&Path)>(body: Body) {
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    harness::child::in_a_process(body);
}
