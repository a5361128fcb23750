//! A TCP proxy that delays, holds and resets connections. Unlike the firewall it needs no rights.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rustix::event::{poll, PollFd, PollFlags, Timespec};
use rustix::io::Errno;
use rustix::net::{sockopt, AddressFamily, SocketFlags, SocketType};

/// The sender waits if a direction holds this much, which is about the size of socket buffers.
const BUFFER_BYTES: usize = 1 << 20;
const READ_BYTES: usize = 64 << 10;

/// The sending process and the receiving one.
type Direction = [usize; 2];

/// The path of the connections that one process opens to another.
pub struct Route {
    direction: Direction,
    listener: TcpListener,
    target: SocketAddr,
}

impl Route {
    pub fn listen(direction: Direction, address: SocketAddr, target: SocketAddr) -> Self {
        let listener = TcpListener::bind(address)
            .unwrap_or_else(|error| panic!("the proxy cannot listen on {address}: {error}"));
        listener.set_nonblocking(true).unwrap();
        Self { direction, listener, target }
    }

    fn accept(&self) -> io::Result<Connection> {
        let (accepted, _) = self.listener.accept()?;
        accepted.set_nonblocking(true)?;
        // A blocking connect would stop all routes if the target is frozen and its backlog is full.
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let onward =
            rustix::net::socket_with(AddressFamily::INET, SocketType::STREAM, flags, None)?;
        let [from, to] = self.direction;
        let connection = Connection {
            sockets: [accepted, onward.into()],
            flows: [[from, to], [to, from]].map(|direction| Flow { direction, ..Flow::default() }),
        };
        for socket in &connection.sockets {
            socket.set_nodelay(true)?;
        }
        match rustix::net::connect(&connection.sockets[1], &self.target) {
            Ok(()) | Err(Errno::INPROGRESS) => Ok(connection),
            Err(error) => Err(error.into()),
        }
    }
}

#[derive(Default)]
struct Faults {
    delays: BTreeMap<Direction, Duration>,
    held: Vec<Direction>,
    pending_resets: Vec<Direction>,
}

pub struct Proxy {
    faults: Arc<Mutex<Faults>>,
    /// A byte wakes the thread, and the end of the stream ends it.
    waker: UnixStream,
    thread: Option<JoinHandle<()>>,
}

impl Proxy {
    pub fn start(routes: Vec<Route>) -> Self {
        let (waker, wakeups) = UnixStream::pair().unwrap();
        wakeups.set_nonblocking(true).unwrap();
        let faults = Arc::default();
        let shared = Arc::clone(&faults);
        let thread = std::thread::spawn(move || forward(&routes, &shared, &wakeups));
        Self { faults, waker, thread: Some(thread) }
    }

    pub fn delay(&self, direction: Direction, delay: Duration) {
        self.change(|faults| _ = faults.delays.insert(direction, delay));
    }

    /// Forwards nothing in this direction until [`Self::clear`].
    pub fn hold(&self, direction: Direction) {
        self.change(|faults| faults.held.push(direction));
    }

    /// Resets the current connections between two processes. New ones are accepted.
    pub fn reset(&self, processes: [usize; 2]) {
        self.change(|faults| faults.pending_resets.push(processes));
    }

    pub fn clear(&self) {
        self.change(|faults| {
            faults.delays.clear();
            faults.held.clear();
        });
    }

