//! Where clients come from: the status port, or the control socket.

mod handshake_log;
mod https;

use std::io::{self, Read, Write};
use std::net::Shutdown;

use mio::event::Source;
use mio::net::{TcpListener, TcpStream, UnixStream};
use mio::{Interest, Registry, Token};

use super::control_socket::ControlSocket;
use crate::sys::descriptors;
use crate::tls::PeerCertificate;
pub use https::Https;
use https::HttpsStream;
pub(super) use https::PortTls;

pub(super) enum Listener {
    Port(TcpListener, Option<PortTls>),
    Control(ControlSocket),
}

impl Listener {
    pub fn is_control(&self) -> bool {
        matches!(self, Self::Control(_))
    }

    pub fn accept(&self) -> io::Result<Connection> {
        match self {
            Self::Port(listener, None) => Ok(Connection::Port(descriptors::accept(listener)?.0)),
            Self::Port(listener, Some(https)) => {
                let (socket, client) = descriptors::accept(listener)?;
                let stream = HttpsStream::new(socket, client, https.clone())?;
                Ok(Connection::Https(Box::new(stream)))
            }
            Self::Control(socket) => Ok(Connection::Control(socket.accept()?)),
        }
    }

    /// Creates a control socket again that has been deleted, as by a cleaner of temporary files.
    pub fn restore(&mut self, registry: &Registry, token: Token) {
        let Self::Control(socket) = self else { return };
        let Some(mut new) = socket.replacement() else { return };
        if new.listener().register(registry, token, Interest::READABLE).is_ok() {
            let path = new.path().display();
            log::warn!("the control socket {path} was missing, and has been created again");
            *socket = new;
        }
    }

    pub fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        match self {
            Self::Port(listener, _) => listener.register(registry, token, Interest::READABLE),
            Self::Control(socket) => {
                socket.listener().register(registry, token, Interest::READABLE)
            }
        }
    }
}

pub(super) enum Connection {
    Port(TcpStream),
    Https(Box<HttpsStream>),
    Control(UnixStream),
}

impl Connection {
    /// It belongs to the user that this process runs as.
    pub fn is_control(&self) -> bool {
        matches!(self, Self::Control(_))
    }

    /// The client's verified certificate.
    pub fn certificate(&self) -> Option<PeerCertificate> {
        let Self::Https(stream) = self else { return None };
        stream.certificate()
    }

    /// The name of the client, if it is one of `raft.tls.operators`.
    pub fn operator(&self) -> Option<&str> {
        let Self::Https(stream) = self else { return None };
        stream.operator()
    }

    pub fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        let interest = Interest::READABLE | Interest::WRITABLE;
        match self {
            Self::Port(stream) => stream.register(registry, token, interest),
            Self::Https(stream) => stream.socket_mut().register(registry, token, interest),
            Self::Control(stream) => stream.register(registry, token, interest),
        }
    }

    /// Nothing more is written. False: TLS still has bytes to send, so call it again later.
    pub fn end(&mut self) -> io::Result<bool> {
        let ended = without_waiting(|| match self {
            Self::Port(stream) => stream.shutdown(Shutdown::Write),
            Self::Https(stream) => stream.end(),
            Self::Control(stream) => stream.shutdown(Shutdown::Write),
        });
        Ok(ended?.is_some())
    }

    /// `None`: nothing is there now.
    pub fn take(&mut self, bytes: &mut [u8]) -> io::Result<Option<usize>> {
        without_waiting(|| match self {
            Self::Port(stream) => stream.read(bytes),
            Self::Https(stream) => stream.read(bytes),
            Self::Control(stream) => stream.read(bytes),
        })
    }

    /// `None`: nothing more can go now.
    pub fn give(&mut self, bytes: &[u8]) -> io::Result<Option<usize>> {
        without_waiting(|| match self {
            Self::Port(stream) => stream.write(bytes),
            Self::Https(stream) => stream.write(bytes),
            Self::Control(stream) => stream.write(bytes),
        })
    }
}

fn without_waiting<T>(mut attempt: impl FnMut() -> io::Result<T>) -> io::Result<Option<T>> {
    loop {
        match attempt() {
            Ok(result) => return Ok(Some(result)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
