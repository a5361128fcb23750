//! The sender's two connections, and the processes at their other ends.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token, Waker};

use super::Memory;
use crate::cluster;

/// What a receiver answers with: about the size of an acknowledgement in Raft.
pub const ACK_BYTES: usize = 64;
/// A receiver that does not answer for so long has failed.
pub const PATIENCE: Duration = Duration::from_secs(10);

/// Behind the peers' tokens, which count from 0.
const WAKER: Token = Token(2);
const FILLING: u8 = 0x5a;

/// A receiving process; killed when dropped.
pub struct Receiver(Child);

impl Receiver {
    fn start(port: u16, bytes: usize, memory: Memory) -> Result<Self, String> {
        let program = cluster::own_program()?;
        let memory = memory.to_possible_value().expect("no variant is skipped");
        Command::new(program)
            .args(["floor-receiver", &port.to_string(), &bytes.to_string(), memory.get_name()])
            // Never written to: it ends when this process does.
            .stdin(Stdio::piped())
            .spawn()
            .map(Self)
            .map_err(|error| format!("starting a receiver: {error}"))
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        // It ends by itself when its connection does.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// One connection of the sender.
pub struct Peer {
    stream: TcpStream,
    /// Not written yet, of the messages sent.
    unsent: usize,
    /// Where in the sender's memory the next byte is.
    at: usize,
    /// Acknowledgement bytes received.
    answered: usize,
    _receiver: Receiver,
}

/// The sender's end.
pub struct Sender {
    poll: Poll,
    events: Events,
    /// Both receivers.
    pub peers: Vec<Peer>,
    block: usize,
    memory: Vec<u8>,
    /// The memory before this offset has been written to.
    touched: usize,
}

/// The allocator takes zeroed memory straight from the kernel, so its pages do not exist yet.
pub fn allocate(bytes: usize, is_fresh: bool) -> Vec<u8> {
    vec![if is_fresh { 0 } else { FILLING }; bytes]
}

fn failed(error: &std::io::Error) -> String {
    format!("the floor's sockets: {error}")
}

impl Sender {
    /// Two receivers of messages of `bytes`; they acknowledge each, or none where `bytes` is 0. `block` bytes are queued at a time.
    ///
    /// # Errors
    /// The system refuses something.
    pub fn new(bytes: usize, block: usize, memory: Memory) -> Result<Self, String> {
        let poll = Poll::new().map_err(|error| failed(&error))?;
        let mut peers = Vec::new();
        for index in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").map_err(|error| failed(&error))?;
            let port = listener.local_addr().map_err(|error| failed(&error))?.port();
            let receiver = Receiver::start(port, bytes, memory)?;
            let (stream, _) = listener.accept().map_err(|error| failed(&error))?;
            stream
                .set_nodelay(true)
                .and_then(|()| stream.set_nonblocking(true))
                .map_err(|error| failed(&error))?;
            let mut stream = TcpStream::from_std(stream);
            poll.registry()
                .register(&mut stream, Token(index), Interest::READABLE | Interest::WRITABLE)
                .map_err(|error| failed(&error))?;
            peers.push(Peer { stream, unsent: 0, at: 0, answered: 0, _receiver: receiver });
        }
        let length = memory.kept_bytes().unwrap_or(block);
        let touched = if memory.is_fresh() { 0 } else { length };
        let memory = allocate(length, memory.is_fresh());
        Ok(Self { poll, events: Events::with_capacity(16), peers, block, memory, touched })
    }

    /// What ends [`Sender::look`] from another thread.
    ///
    /// # Errors
    /// The system refuses it.
    pub fn waker(&self) -> Result<Waker, String> {
        Waker::new(self.poll.registry(), WAKER).map_err(|error| failed(&error))
    }

    /// Adds a message to each peer's queue.
    pub fn queue(&mut self) {
        // Sending pages that were never written would read the kernel's one page of zeros.
        let end = self.memory.len().min(self.touched + self.block);
        self.memory[self.touched..end].fill(FILLING);
        self.touched = end;
        self.peers.iter_mut().for_each(|peer| peer.unsent += self.block);
    }

    /// Writes what the sockets take and reads what has come.
    ///
    /// # Errors
    /// A receiver is gone.
    pub fn move_bytes(&mut self) -> Result<(), String> {
        self.peers
            .iter_mut()
            .try_for_each(|peer| peer.send(&self.memory).and_then(|()| peer.receive()))
    }

    /// Sleeps until a socket is ready.
    ///
    /// # Errors
    /// None became ready within [`PATIENCE`].
    pub fn wait(&mut self) -> Result<(), String> {
        let begin = Instant::now();
        if !self.look(PATIENCE)? && begin.elapsed() >= PATIENCE {
            return Err("the baseline's receivers do not answer".into());
        }
        Ok(())
    }

    /// Whether a socket becomes ready, or somebody wakes this thread, within `time`.
    ///
    /// # Errors
    /// The system refuses to look.
    pub fn look(&mut self, time: Duration) -> Result<bool, String> {
        self.poll.poll(&mut self.events, Some(time)).map_err(|error| failed(&error))?;
        Ok(!self.events.is_empty())
    }
}

impl Peer {
    /// Bytes that are queued.
    pub fn unsent(&self) -> usize {
        self.unsent
    }

    /// Messages acknowledged.
    pub fn acknowledged(&self) -> usize {
        self.answered / ACK_BYTES
    }

    fn send(&mut self, memory: &[u8]) -> Result<(), String> {
        while self.unsent > 0 {
            let end = memory.len().min(self.at + self.unsent);
            match self.stream.write(&memory[self.at..end]) {
                Ok(count) => {
                    self.unsent -= count;
                    self.at = (self.at + count) % memory.len();
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(failed(&error)),
            }
        }
        Ok(())
    }

    fn receive(&mut self) -> Result<(), String> {
        let mut buffer = [0; 4096];
        loop {
            match self.stream.read(&mut buffer) {
                Ok(0) => return Err("a receiver of the baseline exited".into()),
                Ok(count) => self.answered += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(failed(&error)),
            }
            // A short read has emptied the socket; the next byte makes it ready again.
            if self.answered.is_multiple_of(ACK_BYTES) {
                return Ok(());
            }
        }
    }
}
