//! `floor-receiver PORT BYTES MEMORY`: the far end of a floor.

use std::io::{ErrorKind, Read, Write};

use clap::Args;
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};

use super::wire::{allocate, ACK_BYTES, PATIENCE};
use super::Memory;

/// Read at most so much at a time.
const BUFFER_BYTES: usize = 256 << 10;

/// What `floor-receiver` is told.
#[derive(Clone, Debug, Args)]
pub struct ReceiverOptions {
    /// The sender's port on loopback
    port: u16,
    /// The size of each message to acknowledge; 0 turns acknowledgements off
    bytes: usize,
    /// The memory to receive into
    memory: Memory,
}

/// Reads and answers until the sender closes.
///
/// # Errors
/// The connection can't be made or fails.
pub fn run(options: &ReceiverOptions) -> Result<(), String> {
    match receive(options) {
        // The sender needs one of two answers, and may close before it has read the other.
        Err(error)
            if [ErrorKind::ConnectionReset, ErrorKind::BrokenPipe].contains(&error.kind()) =>
        {
            Ok(())
        }
        result => result.map_err(|error| format!("the floor's receiver: {error}")),
    }
}

fn receive(options: &ReceiverOptions) -> std::io::Result<()> {
    let ReceiverOptions { port, bytes, memory } = *options;
    let kept = memory.kept_bytes().unwrap_or(0);
    let stream = std::net::TcpStream::connect(("127.0.0.1", port))?;
    stream.set_nodelay(true)?;
    stream.set_nonblocking(true)?;
    let mut stream = TcpStream::from_std(stream);
    let mut poll = Poll::new()?;
    poll.registry().register(&mut stream, Token(0), Interest::READABLE)?;
    let mut events = Events::with_capacity(4);
    let mut buffer = allocate(kept.max(BUFFER_BYTES), memory.is_fresh());
    let (mut received, mut at) = (0, 0);
    loop {
        poll.poll(&mut events, Some(PATIENCE))?;
        loop {
            let end = buffer.len().min(at + BUFFER_BYTES);
            match stream.read(&mut buffer[at..end]) {
                Ok(0) => return Ok(()),
                Ok(count) => {
                    received += count;
                    at = if kept == 0 { 0 } else { (at + count) % buffer.len() };
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            }
            while bytes > 0 && received >= bytes {
                received -= bytes;
                // The sender has at most one message on its way: there is always room for this.
                stream.write_all(&[0x5a; ACK_BYTES])?;
            }
        }
    }
}
