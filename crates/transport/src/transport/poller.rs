//! The transport's part of its owner's poll, and the meaning of its tokens.

use std::io;

use mio::event::Event;
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};

/// The number of tokens that the transport reserves.
pub const TOKENS: usize = 1 << 24;
/// The slot of a bulk connection is below this.
pub const BULK_SLOTS_MAX: usize = TOKENS_PER_LINK - 1;

const TOKENS_PER_LINK: usize = 1 << 9;
const FIRST_HANDSHAKE: usize = 4;
const FIRST_CLUSTER: usize = 1 << 19;
const FIRST_LINK: usize = 1 << 20;
const BOTH_DIRECTIONS: Interest = Interest::READABLE.add(Interest::WRITABLE);

/// The owner of a socket. Components with few sockets use one token for all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Listener,
    Inquiries,
    Prober,
    Channels,
    Handshake(usize),
    Cluster(usize),
    Control { link: usize },
    Bulk { link: usize, slot: usize },
}

pub struct Poller {
    registry: Registry,
    first_token: usize,
}

impl Poller {
    pub fn new(registry: Registry, first_token: usize) -> Self {
        Self { registry, first_token }
    }

    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    pub fn token(&self, source: Source) -> Token {
        let number = match source {
            Source::Listener => 0,
            Source::Inquiries => 1,
            Source::Prober => 2,
            Source::Channels => 3,
            Source::Handshake(slot) => FIRST_HANDSHAKE + slot,
            Source::Cluster(slot) => FIRST_CLUSTER + slot,
            Source::Control { link } => FIRST_LINK + link * TOKENS_PER_LINK,
            Source::Bulk { link, slot } => FIRST_LINK + link * TOKENS_PER_LINK + 1 + slot,
        };
        Token(self.first_token + number)
    }

    /// `None` if the token is not one of the transport's.
    pub fn source(&self, token: Token) -> Option<Source> {
        Some(match token.0.checked_sub(self.first_token)? {
            0 => Source::Listener,
            1 => Source::Inquiries,
            2 => Source::Prober,
            3 => Source::Channels,
            number @ FIRST_HANDSHAKE..FIRST_CLUSTER => Source::Handshake(number - FIRST_HANDSHAKE),
            number @ FIRST_CLUSTER..FIRST_LINK => Source::Cluster(number - FIRST_CLUSTER),
            number @ FIRST_LINK..TOKENS => {
                let link = (number - FIRST_LINK) / TOKENS_PER_LINK;
                match ((number - FIRST_LINK) % TOKENS_PER_LINK).checked_sub(1) {
                    None => Source::Control { link },
                    Some(slot) => Source::Bulk { link, slot },
                }
            }
            _ => return None,
        })
    }

    /// Watches a new socket in both directions.
    pub fn register(&self, socket: &mut TcpStream, source: Source) -> io::Result<()> {
        self.registry.register(socket, self.token(source), BOTH_DIRECTIONS)
    }

    /// Gives a socket to another owner, which gets an event if the socket is ready.
    pub fn reassign(&self, socket: &mut TcpStream, source: Source) -> io::Result<()> {
        self.registry.reregister(socket, self.token(source), BOTH_DIRECTIONS)
    }
}

/// A read would return data, the end or an error.
pub fn is_readable(event: &Event) -> bool {
    event.is_readable() || event.is_read_closed() || event.is_error()
}

/// A write would succeed or return an error.
pub fn is_writable(event: &Event) -> bool {
    event.is_writable() || event.is_write_closed() || event.is_error()
}
