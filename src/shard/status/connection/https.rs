//! A client of a status port that speaks HTTPS.

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::Shutdown;
use std::sync::Arc;

use bytes::BytesMut;
use mio::net::TcpStream;

use crate::shard::status::page::Page;
use crate::tls::{self, Session, Tls};

const PLAINTEXT_REFUSED: &str = "this port requires HTTPS (raft.tls.status)\n";

/// How the status port uses TLS.
#[derive(Clone)]
pub struct Https {
    /// The same as for the peer port.
    pub certificates: Arc<Tls>,
    /// Clients must present a certificate from the shard's CA.
    pub requires_certificate: bool,
}

/// Reads and writes plaintext, and does the handshake on the way. It never blocks.
pub(in crate::shard::status) struct HttpsStream {
    socket: TcpStream,
    session: Session,
    has_begun: bool,
}

impl HttpsStream {
    pub fn new(socket: TcpStream, https: &Https) -> io::Result<Self> {
        let session = https.certificates.accept_status(https.requires_certificate)?;
        Ok(Self { socket, session, has_begun: false })
    }

    pub fn socket_mut(&mut self) -> &mut TcpStream {
        &mut self.socket
    }

    /// Tells a client that does not speak TLS what is wrong, in HTTP.
    fn refuse_plaintext(&mut self) -> io::Result<()> {
        let mut request = [0; 4096];
        if self.socket.peek(&mut request[..1])? == 0 || tls::begins_record(request[0]) {
            self.has_begun = true;
            return Ok(());
        }
        // Closing with unread input would reset the connection, and the answer could be lost.
        let _ = self.socket.read(&mut request)?;
        self.socket.write_all(&Page::text(400, PLAINTEXT_REFUSED).into_bytes(false))?;
        Err(ErrorKind::InvalidData.into())
    }

    /// Sends `close_notify` and ends the stream. Repeat it after `WouldBlock`.
    pub fn end(&mut self) -> io::Result<()> {
        self.session.close();
        self.session.flush(&self.socket)?;
        self.socket.shutdown(Shutdown::Write)
    }
}

impl Read for HttpsStream {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        if !self.has_begun {
            self.refuse_plaintext()?;
        }
        let received = self.session.receive(&self.socket, &mut BytesMut::new(), bytes);
        // The next message of the handshake, or an alert. A failure shows in a later call.
        let _ = self.flush();
        received
    }
}

impl Write for HttpsStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Nothing can be sent until the handshake ends, which it may never do.
        if self.session.is_handshaking() {
            return Err(ErrorKind::TimedOut.into());
        }
        self.session.send(&self.socket, &[IoSlice::new(bytes)])
    }

    fn flush(&mut self) -> io::Result<()> {
        self.session.flush(&self.socket)
    }
}
