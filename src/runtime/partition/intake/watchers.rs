//! The hosts that want to know when a queue has space. Unlike a waiter, a watcher reserves nothing.

/// One request to be told about space.
pub trait Watcher: Send {
    /// Nothing waits for it any more.
    fn is_abandoned(&self) -> bool;

    /// Runs the host's code, so the caller must hold no lock.
    fn notify(self: Box<Self>);
}

/// Each watcher with the length of its log.
#[derive(Default)]
pub struct Watchers(Vec<(usize, Box<dyn Watcher>)>);

impl Watchers {
    /// Returns abandoned watchers, which the caller drops without its lock. Looking for them only
    /// when the list would grow keeps the cost per watcher constant.
    #[must_use]
    pub fn add(&mut self, length: usize, watcher: Box<dyn Watcher>) -> Self {
        let mut abandoned = Self::default();
        if self.0.len() == self.0.capacity() {
            abandoned.0.extend(self.0.extract_if(.., |(_, it)| it.is_abandoned()));
            self.0.reserve(self.0.len());
        }
        self.0.push((length, watcher));
        abandoned
    }

    /// Removes those whose length `is_ready`.
    pub fn take(&mut self, is_ready: impl Fn(usize) -> bool) -> Self {
        Self(self.0.extract_if(.., |(length, _)| is_ready(*length)).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn notify(self) {
        for (_, watcher) in self.0 {
            watcher.notify();
        }
    }
}
