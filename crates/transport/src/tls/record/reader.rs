//! Receives and decrypts records.
//!
//! A large read puts the ciphertext into the caller's buffer, and decryption closes the gaps that
//! headers and tags leave. Only the records at its edges, and small reads, use the staging buffer.

use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::fd::BorrowedFd;

use bytes::BytesMut;
use rustls::{ContentType, Error};

use super::control::{self, Control, Meaning};
use super::{Key, KeySchedule, RECORD_BYTES_MAX};
use crate::sys::tcp;

/// The first half takes the beginning of a record, and the second half the bytes after it.
const STAGING_BYTES: usize = 2 * RECORD_BYTES_MAX;

/// Opens the records of a connection in order, wherever they are stored.
struct Opener {
    key: Key,
    control: Control,
    is_update_requested: bool,
    is_closed: bool,
}

impl Opener {
    /// Decrypts the complete records in `bytes`, and joins their data at its front. Returns the
    /// length of the data, and the offset of the incomplete record at the end.
    fn open(
        &mut self,
        bytes: &mut [u8],
        schedule: &mut KeySchedule,
    ) -> Result<(usize, usize), Error> {
        let (mut data, mut next) = (0, 0);
        while let Some(length) = super::length(&bytes[next..]) {
            if bytes[next] != u8::from(ContentType::ApplicationData) {
                return Err(control::unexpected(bytes[next].into()));
            }
            if length > RECORD_BYTES_MAX {
                return Err(Error::PeerSentOversizedRecord);
            }
            let Some(span) = bytes.get_mut(data..next + length) else { break };
            let (kind, content_bytes) = self.key.open(span, next - data)?;
            next += length;
            match self.control.interpret(kind, &span[..content_bytes])? {
                Meaning::Data => data += content_bytes,
                Meaning::Nothing => {}
                Meaning::KeyUpdate { is_mutual } => {
                    self.key = schedule.next_receiving_key()?;
                    self.is_update_requested |= is_mutual;
                }
                Meaning::Close => (self.is_closed, next) = (true, bytes.len()),
            }
        }
        Ok((data, next))
    }
}

/// The receiving direction of a connection.
pub struct Reader {
    opener: Opener,
    staging: Vec<u8>,
    /// The parts of `staging` that wait for the caller, and that are not decrypted yet.
    plaintext: Range<usize>,
    ciphertext: Range<usize>,
}

impl Reader {
    /// `received` are the bytes that have arrived after the last record of the handshake.
    pub fn new(key: Key, schedule: &KeySchedule, mut received: Vec<u8>) -> Self {
        let control = Control::new(matches!(schedule, KeySchedule::Client(_)));
        let opener = Opener { key, control, is_update_requested: false, is_closed: false };
        let ciphertext = 0..received.len();
        received.resize(received.len().max(STAGING_BYTES), 0);
        Self { opener, staging: received, plaintext: 0..0, ciphertext }
    }

    /// Whether the peer has asked for a key update since the last call.
    pub fn take_update_request(&mut self) -> bool {
        std::mem::take(&mut self.opener.is_update_requested)
    }

    /// Fills the spare capacity of `buffer` and then `rest`. The inner result is that of a plain
    /// socket. After the outer error, the reader must not be used again.
    pub fn read(
        &mut self,
        socket: BorrowedFd<'_>,
        (buffer, mut rest): (&mut BytesMut, &mut [u8]),
        schedule: &mut KeySchedule,
    ) -> Result<io::Result<usize>, Error> {
        let space = spare(buffer) + rest.len();
        let mut is_drained = false;
        loop {
            self.hand_out(buffer, &mut rest);
            let count = space - spare(buffer) - rest.len();
            if count == space || self.opener.is_closed {
                return Ok(Ok(count));
            }
            self.open_staged(schedule)?;
            if !self.plaintext.is_empty() || self.opener.is_closed {
                continue;
            }
            if is_drained && count > 0 {
                return Ok(Ok(count));
            }
            let (offered, received) = if spare(buffer) > RECORD_BYTES_MAX {
                let offered = spare(buffer) + RECORD_BYTES_MAX - self.ciphertext.len();
                (offered, self.receive_in_place(socket, buffer, schedule)?)
            } else {
                (self.staging.len() - self.ciphertext.len(), self.receive_staged(socket))
            };
            match received {
                Ok(0) => return Ok(Ok(count)),
                Ok(length) => is_drained = length < offered,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // The next call finds the stream ended, or blocks again.
                Err(_) if count > 0 => return Ok(Ok(count)),
                Err(error) => return Ok(Err(error)),
            }
        }
    }

    fn hand_out(&mut self, buffer: &mut BytesMut, rest: &mut &mut [u8]) {
        let plaintext = &self.staging[self.plaintext.clone()];
        let (first, second) = plaintext.split_at(plaintext.len().min(spare(buffer)));
        buffer.extend_from_slice(first);
        self.plaintext.start += first.len() + rest.write(second).unwrap_or(0);
    }

    /// Leaves less than one record of ciphertext.
    fn open_staged(&mut self, schedule: &mut KeySchedule) -> Result<(), Error> {
        let Range { start, end } = self.ciphertext;
        let (data, next) = self.opener.open(&mut self.staging[start..end], schedule)?;
        (self.plaintext, self.ciphertext) = (start..start + data, start + next..end);
        Ok(())
    }

    fn receive_staged(&mut self, socket: BorrowedFd<'_>) -> io::Result<usize> {
        self.staging.copy_within(self.ciphertext.clone(), 0);
        self.ciphertext = 0..self.ciphertext.len();
        let free = &mut self.staging[self.ciphertext.end..];
        let length = tcp::receive(socket, &mut BytesMut::new(), free)?;
        self.ciphertext.end += length;
        Ok(length)
    }

    /// Receives into `buffer`, and one record more so that the same system call usually provides
    /// enough to fill it. Whatever the result, `buffer` grows only by authenticated data.
    fn receive_in_place(
        &mut self,
        socket: BorrowedFd<'_>,
        buffer: &mut BytesMut,
        schedule: &mut KeySchedule,
    ) -> Result<io::Result<usize>, Error> {
        let start = buffer.len();
        buffer.extend_from_slice(&self.staging[self.ciphertext.clone()]);
        let space = spare(buffer);
        let (front, back) = self.staging[..STAGING_BYTES].split_at_mut(RECORD_BYTES_MAX);
        let received = tcp::receive(socket, buffer, back);
        let Ok(length) = received else {
            buffer.truncate(start);
            return Ok(received);
        };
        let opened = self.opener.open(&mut buffer[start..], schedule);
        let (data, next) = opened.inspect_err(|_| buffer.truncate(start))?;
        let incomplete = &buffer[start + next..];
        self.ciphertext =
            front.len() - incomplete.len()..front.len() + length.saturating_sub(space);
        front[self.ciphertext.start..].copy_from_slice(incomplete);
        buffer.truncate(start + data);
        Ok(received)
    }
}

fn spare(buffer: &BytesMut) -> usize {
    buffer.capacity() - buffer.len()
}
