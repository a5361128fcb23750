//! The vocabulary: one type per idea, so that a slot can't be passed for an index.

use std::fmt;
use std::num::NonZeroU64;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty), $prefix:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
    };
}

number!(
    /// A partition: one worker's ordered stream of logs. The row of `site.server`, counted from 0
    /// across all files.
    PartitionId(u32), "");
number!(
    /// A site: one replica of one partition, numbered from 0 in reading order across all files.
    SiteId(u16), "");
number!(
    /// A Raft group: partitions with the same voting processes. Numbered from 0 in the order of
    /// their first partition; the same number in every process.
    GroupId(u16), "group ");
number!(
    /// A log's position in its partition's stream: 1, 2, 3, ... without a gap, the same on every replica.
    Slot(u64), "");
number!(
    /// A Raft term.
    Term(u64), "");
number!(
    /// A position in the Raft log.
    LogIndex(u64), "");
number!(
    /// What the members of a shard may send and write. 0 is what the first version of protocol 6 knows; each later one
    /// adds to it, once every member knows that.
    Level(u16), "level ");

impl Level {
    /// Every peer supports it, and a leader commits it before anything else.
    pub const CURRENT: Level = Level(11);

    // What stored logs can imply. Only the meaning of a finding still depends on it.

    /// Timestamps, takeovers and clean stops.
    pub const WATERMARK: Level = Level(7);
    /// Clusters, and the origins of databases in snapshots and findings.
    pub const ORIGINS: Level = Level(8);
    /// Compressed entries.
    pub const COMPRESSION: Level = Level(9);
}

/// The levels that a process speaks, both ends included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Levels {
    /// It can't be a member of a shard below this one.
    pub min: Level,
    /// Nor of one above this one.
    pub max: Level,
}

impl Levels {
    /// Those of this version. The lowest stays 0, or a shard of 0.7.0 below level 11 would refuse it.
    pub const OURS: Levels = Levels { min: Level(0), max: Level::CURRENT };

    /// It can be a member of a shard at `level`.
    pub fn contains(self, level: Level) -> bool {
        (self.min..=self.max).contains(&level)
    }
}

impl fmt::Display for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "levels {} to {}", self.min.0, self.max.0)
    }
}

/// A process of the shard: all the sites mapped to one name. Numbered from 0 in the order in
/// which the processes first appear among the sites; the same number in every process of the shard.
/// After a membership change, the member table assigns the numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProcessId(pub u16);

/// From now on messages call the processes by these names, in the order of their numbers. The threads of a
/// running shard use that shard's own names instead.
pub fn name_processes(names: Vec<String>) {
    super::names::set_fallback((0..=u16::MAX).map(ProcessId).zip(names).collect());
}

impl ProcessId {
    /// As in the shard's files; the number where these were not read, as in the simulator.
    pub fn name(self) -> String {
        super::names::lookup(self).unwrap_or_else(|| self.0.to_string())
    }
}

impl fmt::Display for ProcessId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {}", self.name())
    }
}

/// One start of one process: a random number, never zero, never used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RunId(pub u64);

impl RunId {
    /// A short form that tells incarnations apart. It is never zero.
    pub fn tag(self) -> u32 {
        ((self.0 ^ (self.0 >> 32)) as u32).max(1)
    }
}

impl fmt::Display for RunId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// One more admission each millisecond reaches it in fifty days; the next id must still be a number.
pub const MEMBER_ID_MAX: u64 = u32::MAX as u64;

/// A member's Raft id. Given by a lineage or an admission, and never used twice in a lineage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId(pub NonZeroU64);

impl MemberId {
    /// The id as raft-rs wants it.
    pub fn get(self) -> u64 {
        self.0.get()
    }

    /// `None` for 0, which raft-rs uses for "nobody".
    pub fn new(raw: u64) -> Option<Self> {
        NonZeroU64::new(raw).map(Self)
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {}", self.0)
    }
}

/// A moment on a clock that is handed in: microseconds since an origin that the caller chose.
/// It never goes backwards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(pub u64);

impl Time {
    /// Milliseconds from `earlier` to this moment; 0 when `earlier` is later.
    pub fn millis_since(self, earlier: Time) -> u64 {
        self.0.saturating_sub(earlier.0) / 1_000
    }

    /// This moment plus `millis` milliseconds.
    pub fn plus_millis(self, millis: u64) -> Time {
        Time(self.0.saturating_add(millis.saturating_mul(1_000)))
    }
}
