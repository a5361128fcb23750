//! The thread that serves network clients, and their connections.
//!
//! Whoever has something to do (a listener, a client) has its turn, one after the other. A turn reads little, so that no client
//! holds up the others; who is not done has another one.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use mio::event::Event;
use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token, Waker};

use crate::runtime::threads::clock;
use crate::sys::{affinity, descriptors};
use crate::transport::{listen, own_addresses, TransportError};
use crate::types::rate_limiter::RateLimiter;

use super::waiting::{Admission, Waiting};
use super::wire::{self, Content};
use crate::helper::HelperError;

const STOP: Token = Token(0);
/// Mako's client has one connection to each port.
const CLIENTS_MAX: usize = 128;
/// What a turn reads at once, and how often.
const READ_BYTES: usize = 64 << 10;
const READS_PER_TURN: usize = 4;
/// A client with more answers on their way is not read.
const ANSWER_BYTES_MAX: usize = 64 << 10;
/// After a client could not be accepted.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

/// The first few may each have another reason.
static WARNINGS: RateLimiter = RateLimiter::with_burst(10, 1_000);

fn warn(line: &str) {
    if let Some(suppressed) = WARNINGS.admit(clock::now()) {
        log::warn!("{line}{suppressed}");
    }
}

/// Where `host` is on this machine.
pub fn addresses(host: &str, first_port: u16) -> Result<Vec<SocketAddr>, HelperError> {
    own_addresses(&[(host.to_owned(), first_port)]).map_err(cant_listen)
}

/// A running server. Dropped: its thread is joined and its ports are free.
pub struct Server {
    stop: Waker,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    /// Listens at these addresses for the first partition, and at the ports behind theirs for the others.
    pub fn open(first: &[SocketAddr], partitions: &[Arc<Waiting>]) -> Result<Self, HelperError> {
        let mut listeners = Vec::new();
        for (place, waiting) in (0..).zip(partitions) {
            let behind = |at: &SocketAddr| SocketAddr::new(at.ip(), at.port() + place);
            let addresses: Vec<SocketAddr> = first.iter().map(behind).collect();
            let opened = listen(&addresses).map_err(cant_listen)?;
            let port = addresses.first().map_or(0, SocketAddr::port);
            listeners.extend(opened.into_iter().map(|it| (it, port, waiting.clone())));
        }
        let started = start(listeners);
        let (stop, thread) = started.map_err(|error| {
            HelperError::Io(format!("cannot start the server for network clients: {error}"))
        })?;
        Ok(Self { stop, thread: Some(thread) })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let (Ok(()), Some(thread)) = (self.stop.wake(), self.thread.take()) {
            // It panicked if this fails, and has ended all the same.
            let _ = thread.join();
        }
    }
}

fn cant_listen(error: TransportError) -> HelperError {
    HelperError::Io(match error {
        // The transport's words are about replicas and their settings.
        TransportError::Listen { address, cause } => {
            format!("cannot listen on {address} for network clients: {cause}")
        }
        other => other.to_string(),
    })
}

type Listener = (TcpListener, u16, Arc<Waiting>);

fn start(mut listeners: Vec<Listener>) -> io::Result<(Waker, JoinHandle<()>)> {
    let poll = descriptors::with_standard_taken(Poll::new)?;
    for (place, (listener, ..)) in listeners.iter_mut().enumerate() {
        poll.registry().register(listener, Token(1 + place), Interest::READABLE)?;
    }
    let stop = descriptors::with_standard_taken(|| Waker::new(poll.registry(), STOP))?;
    let next_token = 1 + listeners.len();
    let clients = BTreeMap::new();
    let mut room = Room { poll, listeners, clients, next_token, read: vec![0; READ_BYTES] };
    let thread = std::thread::Builder::new().name("mako-raft-nc".into()).spawn(move || {
        affinity::inherit_from_process();
        if let Err(error) = room.run() {
            log::error!("the server for network clients has stopped: {error}");
        }
    })?;
    Ok((stop, thread))
}

/// What the thread has.
struct Room {
    poll: Poll,
    listeners: Vec<Listener>,
    clients: BTreeMap<Token, Client>,
    next_token: usize,
    read: Vec<u8>,
}

/// When somebody is to have the next turn.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    AtOnce,
    Later,
    AtAnEvent,
}

