//! Turns the bytes of one bulk connection into segments.

use std::io::ErrorKind;

use bytes::BytesMut;
use parking_lot::Mutex;

use super::reassembly::Reassembly;
use super::segment::{Header, Segment, HEADER_BYTES};
use crate::transport::connection::CLOSED;
use crate::transport::encryption::Channel;
use crate::transport::TransportCounters;

/// Splits the bytes of one connection into segments.
pub struct Parser {
    /// The segment that is arriving, if any, and its buffer.
    segment: Option<Segment>,
    body: BytesMut,
    /// The header after it.
    header: [u8; HEADER_BYTES],
    header_bytes: usize,
    is_retired: bool,
}

impl Default for Parser {
    fn default() -> Self {
        let (body, header) = (BytesMut::new(), [0; HEADER_BYTES]);
        Self { segment: None, body, header, header_bytes: 0, is_retired: false }
    }
}

impl Parser {
    /// Where the next bytes belong: in the spare capacity of the buffer, and then in the slice.
    pub fn space(&mut self) -> (&mut BytesMut, &mut [u8]) {
        (&mut self.body, &mut self.header[self.header_bytes..])
    }

    /// Continues after bytes were put into [`Self::space`], `header_bytes` of them into the slice.
    pub fn advance(
        &mut self,
        header_bytes: usize,
        reassembly: &mut Reassembly,
    ) -> Result<(), &'static str> {
        if let Some(segment) = self.segment.take_if(|segment| segment.length == self.body.len()) {
            reassembly.complete(&segment, std::mem::take(&mut self.body));
        }
        self.header_bytes += header_bytes;
        if self.header_bytes == HEADER_BYTES {
            self.header_bytes = 0;
            match Header::decode(&self.header)? {
                Header::Segment(segment) => {
                    (self.body, self.segment) = (reassembly.claim(&segment)?, Some(segment));
                }
                Header::KeepAlive => {}
                Header::Retire => self.is_retired = true,
            }
        }
        Ok(())
    }

    /// The sender has ended the connection on purpose.
    pub fn is_retired(&self) -> bool {
        self.is_retired
    }
}

/// Reads the segments of one connection, on whichever thread serves it.
pub(super) struct Reader {
    channel: Channel,
    parser: Parser,
    is_readable: bool,
    /// The end of the stream follows the data, and raises no event of its own.
    is_closing: bool,
}

impl Reader {
    pub fn new(channel: Channel) -> Self {
        Self { channel, parser: Parser::default(), is_readable: true, is_closing: false }
    }

    /// Notes a readiness event.
    pub fn set_readable(&mut self, is_closing: bool) {
        self.is_readable = true;
        self.is_closing |= is_closing;
    }

    /// The socket may have more.
    pub fn is_readable(&self) -> bool {
        self.is_readable && !self.is_retired()
    }

    /// The sender has ended the connection on purpose.
    pub fn is_retired(&self) -> bool {
        self.parser.is_retired()
    }

    /// Reads about `budget` bytes at most, and returns how many.
    pub fn read(
        &mut self,
        reassembly: &Mutex<Reassembly>,
        budget: usize,
        counters: &mut TransportCounters,
    ) -> Result<usize, String> {
        let mut total = 0;
        while self.is_readable() && total < budget {
            let (body, header) = self.parser.space();
            let (body_space, header_space) = (body.capacity() - body.len(), header.len());
            counters.receive_calls += 1;
            match self.channel.receive(body, header) {
                Ok(0) => return Err(CLOSED.to_owned()),
                Ok(count) => {
                    // epoll(7): after a short read, the next byte raises a new event.
                    self.is_readable = count == body_space + header_space || self.is_closing;
                    self.parser
                        .advance(count.saturating_sub(body_space), &mut reassembly.lock())?;
                    counters.bytes_in += count as u64;
                    total += count;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.is_readable = false,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(total)
    }
}
