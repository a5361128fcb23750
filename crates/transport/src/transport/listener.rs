//! The listening sockets. `listening.rs` chooses their addresses.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use mio::net::{TcpListener, TcpStream};
use mio::Interest;

use super::listening::{choose, choose_loopback, listen, Choice, Line};
use super::local_only::owner_warning;
use super::poller::{Poller, Source};
use super::settings::{TransportConfig, TransportError};
use super::NoticeLevel;
use crate::sys::descriptors;
use crate::types::members::HostAddress;

/// All peers may open their bulk connections at once, and a connection that overflows the backlog
/// is delayed by a second.
const BACKLOG: i32 = 1_024;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Idle,
    Ready,
    /// Accepting has failed, usually for lack of descriptors. Retrying at once would spin, and the
    /// waiting connections raise no further event, so the next tick retries.
    Paused,
}

pub struct Listener {
    sockets: Vec<TcpListener>,
    last_used: usize,
    state: State,
}

impl Listener {
    /// Also returns messages about the chosen addresses, and the time spent on looking up names.
    pub fn bind(
        config: &TransportConfig,
        poller: &Poller,
    ) -> Result<(Self, Vec<Line>, Duration), TransportError> {
        let (host, port) = config.listen.clone();
        let peers = Vec::from_iter(&config.peers);
        let (Choice { addresses, line }, waited) = if config.is_local_only {
            (choose_loopback(&host, port, &config.listen_on)?, Duration::ZERO)
        } else {
            choose(&host, port, &config.listen_on, &peers)?
        };
        let (mut sockets, mut lines) = (listen(&addresses)?, Vec::from_iter(line));
        if config.is_local_only
            && let Some(Ok(address)) = sockets.first().map(TcpListener::local_addr)
        {
            lines.extend(owner_warning(address).map(|text| (NoticeLevel::Warning, text)));
        }
        let error = |cause| TransportError::Listen {
            address: HostAddress::parse(&host).with_port(port),
            cause,
        };
        for socket in &mut sockets {
            rustix::net::listen(&*socket, BACKLOG).map_err(|errno| error(errno.into()))?;
            let token = poller.token(Source::Listener);
            poller.registry().register(socket, token, Interest::READABLE).map_err(error)?;
        }
        Ok((Self { sockets, last_used: 0, state: State::Ready }, lines, waited))
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.sockets.iter().filter_map(|socket| socket.local_addr().ok()).collect()
    }

    /// One of the sockets is ready.
    pub fn wake(&mut self) {
        self.state = State::Ready;
    }

    /// Stops accepting until the next tick or event.
    pub fn pause(&mut self) {
        self.state = State::Paused;
    }

    pub fn tick(&mut self) {
        if self.state == State::Paused {
            self.state = State::Ready;
        }
    }

    /// The next waiting connection. An error pauses the listener.
    pub fn accept(&mut self) -> io::Result<Option<(TcpStream, SocketAddr)>> {
        if self.state != State::Ready {
            return Ok(None);
        }
        for _ in 0..self.sockets.len() {
            // The sockets take turns, so that a flood at one does not starve the others.
            self.last_used = (self.last_used + 1) % self.sockets.len();
            let accepted = accept(&self.sockets[self.last_used]);
            if let Some(connection) = accepted.inspect_err(|_| self.pause())? {
                return Ok(Some(connection));
            }
        }
        self.state = State::Idle;
        Ok(None)
    }

    pub fn close(&mut self) {
        self.sockets.clear();
    }

    pub fn is_closed(&self) -> bool {
        self.sockets.is_empty()
    }
}

fn accept(socket: &TcpListener) -> io::Result<Option<(TcpStream, SocketAddr)>> {
    loop {
        match descriptors::accept(socket) {
            Ok((stream, address)) => {
                // This fails only if the connection has ended, which the first read reports.
                let _ = stream.set_nodelay(true);
                return Ok(Some((stream, address)));
            }
            Err(error) => match error.kind() {
                ErrorKind::WouldBlock => return Ok(None),
                ErrorKind::Interrupted | ErrorKind::ConnectionAborted => {}
                _ => return Err(error),
            },
        }
    }
}
