//! A client of a status port that speaks HTTPS, to everyone or only to operators.

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;

use bytes::BytesMut;
use mio::net::TcpStream;
use rustix::net::sockopt;

use super::handshake_log::HandshakeLog;
use crate::shard::status::page::Page;
use crate::tls::{self, PeerCertificate, Session, Tls};
use crate::types::tls::StatusTls;

const PLAINTEXT_REFUSED: &str = "this port requires HTTPS (raft.tls.status)\n";

/// How the status port uses TLS.
#[derive(Clone)]
pub struct Https {
    /// The same as for the peer port.
    pub certificates: Arc<Tls>,
    /// Clients must present a certificate from the shard's CA.
    pub requires_certificate: bool,
}

/// [`Https`], with the operators who may give commands.
#[derive(Clone)]
pub(in crate::shard::status) struct PortTls {
    pub certificates: Arc<Tls>,
    /// If it is off, the port accepts both plaintext and mutual TLS.
    pub mode: StatusTls,
    pub operators: Arc<[String]>,
    log: Arc<HandshakeLog>,
}

impl PortTls {
    pub fn new(certificates: Arc<Tls>, mode: StatusTls, operators: Arc<[String]>) -> Self {
        Self { certificates, mode, operators, log: Arc::default() }
    }
}

impl From<Https> for PortTls {
    fn from(Https { certificates, requires_certificate }: Https) -> Self {
        let mode = if requires_certificate { StatusTls::Mutual } else { StatusTls::On };
        Self::new(certificates, mode, Arc::default())
    }
}

/// Reads and writes plaintext, and does the handshake on the way. It never blocks.
pub(in crate::shard::status) struct HttpsStream {
    socket: TcpStream,
    client: SocketAddr,
    tls: PortTls,
    /// `None` unless the client has begun a handshake.
    session: Option<Session>,
    has_begun: bool,
}

impl HttpsStream {
    pub fn new(socket: TcpStream, client: SocketAddr, tls: PortTls) -> io::Result<Self> {
        // An operator is never dropped to make room, so TCP must notice one that has gone.
        sockopt::set_socket_keepalive(&socket, true)?;
        Ok(Self { socket, client, tls, session: None, has_begun: false })
    }

    pub fn socket_mut(&mut self) -> &mut TcpStream {
        &mut self.socket
    }

    fn is_plaintext(&self) -> bool {
        self.tls.mode == StatusTls::Off && self.session.is_none()
    }

    pub fn certificate(&self) -> Option<PeerCertificate> {
        self.session.as_ref()?.peer_certificate()
    }

    /// The operator that the client has proved to be.
    pub fn operator(&self) -> Option<&str> {
        self.certificate()?.operator(&self.tls.operators)
    }

    /// Looks at the first byte. A client that should have spoken TLS is told so, in HTTP.
    fn begin(&mut self) -> io::Result<()> {
        let (mut request, PortTls { certificates, mode, operators, .. }) = ([0; 4096], &self.tls);
        let has_ended = self.socket.peek(&mut request[..1])? == 0;
        if tls::begins_record(request[0]) {
            self.session = Some(match mode {
                StatusTls::On if !operators.is_empty() => {
                    certificates.accept_optional_certificate()?
                }
                _ => certificates.accept_status(*mode != StatusTls::On)?,
            });
        } else if !has_ended && *mode != StatusTls::Off {
            // Closing with unread input would reset the connection, and the answer could be lost.
            let _ = self.socket.read(&mut request)?;
            self.socket.write_all(&Page::text(400, PLAINTEXT_REFUSED).into_bytes(false))?;
            return Err(ErrorKind::InvalidData.into());
        }
        self.has_begun = true;
        Ok(())
    }

    /// Sends `close_notify` and ends the stream. Repeat it after `WouldBlock`.
    pub fn end(&mut self) -> io::Result<()> {
        if let Some(session) = &mut self.session {
            session.close();
        }
        self.flush()?;
        self.socket.shutdown(Shutdown::Write)
    }
}

impl Read for HttpsStream {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        if !self.has_begun {
            self.begin()?;
        }
        let Some(session) = &mut self.session else { return self.socket.read(bytes) };
        let received = session.receive(&self.socket, &mut BytesMut::new(), bytes);
        // The errors of the socket have other kinds than those of TLS.
        let refusal = received.as_ref().err().filter(|error| error.kind() == ErrorKind::Other);
        if let Some(error) = refusal
            && session.is_handshaking()
        {
            self.tls.log.failed(self.client, &error.to_string());
        }
        // The next message of the handshake, or an alert. A failure shows in a later call.
        let _ = self.flush();
        received
    }
}

impl Write for HttpsStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.is_plaintext() {
            self.has_begun = true;
            return self.socket.write(bytes);
        }
        // Nothing can be sent until the handshake ends, which it may never do.
        let session = self.session.as_mut().filter(|it| !it.is_handshaking());
        session.ok_or(ErrorKind::TimedOut)?.send(&self.socket, &[IoSlice::new(bytes)])
    }

    fn flush(&mut self) -> io::Result<()> {
        self.session.as_mut().map_or(Ok(()), |it| it.flush(&self.socket))
    }
}
