//! The clean stop: an entry that follows everything that a stopped host has executed, and raises the
//! watermark above it.

use crate::ids::LogIndex;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Retirement {
    #[default]
    None,
    /// A shutdown has asked the host to stop.
    Requested,
    /// The host has stopped for good, and all its logs and refusals have been reported.
    Complete,
}

#[derive(Debug, Default)]
pub struct CleanStop {
    retirement: Retirement,
    /// The entry, if one follows the last accepted log.
    proposed: Option<LogIndex>,
}

impl CleanStop {
    /// The host may have executed more since the last entry.
    pub fn invalidate(&mut self) {
        self.proposed = None;
    }

    pub fn host_retires(&mut self) {
        self.retirement = self.retirement.max(Retirement::Requested);
    }

    pub fn host_retired(&mut self) {
        self.retirement = Retirement::Complete;
    }

    pub fn is_retiring(&self) -> bool {
        self.retirement != Retirement::None
    }

    pub fn has_retired(&self) -> bool {
        self.retirement == Retirement::Complete
    }

    /// `is_pausing`: the host has stopped for a pause.
    pub fn is_due(&self, is_pausing: bool) -> bool {
        (is_pausing || self.retirement == Retirement::Complete) && self.proposed.is_none()
    }

    pub fn was_proposed(&mut self, index: LogIndex) {
        self.proposed = Some(index);
    }

    pub fn is_applied(&self, applied: LogIndex) -> bool {
        self.proposed.is_some_and(|index| index <= applied)
    }
}
