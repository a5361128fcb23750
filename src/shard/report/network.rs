//! The peers of a process, and its links to them.

use serde::{Deserialize, Serialize};

use crate::replica::output::FlowLimit;
use crate::types::status::Word;
use crate::types::tls::TlsMode;

use super::replica::Completeness;

/// Another process, as far as this one knows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Peer {
    /// Its name.
    pub process: String,
    /// Whether there is a link to it.
    pub connected: bool,
    /// Whether its database has all logs. This is unknown while it is not connected.
    pub database: Word<Completeness>,
    /// On the leader: the last entry that it has acknowledged.
    pub acknowledged_index: Option<u64>,
    /// On the leader: the last entry that it has delivered to its host.
    pub delivered_index: Option<u64>,
    /// On the leader: the median time that it takes to answer a heartbeat.
    pub median_answer_seconds: Option<f64>,
    /// `None` while it is not connected.
    pub link: Option<Link>,
}

/// The link to a peer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Link {
    /// The round trip without occasional delays.
    pub round_trip_seconds: f64,
    /// The number of TCP connections.
    pub connections: usize,
    /// Whether it uses TLS.
    pub encrypted: bool,
    /// The bytes sent on it, after compression.
    pub sent_bytes: u64,
    /// The bytes of entries that may be unacknowledged.
    pub window_bytes: usize,
    /// The bytes of entries that are unacknowledged.
    pub in_flight_bytes: usize,
    /// The bytes acknowledged in the last second, before compression.
    pub bytes_per_second: u64,
    /// On the leader: the entries that the peer has not acknowledged.
    pub lag_entries: Option<u64>,
    /// On the leader: what limits the peer's throughput.
    pub limited_by: Word<FlowLimit>,
    /// Entries wait because of `raft.link_bytes_per_s`, which counts as a limit of the network.
    pub rate_limited: bool,
}

/// Why the last connection to a process has failed or ended.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct LinkError {
    /// The name of that process.
    pub to: String,
    /// Its shard, unless it belongs to this one.
    pub shard: Option<u16>,
    /// For the operator.
    pub error: String,
    /// An older connection is still open, but would not come back after a restart.
    pub has_old_connection: bool,
    /// Between members of one shard: one has refused the other within the last few seconds.
    pub refused: bool,
}

impl LinkError {
    /// For the operator. `from` is the process that reports the error.
    pub(crate) fn sentence(&self, from: &str) -> String {
        let state = if self.refused { "is refused" } else { "has failed" };
        format!("The link of {from} to {} {state}: {}.", self.to, self.error)
    }
}

/// The traffic since the start of the replica.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Network {
    /// The bytes received, with headers.
    pub received_bytes: u64,
    /// The bytes sent, with headers.
    pub sent_bytes: u64,
    /// The frames dropped at a full queue or lost with a connection.
    pub dropped_frames: u64,
    /// The connections that either side has refused.
    pub refused_handshakes: u64,
}

/// The state of the certificates.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Tls {
    /// Whether the links use TLS.
    pub mode: Word<TlsMode>,
    /// When the certificate or an intermediate expires, in seconds since 1970.
    pub certificate_expires_at: u64,
    /// The same for the CA.
    pub ca_expires_at: Option<u64>,
    /// When the replica begins to warn about the expiry of the certificate.
    pub certificate_warns_from: Option<u64>,
    /// The same for the CA.
    pub ca_warns_from: Option<u64>,
    /// How often changed files have been loaded.
    pub reloads: u64,
    /// Why the present files are not in use.
    pub reload_error: Option<String>,
    /// What is about to expire, or is unsafe.
    pub warnings: Vec<String>,
}
