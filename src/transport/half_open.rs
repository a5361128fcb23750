//! A connection that has not shaken hands yet: one that is being dialled, one that was accepted, or one
//! that was refused and is kept until the other side has read why.

use std::io::{self, ErrorKind, IoSlice, Read};
use std::net::{SocketAddr, TcpStream as StdStream};
use std::os::fd::OwnedFd;
use std::time::Duration;

use mio::net::TcpStream;
use rustix::io::Errno;
use rustix::net::{sockopt, AddressFamily, SocketFlags, SocketType};

use crate::ids::{ProcessId, Time};
use crate::sys::descriptors;
use crate::tls;

use super::encryption::{Channel, Outcome, TlsHandshake};
use super::handshake::{may_become_greeting, Greeting, Refusal, GREETING_BYTES};

/// Discarded from a refused connection before it is closed: enough for whatever a greeting was not.
const DISCARDED_BYTES_MAX: usize = 64 << 10;

/// Where a half-open connection stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The system is connecting.
    Connecting,
    /// Waiting for the first byte, which shows whether the other side speaks TLS.
    Detecting,
    /// In the TLS handshake.
    Securing,
    /// Waiting for the other side's greeting.
    Greeting,
    /// Refused: waiting for the other side to close. Closing first, with something unread, would reset the
    /// connection and take the refusal with it.
    Refused,
}

/// What a step of a half-open connection brought.
#[derive(Debug)]
pub enum Step {
    /// Nothing yet.
    Waiting,
    /// It is connected: begin TLS, or send the greeting.
    Connected,
    /// The side that dialled has begun a TLS handshake.
    OffersTls,
    /// The side that was dialled has answered our TLS handshake in plaintext.
    LacksTls,
    /// The TLS handshake is complete. The name in the certificate is not checked yet.
    Secured,
    /// One side has refused the other's TLS handshake, for this reason.
    TlsRefused(String),
    /// Its greeting is here, or is none.
    Greeted(Result<Greeting, Refusal>),
    /// It is over; a reason where there is something to say.
    Over(Option<String>),
}

/// A socket on its way to becoming a connection.
pub struct HalfOpen {
    /// Registered for both directions.
    pub channel: Channel,
    /// Whom we dialled; `None` for an accepted connection.
    pub dialled: Option<ProcessId>,
    /// The other end.
    pub address: SocketAddr,
    /// When to give up.
    pub deadline: Time,
    /// Order of age.
    pub serial: u64,
    /// The socket may have something to read.
    pub readable: bool,
    /// The socket may be connected.
    pub writable: bool,
    stage: Stage,
    tls: Option<TlsHandshake>,
    received: [u8; GREETING_BYTES],
    have: usize,
    discarded: usize,
}

impl HalfOpen {
    /// A connection that was accepted.
    pub fn accepted(stream: TcpStream, address: SocketAddr, deadline: Time, serial: u64) -> Self {
        Self {
            channel: Channel::new(stream),
            dialled: None,
            address,
            deadline,
            serial,
            readable: true,
            writable: true,
            stage: Stage::Detecting,
            tls: None,
            received: [0; GREETING_BYTES],
            have: 0,
            discarded: 0,
        }
    }

    /// A connection to `peer` at `address`.
    pub fn dialled(
        stream: TcpStream,
        peer: ProcessId,
        address: SocketAddr,
        deadline: Time,
        serial: u64,
    ) -> Self {
        Self {
            dialled: Some(peer),
            stage: Stage::Connecting,
            readable: false,
            writable: false,
            ..Self::accepted(stream, address, deadline, serial)
        }
    }

    /// True while the system is still connecting.
    pub fn is_connecting(&self) -> bool {
        self.stage == Stage::Connecting
    }

    /// True when it was refused and only waits for the other side to close.
    pub fn is_refused(&self) -> bool {
        self.stage == Stage::Refused
    }

    /// Does what the socket's readiness allows.
    pub fn step(&mut self) -> Step {
        match self.stage {
            Stage::Connecting if self.writable => self.finish_connecting(),
            Stage::Detecting if self.readable => self.detect(),
            Stage::Securing => self.continue_tls(),
            Stage::Greeting if self.readable => self.read_greeting(),
            Stage::Refused if self.readable => self.discard(),
            _ => Step::Waiting,
        }
    }

    /// Follows [`Step::Connected`] or [`Step::OffersTls`].
    pub fn begin_tls(&mut self, mut handshake: TlsHandshake) {
        self.stage = Stage::Securing;
        if self.dialled.is_some() {
            // This sends the first message. A failure shows in the next read.
            handshake.step(self.channel.socket(), &mut false);
            self.stage = Stage::Detecting;
        }
        self.tls = Some(handshake);
    }

    fn detect(&mut self) -> Step {
        let mut first = [0];
        let is_tls = match self.channel.socket().peek(&mut first) {
            Ok(1) => tls::begins_record(first[0]),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                self.readable = false;
                return Step::Waiting;
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => return self.detect(),
            // Somebody only looked whether a process listens here, as peers do.
            _ if self.dialled.is_none() => return Step::Over(None),
            Ok(_) => return Step::Over(Some("it closed the connection during the TLS handshake".into())),
            Err(error) => return Step::Over(Some(error.to_string())),
        };
        self.stage = if is_tls { Stage::Securing } else { Stage::Greeting };
        match (is_tls, self.dialled.is_some()) {
            (true, false) => Step::OffersTls,
            (false, true) => Step::LacksTls,
            _ => self.step(),
        }
    }

