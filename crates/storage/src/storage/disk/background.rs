//! A thread of a log, with its queue of tasks.

use std::sync::mpsc::{channel, Receiver, Sender};
use std::thread::JoinHandle;

use super::directory::Directory;
use super::error::DiskError;
use crate::sys::affinity;

/// Dropping it closes the queue and waits for the thread.
pub(super) struct Background<T>(Option<(Sender<T>, JoinHandle<()>)>);

impl<T: Send + 'static> Background<T> {
    pub fn spawn(
        name: &str,
        directory: &Directory,
        run: impl FnOnce(Receiver<T>) + Send + 'static,
    ) -> Result<Self, DiskError> {
        let (sender, tasks) = channel();
        let spawned = std::thread::Builder::new().name(name.into()).spawn(move || {
            affinity::inherit_from_process();
            run(tasks);
        });
        let handle =
            spawned.map_err(|e| DiskError::io("start a thread for", &directory.path, e))?;
        Ok(Self(Some((sender, handle))))
    }

    /// Never waits. If the thread has panicked, the task is dropped.
    pub fn send(&self, task: T) {
        if let Some((sender, _)) = &self.0 {
            let _ = sender.send(task);
        }
    }
}

impl<T> Drop for Background<T> {
    fn drop(&mut self) {
        if let Some((sender, handle)) = self.0.take() {
            drop(sender);
            // After a panic, the next opening repeats the thread's work.
            let _ = handle.join();
        }
    }
}
