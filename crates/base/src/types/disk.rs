//! What is measured about the disk of a data directory, and the judgement that follows from it.

use bytes::{BufMut as _, BytesMut};

use super::reader::{Malformed, Reader};
use super::status::words;

/// A replica rewrites one small file at least this often, to measure its disk.
pub const PROBE_INTERVAL_MS: u64 = 2_000;

/// The judgement of a replica's disk. If several apply, the last one is reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiskState {
    /// No fault is known.
    #[default]
    Healthy,
    /// It keeps syncing much more slowly than the disk of another voter.
    Slow,
    /// The Raft log on it cannot be read, or it has failed an operation in the last few seconds.
    Damaged,
    /// Only the reserve is free, so the replica takes no further logs.
    ShortOfSpace,
    /// It has not finished a write for several seconds.
    Hung,
}

words!(DiskState {
    Healthy => "healthy",
    Slow => "slow",
    Damaged => "damaged",
    ShortOfSpace => "short_of_space",
    Hung => "hung",
});

impl DiskState {
    /// The position in this list is the code on the wire.
    pub const ALL: [Self; 5] =
        [Self::Healthy, Self::Slow, Self::Damaged, Self::ShortOfSpace, Self::Hung];

    /// Whether the replica can append logs to its Raft log.
    pub fn takes_logs(self) -> bool {
        !matches!(self, Self::ShortOfSpace | Self::Hung)
    }
}

/// What a replica tells its peers about its disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskReport {
    /// Its own judgement.
    pub state: DiskState,
    /// The longer of its last two probes. `None` if commits do not wait for a sync.
    pub sync_us: Option<u64>,
}

impl DiskReport {
    pub(super) fn encode(self, out: &mut BytesMut) {
        out.put_slice(&[self.state as u8, self.sync_us.is_some().into()]);
        if let Some(us) = self.sync_us {
            out.put_u64_le(us);
        }
    }

    pub(super) fn decode(rest: &mut Reader) -> Result<Self, Malformed> {
        let state = DiskState::ALL.get(usize::from(rest.u8()?)).ok_or("an unknown disk state")?;
        Ok(Self { state: *state, sync_us: rest.optional(Reader::u64)? })
    }
}

/// What the storage has measured. The default knows nothing, and restricts nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskReadings {
    /// `None` if the file system does not report its free space.
    pub space: Option<Space>,
    /// `None` if nothing probes the disk.
    pub probes: Option<Probes>,
    /// A part of the Raft log cannot be read.
    pub is_damaged: bool,
    /// How many operations on the data directory the disk has failed.
    pub failures: u64,
}

/// The space of a Raft log, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// Free on the file system, or in spare segments. Other programs may take it at any time.
    pub free_bytes: u64,
    /// Allocated to the current segment and the next, and not written yet.
    pub allocated_bytes: u64,
    /// Taken by the log from its first entry on.
    pub log_bytes: u64,
    /// The length of a full segment, which follows the free space.
    pub segment_bytes: u64,
}

/// The writes that measure a disk. They have the same size on every replica, whatever its load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Probes {
    /// How many have finished.
    pub count: u64,
    /// The duration of the last one. `None` if commits do not wait for a sync.
    pub last_us: Option<u64>,
}

/// The free space that a replica needs, so that the storage can give up what is optional.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpaceDemand {
    /// The writers wait if less than this is free. Spare segments give way before that.
    pub reserve_bytes: u64,
    /// They have waited for so long that backups must give way too.
    pub is_overdue: bool,
    /// The entries that the log has taken and not written yet. No snapshot may use their space.
    pub unwritten_bytes: u64,
}

/// The disk of one replica, for the operator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskStatus {
    /// The judgement.
    pub report: DiskReport,
    /// See [`SpaceDemand::reserve_bytes`].
    pub reserve_bytes: u64,
    /// The growth of the Raft log between two checkpoints, given the free space.
    pub checkpoint_bytes: u64,
}
