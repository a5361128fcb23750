//! The receiving end of a bulk connection.

use std::io::ErrorKind;

use bytes::BytesMut;
use mio::net::TcpStream;

use super::reassembly::Reassembly;
use super::segment::{Header, Segment, HEADER_BYTES};
use crate::ids::Time;
use crate::sys::tcp;
use crate::transport::connection::CLOSED;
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

/// A connection on which this process receives segments.
pub struct Inbound {
    stream: TcpStream,
    parser: Parser,
    is_readable: bool,
    /// The end of the stream follows the data, and raises no event of its own.
    is_closing: bool,
    heard_at: Time,
}

impl Inbound {
    /// A connection that has finished its handshake.
    pub fn new(stream: TcpStream, now: Time) -> Self {
        let parser = Parser::default();
        Self { stream, parser, is_readable: true, is_closing: false, heard_at: now }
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

    /// The time since anything arrived.
    pub fn silent_ms(&self, now: Time) -> u64 {
        now.millis_since(self.heard_at)
    }

    /// Reads about `budget` bytes at most, and returns how many.
    pub fn read(
        &mut self,
        reassembly: &mut Reassembly,
        budget: usize,
        now: Time,
        counters: &mut TransportCounters,
    ) -> Result<usize, String> {
        let mut total = 0;
        while self.is_readable() && total < budget {
            let (body, header) = self.parser.space();
            let (body_space, header_space) = (body.capacity() - body.len(), header.len());
            counters.receive_calls += 1;
            match tcp::receive(&self.stream, body, header) {
                Ok(0) => return Err(CLOSED.to_owned()),
                Ok(count) => {
                    // epoll(7): after a short read, the next byte raises a new event.
                    self.is_readable = count == body_space + header_space || self.is_closing;
                    self.parser.advance(count.saturating_sub(body_space), reassembly)?;
                    counters.bytes_in += count as u64;
                    (total, self.heard_at) = (total + count, now);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.is_readable = false,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(total)
    }
}
