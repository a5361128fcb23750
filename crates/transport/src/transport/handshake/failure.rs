//! The ways in which a handshake can fail.

use std::io;

use super::greeting::{Greeting, Refusal, Refused};
use super::name_tag::NameTag;

/// Why a connection was not established.
#[derive(Debug)]
pub enum Failure {
    /// One side does not need the connection, as after a port probe. This is not logged.
    Abandoned,
    Io(io::Error),
    ClosedDuringTls,
    ClosedBeforeGreeting,
    ConnectTimeout {
        ms: u64,
    },
    GreetingTimeout {
        ms: u64,
    },
    /// The peer has no TLS, which is optional here. A plaintext attempt may succeed.
    NeedsPlaintext,
    Unauthenticated(AuthenticationError),
    /// The other side's shard has this name, and ours has another. Its greeting is included.
    OtherName(NameTag, Greeting),
    /// This process has refused the other side, whose greeting is included if it was readable.
    Refused(Refused, Option<Greeting>),
    RefusedByPeer(Refusal, Greeting),
}

/// Why the two sides could not prove their identities to each other.
#[derive(Debug)]
pub enum AuthenticationError {
    /// The other side uses TLS, and this process does not.
    TlsOff,
    /// The other side does not use TLS.
    TlsRequired,
    /// The other side sends neither TLS nor a greeting.
    OtherProtocol,
    /// This process has no certificates, and the other side is another machine or another user.
    NotLocal(String),
    /// One side has refused the TLS handshake or the certificate of the other.
    Tls(String),
}

impl Failure {
    /// Whether one side has refused the other.
    pub fn is_refusal(&self) -> bool {
        matches!(
            self,
            Self::Unauthenticated(_)
                | Self::OtherName(..)
                | Self::Refused(..)
                | Self::RefusedByPeer(..)
        )
    }
}
