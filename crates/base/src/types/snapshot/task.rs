//! The snapshot work that the core requests, and the results that it gets back.
//!
//! The store holds one current snapshot and at most one draft. Tasks take effect in order, and a
//! task that names a job which has failed or ended is ignored.

use bytes::Bytes;
use raft::eraftpb::Entry;

use crate::types::ids::{LogIndex, PartitionId, Slot};
use crate::types::log_start::LogStart;

use super::{Manifest, Pace, SnapshotId};

/// Numbers one save, load, transfer or verification. Never reused by a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job(pub u64);

/// A snapshot that is about to be written.
#[derive(Clone, Debug, PartialEq)]
pub struct Draft {
    /// See [`Manifest::lineage`].
    pub lineage: u64,
    /// See [`Manifest::start`].
    pub start: LogStart,
    /// The partitions that get a part, ascending.
    pub partitions: Vec<PartitionId>,
    /// The size for which free space is required: exact, estimated, or 0 if unknown.
    pub expected_bytes: u64,
    /// If set, the commit fails unless the resulting manifest has this identity.
    pub expected_id: Option<SnapshotId>,
}

// `LogStart` lacks `Eq` only because raft-rs does not derive it for `ConfState`.
impl Eq for Draft {}

/// The entries in the gap file, which joins a snapshot to a Raft log that starts later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GapSpan {
    /// The lineage in which the last of them was fetched.
    pub lineage: u64,
    /// The entry before the first.
    pub after: LogIndex,
    /// The last entry.
    pub through: LogIndex,
}

impl GapSpan {
    /// The last entry that follows `index` without interruption, or `index` if the file has none.
    pub fn reach(self, index: LogIndex) -> LogIndex {
        if self.after <= index {
            self.through.max(index)
        } else {
            index
        }
    }
}

/// Work on the gap file.
#[derive(Clone, Debug, PartialEq)]
pub enum GapTask {
    /// Verifies the whole file. Answered with `GapStored`.
    Scan,
    /// Stores consecutive committed entries of this lineage durably. They replace the file unless they
    /// continue it. Answered with `GapStored`.
    Append(u64, Vec<Entry>),
    /// Reads some of the stored entries after this index. Answered with `GapEntries`.
    Read(LogIndex),
    /// Removes the file. Answered with `GapStored`.
    Remove,
}

// raft-rs does not derive `Eq` for `Entry`.
impl Eq for GapTask {}

/// Work for the snapshot store alone. Any job may end with [`SnapshotEvent::Failed`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreTask {
    /// Reads the whole current snapshot. Ends with `Verified` or `Damaged`.
    Verify(Job),
    /// Checks that the files of the current snapshot still exist. Only `Damaged` is reported.
    Inspect(Job),
    /// Checks the free space and starts a draft.
    Create(Job, Box<Draft>),
    /// Appends to a part of the draft. Answered with `Written`.
    Write(Job, PartitionId, Bytes),
    /// A paced draft is synced in small steps, and a save also keeps to the rate. A draft begins with
    /// `None`, which is full speed.
    Pace(Job, Option<Pace>),
    /// Sets the draft's [`LogStart::complete_at`], which a live scan knows only at its end.
    CompleteAt(Job, LogIndex),
    /// Makes the draft durable and current. Ends with `Stored`. For a save, the runtime holds this
    /// task back until the host has finished every part.
    Commit(Job),
    /// Opens the current snapshot for reading, which fails if it is not the one named. It stays
    /// readable until `End`, even if it is replaced or discarded.
    Open(Job, SnapshotId),
    /// Reads exactly `length` bytes of a part. Answered with `Data` or `Damaged`. After a part's
    /// first read, each one continues where the last one ended.
    Read {
        /// The job of `Open`.
        job: Job,
        /// Selects the part.
        partition: PartitionId,
        /// Counts the host's bytes, without framing.
        offset: u64,
        /// Greater than 0, and within the part.
        length: usize,
    },
    /// Ends a job: removes its draft, or closes its snapshot. If it is a save or a load, the host's
    /// writes or reads fail from now on with this reason.
    End(Job, String),
    /// Work on the gap file of a data directory.
    Gap(Job, GapTask),
    /// Removes the current snapshot.
    Discard,
}

