//! Runs the state machine on a socket: reads what its stage waits for, and carries out its actions.

use std::io::{self, ErrorKind, IoSlice, Read};
use std::net::{IpAddr, SocketAddr};

use mio::net::TcpStream;

use super::failure::Failure;
use super::greeting::{Greeting, GREETING_BYTES, OTHER_SHARD};
use super::machine::{Action, Established, Input, Machine, Stage};
use super::policy::{Dial, Environment, LinkState, Policy};
use crate::ids::{ProcessId, Time};
use crate::tls::Session;
use crate::transport::encryption::{Channel, Encryption, Outcome, TlsHandshake};
use crate::transport::local_only;
use crate::transport::peers::{Peer, Peers};
use crate::transport::poller::Poller;
use crate::transport::socket::{self, is_connected};

/// What handshakes need to know about the links that are up.
pub trait LinkStates {
    fn state(&self, peer: ProcessId, now: Time) -> Option<LinkState>;
    /// The number of links whose connections the peer dials.
    fn accepted_links(&self) -> usize;
    /// Behind NAT, these differ from the addresses of the peers' hosts.
    fn remote_addresses(&self) -> Vec<IpAddr>;
}

/// A read-only view of the transport.
pub struct Context<'a> {
    pub policy: &'a Policy,
    /// The name of this process.
    pub name: &'a str,
    pub encryption: Option<&'a Encryption>,
    pub poller: &'a Poller,
    pub peers: &'a Peers,
    pub links: &'a dyn LinkStates,
    pub now: Time,
}

impl Context<'_> {
    /// Begins to connect to `address`, if this process may talk to it.
    pub fn connect(&self, address: SocketAddr) -> io::Result<TcpStream> {
        if self.policy.is_local_only {
            local_only::check_address(address)?;
        }
        socket::dial(address)
    }
}

/// A connection in its handshake. Its owner registers the socket for both directions.
pub struct Handshake {
    machine: Machine,
    channel: Channel,
    address: SocketAddr,
    tls: Option<TlsHandshake>,
    /// The socket may have something to report.
    is_ready: bool,
}

impl Handshake {
    /// `dial` is `None` for an accepted connection.
    pub fn new(
        socket: TcpStream,
        address: SocketAddr,
        dial: Option<Dial>,
        context: &Context,
    ) -> Self {
        let machine = match dial {
            Some(dial) => Machine::dialled(dial, context.now),
            None => Machine::accepted(context.policy.timeout_ms, context.now),
        };
        Self {
            machine,
            channel: Channel::new(socket),
            address,
            tls: None,
            is_ready: dial.is_none(),
        }
    }

