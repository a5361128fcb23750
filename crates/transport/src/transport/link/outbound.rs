//! The sending end of a bulk connection.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read};
use std::os::fd::AsRawFd;
use std::sync::Arc;

use bytes::Bytes;
use mio::net::TcpStream;
use mio::Interest;

use super::encrypter::Encrypter;
use super::segment::Header;
use super::sender::{write_front, Sender};
use super::slow_start::SlowStart;
use crate::ids::Time;
use crate::sys::tcp;
use crate::tls::Session;
use crate::transport::encryption::{Assignment, IoThread, Job, Wake};
use crate::transport::TransportCounters;

/// A longer segment would save few system calls, and delay the other stream.
const SEGMENT_BYTES_MAX: usize = 512 << 10;
/// A smaller space is not worth a segment.
const SPACE_BYTES_MIN: usize = 4 << 10;
/// A connection in slow start is *cold* below this window. Its acknowledgements arrive together,
/// once in a round trip.
const COLD_WINDOW_BYTES: usize = 1 << 20;
/// The kernel is asked about a connection at most this often.
pub const REFRESH_US: u64 = 1_000;

/// How much a connection is given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fill {
    /// What TCP can send at once. More would wait for acknowledgements, and hold up the frames
    /// that other connections have carried meanwhile.
    Window,
    /// An eighth more, so that TCP has something to send between two turns of the event loop.
    Overloaded,
    /// The same while all connections are cold. There is no quicker one to hold up, and windows
    /// that are kept full grow much sooner.
    Starting,
}

fn is_cold(window: usize, is_in_slow_start: bool) -> bool {
    is_in_slow_start && window < COLD_WINDOW_BYTES
}

impl Fill {
    /// The bytes that a connection may hold. A cold one keeps a margin for TLS and for partly filled
    /// packets, because a single byte beyond its window would stop the link for a round trip.
    fn limit(self, window: usize, is_in_slow_start: bool) -> usize {
        let margin = (window / 8).min(SPACE_BYTES_MIN + window / 64);
        match self {
            Self::Window | Self::Overloaded if is_cold(window, is_in_slow_start) => window - margin,
            Self::Window => window,
            Self::Overloaded | Self::Starting => window + window / 8,
        }
    }
}

/// The thread that writes to the socket.
enum Sink {
    EventLoop(TcpStream),
    IoThread(Assignment<Encrypter>),
}

impl Sink {
    fn socket(&self) -> &TcpStream {
        match self {
            Self::EventLoop(socket) => socket,
            Self::IoThread(encrypter) => encrypter.job().socket(),
        }
    }
}

/// A connection on which this process sends segments.
pub struct Outbound {
    sink: Sink,
    /// Cut, and not yet taken by the sink.
    unwritten: VecDeque<Bytes>,
    /// The kernel's figures at `refreshed_at`, adjusted for what was written since.
    window: usize,
    queued: usize,
    free_buffer: usize,
    is_in_slow_start: bool,
    refreshed_at: Option<Time>,
    round_trip_us: Option<u64>,
    retransmissions: u32,
    slow_start: SlowStart,
    used_at: Time,
}

impl Outbound {
    /// A connection to which the event loop writes.
    pub fn plain(socket: TcpStream, now: Time) -> Self {
        Self::new(Sink::EventLoop(socket), now)
    }

    /// A connection to which `thread` writes.
    pub fn encrypted(
        (socket, session): (TcpStream, Box<Session>),
        (thread, wake): (&Arc<IoThread>, Wake),
        now: Time,
    ) -> io::Result<Self> {
        let job = Assignment::new(Encrypter::new(socket, session, wake), thread);
        job.watch(job.job().socket().as_raw_fd(), Interest::WRITABLE)?;
        Ok(Self::new(Sink::IoThread(job), now))
    }

    fn new(sink: Sink, now: Time) -> Self {
        Self {
            slow_start: SlowStart::begin(sink.socket()),
            sink,
            unwritten: VecDeque::new(),
            window: 0,
            queued: 0,
            free_buffer: 0,
            is_in_slow_start: true,
            refreshed_at: None,
            round_trip_us: None,
            retransmissions: 0,
            used_at: now,
        }
    }

    /// The bytes that wait for the I/O thread.
    fn pending_bytes(&self) -> usize {
        match &self.sink {
            Sink::EventLoop(_) => 0,
            Sink::IoThread(encrypter) => encrypter.job().pending_bytes(),
        }
    }

