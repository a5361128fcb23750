//! The receiving end of a bulk connection.

use std::io;
use std::os::fd::AsRawFd;
use std::sync::Arc;

use mio::Interest;
use parking_lot::Mutex;

use super::decrypter::Decrypter;
pub use super::reader::Parser;
use super::reader::Reader;
use super::reassembly::Reassembly;
use crate::ids::Time;
use crate::transport::encryption::{Assignment, Channel, IoThread, Job, Wake};
use crate::transport::TransportCounters;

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