    /// The address of the other side.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn dial(&self) -> Option<Dial> {
        self.machine.dial()
    }

    pub fn stage(&self) -> Stage {
        self.machine.stage()
    }

    pub fn timeout(&self, now: Time) -> Option<Failure> {
        self.machine.timeout(now)
    }

    pub fn restart_timer(&mut self, now: Time) {
        self.machine.restart_timer(now);
    }

    pub fn channel_mut(&mut self) -> &mut Channel {
        &mut self.channel
    }

    pub fn into_channel(self) -> Channel {
        self.channel
    }

    /// The socket has had an event.
    pub fn wake(&mut self) {
        self.is_ready = true;
    }

    /// Continues until there is a result or the socket would block. After a failure the connection
    /// can be dropped, unless it is in [`Stage::Draining`].
    pub fn advance(&mut self, context: &Context) -> Option<Result<Established, Failure>> {
        // The TLS thread wakes the event loop without an event for the socket.
        while self.is_ready || self.stage() == Stage::Tls {
            let mut buffer = [0; 1_024];
            let input = match self.read(&mut buffer) {
                Ok(input) => input?,
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => Input::Error(error),
            };
            let input = self.check_other_side(input, context);
            let action = self.machine.handle(input, &Facts { context, channel: &self.channel });
            if let Some(result) = self.execute(action, context).transpose() {
                return Some(result);
            }
        }
        self.is_ready = false;
        None
    }

    /// Replaces the first input of a connection that this process may not use.
    fn check_other_side<'a>(&self, input: Input<'a>, context: &Context) -> Input<'a> {
        if !context.policy.is_local_only || !matches!(input, Input::Connected | Input::FirstByte(_))
        {
            return input;
        }
        match local_only::refusal(self.channel.socket(), self.address) {
            Ok(refusal) => refusal.map_or(input, Input::NotLocal),
            Err(error) => Input::Error(error),
        }
    }

    /// `None` while the TLS handshake waits.
    fn read<'a>(&mut self, buffer: &'a mut [u8]) -> io::Result<Option<Input<'a>>> {
        let count = match self.stage() {
            Stage::Connecting if is_connected(self.channel.socket())? => {
                return Ok(Some(Input::Connected))
            }
            Stage::Connecting | Stage::Done => return Err(ErrorKind::WouldBlock.into()),
            Stage::Detecting => match self.channel.socket().peek(&mut buffer[..1])? {
                0 => 0,
                _ => return Ok(Some(Input::FirstByte(buffer[0]))),
            },
            Stage::Tls => return Ok(self.continue_tls()),
            Stage::Greeting { missing } => match self.channel.read(&mut buffer[..missing]) {
                // In TLS 1.3 a client learns only now that its certificate was refused.
                Err(error) if error.kind() == ErrorKind::Other => {
                    return Ok(Some(Input::TlsRefused(error.to_string())));
                }
                result => result?,
            },
            Stage::Draining { .. } => self.channel.socket_mut().read(buffer)?,
        };
        Ok(Some(if count == 0 { Input::Closed } else { Input::Received(&buffer[..count]) }))
    }

    fn continue_tls(&mut self) -> Option<Input<'static>> {
        let input = match self.tls.as_mut()?.step(self.channel.socket(), &mut self.is_ready) {
            Outcome::Waiting => return None,
            Outcome::Complete(session) => {
                self.channel.encrypt(session);
                Input::TlsComplete
            }
            Outcome::Refused(reason) => Input::TlsRefused(reason),
            Outcome::Ended(error) => Input::Error(error),
        };
        // The session may already hold the greeting.
        (self.tls, self.is_ready) = (None, true);
        Some(input)
    }

    fn execute(
        &mut self,
        action: Action,
        context: &Context,
    ) -> Result<Option<Established>, Failure> {
        match action {
            Action::Continue => {}
            Action::StartTls => self.start_tls(context).map_err(Failure::Io)?,
            Action::Send(hello) => self.send(Some(hello)).map_err(Failure::Io)?,
            Action::SendName(name) => self.write(&name.encode()).map_err(Failure::Io)?,
            Action::Establish(answer, established) => {
                self.send(answer).map_err(Failure::Io)?;
                return Ok(Some(established));
            }
            Action::Refuse(refusal, failure) => {
                // The refusal stands even if the other side can no longer be told.
                let _ = self.send(refusal).and_then(|()| self.channel.shut_down());
                return Err(failure);
            }
            Action::Close(failure) => return Err(failure),
        }
        Ok(None)
    }

    fn start_tls(&mut self, context: &Context) -> io::Result<()> {
        let host_of = |dial: Dial| match dial.peer {
            OTHER_SHARD => Ok(""),
            peer => context.peers.get(peer).map(Peer::host).ok_or(ErrorKind::NotFound),
        };
        let host = self.dial().map(host_of).transpose()?;
        let encryption = context.encryption.ok_or(ErrorKind::Unsupported)?;
        let tls = self.tls.insert(encryption.begin_handshake(host)?);
        if host.is_some() {
            // This sends the first message without reading the answer.
            if let Outcome::Ended(error) = tls.step(self.channel.socket(), &mut false) {
                return Err(error);
            }
        }
        Ok(())
    }

    fn send(&mut self, greeting: Option<Greeting>) -> io::Result<()> {
        greeting.map_or(Ok(()), |greeting| self.write(&greeting.encode()))
    }

    /// The buffer of a new socket always has space for a whole message.
    fn write(&mut self, message: &[u8; GREETING_BYTES]) -> io::Result<()> {
        match self.channel.send(&[IoSlice::new(message)])? {
            GREETING_BYTES => self.channel.flush(),
            count => {
                Err(io::Error::other(format!("only {count} bytes of the handshake were sent")))
            }
        }
    }
}

/// The environment of one connection.
struct Facts<'a> {
    context: &'a Context<'a>,
    channel: &'a Channel,
}

impl Environment for Facts<'_> {
    fn now(&self) -> Time {
        self.context.now
    }

    fn policy(&self) -> &Policy {
        self.context.policy
    }

    fn is_peer(&self, process: ProcessId) -> bool {
        self.context.peers.get(process).is_some()
    }

    fn link(&self, peer: ProcessId) -> Option<LinkState> {
        self.context.links.state(peer, self.context.now)
    }

    fn check_certificate(&self, process: ProcessId) -> Result<(), String> {
        let Context { peers, name, .. } = *self.context;
        let certificate = self.channel.session().and_then(Session::peer_certificate);
        let certificate = certificate.ok_or("it presented no certificate")?;
        if process == OTHER_SHARD {
            return certificate.check_cluster_trust();
        }
        certificate.check_trust()?;
        // An unknown process has no name to check. It gets no link, but it may inquire.
        peers.subject(process, name).map_or(Ok(()), |subject| certificate.check_name(&subject))
    }

    fn awaits_answer(&self) -> bool {
        self.channel.socket().peek(&mut [0]).is_err_and(|it| it.kind() == ErrorKind::WouldBlock)
    }
}