/// Work that the core requests from the runtime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotTask {
    /// Work that does not involve the host.
    Store(StoreTask),
    /// Creates a draft, which the save callbacks fill when all apply workers have reached the work
    /// item with this job's number. Reports `Progress`, and `Returned` exactly once. If the draft
    /// cannot be created, the host is not called.
    Save(Job, Box<Draft>),
    /// The load callbacks read the current snapshot at the work item with this job's number.
    /// Reports `Progress`, and `Returned` exactly once. The load succeeded unless `Failed` or
    /// `Damaged` came first.
    Load(Job, SnapshotId),
    /// Delivery continues after these slots, which may be lower than those delivered before.
    Loaded(Vec<(PartitionId, Slot)>),
    /// The apply workers begin no further log callback until `Resume`. Answered with `Suspended`.
    Suspend(Job),
    /// The suspended apply workers drop all their logs, including those of this turn. None of these
    /// was submitted here.
    DiscardLogs,
    /// Ends the suspension.
    Resume,
}

/// A result for the core. Logs that were accepted or refused before it must be reported first.
#[derive(Clone, Debug, PartialEq)]
pub enum SnapshotEvent {
    /// The current snapshot is intact.
    Verified(Job, Box<Manifest>),
    /// The draft has become the current snapshot.
    Stored(Job, Box<Manifest>),
    /// A part of the draft now has this length.
    Written(Job, PartitionId, u64),
    /// The bytes of a part at this offset.
    Data(Job, PartitionId, u64, Bytes),
    /// What the gap file now holds durably.
    GapStored(Job, Option<GapSpan>),
    /// Consecutive entries from the gap file.
    GapEntries(Job, Vec<Entry>),
    /// The host has written or read this many bytes in total.
    Progress(Job, u64),
    /// Pacing has delayed this save by so many milliseconds in all. Precedes `Stored`.
    Delayed(Job, u64),
    /// No save or load callback of this job is running, and none will start.
    Returned(Job),
    /// The host has given back every writer of this save. Unless its save mode is `Blocking`, this
    /// follows `Returned` exactly once, whatever has become of the job.
    Finished(Job),
    /// No log callback is running, and all that have returned have been reported.
    Suspended(Job),
    /// The job has ended because the snapshot that it reads is corrupt, truncated or missing.
    Damaged(Job, String),
    /// The job has ended for another reason. Its draft, if any, is removed.
    Failed(Job, String),
}

impl SnapshotEvent {
    /// The host has finished its part of a save or a load.
    pub fn ends_callbacks(&self) -> bool {
        matches!(self, Self::Returned(_) | Self::Finished(_))
    }
}

/// Why an entry was not spilled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SpillError {
    /// Earlier entries are still being written. Try again later.
    Busy,
    /// A limit is reached, or the file cannot be written. The text names the setting to change.
    Full(String),
}

/// Temporary storage for consecutive committed entries of a replica without a data directory.
pub trait Spill: Send {
    /// Appends the next entry without waiting for the disk. An empty spill accepts any index.
    fn push(&mut self, entry: &Entry) -> Result<(), SpillError>;
    /// The index of the first entry that has not been released.
    fn first(&self) -> Option<u64>;
    /// Entries from `low` on: at least one, and no more once `max_bytes` are reached.
    fn read(&self, low: u64, max_bytes: u64) -> std::io::Result<Vec<Entry>>;
    /// Frees the entries up to and including `index`, which may be `u64::MAX`.
    fn release_through(&mut self, index: u64);
    /// The size of the entries held.
    fn bytes(&self) -> u64;
    /// An empty spill in the same place, with the same limit.
    fn another(&self) -> Box<dyn Spill>;
}
