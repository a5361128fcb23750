//! The sending end of a bulk connection.

use std::collections::VecDeque;
use std::io::{ErrorKind, IoSlice, Read};

use bytes::{Buf, Bytes};
use mio::net::TcpStream;

use super::segment::Header;
use super::sender::Sender;
use crate::ids::Time;
use crate::sys::tcp;
use crate::transport::connection::send_gathered;
use crate::transport::TransportCounters;

/// A longer segment would save few system calls, and delay the other stream.
const SEGMENT_BYTES_MAX: usize = 512 << 10;
/// A smaller space is not worth a segment.
const SPACE_BYTES_MIN: usize = 4 << 10;
/// The kernel is asked about a connection at most this often.
pub const REFRESH_US: u64 = 1_000;
const SLICES_PER_CALL: usize = 128;

/// How much a connection is given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fill {
    /// What TCP can send at once. More would wait for acknowledgements, and hold up the frames
    /// that other connections have carried meanwhile.
    Window,
    /// An eighth more, so that TCP has something to send between two turns of the event loop.
    Overloaded,
}

/// A connection on which this process sends segments.
pub struct Outbound {
    stream: TcpStream,
    /// Cut, and not yet taken by the socket.
    unwritten: VecDeque<Bytes>,
    /// The kernel's figures at `refreshed_at`, adjusted for what was written since.
    window: usize,
    queued: usize,
    free_buffer: usize,
    refreshed_at: Option<Time>,
    is_congested: bool,
    used_at: Time,
}

impl Outbound {
    /// A connection that has finished its handshake.
    pub fn new(stream: TcpStream, now: Time) -> Self {
        Self {
            stream,
            unwritten: VecDeque::new(),
            window: 0,
            queued: 0,
            free_buffer: 0,
            refreshed_at: None,
            is_congested: false,
            used_at: now,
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
            let extra = if fill == Fill::Overloaded { self.window / 8 } else { 0 };
            let space = (self.window + extra).saturating_sub(self.queued).min(self.free_buffer);
            let is_worthwhile = space >= SPACE_BYTES_MIN || self.queued == 0 && space > 0;
            while is_worthwhile && sent < space.min(budget) && sender.can_cut(barrier) {
                let bytes_max = (space - sent).min(SEGMENT_BYTES_MAX);
                sent += sender.cut(bytes_max, barrier, &mut self.unwritten);
                self.used_at = now;
            }
            self.queued += sent;
            self.free_buffer = self.free_buffer.saturating_sub(sent);
        }
        self.flush(counters)?;
        if sent > 0 && self.free_buffer < self.queued / 2 {
            tcp::request_send_buffer(&self.stream);
        }
        Ok(sent)
    }

    fn refresh(&mut self, now: Time) {
        if self.refreshed_at.is_some_and(|at| now.0 < at.0 + REFRESH_US) {
            return;
        }
        self.refreshed_at = Some(now);
        // Without the kernel's figures, a full socket is the only limit.
        let state = tcp::state(&self.stream);
        (self.window, self.queued) = state.map_or((4 << 20, 0), |it| (it.window, it.queued));
        if self.queued == 0 {
            // TCP probes a closed receive window only if it has something to send.
            self.window = self.window.max(SPACE_BYTES_MIN);
        }
        self.is_congested =
            state.is_some_and(|it| it.round_trip_us > it.min_round_trip_us * 3 / 2 + 2_000);
        let free = tcp::free_send_buffer(&self.stream);
        self.free_buffer = free.map_or(usize::MAX, |bytes| bytes - bytes / 16);
    }

    fn flush(&mut self, counters: &mut TransportCounters) -> Result<(), String> {
        while !self.unwritten.is_empty() {
            let slices = self.unwritten.iter().take(SLICES_PER_CALL);
            let slices: Vec<IoSlice> = slices.map(|bytes| IoSlice::new(bytes)).collect();
            counters.send_calls += 1;
            let mut count = match send_gathered(&self.stream, &slices) {
                Ok(count) => count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error.to_string()),
            };
            counters.bytes_out += count as u64;
            while let Some(front) = self.unwritten.front_mut().filter(|_| count > 0) {
                let written = count.min(front.len());
                front.advance(written);
                count -= written;
                if front.is_empty() {
                    self.unwritten.pop_front();
                }
            }
        }
        Ok(())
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
        self.flush(counters)
    }

    /// The peer never writes to this connection, so anything to read means that it has ended.
    pub fn check_open(&mut self) -> Result<(), String> {
        match self.stream.read(&mut [0]) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
            Err(error) => Err(error.to_string()),
            Ok(_) => Err(crate::transport::connection::CLOSED.to_owned()),
        }
    }

    /// The socket has taken everything that was cut.
    pub fn is_flushed(&self) -> bool {
        self.unwritten.is_empty()
    }

    /// TCP's round trip was well above its minimum when the kernel was last asked.
    pub fn is_congested(&self) -> bool {
        self.is_congested
    }

    /// The time since it was last given something.
    pub fn unused_ms(&self, now: Time) -> u64 {
        now.millis_since(self.used_at)
    }

    /// TCP still has unacknowledged bytes. Closing the socket would hide their loss.
    pub fn has_queued(&self) -> bool {
        !self.is_flushed() || tcp::state(&self.stream).is_some_and(|state| state.queued > 0)
    }
}