impl Room {
    fn run(&mut self) -> io::Result<()> {
        let mut events = Events::with_capacity(CLIENTS_MAX);
        let mut turns = BTreeSet::new();
        let mut patience = None;
        loop {
            match self.poll.poll(&mut events, patience) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                polled => polled?,
            }
            turns.extend(events.iter().map(Event::token));
            patience = None;
            for token in std::mem::take(&mut turns) {
                if token == STOP {
                    return Ok(());
                }
                let wait = match self.give_turn(token) {
                    Next::AtAnEvent => continue,
                    Next::AtOnce => Duration::ZERO,
                    Next::Later => ACCEPT_AGAIN,
                };
                turns.insert(token);
                patience = Some(patience.map_or(wait, |shortest: Duration| shortest.min(wait)));
            }
        }
    }

    fn give_turn(&mut self, token: Token) -> Next {
        if token.0 <= self.listeners.len() {
            // Accept as many connections per turn as a client gets reads. Otherwise they queue up
            // behind a busy client, which then appears to be the most idle one.
            let mut accepts = (0..READS_PER_TURN).map(|_| self.accept(token.0 - 1));
            return accepts.find(|&next| next != Next::AtOnce).unwrap_or(Next::AtOnce);
        }
        // It may have been dropped since.
        let Some(client) = self.clients.get_mut(&token) else { return Next::AtAnEvent };
        match client.take_turn(&mut self.read) {
            Ok(next) => next,
            Err(end) => {
                client.part(end);
                self.clients.remove(&token);
                Next::AtAnEvent
            }
        }
    }

    fn accept(&mut self, place: usize) -> Next {
        let (listener, port, waiting) = &self.listeners[place];
        let (mut connection, from) = match descriptors::accept(listener) {
            Ok(accepted) => accepted,
            Err(error) => match error.kind() {
                ErrorKind::WouldBlock => return Next::AtAnEvent,
                ErrorKind::Interrupted | ErrorKind::ConnectionAborted => return Next::AtOnce,
                _ => {
                    warn(&format!(
                        "port {port}: cannot accept new connections: {error}; trying again. If \
                         too many files are open, raise ulimit -n"
                    ));
                    return Next::Later;
                }
            },
        };
        let token = Token(self.next_token);
        self.next_token += 1;
        let interest = Interest::READABLE | Interest::WRITABLE;
        // Answers are small, and clients wait for them. A connection that refuses either is gone already.
        let is_up = connection.set_nodelay(true).is_ok()
            && self.poll.registry().register(&mut connection, token, interest).is_ok();
        if is_up {
            let name = format!("{from} on port {port}");
            let client = Client::new(connection, name, waiting.clone());
            if self.clients.len() == CLIENTS_MAX {
                self.drop_most_silent();
            }
            self.clients.insert(token, client);
        }
        Next::AtOnce
    }

    /// Connections that say nothing must not keep others out.
    fn drop_most_silent(&mut self) {
        let silent = self.clients.iter().min_by_key(|(_, client)| client.last_request);
        let token = silent.map(|(token, _)| *token);
        if let Some(mut client) = token.and_then(|token| self.clients.remove(&token)) {
            client.part(End::Dropped(format!(
                "the limit of {CLIENTS_MAX} clients was reached, and this one had been idle the \
                 longest"
            )));
        }
    }
}

/// How a connection ends.
enum End {
    ByClient,
    Dropped(String),
}

struct Client {
    connection: TcpStream,
    /// For lines.
    name: String,
    waiting: Arc<Waiting>,
    /// The beginning of a frame.
    heard: Vec<u8>,
    answers: Vec<u8>,
    has_ended: bool,
    /// Or when it connected.
    last_request: Instant,
}

impl Client {
    fn new(connection: TcpStream, name: String, waiting: Arc<Waiting>) -> Self {
        let (heard, answers) = (Vec::new(), Vec::new());
        let last_request = Instant::now();
        Self { connection, name, waiting, heard, answers, has_ended: false, last_request }
    }

    fn take_turn(&mut self, read: &mut [u8]) -> Result<Next, End> {
        for _ in 0..READS_PER_TURN {
            self.send_answers()?;
            if self.has_ended && self.answers.is_empty() {
                return Err(End::ByClient);
            }
            if self.has_ended || self.answers.len() > ANSWER_BYTES_MAX {
                return Ok(Next::AtAnEvent);
            }
            match self.connection.read(read) {
                Ok(0) => self.has_ended = true,
                Ok(count) => {
                    self.heard.extend_from_slice(&read[..count]);
                    self.answer_all().map_err(End::Dropped)?;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(Next::AtAnEvent),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return Err(End::ByClient),
            }
        }
        Ok(Next::AtOnce)
    }

    /// As much as the connection takes now.
    fn send_answers(&mut self) -> Result<(), End> {
        while !self.answers.is_empty() {
            match self.connection.write(&self.answers) {
                Ok(count) => drop(self.answers.drain(..count)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return Err(End::ByClient),
            }
        }
        Ok(())
    }

    fn answer_all(&mut self) -> Result<(), String> {
        let mut done = 0;
        while let Some(frame) = wire::read_frame(&self.heard[done..])? {
            done += frame.bytes;
            self.last_request = Instant::now();
            let code = self.receive(frame.content);
            wire::answer(frame.transaction, code, &mut self.answers);
        }
        self.heard.drain(..done);
        if self.heard.is_empty() {
            // Who is silent needs no memory.
            self.heard = Vec::new();
        }
        Ok(())
    }
    /// The error code for the client.
    fn receive(&self, content: Content) -> u8 {
        let (code, reason) = match content {
            Content::Heartbeat => return wire::OK,
            Content::Request(kind, values) => {
                let name = kind.name();
                match self.waiting.put(kind, values) {
                    Admission::Queued => return wire::OK,
                    Admission::BeganDropping => {
                        // This happens once per queue, so the rate limit must not swallow it.
                        log::warn!(
                            "network clients: dropping the oldest {name} requests from now on: \
                             a request from {} found the queue full, and the host has never \
                             called nc_get_{name}_requests for this partition",
                            self.name
                        );
                        return wire::OK;
                    }
                    Admission::Refused => (
                        wire::FULL,
                        format!("the queue is full; take the requests with nc_get_{name}_requests"),
                    ),
                }
            }
            Content::Malformed(kind) => {
                (wire::MALFORMED, format!("{} with arguments that are not a list", kind.name()))
            }
            Content::Unknown(id) => {
                let remedy =
                    "register the procedure ids of your network.h with mako_raft_nc_name_procedure";
                (wire::UNKNOWN, format!("the procedure {id:#010x} is unknown; {remedy}"))
            }
        };
        warn(&format!("network clients: a request of {} was refused: {reason}", self.name));
        code
    }

    /// The last that is done with it, before its connection is closed.
    fn part(&mut self, end: End) {
        let reason = match end {
            End::ByClient if self.heard.is_empty() => return,
            End::ByClient => "the connection ended in the middle of a request".to_owned(),
            End::Dropped(reason) => reason,
        };
        // What was received before is answered, as far as the connection takes it.
        let _ = self.send_answers();
        warn(&format!("network clients: {} is disconnected: {reason}", self.name));
    }
}
