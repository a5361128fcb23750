//! The second half of an inquiry, in which both sides send their introduction as one frame.

use std::io::{self, ErrorKind, IoSlice};

use bytes::{Buf as _, Bytes};

use crate::transport::encryption::Channel;
use crate::types::checksum::crc32c;

/// Enough for the largest member table and the largest lineage.
const BODY_BYTES_MAX: usize = 128 << 10;
/// The length of the body and its CRC32C, both little-endian.
const HEADER_BYTES: usize = 8;

pub struct Exchange {
    unsent: Bytes,
    received: Vec<u8>,
}

impl Exchange {
    pub fn new(ours: &[u8]) -> Self {
        let (length, checksum) = ((ours.len() as u32).to_le_bytes(), crc32c(ours).to_le_bytes());
        Self { unsent: [&length, &checksum, ours].concat().into(), received: Vec::new() }
    }

    /// Returns the other side's introduction, once the socket has also taken all of ours.
    pub fn step(&mut self, channel: &mut Channel) -> io::Result<Option<Bytes>> {
        let (sent, received) = (self.send(channel), self.receive(channel));
        match sent.and(received) {
            Ok(body) => Ok(Some(body)),
            Err(it) if matches!(it.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn send(&mut self, channel: &mut Channel) -> io::Result<()> {
        while !self.unsent.is_empty() {
            let count = channel.send(&[IoSlice::new(&self.unsent)])?;
            self.unsent.advance(count);
        }
        channel.flush()
    }

    fn receive(&mut self, channel: &mut Channel) -> io::Result<Bytes> {
        self.fill(channel, HEADER_BYTES)?;
        let mut header = &self.received[..];
        let (length, checksum) = (header.get_u32_le() as usize, header.get_u32_le());
        if length > BODY_BYTES_MAX {
            return Err(ErrorKind::InvalidData.into());
        }
        self.fill(channel, HEADER_BYTES + length)?;
        let body = &self.received[HEADER_BYTES..][..length];
        if crc32c(body) != checksum {
            return Err(ErrorKind::InvalidData.into());
        }
        Ok(Bytes::copy_from_slice(body))
    }

    fn fill(&mut self, channel: &mut Channel, bytes: usize) -> io::Result<()> {
        let mut buffer = [0; 4096];
        while self.received.len() < bytes {
            match channel.read(&mut buffer)? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                count => self.received.extend_from_slice(&buffer[..count]),
            }
        }
        Ok(())
    }
}
