//! The receiving end of a bulk connection.

use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::sync::Arc;

use bytes::BytesMut;
use mio::Interest;
use parking_lot::Mutex;

use super::decrypter::Decrypter;
use super::reassembly::Reassembly;
use super::segment::{Header, Segment, HEADER_BYTES};
use crate::ids::Time;
use crate::transport::connection::CLOSED;
use crate::transport::encryption::{Assignment, Channel, IoThread, Job, Wake};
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
    fn new(channel: Channel) -> Self {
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

enum Source {
    EventLoop(Box<Reader>),
    IoThread(Assignment<Decrypter>),
}

/// A connection on which this process receives segments.
pub(super) struct Inbound {
    source: Source,
    is_retired: bool,
    heard_at: Time,
}

impl Inbound {
    /// A connection that the event loop reads.
    pub fn plain(channel: Channel, now: Time) -> Self {
        let source = Source::EventLoop(Box::new(Reader::new(channel)));
        Self { source, is_retired: false, heard_at: now }
    }

    /// A connection that `thread` reads.
    pub fn encrypted(
        channel: Channel,
        reassembly: Arc<Mutex<Reassembly>>,
        (thread, wake): (&Arc<IoThread>, Wake),
        now: Time,
    ) -> io::Result<Self> {
        let socket = channel.socket().as_raw_fd();
        let job = Assignment::new(Decrypter::new(Reader::new(channel), reassembly, wake), thread);
        job.watch(socket, Interest::READABLE)?;
        // The session may hold bytes that arrived together with the handshake.
        job.schedule();
        Ok(Self { source: Source::IoThread(job), is_retired: false, heard_at: now })
    }

    /// Notes a readiness event in the event loop's poll.
    pub fn set_readable(&mut self, is_closing: bool) {
        if let Source::EventLoop(reader) = &mut self.source {
            reader.set_readable(is_closing);
        }
    }

    /// The event loop has more to read.
    pub fn is_readable(&self) -> bool {
        matches!(&self.source, Source::EventLoop(reader) if reader.is_readable())
    }

    /// The sender has ended the connection on purpose.
    pub fn is_retired(&self) -> bool {
        self.is_retired
    }

    /// The time since anything arrived.
    pub fn silent_ms(&self, now: Time) -> u64 {
        now.millis_since(self.heard_at)
    }

    /// Reads about `budget` bytes at most, and returns how many. If another thread reads the
    /// connection, this only collects its results.
    pub fn read(
        &mut self,
        reassembly: &Mutex<Reassembly>,
        budget: usize,
        now: Time,
        counters: &mut TransportCounters,
    ) -> Result<usize, String> {
        let before = counters.bytes_in;
        let result = match &mut self.source {
            Source::EventLoop(reader) => {
                let result = reader.read(reassembly, budget, counters);
                self.is_retired = reader.is_retired();
                result
            }
            Source::IoThread(decrypter) => {
                let report = decrypter.job().take_report();
                counters.bytes_in += report.counters.bytes_in;
                counters.receive_calls += report.counters.receive_calls;
                self.is_retired |= report.is_retired;
                report.failure.map_or(Ok(0), Err)
            }
        };
        if counters.bytes_in > before {
            self.heard_at = now;
        }
        result
    }

    /// Makes the next [`Self::read`] include what has already arrived on a link that has failed.
    pub fn prepare_to_drain(&mut self) {
        match &mut self.source {
            Source::EventLoop(reader) => reader.set_readable(true),
            Source::IoThread(decrypter) => {
                decrypter.job().run(true);
            }
        }
    }
}
