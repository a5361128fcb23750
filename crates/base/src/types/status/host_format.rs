//! The newest format of its own logs and snapshots that a host may write.

use crate::ids::{Level, ProcessId};

/// Why a host may not write the format that it has declared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FormatObstacle {
    /// The `raft.level_max` of this process.
    OwnLevel,
    /// This member has not been heard since this process started.
    Unheard(ProcessId),
    /// This member runs an earlier release, or has a lower `raft.level_max`.
    Level(ProcessId),
    /// The host of this member has reported this older format.
    Format(ProcessId, u32),
    /// Every member is ready, and the shard has not committed the level yet.
    Uncommitted,
    /// This process has been removed, and no longer hears the members.
    Removed,
}

/// The formats of a host that has declared one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostFormatStatus {
    /// The newest that this host can read.
    pub declared: u32,
    /// The newest that it may write.
    pub writable: u32,
    /// Present if the two differ.
    pub obstacle: Option<FormatObstacle>,
}

impl HostFormatStatus {
    /// The message for the operator, if the declared format is held back.
    pub fn note(&self) -> Option<String> {
        let level = Level::HOST_FORMATS;
        let cause = match self.obstacle? {
            FormatObstacle::OwnLevel => format!("its raft.level_max is below {}", level.0),
            FormatObstacle::Unheard(it) => format!("{} has not reported its format", it.name()),
            FormatObstacle::Level(it) => format!(
                "{} runs an earlier release or has a raft.level_max below {}",
                it.name(),
                level.0
            ),
            FormatObstacle::Format(it, format) => {
                format!("the host of {} reads only format {format}", it.name())
            }
            FormatObstacle::Uncommitted => format!("the shard has not committed {level} yet"),
            FormatObstacle::Removed => "this process has been removed or replaced".to_owned(),
        };
        let Self { declared, writable, .. } = self;
        Some(format!("The host writes format {writable} instead of {declared}, because {cause}"))
    }
}