    fn continue_tls(&mut self) -> Step {
        let Some(handshake) = &mut self.tls else { return Step::Waiting };
        match handshake.step(self.channel.socket(), &mut self.readable) {
            Outcome::Waiting => Step::Waiting,
            Outcome::Complete(session) => {
                self.channel.encrypt(session);
                // The session may already hold the greeting.
                (self.stage, self.tls, self.readable) = (Stage::Greeting, None, true);
                Step::Secured
            }
            Outcome::Refused(reason) => Step::TlsRefused(reason),
            Outcome::Ended(error) => Step::Over(Some(error.to_string())),
        }
    }

    fn finish_connecting(&mut self) -> Step {
        match is_connected(self.channel.socket()) {
            Ok(true) => {
                self.stage = Stage::Greeting;
                self.readable = true;
                Step::Connected
            }
            Ok(false) => {
                self.writable = false;
                Step::Waiting
            }
            Err(error) => Step::Over(Some(error.to_string())),
        }
    }

    fn read_greeting(&mut self) -> Step {
        while self.have < GREETING_BYTES {
            // A client that only tries the TLS handshake, as `openssl s_client` does.
            let is_bare = self.dialled.is_none() && self.have == 0;
            match self.channel.read(&mut self.received[self.have..]) {
                Ok(0) if is_bare => return Step::Over(None),
                Err(error) if is_bare && error.kind() == ErrorKind::ConnectionReset => return Step::Over(None),
                Ok(0) => return Step::Over(Some("it closed the connection before it said who it is".into())),
                Ok(count) => self.have += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.readable = false;
                    break;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // In TLS 1.3 a client learns only now that its certificate was refused.
                Err(error) if error.kind() == ErrorKind::Other => return Step::TlsRefused(error.to_string()),
                Err(error) => return Step::Over(Some(error.to_string())),
            }
            if !may_become_greeting(&self.received[..self.have]) {
                return Step::Greeted(Err(Refusal::NotAGreeting));
            }
        }
        if self.have < GREETING_BYTES {
            return Step::Waiting;
        }
        Step::Greeted(Greeting::decode(&self.received))
    }

    /// Whether the dialler that greeted has gone away again, or talks before its turn: a process that was
    /// stopped for a while finds many such in its backlog.
    pub fn dialler_is_gone(&mut self) -> bool {
        let mut byte = [0];
        match self.channel.socket().peek(&mut byte) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                self.readable = false;
                false
            }
            _ => true,
        }
    }

    /// Sends a greeting. A new socket's buffer takes it whole; one that doesn't is of no use.
    pub fn say(&mut self, greeting: &Greeting) -> io::Result<()> {
        let bytes = greeting.encode();
        match self.channel.send(&[IoSlice::new(&bytes)])? {
            GREETING_BYTES => self.channel.flush(),
            count => Err(io::Error::other(format!("only {count} bytes of the greeting could be sent"))),
        }
    }

    /// Sends a refusal, unless TLS has sent an alert, and waits for the other side to close, until `deadline`.
    pub fn refuse(&mut self, refusal: Option<&Greeting>, deadline: Time) -> io::Result<()> {
        refusal.map_or(Ok(()), |refusal| self.say(refusal))?;
        self.channel.shut_down()?;
        (self.stage, self.tls) = (Stage::Refused, None);
        self.deadline = deadline;
        self.readable = true;
        Ok(())
    }

    fn discard(&mut self) -> Step {
        let mut buffer = [0; 4096];
        loop {
            match self.channel.socket_mut().read(&mut buffer) {
                Ok(count) if count > 0 && self.discarded < DISCARDED_BYTES_MAX => self.discarded += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.readable = false;
                    return Step::Waiting;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                _ => return Step::Over(None),
            }
        }
    }
}

/// Whether the system has connected the socket yet; an error when it can't.
pub fn is_connected(stream: &TcpStream) -> io::Result<bool> {
    if let Some(error) = stream.take_error()? {
        return Err(error);
    }
    match stream.peer_addr() {
        // Dialling a free port of this host can meet itself, and would then hold the port that the
        // peer wants to listen on.
        Ok(there) if there == stream.local_addr()? => {
            Err(io::Error::new(ErrorKind::ConnectionRefused, "nobody listens there"))
        }
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotConnected => Ok(false),
        Err(error) => Err(error),
    }
}

/// Begins to connect to `address`.
pub fn dial(address: SocketAddr) -> io::Result<TcpStream> {
    begin_to_connect(address, |socket| sockopt::set_tcp_nodelay(socket, true))
}

/// Begins to connect to `address`, to learn whether somebody listens there.
///
/// The system waits a moment before it confirms the connection, and resets it when the socket is closed. So where that is done
/// at once, the other process gets no connection, and has nothing to wonder about.
pub fn dial_unseen(address: SocketAddr) -> io::Result<TcpStream> {
    begin_to_connect(address, |socket| {
        sockopt::set_tcp_quickack(socket, false)?;
        sockopt::set_socket_linger(socket, Some(Duration::ZERO))
    })
}

/// The socket's local port is marked as reusable: it is taken from the system's range, and must not keep a
/// process of this host from listening on that port when the configuration names it.
fn begin_to_connect(
    address: SocketAddr,
    prepare: impl FnOnce(&OwnedFd) -> Result<(), Errno>,
) -> io::Result<TcpStream> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = descriptors::open(|| Ok(rustix::net::socket_with(family, SocketType::STREAM, flags, None)?))?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    prepare(&socket)?;
    match rustix::net::connect(&socket, &address) {
        Ok(()) | Err(Errno::INPROGRESS | Errno::INTR) => Ok(TcpStream::from_std(StdStream::from(socket))),
        Err(error) => Err(error.into()),
    }
}
