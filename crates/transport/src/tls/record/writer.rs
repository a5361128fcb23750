//! Encrypts records, and keeps them until the socket has taken them.

use std::cell::Cell;
use std::io::{self, ErrorKind, IoSlice};
use std::os::fd::BorrowedFd;

use rustls::{AlertDescription, ContentType, Error, HandshakeType};

use super::{Key, KeySchedule, CONTENT_BYTES_MAX};
use crate::sys::tcp;

/// With the content type, this is a whole number of cipher blocks.
const CONTENT_BYTES: usize = CONTENT_BYTES_MAX - 1;
/// The plaintext of one system call. It should fit into a core's own cache.
const BATCH_BYTES: usize = 12 * CONTENT_BYTES;
const WARNING: u8 = 1;
const FATAL: u8 = 2;

thread_local! {
    /// The connections of a thread take turns with one buffer, which therefore stays in the cache.
    static SPARE_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Records that wait for the socket. It holds no memory while it is empty.
#[derive(Default)]
pub struct Unsent {
    bytes: Vec<u8>,
    sent: usize,
}

impl Unsent {
    pub fn is_empty(&self) -> bool {
        self.sent == self.bytes.len()
    }

    /// The buffer to which records are appended.
    pub fn buffer(&mut self) -> &mut Vec<u8> {
        if self.bytes.capacity() == 0 {
            self.bytes = SPARE_BUFFER.try_with(Cell::take).unwrap_or_default();
        }
        &mut self.bytes
    }

    /// Sends everything, or returns the socket's error.
    pub fn flush(&mut self, socket: BorrowedFd<'_>) -> io::Result<()> {
        while !self.is_empty() {
            match tcp::send(socket, &[IoSlice::new(&self.bytes[self.sent..])]) {
                Ok(count) => self.sent += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        let mut buffer = std::mem::take(self).bytes;
        if buffer.capacity() > 0 {
            buffer.clear();
            // A thread that is exiting frees the buffer instead.
            let _ = SPARE_BUFFER.try_with(|spare| spare.set(buffer));
        }
        Ok(())
    }
}

/// The sending direction of a connection.
pub struct Writer {
    key: Key,
    records_per_key: u64,
    is_update_requested: bool,
}

impl Writer {
    pub fn new(key: Key, records_per_key: u64) -> Self {
        Self { key, records_per_key, is_update_requested: false }
    }

    /// Changes the key before the next data. Nothing is sent until then, because the peer never
    /// reads a bulk connection on which it sends.
    pub fn request_update(&mut self) {
        self.is_update_requested = true;
    }

    /// Encrypts the beginning of `slices` into `output`, and returns its length.
    pub fn write(
        &mut self,
        slices: &[IoSlice<'_>],
        schedule: &mut KeySchedule,
        output: &mut Vec<u8>,
    ) -> Result<usize, Error> {
        let total = slices.iter().map(|slice| slice.len()).sum::<usize>().min(BATCH_BYTES);
        let (mut index, mut offset) = (0, 0);
        for start in (0..total).step_by(CONTENT_BYTES) {
            // A key's last record is reserved for the update or for an alert.
            if self.is_update_requested || self.key.records() + 1 >= self.records_per_key {
                self.update_key(schedule, output)?;
            }
            self.key.seal(ContentType::ApplicationData, output, |output| {
                let end = output.len() + CONTENT_BYTES.min(total - start);
                while output.len() < end {
                    let rest = &slices[index][offset..];
                    let count = rest.len().min(end - output.len());
                    output.extend_from_slice(&rest[..count]);
                    offset += count;
                    if count == rest.len() {
                        (index, offset) = (index + 1, 0);
                    }
                }
            });
        }
        Ok(total)
    }

    fn update_key(
        &mut self,
        schedule: &mut KeySchedule,
        output: &mut Vec<u8>,
    ) -> Result<(), Error> {
        let mut old = std::mem::replace(&mut self.key, schedule.next_sending_key()?);
        // The body is one byte, which says that the peer may keep its own key.
        let message = [HandshakeType::KeyUpdate.into(), 0, 0, 1, 0];
        old.seal(ContentType::Handshake, output, |output| output.extend_from_slice(&message));
        self.is_update_requested = false;
        Ok(())
    }

    /// Ends this direction with an alert.
    pub fn close(mut self, alert: AlertDescription, output: &mut Vec<u8>) {
        let level = if alert == AlertDescription::CloseNotify { WARNING } else { FATAL };
        self.key.seal(ContentType::Alert, output, |output| output.extend([level, alert.into()]));
    }

    /// Lets a test reach the limit, and returns the real one.
    #[cfg(test)]
    pub fn replace_limit(&mut self, records_per_key: u64) -> u64 {
        std::mem::replace(&mut self.records_per_key, records_per_key)
    }
}
