//! The thread that answers the clients of the status endpoint. `client.rs` has one of them.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use mio::event::Event;
use mio::net::TcpListener;
use mio::{Events, Poll, Token, Waker};

use super::client::Client;
use super::connection::{Connection, Listener, PortTls};
use super::control_socket::ControlSocket;
use super::history::LOOK_EVERY;
use super::identity::Identity;
use super::request::Asked;
use super::Https;
use crate::sys::{affinity, descriptors};
use crate::transport::listen;

const LISTENER: Token = Token(0);
const STOP: Token = Token(1);
const FIRST_CLIENT: usize = 2;
/// Open connections. Further clients of the port wait in its backlog until one can be dropped.
const CLIENTS_MAX: usize = 128;
/// The memory for answers that clients are slow to read. Beyond it the oldest such client is dropped.
const ANSWERS_BYTES_MAX: usize = 48 << 20;
/// After a client could not be accepted.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

/// The response to a command, and a long body that follows it.
pub type Response = (Vec<u8>, Option<Box<dyn io::Read + Send>>);

/// Who knows what clients want to know.
pub trait Informant: Send {
    /// What a client gets.
    fn answer(&mut self, asked: Asked) -> Vec<u8>;
    /// Carries out a command, which comes from the control socket unless it has an operator.
    fn command(&mut self, path: String, _operator: Option<&str>) -> Response {
        (self.answer(Asked::Order(path)), None)
    }
    /// Called every two seconds.
    fn look(&mut self) {}
}

impl<F: FnMut(Asked) -> Vec<u8> + Send> Informant for F {
    fn answer(&mut self, asked: Asked) -> Vec<u8> {
        self(asked)
    }
}

/// A running endpoint. Dropped: its thread is joined and its port free.
pub struct StatusEndpoint {
    stopping: Arc<AtomicBool>,
    stop: Waker,
    thread: Option<JoinHandle<()>>,
}

impl StatusEndpoint {
    /// Listens at each address and at the control socket, and gives each client what `informant` says, on a thread of its own.
    ///
    /// # Errors
    /// The system's, where it can't listen there or has no thread left.
    pub fn open(
        addresses: &[SocketAddr],
        control: Option<ControlSocket>,
        informant: impl Informant + 'static,
    ) -> io::Result<Self> {
        let ports = listen(addresses).map_err(io::Error::other)?;
        Self::open_with(ports, None, control, None, informant)
    }

    /// The same for ports that are already bound. They speak HTTPS if `https` is given. A request that
    /// names another replica than `identity` is refused.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_with(
        ports: Vec<TcpListener>,
        https: Option<Https>,
        control: Option<ControlSocket>,
        identity: Option<Identity>,
        informant: impl Informant + 'static,
    ) -> io::Result<Self> {
        Self::open_secured(ports, https.map(PortTls::from), control, identity, informant)
    }

    pub(super) fn open_secured(
        ports: Vec<TcpListener>,
        tls: Option<PortTls>,
        control: Option<ControlSocket>,
        identity: Option<Identity>,
        informant: impl Informant + 'static,
    ) -> io::Result<Self> {
        let ports = ports.into_iter().map(|listener| Listener::Port(listener, tls.clone()));
        let mut listeners: Vec<Listener> = ports.chain(control.map(Listener::Control)).collect();
        let poll = descriptors::with_standard_taken(Poll::new)?;
        for listener in &mut listeners {
            listener.register(poll.registry(), LISTENER)?;
        }
        let stop = descriptors::with_standard_taken(|| Waker::new(poll.registry(), STOP))?;
        let stopping = Arc::new(AtomicBool::new(false));
        let server = Server {
            poll,
            listeners,
            identity: identity.map(Arc::new),
            informant: Box::new(informant),
            stopping: stopping.clone(),
            clients: VecDeque::with_capacity(CLIENTS_MAX),
            next_token: FIRST_CLIENT,
            next_look: Instant::now(),
            accepts_later: false,
        };
        let thread =
            std::thread::Builder::new().name("mako-raft-stat".into()).spawn(move || {
                affinity::inherit_from_process();
                server.run();
            })?;
        Ok(Self { stopping, stop, thread: Some(thread) })
    }

    /// Tells it to end and waits for nothing: what its answer looks at may never answer.
    pub fn leave(mut self) {
        drop(self.thread.take());
    }
}

