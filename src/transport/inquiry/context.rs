//! What inquiries borrow from the transport.

use mio::{Registry, Token};

use crate::ids::Time;
use crate::transport::encryption::Encryption;
use crate::transport::handshake::Identity;

pub struct Context<'a> {
    pub identity: Identity,
    pub encryption: Option<&'a Encryption>,
    pub registry: &'a Registry,
    /// For the sockets of all inquiries.
    pub token: Token,
    pub now: Time,
    pub handshake_ms: u64,
}

impl Context<'_> {
    /// For a step of the handshake that begins now.
    pub fn deadline(&self) -> Time {
        self.now.plus_millis(self.handshake_ms)
    }
}
