//! What a handshake knows about this process and about its own purpose.

use super::greeting::{Claims, Identity, Role};
use super::name_tag::NameTag;
use crate::ids::{Level, ProcessId, RunId, Time};
use crate::transport::settings::TransportConfig;

/// The timeout for each step of a dialled bulk connection. It is long because the other side uses
/// the connection as soon as it has answered, so giving up can end the link.
pub(super) const BULK_TIMEOUT_MS: u64 = 10_000;

/// Whether this process uses TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsMode {
    Off,
    /// A peer without TLS gets a plaintext link.
    Optional,
    Required,
}

/// What this process offers and demands in every handshake.
#[derive(Debug, Clone, Copy)]
pub struct Policy {
    pub identity: Identity,
    pub name: Option<NameTag>,
    pub tls: TlsMode,
    /// See [`TransportConfig::is_local_only`].
    pub is_local_only: bool,
    pub timeout_ms: u64,
    /// Another incarnation is refused if the connected one was heard within this time.
    pub claim_ms: u64,
}

impl Policy {
    /// Without TLS or a name.
    pub fn new(config: &TransportConfig) -> Self {
        let TransportConfig { me, run, fingerprint, levels, ref limits, .. } = *config;
        let claims = Claims { is_current: true, ..Claims::default() };
        let required = Level::CURRENT;
        Self {
            identity: Identity { me, run, fingerprint, levels, required, claims },
            name: None,
            tls: TlsMode::Off,
            is_local_only: config.is_local_only,
            timeout_ms: limits.handshake_ms,
            claim_ms: limits.claim_ms,
        }
    }
}

/// Why a connection is dialled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// The first connection of a link.
    Link,
    /// Another connection for the link with this token.
    Bulk {
        role: Role,
        token: u64,
    },
    Inquiry,
    /// For the reports of another shard.
    Cluster,
}

/// An outgoing connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Dial {
    pub peer: ProcessId,
    pub purpose: Purpose,
    /// Whether to use TLS in [`TlsMode::Optional`].
    pub prefers_tls: bool,
    /// The timeout for TCP's handshake.
    pub connect_ms: u64,
}

impl Dial {
    pub fn bulk(peer: ProcessId, role: Role, token: u64, is_encrypted: bool) -> Self {
        let purpose = Purpose::Bulk { role, token };
        Self { peer, purpose, prefers_tls: is_encrypted, connect_ms: BULK_TIMEOUT_MS }
    }
}

/// An existing link, which a new connection may join or replace.
#[derive(Debug, Clone, Copy)]
pub struct LinkState {
    pub run: RunId,
    pub silent_ms: u64,
    pub seems_dead: bool,
    pub is_encrypted: bool,
    /// `None` if the link cannot take another bulk connection.
    pub token: Option<u64>,
}

/// The facts that can change during a handshake, and are therefore read at each decision.
pub trait Environment {
    fn now(&self) -> Time;
    fn policy(&self) -> &Policy;
    fn is_peer(&self, process: ProcessId) -> bool;
    fn link(&self, peer: ProcessId) -> Option<LinkState>;
    /// Whether the certificate on this connection is trusted now, and valid for `process`.
    fn check_certificate(&self, process: ProcessId) -> Result<(), String>;
    /// The dialling side has neither closed the connection nor sent anything after its hello.
    fn awaits_answer(&self) -> bool;
}
