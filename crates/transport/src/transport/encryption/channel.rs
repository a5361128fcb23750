//! A socket with or without TLS.

use std::io::{self, IoSlice};
use std::net::Shutdown;

use bytes::BytesMut;
use mio::net::TcpStream;

use crate::sys::tcp;
use crate::tls::Session;

/// A connection that behaves the same either way, except that TLS may hold back sent bytes until
/// [`Channel::flush`].
pub struct Channel {
    socket: TcpStream,
    session: Option<Box<Session>>,
}

impl Channel {
    /// A plaintext connection.
    pub fn new(socket: TcpStream) -> Self {
        Self { socket, session: None }
    }

    /// Continues with a session whose handshake is complete.
    pub fn encrypt(&mut self, session: Box<Session>) {
        self.session = Some(session);
    }

    pub fn session(&self) -> Option<&Session> {
        self.session.as_deref()
    }

    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// For a poll's registry.
    pub fn socket_mut(&mut self) -> &mut TcpStream {
        &mut self.socket
    }

    pub fn into_parts(self) -> (TcpStream, Option<Box<Session>>) {
        (self.socket, self.session)
    }

    /// Fills the spare capacity of `buffer`, and then `rest`. Returns the total number of bytes.
    pub fn receive(&mut self, buffer: &mut BytesMut, rest: &mut [u8]) -> io::Result<usize> {
        match &mut self.session {
            Some(session) => session.receive(&self.socket, buffer, rest),
            None => tcp::receive(&self.socket, buffer, rest),
        }
    }

    /// Fills `bytes`, and returns how many.
    pub fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match &mut self.session {
            Some(session) => session.receive(&self.socket, &mut BytesMut::new(), bytes),
            None => io::Read::read(&mut self.socket, bytes),
        }
    }

    /// Sends the beginning of `slices`, and returns its length.
    pub fn send(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match &mut self.session {
            Some(session) => session.send(&self.socket, slices),
            None => tcp::send(&self.socket, slices),
        }
    }

    pub fn has_unsent(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.has_unsent())
    }

    pub fn flush(&mut self) -> io::Result<()> {
        self.session.as_mut().map_or(Ok(()), |session| session.flush(&self.socket))
    }

    /// Tells the peer that nothing more will be sent.
    pub fn shut_down(&mut self) -> io::Result<()> {
        self.session.iter_mut().for_each(|session| session.close());
        // The peer accepts an end without `close_notify`, so a full socket does not matter.
        let _ = self.flush();
        self.socket.shutdown(Shutdown::Write)
    }
}
