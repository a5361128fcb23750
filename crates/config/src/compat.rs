//! Former items of `config`.

/// The value of `raft.grouping`, which is still accepted but has no effect.
#[deprecated(note = "all partitions with the same voters share one Raft group")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grouping {
    /// One Raft group for all partitions.
    Shard,
    /// Formerly one Raft group for each partition; now treated as `Shard`.
    Partition,
}

impl Grouping {
    /// The value as it is written in a configuration file.
    pub fn word(self) -> &'static str {
        match self {
            Self::Shard => "shard",
            Self::Partition => "partition",
        }
    }
}
