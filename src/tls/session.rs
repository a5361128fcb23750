//! The TLS state of one connection. The caller owns the socket, which does not block.

use std::io::{self, BufRead, ErrorKind, IoSlice, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};

use bytes::{Buf, BytesMut};
use rustix::net::RecvFlags;
use rustls::Connection;

use super::{explain, PeerCertificate};
use crate::sys::tcp;

/// The ciphertext of one system call. rustls itself would read only 4 KiB at a time.
const BATCH_BYTES: usize = 128 << 10;

/// Encrypts and decrypts. Every method returns `WouldBlock` if the socket does.
pub struct Session {
    connection: Connection,
    /// Ciphertext that has been received and not yet given to rustls.
    received: BytesMut,
    /// The version of the credentials, or an earlier one.
    reloads: u64,
}

impl Session {
    pub(super) fn new(mut connection: Connection, reloads: u64) -> Self {
        connection.set_buffer_limit(Some(BATCH_BYTES));
        Self { connection, received: BytesMut::new(), reloads }
    }

    /// The peer has not been authenticated yet.
    pub fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    /// Receives part of the handshake for [`Self::process`]. Returns 0 at the end of the stream.
    pub fn read_handshake(&mut self, socket: impl AsFd) -> io::Result<usize> {
        self.connection.read_tls(&mut Socket(socket.as_fd()))
    }

    /// Handles what has been received. During the handshake this can take milliseconds. After an
    /// error, [`Self::flush`] sends the alert.
    pub fn process(&mut self) -> io::Result<()> {
        let explained = |error| io::Error::other(explain::connection_error(&error));
        self.connection.process_new_packets().map(drop).map_err(explained)
    }

    /// `None` before the end of the handshake, and for a client that was not asked for one.
    pub fn peer_certificate(&self) -> Option<PeerCertificate> {
        let chain = self.connection.peer_certificates().filter(|_| !self.is_handshaking())?;
        PeerCertificate::verified_now(chain, self.reloads)
    }

    /// Fills the spare capacity of `buffer` and then `rest`, and returns the number of bytes. As
    /// with a plain socket, a short count means that nothing more has arrived.
    ///
    /// The end of the stream gives 0 even without `close_notify`, because a killed process sends
    /// none. The callers' messages carry their lengths, so none can be truncated unnoticed.
    pub fn receive(
        &mut self,
        socket: impl AsFd,
        buffer: &mut BytesMut,
        mut rest: &mut [u8],
    ) -> io::Result<usize> {
        let space = buffer.capacity() - buffer.len() + rest.len();
        let (mut count, mut is_drained) = (0, false);
        while count < space {
            let mut reader = self.connection.reader();
            match reader.fill_buf() {
                Ok([]) => break,
                Ok(plaintext) => {
                    let copied = copy(plaintext, buffer, &mut rest);
                    reader.consume(copied);
                    count += copied;
                }
                Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
                Err(_) if !self.received.is_empty() => {
                    let taken = self.connection.read_tls(&mut &self.received[..])?;
                    self.received.advance(taken);
                    self.process()?;
                }
                Err(_) if is_drained && count > 0 => break,
                Err(_) => {
                    self.received.reserve(BATCH_BYTES);
                    match tcp::receive(&socket, &mut self.received, &mut []) {
                        Ok(0) => break,
                        Ok(length) => is_drained = length < self.received.capacity(),
                        Err(error) if error.kind() == ErrorKind::Interrupted => {}
                        // The next call finds the stream ended, or blocks again.
                        Err(_) if count > 0 => break,
                        Err(error) => return Err(error),
                    }
                }
            }
        }
        Ok(count)
    }

    /// Encrypts the beginning of `slices`, and returns its length. What the socket does not take
    /// at once waits for [`Self::flush`] or the next call.
    pub fn send(&mut self, socket: impl AsFd, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.flush(&socket)?;
        let count = self.connection.writer().write_vectored(slices)?;
        match self.flush(&socket) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(count),
        }
    }

    /// Sends the ciphertext that waits.
    pub fn flush(&mut self, socket: impl AsFd) -> io::Result<()> {
        while self.has_unsent() {
            match self.connection.write_tls(&mut Socket(socket.as_fd())) {
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Ciphertext waits for the socket.
    pub fn has_unsent(&self) -> bool {
        self.connection.wants_write()
    }

    /// Queues `close_notify`.
    pub fn close(&mut self) {
        self.connection.send_close_notify();
    }

    /// Changes the keys, as rustls does by itself after 256 GiB.
    #[cfg(test)]
    pub(super) fn update_keys(&mut self) {
        self.connection.refresh_traffic_keys().unwrap();
    }
}

/// Copies into the spare capacity of `buffer` or, if that is full, into `rest`.
fn copy(plaintext: &[u8], buffer: &mut BytesMut, rest: &mut &mut [u8]) -> usize {
    match plaintext.len().min(buffer.capacity() - buffer.len()) {
        0 => rest.write(plaintext).unwrap_or(0),
        count => {
            buffer.extend_from_slice(&plaintext[..count]);
            count
        }
    }
}

/// Unlike a `TcpStream`, it never raises SIGPIPE.
struct Socket<'a>(BorrowedFd<'a>);

impl Read for Socket<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        Ok(rustix::net::recv(self.0, bytes, RecvFlags::empty())?.0)
    }
}

impl Write for Socket<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        tcp::send(self.0, slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
