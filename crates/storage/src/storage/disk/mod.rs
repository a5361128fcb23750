//! The durable Raft log: what a replica asks to be written becomes records in segment files, and comes
//! back as [`Recovered`](crate::types::durable::Recovered) when the process starts again.
//!
//! Owns the data directory of one group. It decides nothing about Raft: it keeps what it is given, in
//! order, and says honestly what it found. It never drops anything that was synced, but for what a log start makes void, and
//! never guesses: damage that a crash can't explain is an error that names the file and the offset.
//!
//! ```text
//! LOCK                      the process number of who has the directory open and locked
//! META                      format (`directory/meta.rs`), fingerprints of the shard,
//!                           process, group, its partitions, how often it was opened: 0 until there is a segment
//! segment-0000000001.log    records from byte 4096 on, up to `segment_bytes`; a larger record has a
//! segment-0000000002.log    segment of its own, longer than the others
//! segment-0000000003.log    while the log is open, the next segment waits empty (`prepare.rs`)
//! spare.log                 is to become the next segment
//! spare-0000000001.log      a compacted segment that waits to be reused (`spares.rs`)
//! SYNCED                    how far the log is known to be synced (`integrity/mark.rs`)
//! STATE, state-*            the snapshot (`../snapshot/durable.rs`)
//! ```
//!
//! Open `append.rs` first for the way in, `recovery.rs` for the way back, `record.rs` for the bytes. `survey.rs` looks at a log
//! and changes nothing, and `salvage.rs` reads what follows damage.
//!
//! The log is kept from its beginning, which is entry 1 or the last log start that was written. A log start
//! ([`LogStart`](crate::types::log_start::LogStart)) is the first record of a segment of its own; the segments before it are
//! removed (`beginning.rs`). A checkpoint is a log start as well, in the middle of the log: what is before it is removed when the
//! replica says so (`checkpoint.rs`).
//!
//! One kind of damage cannot be told from a crash: the loss of what a killed process had synced since it last wrote `SYNCED`,
//! which it does every second. With [`Durability::Fsync`], a log that was closed with [`DiskLog::close`] has no such blind spot.

mod append;
pub(super) mod appender;
mod background;
mod beginning;
mod checkpoint;
mod directory;
pub mod error;
pub mod files;
mod growth;
mod index;
mod integrity;
mod outlines;
mod prepare;
mod progress;
mod reader;
mod reassign;
mod record;
mod recovery;
mod retained;
mod room;
mod salvage;
mod segment;
pub mod simulated;
mod spares;
pub mod survey;
#[cfg(test)]
mod tests;
mod upkeep;
mod workshop;
mod write_rate;

use crate::ids::{GroupId, PartitionId, ProcessId};

pub use append::DiskLog;
pub(super) use directory::Directory;
pub use error::DiskError;
pub use files::{FileSystem, RealFiles};
pub use reassign::reassign_unused;
pub use room::RoomLeft;
pub(super) use spares::Spares;
pub use directory::layout::{check_layout, group_directory, logged_groups, make_private, RESTORE_DIRECTORY};
pub use directory::presence::Presence;

/// Length of a segment of the durable log. 64 MiB is long enough that starting one is rare, and short enough to prepare ahead.
/// The log is compacted by whole segments, so a short log gets shorter ones.
pub fn segment_bytes(log_disk_bytes: u64) -> u64 {
    const MIB: u64 = 1 << 20;
    (log_disk_bytes / 8 / MIB).clamp(1, 64) * MIB
}

/// What an acknowledged write has survived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// A power cut: `append` returns after fdatasync where a write asks for it.
    Fsync,
    /// The end of this process, but no power cut: the operating system writes when it likes.
    Os,
}

/// How the next segment is made ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prepare {
    /// By a thread of the log's own, ahead of time, and filled with zeros: overwriting written blocks
    /// makes fdatasync about twice as fast as filling reserved ones.
    InBackground,
    /// At the moment it is needed, by the caller of `append`; no thread. For the simulator.
    OnDemand,
}

/// How a log directory is opened.
#[derive(Clone, Debug)]
pub struct DiskOptions {
    /// Length of a segment file in bytes: 8 KiB to 1 GiB. The first segments, and those on a small disk, are shorter (`growth.rs`).
    pub segment_bytes: u64,
    /// What an acknowledged write has survived.
    pub durability: Durability,
    /// How the next segment is made ready.
    pub prepare: Prepare,
    /// [`Recovered::tail`](crate::types::durable::Recovered::tail) takes at most so much memory in
    /// bytes, but holds at least one entry.
    pub memory_tail_bytes: u64,
    /// The outlines of the entries before that tail take about so much memory at most, until the replica has applied them.
    pub outline_bytes: u64,
    /// A number for what the log depends on in the shard's configuration: a directory written under another one is refused.
    pub shard_fingerprint: u64,
    /// One for hosts and ports too, which alone tells two shards with the same names apart: a directory with another one is
    /// refused as well.
    pub addressed_fingerprint: u64,
    /// The operator's order: a directory with this one in place of `addressed_fingerprint` is taken, and has that from then on.
    pub moved_from: Option<u64>,
    /// This process.
    pub process: ProcessId,
    /// The group.
    pub group: GroupId,
    /// Its partitions, ascending: a directory that was written for others is refused.
    pub partitions: Vec<PartitionId>,
}

impl DiskOptions {
    /// The usual settings for a group of one partition: 64 MiB segments, fsync, prepared in the background.
    pub fn new(shard_fingerprint: u64, process: ProcessId, group: GroupId) -> Self {
        Self {
            segment_bytes: 64 << 20,
            durability: Durability::Fsync,
            prepare: Prepare::InBackground,
            memory_tail_bytes: 256 << 20,
            outline_bytes: 0,
            shard_fingerprint,
            addressed_fingerprint: shard_fingerprint,
            moved_from: None,
            process,
            group,
            partitions: vec![PartitionId(0)],
        }
    }
}