    fn change(&self, change: impl FnOnce(&mut Faults)) {
        change(&mut self.faults.lock().unwrap());
        (&self.waker).write_all(&[0]).expect("the proxy runs");
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let _ = self.waker.shutdown(Shutdown::Both);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn forward(routes: &[Route], faults: &Mutex<Faults>, mut wakeups: &UnixStream) {
    let mut connections: Vec<Connection> = Vec::new();
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let dialled = await_work(routes, &connections, faults, wakeups);
        if matches!(wakeups.read(&mut buffer), Ok(0)) {
            return;
        }
        let mut faults = faults.lock().unwrap();
        for direction in faults.pending_resets.drain(..) {
            connections.retain(|it| it.flows.iter().all(|flow| flow.direction != direction));
        }
        connections.retain_mut(|it| it.serve(&faults, &mut buffer).is_ok() && !it.is_finished());
        connections.extend(dialled.iter().filter_map(|route| route.accept().ok()));
    }
}

/// Waits for a socket or the end of a delay, and returns the routes that have a new connection.
fn await_work<'a>(
    routes: &'a [Route],
    connections: &[Connection],
    faults: &Mutex<Faults>,
    wakeups: &UnixStream,
) -> Vec<&'a Route> {
    let mut polled: Vec<_> =
        routes.iter().map(|route| PollFd::new(&route.listener, PollFlags::IN)).collect();
    polled.push(PollFd::new(wakeups, PollFlags::IN));
    let held = faults.lock().unwrap().held.clone();
    let (now, mut delays) = (Instant::now(), Vec::new());
    for Connection { sockets, flows } in connections {
        for (side, flow) in flows.iter().enumerate() {
            if flow.wants_input() {
                polled.push(PollFd::new(&sockets[side], PollFlags::IN));
            }
            match flow.chunks.front().filter(|_| !held.contains(&flow.direction)) {
                Some(&(due, _)) if due > now => delays.push(due - now),
                Some(_) => polled.push(PollFd::new(&sockets[1 - side], PollFlags::OUT)),
                None => {}
            }
        }
    }
    let timeout = delays.into_iter().min().map(|it| Timespec::try_from(it).unwrap());
    rustix::io::retry_on_intr(|| poll(&mut polled, timeout.as_ref())).unwrap();
    let ready = routes.iter().zip(polled).filter(|(_, it)| !it.revents().is_empty());
    ready.map(|(route, _)| route).collect()
}

/// Flow `i` reads from socket `i`, and writes to the other one.
struct Connection {
    sockets: [TcpStream; 2],
    flows: [Flow; 2],
}

impl Connection {
    fn serve(&mut self, faults: &Faults, buffer: &mut [u8]) -> io::Result<()> {
        let unless_blocked = |error: io::Error| match error.kind() {
            ErrorKind::WouldBlock => Ok(()),
            _ => Err(error),
        };
        for (side, flow) in self.flows.iter_mut().enumerate() {
            if flow.wants_input() {
                let delay = faults.delays.get(&flow.direction).copied().unwrap_or_default();
                flow.read(&self.sockets[side], delay, buffer).or_else(unless_blocked)?;
            }
            if !faults.held.contains(&flow.direction) {
                flow.write(&self.sockets[1 - side]).or_else(unless_blocked)?;
            }
        }
        Ok(())
    }

    fn is_finished(&self) -> bool {
        self.flows.iter().all(|flow| flow.state == State::Finished)
    }
}

impl Drop for Connection {
    /// Resets both sides, unless both have closed the connection in order.
    fn drop(&mut self) {
        if !self.is_finished() {
            for socket in &self.sockets {
                let _ = sockopt::set_socket_linger(socket, Some(Duration::ZERO));
            }
        }
    }
}

#[derive(Default, PartialEq)]
enum State {
    #[default]
    Open,
    /// The sender has closed its side.
    Draining,
    Finished,
}

/// One direction of a connection.
#[derive(Default)]
struct Flow {
    direction: Direction,
    /// With the time at which each is due.
    chunks: VecDeque<(Instant, Vec<u8>)>,
    bytes: usize,
    state: State,
}

impl Flow {
    fn wants_input(&self) -> bool {
        self.state == State::Open && self.bytes < BUFFER_BYTES
    }

    fn read(&mut self, mut from: &TcpStream, delay: Duration, buffer: &mut [u8]) -> io::Result<()> {
        match from.read(buffer)? {
            0 => self.state = State::Draining,
            count => {
                self.chunks.push_back((Instant::now() + delay, buffer[..count].to_vec()));
                self.bytes += count;
            }
        }
        Ok(())
    }

    fn write(&mut self, mut to: &TcpStream) -> io::Result<()> {
        while let Some((_, chunk)) = self.chunks.front_mut().filter(|it| it.0 <= Instant::now()) {
            let count = to.write(chunk)?;
            self.bytes -= count;
            chunk.drain(..count);
            if chunk.is_empty() {
                self.chunks.pop_front();
            }
        }
        if self.state == State::Draining && self.chunks.is_empty() {
            self.state = State::Finished;
            to.shutdown(Shutdown::Write)?;
        }
        Ok(())
    }
}
