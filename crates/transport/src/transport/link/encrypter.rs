//! Encrypts and sends the segments of one bulk connection, on an I/O thread.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::OnceLock;

use bytes::Bytes;
use mio::net::TcpStream;
use parking_lot::Mutex;

use super::sender::write_front;
use crate::tls::Session;
use crate::transport::connection::Progress;
use crate::transport::encryption::{Job, Wake};

/// The bytes that are sent before the thread continues with its other connections.
const BYTES_PER_RUN: usize = 512 << 10;

struct Work {
    session: Box<Session>,
    unwritten: VecDeque<Bytes>,
    /// Encrypted, but not yet completely taken by the socket.
    held_bytes: usize,
}

/// Shared between the event loop and the I/O thread.
pub struct Encrypter {
    socket: TcpStream,
    /// Separate from `work`, so that the event loop never waits for the cipher.
    queue: Mutex<VecDeque<Bytes>>,
    work: Mutex<Work>,
    pending_bytes: AtomicUsize,
    failure: OnceLock<String>,
    wake: Wake,
}

impl Encrypter {
    pub fn new(socket: TcpStream, session: Box<Session>, wake: Wake) -> Self {
        Self {
            socket,
            queue: Mutex::default(),
            work: Mutex::new(Work { session, unwritten: VecDeque::new(), held_bytes: 0 }),
            pending_bytes: AtomicUsize::new(0),
            failure: OnceLock::new(),
            wake,
        }
    }

    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Takes all of `buffers` for the next run, and returns their length.
    pub fn push(&self, buffers: &mut VecDeque<Bytes>) -> usize {
        let bytes = buffers.iter().map(Bytes::len).sum();
        self.pending_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.queue.lock().append(buffers);
        bytes
    }

    /// The bytes that were pushed and that the socket has not taken.
    pub fn pending_bytes(&self) -> usize {
        self.pending_bytes.load(Ordering::Acquire)
    }

    /// The error that has ended the connection, if any.
    pub fn check(&self) -> Result<(), String> {
        self.failure.get().cloned().map_or(Ok(()), Err)
    }

    fn write(&self, work: &mut Work) -> std::io::Result<Progress> {
        let mut sent = 0;
        loop {
            work.session.flush(&self.socket)?;
            self.pending_bytes.fetch_sub(std::mem::take(&mut work.held_bytes), Ordering::Release);
            work.unwritten.append(&mut self.queue.lock());
            if work.unwritten.is_empty() || sent >= BYTES_PER_RUN {
                return Ok(Progress::more_if(!work.unwritten.is_empty()));
            }
            work.held_bytes =
                write_front(&mut work.unwritten, |slices| work.session.send(&self.socket, slices))?;
            sent += work.held_bytes;
        }
    }
}

impl Job for Encrypter {
    fn run(&self, _: bool) -> Progress {
        self.write(&mut self.work.lock()).unwrap_or_else(|error| {
            if error.kind() != ErrorKind::WouldBlock && self.failure.set(error.to_string()).is_ok()
            {
                (self.wake)();
            }
            Progress::Waiting
        })
    }
}