impl Drop for StatusEndpoint {
    fn drop(&mut self) {
        self.stopping.store(true, Ordering::Release);
        let woken = self.stop.wake();
        // Without a thread it was left alone.
        if let (Ok(()), Some(thread)) = (woken, self.thread.take()) {
            // It panicked if this fails, and has ended all the same.
            let _ = thread.join();
        }
    }
}

struct Server {
    poll: Poll,
    listeners: Vec<Listener>,
    identity: Option<Arc<Identity>>,
    informant: Box<dyn Informant>,
    stopping: Arc<AtomicBool>,
    clients: VecDeque<Client>,
    next_token: usize,
    next_look: Instant,
    /// Somebody may wait who could not be accepted.
    accepts_later: bool,
}

impl Server {
    fn run(mut self) {
        let mut events = Events::with_capacity(CLIENTS_MAX);
        // The event for `STOP` is lost if the waker is closed first, as after `leave`.
        while !self.stopping.load(Ordering::Acquire) {
            match self.poll.poll(&mut events, Some(self.patience())) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => {
                    log::warn!("the status endpoint has stopped: {error}");
                    return;
                }
                Ok(()) => {}
            }
            if std::mem::take(&mut self.accepts_later) {
                self.accept_all();
            }
            for token in events.iter().map(Event::token) {
                match token {
                    STOP => return,
                    LISTENER => self.accept_all(),
                    token => self.serve(token),
                }
            }
            let now = Instant::now();
            let is_due = |client: &&Client| client.due_at().is_some_and(|until| until <= now);
            let due: Vec<Token> =
                self.clients.iter().filter(is_due).map(|client| client.token).collect();
            due.into_iter().for_each(|token| self.serve(token));
            if now >= self.next_look {
                self.next_look = now + LOOK_EVERY;
                self.informant.look();
                for listener in &mut self.listeners {
                    listener.restore(self.poll.registry(), LISTENER);
                }
            }
        }
    }

    /// Until something is to be done without an event.
    fn patience(&self) -> Duration {
        let now = Instant::now();
        let asks = self.clients.iter().filter_map(Client::due_at).chain([self.next_look]);
        let asks = asks.map(|until| until.saturating_duration_since(now));
        asks.chain(self.accepts_later.then_some(ACCEPT_AGAIN)).min().unwrap_or(LOOK_EVERY)
    }

    fn accept_all(&mut self) {
        (0..self.listeners.len()).for_each(|which| self.accept_all_at(which));
    }

    /// Looks at `stopping` itself: clients that come faster than they are answered must not delay a shutdown.
    fn accept_all_at(&mut self, which: usize) {
        while !self.stopping.load(Ordering::Acquire) {
            // A crowd at the port must not lock the operator out.
            if !self.listeners[which].is_control() && !self.has_room() {
                return self.accepts_later = true;
            }
            match self.listeners[which].accept() {
                // A client that is gone already costs itself the answer.
                Ok(connection) => drop(self.welcome(connection)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error)
                    if matches!(
                        error.kind(),
                        io::ErrorKind::Interrupted | io::ErrorKind::ConnectionAborted
                    ) => {}
                // Out of descriptors, say: those that were answered make room.
                Err(_) if self.make_room() => {}
                // No event will come for who waits already.
                Err(_) => return self.accepts_later = true,
            }
        }
    }

    fn welcome(&mut self, mut connection: Connection) -> io::Result<()> {
        let token = Token(self.next_token);
        self.next_token = self.next_token.wrapping_add(1).max(FIRST_CLIENT);
        connection.register(self.poll.registry(), token)?;
        if self.clients.len() >= CLIENTS_MAX {
            self.make_room();
        }
        self.clients.push_back(Client::new(token, connection, self.identity.clone()));
        self.serve(token);
        Ok(())
    }

    fn has_room(&self) -> bool {
        self.clients.len() < CLIENTS_MAX || self.clients.iter().any(Client::is_dispensable)
    }

    /// Drops one client, preferably one that loses nothing by it. False if none may be dropped.
    fn make_room(&mut self) -> bool {
        self.dismiss_oldest(Client::is_answered) || self.dismiss_oldest(Client::is_dispensable)
    }

    fn dismiss_oldest(&mut self, among: impl Fn(&Client) -> bool) -> bool {
        let index = self.clients.iter().position(among);
        let Some(oldest) = index.and_then(|index| self.clients.remove(index)) else { return false };
        oldest.dismiss(&mut *self.informant);
        true
    }

    fn serve(&mut self, token: Token) {
        let Some(index) = self.clients.iter().position(|client| client.token == token) else {
            return;
        };
        if !self.clients[index].goes_on(&mut *self.informant).unwrap_or(false) {
            self.clients.remove(index);
        }
        while self.clients.iter().map(Client::answer_bytes).sum::<usize>() > ANSWERS_BYTES_MAX
            && self.dismiss_oldest(|client| {
                client.token != token && client.answer_bytes() > 0 && !client.has_body()
            })
        {}
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{Shutdown, TcpStream as Client};

    use super::*;

    const LONG_BYTES: usize = 16 << 20;

    fn at(host: &str, port: u16) -> [SocketAddr; 1] {
        [SocketAddr::new(host.parse().unwrap(), port)]
    }

    fn long(_: Asked) -> Vec<u8> {
        b"partition ".repeat(LONG_BYTES / 10)
    }

    fn short(_: Asked) -> Vec<u8> {
        b"short\n".to_vec()
    }

    /// Connects and ends its input, which is answered without the wait for a request.
    fn ask_nothing(address: impl std::net::ToSocketAddrs) -> Client {
        let client = Client::connect(address).unwrap();
        client.shutdown(Shutdown::Write).unwrap();
        client
    }

    /// An endpoint that answers with the request as it understood it.
    fn echoing() -> (StatusEndpoint, SocketAddr) {
        let ports = listen(&at("127.0.0.1", 0)).unwrap();
        let address = ports[0].local_addr().unwrap();
        let echo = |asked| format!("{asked:?}").into_bytes();
        (StatusEndpoint::open_with(ports, None, None, None, echo).unwrap(), address)
    }

    fn exchange(mut client: Client, request: &str) -> String {
        client.write_all(request.as_bytes()).unwrap();
        io::read_to_string(client).unwrap()
    }

    #[test]
    fn requests_that_come_late_or_in_pieces_are_answered_in_http() {
        let (_endpoint, address) = echoing();
        let [late, mut begun] = [(); 2].map(|()| Client::connect(address).unwrap());
        begun.write_all(b"GET /li").unwrap();
        assert_eq!(exchange(Client::connect(address).unwrap(), "status\n"), "Wrong(400)");
        assert!(exchange(begun, "ve HTTP/1.1\r\n\r\n").contains("/live"));
        assert!(exchange(late, "GET /live HTTP/1.1\r\n\r\n").contains("/live"));
    }

    #[test]
    fn a_burst_of_clients_is_served_and_idle_ones_make_room() {
        let (_endpoint, address) = echoing();
        let connect = |_| Client::connect(address).unwrap();
        let is_served = |client| exchange(client, "GET /live HTTP/1.1\r\n\r\n").contains("/live");
        let burst: Vec<Client> = (0..CLIENTS_MAX).map(connect).collect();
        assert!(burst.into_iter().rev().all(is_served));
        let mut idle: Vec<Client> = (0..CLIENTS_MAX).map(connect).collect();
        assert!(is_served(connect(0)));
        assert_eq!(exchange(idle.remove(0), ""), "Wrong(503)");
    }

    #[test]
    fn an_answer_longer_than_a_connection_takes_arrives_whole_past_clients_that_read_nothing() {
        let pid = std::process::id();
        let (host, port) = (format!("127.{}.{}.6", 1 + (pid >> 8) % 250, pid % 256), 31_200);
        let endpoint = StatusEndpoint::open(&at(&host, port), None, long).unwrap();
        let silent: Vec<Client> = (0..8).map(|_| ask_nothing((host.as_str(), port))).collect();
        let mut answer = Vec::new();
        let mut client = Client::connect((host.as_str(), port)).unwrap();
        client.write_all(&[0xff; 1000]).unwrap();
        client.shutdown(Shutdown::Write).unwrap();
        client.read_to_end(&mut answer).unwrap();
        assert_eq!(answer.len(), LONG_BYTES / 10 * 10);
        drop(endpoint);
        // Its port is free, although they are still connected.
        drop(StatusEndpoint::open(&at(&host, port), None, long).unwrap());
        drop(silent);
    }

    /// Its own event has come and gone: that it had no descriptor then is all that its server knows.
    #[test]
    fn a_client_that_could_not_be_accepted_is_accepted_later() {
        let pid = std::process::id();
        let (host, port) = (format!("127.{}.{}.6", 1 + (pid >> 8) % 250, pid % 256), 31_202);
        let listener = TcpListener::bind(format!("{host}:{port}").parse().unwrap()).unwrap();
        let poll = Poll::new().unwrap();
        let stopping = Arc::new(AtomicBool::new(false));
        let mut client = ask_nothing((host.as_str(), port));
        let server = Server {
            poll,
            listeners: vec![Listener::Port(listener, None)],
            identity: None,
            informant: Box::new(short),
            stopping: stopping.clone(),
            clients: VecDeque::new(),
            next_token: FIRST_CLIENT,
            next_look: Instant::now(),
            accepts_later: true,
        };
        let stop = Waker::new(server.poll.registry(), STOP).unwrap();
        let thread = std::thread::spawn(move || server.run());
        client.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        let mut answer = String::new();
        let read = client.read_to_string(&mut answer);
        stop.wake().unwrap();
        thread.join().unwrap();
        assert_eq!((read.ok(), answer.as_str()), (Some(6), "short\n"));
    }

    #[test]
    fn each_of_many_clients_that_say_nothing_is_answered() {
        let pid = std::process::id();
        let (host, port) = (format!("127.{}.{}.6", 1 + (pid >> 8) % 250, pid % 256), 31_204);
        let _endpoint = StatusEndpoint::open(&at(&host, port), None, short).unwrap();
        let connect = |_| Client::connect((host.as_str(), port)).unwrap();
        let clients: Vec<Client> = (0..48).map(connect).collect();
        for mut client in clients {
            let mut answer = String::new();
            client.read_to_string(&mut answer).unwrap();
            assert_eq!(answer, "short\n");
        }
    }

    #[test]
    fn it_answers_at_each_of_its_addresses() {
        let pid = std::process::id();
        let addresses = [6, 7].map(|last| {
            at(&format!("127.{}.{}.{last}", 1 + (pid >> 8) % 250, pid % 256), 31_203)[0]
        });
        // As where the process listens at two ports of one address.
        let doubled = [addresses, addresses].concat();
        let _endpoint = StatusEndpoint::open(&doubled, None, short).unwrap();
        for address in addresses {
            let mut answer = String::new();
            ask_nothing(address).read_to_string(&mut answer).unwrap();
            assert_eq!(answer, "short\n", "{address}");
        }
    }

    #[test]
    fn a_client_that_sends_without_end_is_dropped() {
        let pid = std::process::id();
        let (host, port) = (format!("127.{}.{}.6", 1 + (pid >> 8) % 250, pid % 256), 31_201);
        let _endpoint = StatusEndpoint::open(&at(&host, port), None, short).unwrap();
        let mut client = Client::connect((host.as_str(), port)).unwrap();
        let sent = (0..10_000).map_while(|_| client.write(&[7; 4096]).ok()).sum::<usize>();
        assert!(sent < 10_000 * 4096, "it was taken in: {sent} B");
    }
}
