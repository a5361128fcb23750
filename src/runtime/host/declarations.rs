//! What a host declares about its data, whichever interface it uses.

use crate::types::snapshot::{HostProfile, TimestampLimits};

/// What a host declares about its logs and snapshots, in [`crate::Host::declarations`].
///
/// ```
/// let declarations = mako_raft::Declarations::default().with_format(2);
/// ```
// The fields are private, so the global functions can declare nothing that a `Host` cannot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Declarations {
    format: u32,
    timestamp_limits: Option<TimestampLimits>,
}

impl Declarations {
    /// The newest format of its own logs and snapshots that the host can read. The numbers are the
    /// host's, and the default is 0. [`crate::Shard::host_format`] says which it may write.
    #[must_use]
    pub fn with_format(self, newest: u32) -> Self {
        Self { format: newest, ..self }
    }

    /// For a host with a watermark whose timestamps can run out: the highest that it can handle, and
    /// the one to assume for a member that has reported none. The library only warns, so the host
    /// must stop at [`crate::Shard::timestamp_limit`].
    #[must_use]
    pub fn with_timestamp_limit(self, own: u64, unreported: u64) -> Self {
        Self { timestamp_limits: Some(TimestampLimits { own, unreported }), ..self }
    }

    /// The caller adds what follows from the host's callbacks.
    pub(crate) fn profile(self) -> HostProfile {
        let Self { format, timestamp_limits } = self;
        HostProfile { format, timestamp_limits, ..HostProfile::default() }
    }
}
