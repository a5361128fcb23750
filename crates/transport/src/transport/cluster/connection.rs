//! One connection to a process of another shard. A frame is a length, a CRC32C and a message or
//! the sender's published text.

use std::io::{self, ErrorKind, IoSlice};

use bytes::{Buf as _, Bytes};

use crate::transport::encryption::Channel;
use crate::transport::published::PublishedText;
use crate::types::checksum::crc32c;
use crate::types::cluster::ClusterMessage;

pub const HEADER_BYTES: usize = 8;
/// Enough for the largest report and the most voters.
const BODY_BYTES_MAX: usize = 64 << 10;
/// A process that has not read this much is disconnected.
const UNSENT_BYTES_MAX: usize = 1 << 20;
const READ_BYTES: usize = 4 << 10;
/// The reads in one turn, so that a flood does not hold up the event loop.
const READS_MAX: usize = 32;
/// Precedes a published text. The kinds of messages begin at 1.
const PUBLISHED: u8 = 0;

/// The frame of `message`.
pub fn frame(message: &ClusterMessage) -> Vec<u8> {
    let body = message.encode();
    [&header(&body), &body[..]].concat()
}

pub fn text_frame(text: &PublishedText) -> Vec<u8> {
    let body = [&[PUBLISHED], text.as_str().as_bytes()].concat();
    [&header(&body), &body[..]].concat()
}

pub fn header(body: &[u8]) -> [u8; HEADER_BYTES] {
    (body.len() as u64 | u64::from(crc32c(body)) << 32).to_le_bytes()
}

/// The body of a frame, and the bytes after it.
type Split<'a> = (&'a [u8], &'a [u8]);

/// `None` if the first frame is not complete yet.
pub fn split_frame(bytes: &[u8], body_bytes_max: usize) -> Result<Option<Split<'_>>, &'static str> {
    let Some((mut header, after)) = bytes.split_at_checked(HEADER_BYTES) else { return Ok(None) };
    let (length, checksum) = (header.get_u32_le() as usize, header.get_u32_le());
    match after.split_at_checked(length) {
        _ if length > body_bytes_max => Err("a frame that is too long"),
        Some((body, _)) if crc32c(body) != checksum => Err("a damaged frame"),
        split => Ok(split),
    }
}

/// What follows the request for a channel belongs to the host.
fn opens_channel(messages: &[ClusterMessage]) -> bool {
    matches!(messages.last(), Some(ClusterMessage::OpenChannel(_)))
}

/// The bytes of an established connection.
#[derive(Default)]
pub struct Frames {
    received: Vec<u8>,
    unsent: Vec<u8>,
    published: PublishedText,
}

impl Frames {
    /// Queues a frame, and sends what the socket takes.
    pub fn send(&mut self, channel: &mut Channel, frame: &[u8]) -> io::Result<()> {
        self.unsent.extend_from_slice(frame);
        if self.unsent.len() > UNSENT_BYTES_MAX {
            return Err(io::Error::other("it does not read"));
        }
        let mut write = || {
            while !self.unsent.is_empty() {
                let count = channel.send(&[IoSlice::new(&self.unsent)])?;
                self.unsent.drain(..count);
            }
            channel.flush()
        };
        write().or_else(|error| if would_block(&error) { Ok(()) } else { Err(error) })
    }

    /// Appends the messages that have arrived. Returns whether there may be more.
    pub fn receive(
        &mut self,
        channel: &mut Channel,
        messages: &mut Vec<ClusterMessage>,
    ) -> io::Result<bool> {
        let mut buffer = [0; READ_BYTES];
        for _ in 0..READS_MAX {
            let count = match channel.read(&mut buffer) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(count) => count,
                Err(error) if would_block(&error) => return Ok(false),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            self.received.extend_from_slice(&buffer[..count]);
            self.parse(messages).map_err(|what| io::Error::other(format!("it has sent {what}")))?;
            if opens_channel(messages) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The last text that the other side has published.
    pub fn published(&self) -> &PublishedText {
        &self.published
    }

    /// The bytes that have not been parsed, or `None` if some have not been sent.
    pub fn into_received(self) -> Option<Vec<u8>> {
        self.unsent.is_empty().then_some(self.received)
    }

    fn parse(&mut self, messages: &mut Vec<ClusterMessage>) -> Result<(), &'static str> {
        let mut rest = &self.received[..];
        while !opens_channel(messages) {
            let Some((body, after)) = split_frame(rest, BODY_BYTES_MAX)? else { break };
            match body {
                [PUBLISHED, text @ ..] => self.published = PublishedText::decode(text),
                _ => messages.push(ClusterMessage::decode(Bytes::copy_from_slice(body))?),
            }
            rest = after;
        }
        self.received.drain(..self.received.len() - rest.len());
        Ok(())
    }
}

fn would_block(error: &io::Error) -> bool {
    error.kind() == ErrorKind::WouldBlock
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_may_arrive_in_pieces_but_not_damaged_or_too_long() {
        let bytes = frame(&ClusterMessage::Subscribe(true)).repeat(2);
        let (mut frames, mut messages) = (Frames::default(), Vec::new());
        for &byte in &bytes {
            frames.received.push(byte);
            frames.parse(&mut messages).unwrap();
        }
        assert_eq!(messages, vec![ClusterMessage::Subscribe(true); 2]);
        for (at, why) in [(3, "a frame that is too long"), (9, "a damaged frame")] {
            frames.received.clone_from(&bytes);
            frames.received[at] ^= 1;
            assert_eq!(frames.parse(&mut messages), Err(why));
        }
    }
}
