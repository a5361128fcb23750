//! What the transport and the layers above it both need to know about a peer link.

/// The sequence in which a frame travels. Frames of one lane arrive in order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Lane {
    /// Heartbeats, votes and acknowledgements. They may overtake the other lanes, and are never
    /// overtaken by them.
    Control,
    /// Appends, including those without entries.
    #[default]
    Entries,
    /// Snapshots, and the entries that belong with them.
    Snapshot,
}

/// How entries are compressed, and snapshots on their way to a peer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Compression {
    /// They stay as they are.
    #[default]
    Off,
    /// LZ4, which is the faster one.
    Lz4,
    /// Zstandard at level 1, which compresses better.
    Zstd,
}

/// What the transport has measured on the link to one peer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinkStatus {
    /// The round trip without occasional delays, in microseconds.
    pub round_trip_us: u64,
    /// The same without the queues that load causes.
    pub min_round_trip_us: u64,
    /// The TCP connections of the link, including the control connection.
    pub connections: usize,
    /// The bytes written to those connections, after compression.
    pub sent_bytes: u64,
    /// The bytes of entries that have reached the peer over bulk connections.
    pub arrived_bytes: u64,
    /// The link uses TLS.
    pub is_encrypted: bool,
    /// Entries or snapshot data are queued that no connection has taken yet.
    pub has_backlog: bool,
    /// They wait because of `raft.link_bytes_per_s`.
    pub is_rate_limited: bool,
}

/// The status shows a refusal for this long. A refused process dials again every second.
pub const REFUSAL_MS: u64 = 5_000;

/// Why the last connection to a process has failed or ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkError {
    /// The process.
    pub to: LinkTarget,
    /// For the operator.
    pub cause: String,
    /// An older connection still works, but could not be opened again.
    pub has_old_connection: bool,
    /// Between members of one shard: one has recently refused the other.
    pub is_refusal: bool,
}

/// The process at the other end of a link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkTarget {
    /// One of this shard.
    Peer(super::ids::ProcessId),
    /// The voter of another shard with this name.
    OtherShard(u16, String),
}
