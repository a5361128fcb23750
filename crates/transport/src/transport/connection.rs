//! A connection after its handshake: reads frames, writes frames.

use std::io::{ErrorKind, IoSlice};
use std::sync::Arc;

use bytes::Bytes;

use crate::ids::{Levels, ProcessId, RunId, Time};
use crate::memory::Slabs;

use super::encryption::Channel;
use super::frame::Decoder;
use super::handshake::Greeting;
use super::outbox::Outbox;
pub use super::progress::Progress;
use super::published::PublishedText;
use super::settings::TransportCounters;

/// What the room's shared receive buffer holds. Large enough that small frames cost few calls.
pub const POOL_BYTES: usize = 256 << 10;

/// The first read after a large frame: likely another one follows, and what comes with its
/// header has to be copied.
const READ_BYTES_MIN: usize = 4 << 10;

/// Received from one connection before the next one's turn.
const READ_BYTES_PER_TURN: usize = 1 << 20;

/// Sent to one connection before the next one's turn.
const WRITE_BYTES_PER_TURN: usize = 2 << 20;

/// Slices per system call. The kernel takes 1024; more than 64 save nothing measurable.
const SLICES_PER_CALL: usize = 64;

/// Why a link is down when one of its connections has reached its end.
pub const CLOSED: &str = "the other side closed the connection";

/// One peer's connection.
pub struct Connection {
    /// Registered for both directions.
    pub channel: Channel,
    /// Who is there.
    pub peer: ProcessId,
    /// Its run.
    pub run: RunId,
    /// What it speaks.
    pub levels: Levels,
    /// When anything was last received.
    pub last_heard: Time,
    /// When anything was last sent.
    pub last_sent: Time,
    /// What waits to be sent.
    pub outbox: Outbox,
    /// The socket may have something to read.
    pub readable: bool,
    /// The socket may take something.
    pub writable: bool,
    /// The connection ends, and not by us: a read that brings little does not mean that nothing is left.
    pub ending: bool,
    /// When the handshake was done.
    pub since: Time,
    decoder: Decoder,
    /// The published text that the peer has been sent.
    sent_text: PublishedText,
    /// Length of the next read into the pool.
    read_bytes: usize,
}

impl Connection {
    /// A connection that was just greeted.
    pub fn new(channel: Channel, greeting: &Greeting, outbox: Outbox, frame_bytes_max: usize, now: Time) -> Self {
        Self {
            channel,
            peer: greeting.sender,
            run: greeting.run,
            levels: greeting.levels,
            last_heard: now,
            last_sent: now,
            outbox,
            readable: true,
            writable: true,
            ending: false,
            since: now,
            decoder: Decoder::new(frame_bytes_max),
            sent_text: PublishedText::default(),
            read_bytes: POOL_BYTES,
        }
    }

    /// The entries that the peer sends here go into `slabs`.
    pub fn set_slabs(&mut self, slabs: Option<Arc<Slabs>>) {
        self.decoder.set_slabs(slabs);
    }

    /// The link messages that have been read since the last call.
    pub fn take_link_messages(&mut self) -> impl Iterator<Item = Vec<u8>> + '_ {
        self.decoder.take_link_messages()
    }

    /// Queues `text` unless the peer has it. If the queue is full, a later call does so.
    pub fn publish(&mut self, text: &PublishedText) {
        if self.sent_text != *text && self.outbox.push_published(text.as_str()) {
            self.sent_text = text.clone();
        }
    }

    /// The text that the peer has published.
    pub fn published(&self) -> &PublishedText {
        self.decoder.published()
    }

    /// Reads one turn's worth and hands out the bodies. `Err`: the connection is over, and why.
    pub fn read(
        &mut self,
        pool: &mut [u8],
        now: Time,
        counters: &mut TransportCounters,
        bodies: &mut impl FnMut(Bytes),
    ) -> Result<Progress, String> {
        let mut turn = 0;
        while self.readable {
            if turn >= READ_BYTES_PER_TURN {
                return Ok(Progress::More);
            }
            counters.receive_calls += 1;
            match self.read_once(pool, bodies)? {
                Some(0) => return Err(CLOSED.into()),
                Some(count) => {
                    turn += count;
                    counters.bytes_in += count as u64;
                    self.last_heard = now;
                }
                None => self.readable = false,
            }
        }
        Ok(Progress::Waiting)
    }

    /// One system call: how many bytes, or `None` when the socket has none.
    fn read_once(&mut self, pool: &mut [u8], bodies: &mut impl FnMut(Bytes)) -> Result<Option<usize>, String> {
        let received = if let Some(buffer) = self.decoder.large_buffer() {
            self.read_bytes = READ_BYTES_MIN;
            let room = buffer.capacity() - buffer.len();
            let received = self.channel.receive(buffer, &mut []);
            received.map(|count| (count, count < room, self.decoder.large_received(bodies)))
        } else {
            let room = self.read_bytes;
            self.channel.read(&mut pool[..room]).map(|count| {
                if count == room {
                    self.read_bytes = (self.read_bytes * 4).min(POOL_BYTES);
                }
                (count, count < room, self.decoder.feed(&pool[..count], bodies))
            })
        };
        match received {
            Ok((count, drained, Ok(()))) => {
                // epoll(7): a short read means that the next byte will raise a new event.
                self.ending |= count == 0;
                self.readable = !drained || self.ending;
                Ok(Some(count))
            }
            Ok((_, _, Err(error))) => Err(error.to_string()),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            Err(error) if error.kind() == ErrorKind::Interrupted => self.read_once(pool, bodies),
            Err(error) => {
                self.ending = true;
                Err(error.to_string())
            }
        }
    }

    /// The socket has taken everything.
    pub fn is_flushed(&self) -> bool {
        self.outbox.is_empty() && !self.channel.has_unsent()
    }

    /// Writes one turn's worth of what is queued. `Err`: the connection is over, and why.
    pub fn write(&mut self, now: Time, counters: &mut TransportCounters) -> Result<Progress, String> {
        let mut turn = 0;
        while self.writable && !self.is_flushed() {
            if turn >= WRITE_BYTES_PER_TURN {
                return Ok(Progress::More);
            }
            self.outbox.seal();
            let mut slices = [IoSlice::new(&[]); SLICES_PER_CALL];
            let filled = self.outbox.gather(&mut slices);
            counters.send_calls += 1;
            let sent = if filled > 0 { self.channel.send(&slices[..filled]) } else { self.channel.flush().map(|()| 0) };
            match sent {
                Ok(count) => {
                    turn += count;
                    counters.bytes_out += count as u64;
                    self.outbox.written(count);
                    self.last_sent = now;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.writable = false,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => {
                    self.ending = true;
                    return Err(error.to_string());
                }
            }
        }
        Ok(Progress::Waiting)
    }
}
