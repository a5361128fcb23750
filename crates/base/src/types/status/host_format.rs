//! The newest format of its own logs and snapshots that a host may write.

use crate::ids::ProcessId;

/// Why a host may not write the format that it has declared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FormatObstacle {
    /// This member has not been heard since this process started.
    Unheard(ProcessId),
    /// The host of this member has reported this older format.
    Format(ProcessId, u32),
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
        let cause = match self.obstacle? {
            FormatObstacle::Unheard(it) => format!("{} has not reported its format", it.name()),
            FormatObstacle::Format(it, format) => {
                format!("the host of {} reads only format {format}", it.name())
            }
            FormatObstacle::Removed => "this process has been removed or replaced".to_owned(),
        };
        let Self { declared, writable, .. } = self;
        Some(format!("The host writes format {writable} instead of {declared}, because {cause}"))
    }
}
