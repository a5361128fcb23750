//! The format of the host's own logs and snapshots, which may change only once all members can read it.

use super::{lifecycle, registration};

/// Declares the newest format that this host can read. It can be called at any time after `setup`, and
/// holds until the shutdown. A host that never calls it has format 0.
pub fn set_host_format(newest: u32) {
    registration::step_down().declare_about_data(|it| it.with_format(newest));
}

/// The newest format that the host may write: the lowest among the members, including learners. An
/// absent member counts with its last report to this process, and one that was never heard as 0.
/// It waits for the event loop.
pub fn host_format() -> u32 {
    let groups = lifecycle::instance().and_then(|it| it.runtime.status().ok()).unwrap_or_default();
    let writable = groups.iter().map(|(_, status)| status.host_format.map_or(0, |it| it.writable));
    writable.min().unwrap_or(0)
}
