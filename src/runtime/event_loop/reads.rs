//! A read barrier on its way through the event loop.

use crate::types::read::ReadError;

/// Runs exactly once, when a read barrier ends. That is normally on the event loop.
pub type ReadEnd = Box<dyn FnOnce(Result<(), ReadError>) + Send>;

/// Ends its barrier with [`ReadError::ShuttingDown`] if it is dropped first.
pub struct PendingRead(Option<ReadEnd>);

impl PendingRead {
    pub fn new(end: ReadEnd) -> Self {
        Self(Some(end))
    }

    pub(super) fn end(&mut self, result: Result<(), ReadError>) {
        if let Some(end) = self.0.take() {
            end(result);
        }
    }
}

impl Drop for PendingRead {
    fn drop(&mut self) {
        self.end(Err(ReadError::ShuttingDown));
    }
}
