//! The decompression of one received frame, which a worker thread normally does.

use std::sync::OnceLock;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;

use super::payload::{Payload, Unpacker};

/// A compressed frame and, once it is done, its body.
#[derive(Debug)]
pub(super) struct Decompression {
    payload: Payload,
    output: Mutex<BytesMut>,
    body: OnceLock<Result<Bytes, &'static str>>,
}

impl Decompression {
    /// `output` is the empty buffer for the body.
    pub fn new(payload: Payload, output: BytesMut) -> Self {
        Self { payload, output: Mutex::new(output), body: OnceLock::new() }
    }

    pub fn body_bytes(&self) -> usize {
        self.payload.body_bytes()
    }

    /// [`Self::finish`] would return at once.
    pub fn is_done(&self) -> bool {
        self.body.get().is_some()
    }

    /// Returns the body. The first caller does the work, and any other waits for it.
    pub fn finish(&self, unpacker: &mut Unpacker) -> Result<Bytes, &'static str> {
        let output = |_| std::mem::take(&mut *self.output.lock());
        self.body.get_or_init(|| unpacker.body(&self.payload, output)).clone()
    }
}
