//! What a leader and its followers exchange besides raft-rs's own messages.
//!
//! - `windows.rs`: applies the flow controllers to raft-rs and to snapshots
//! - `reports.rs`: the periodic reports of progress and credit
//! - `sync_schedule.rs`: how long a write, and with it its acknowledgement, may wait to share a sync

pub(super) mod reports;
pub(super) mod sync_schedule;
pub(super) mod windows;

pub(super) use reports::Reporter;