    /// Sends segments of up to about `budget` bytes in total, and returns their length.
    pub fn send(
        &mut self,
        (sender, barrier): (&mut Sender, Option<u64>),
        (fill, budget): (Fill, usize),
        now: Time,
        counters: &mut TransportCounters,
    ) -> Result<usize, String> {
        let mut sent = 0;
        if self.unwritten.is_empty() && budget > 0 && sender.can_cut(barrier) {
            self.refresh(now);
            let limit = fill.limit(self.window, self.is_in_slow_start);
            let space = limit.saturating_sub(self.queued).min(self.free_buffer);
            let is_worthwhile = space >= SPACE_BYTES_MIN || self.queued == 0 && space > 0;
            while is_worthwhile && sent < space.min(budget) && sender.can_cut(barrier) {
                let bytes_max = (space.min(budget) - sent).min(SEGMENT_BYTES_MAX);
                sent += sender.cut(bytes_max, barrier, &mut self.unwritten);
                self.used_at = now;
            }
            self.queued += sent;
            self.free_buffer = self.free_buffer.saturating_sub(sent);
        }
        self.flush(counters)?;
        if sent > 0 && self.free_buffer < self.queued / 2 {
            tcp::request_send_buffer(self.sink.socket());
        }
        Ok(sent)
    }

    fn refresh(&mut self, now: Time) {
        if self.refreshed_at.is_some_and(|at| now.0 < at.0 + REFRESH_US) {
            return;
        }
        self.refreshed_at = Some(now);
        // This comes first, so that bytes on their way into the socket are not missed.
        let pending = self.pending_bytes();
        // Without the kernel's figures, a full socket is the only limit.
        let state = tcp::state(self.sink.socket());
        (self.window, self.queued) = state.map_or((4 << 20, 0), |it| (it.window, it.queued));
        self.queued += pending;
        self.is_in_slow_start = state.is_some_and(|it| it.is_in_slow_start);
        if self.queued == 0 {
            // TCP probes a closed receive window only if it has something to send.
            self.window = self.window.max(SPACE_BYTES_MIN);
        }
        self.round_trip_us = state.map(|it| it.round_trip_us).filter(|&us| us > 0);
        self.retransmissions = state.map_or(0, |it| it.retransmissions);
        self.slow_start.update(self.sink.socket(), state);
        let free = tcp::free_send_buffer(self.sink.socket());
        self.free_buffer =
            free.map_or(usize::MAX, |bytes| (bytes - bytes / 16).saturating_sub(pending));
    }

    fn flush(&mut self, counters: &mut TransportCounters) -> Result<(), String> {
        while !self.unwritten.is_empty() {
            counters.send_calls += 1;
            let written = match &self.sink {
                Sink::EventLoop(socket) => {
                    write_front(&mut self.unwritten, |slices| tcp::send(socket, slices))
                }
                Sink::IoThread(encrypter) => {
                    Ok(encrypter.job().push(&mut self.unwritten)).inspect(|_| encrypter.schedule())
                }
            };
            match written {
                Ok(count) => counters.bytes_out += count as u64,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        match &self.sink {
            Sink::EventLoop(_) => Ok(()),
            Sink::IoThread(encrypter) => encrypter.job().check(),
        }
    }

    /// Sends a header that has no segment.
    pub fn signal(
        &mut self,
        header: Header,
        now: Time,
        counters: &mut TransportCounters,
    ) -> Result<(), String> {
        self.used_at = now;
        self.unwritten.push_back(Bytes::copy_from_slice(&header.encode()));
        self.flush(counters)?;
        // A retired connection is closed next, so this cannot be left to the other thread.
        if let Sink::IoThread(encrypter) = &self.sink {
            encrypter.job().run(false);
        }
        Ok(())
    }

    /// The peer never writes to this connection, so anything to read means that it has ended.
    pub fn check_open(&mut self) -> Result<(), String> {
        match self.sink.socket().read(&mut [0]) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
            Err(error) => Err(error.to_string()),
            Ok(_) => Err(crate::transport::connection::CLOSED.to_owned()),
        }
    }

    /// It is in slow start, and its window is still small.
    pub fn is_cold(&self) -> bool {
        is_cold(self.window, self.is_in_slow_start)
    }

    /// The socket has taken everything that was cut.
    pub fn is_flushed(&self) -> bool {
        self.unwritten.is_empty() && self.pending_bytes() == 0
    }

    /// The event loop has to write again when the socket has space.
    pub fn has_unwritten(&self) -> bool {
        !self.unwritten.is_empty()
    }

    /// TCP's smoothed round trip when the kernel was last asked.
    pub fn round_trip_us(&self) -> Option<u64> {
        self.round_trip_us
    }

    /// The segments that TCP had sent again by then.
    pub fn retransmissions(&self) -> u64 {
        self.retransmissions.into()
    }

    /// The time since it was last given something.
    pub fn unused_ms(&self, now: Time) -> u64 {
        now.millis_since(self.used_at)
    }

    /// TCP still has unacknowledged bytes. Closing the socket would hide their loss.
    pub fn has_queued(&self) -> bool {
        !self.is_flushed() || tcp::state(self.sink.socket()).is_some_and(|state| state.queued > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cold_connection_keeps_a_packet_of_its_window_free() {
        const PACKET: usize = 1_448;
        for fill in [Fill::Window, Fill::Overloaded] {
            assert!(fill.limit(10 * PACKET, true) < 9 * PACKET);
            assert!(fill.limit(10 * PACKET, false) >= 10 * PACKET);
            assert!(fill.limit(4 << 20, true) >= 4 << 20);
        }
        assert!(Fill::Starting.limit(10 * PACKET, true) > 10 * PACKET);
    }
}
