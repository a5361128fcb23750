//! Runs the saves of a replica's small files one at a time, in the order of their submission.
//!
//! Two saves of one file share its temporary name, and the older must not replace the newer. Only
//! the holder of one lock takes saves from the queue, so neither depends on which thread runs them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::Mutex;

#[derive(Default)]
pub(super) struct SaveQueue {
    shared: Arc<Shared>,
    /// Kept only so that no thread outlives a shutdown.
    threads: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Default)]
struct Shared {
    waiting: Mutex<VecDeque<Box<dyn FnOnce() + Send>>>,
    /// Held during every save.
    running: Mutex<()>,
}

impl Shared {
    fn run_after_waiting<T>(&self, save: impl FnOnce() -> T) -> T {
        let _running = self.running.lock();
        let next = || self.waiting.lock().pop_front();
        while let Some(earlier) = next() {
            earlier();
        }
        save()
    }
}

impl SaveQueue {
    /// The event loop must not wait for a disk, and changes are too rare for a permanent thread.
    pub fn submit(&self, save: impl FnOnce() + Send + 'static) {
        self.shared.waiting.lock().push_back(Box::new(save));
        let (shared, thread) = (self.shared.clone(), std::thread::Builder::new());
        let run = move || shared.run_after_waiting(|| ());
        let Ok(thread) = thread.name("mako-raft-table".into()).spawn(run) else {
            return self.run(|| ());
        };
        let mut threads = self.threads.lock();
        threads.retain(|thread| !thread.is_finished());
        threads.push(thread);
    }

    /// Runs `save` on this thread, after all that have been submitted.
    pub fn run<T>(&self, save: impl FnOnce() -> T) -> T {
        self.shared.run_after_waiting(save)
    }

    /// Returns once all saves that were submitted before this call have ended.
    pub fn flush(&self) {
        let threads = std::mem::take(&mut *self.threads.lock());
        self.run(|| ());
        for thread in threads {
            drop(thread.join());
        }
    }
}
