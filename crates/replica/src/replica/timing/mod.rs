//! The time, and the measurements that timeouts depend on.
//!
//! - `clock.rs`: the time. Read this first
//! - `round_trips.rs`, `pace.rs`: the round trips to peers, and the pace of logs
//! - `disk_monitor.rs`, `callback_monitor.rs`, `link_monitor.rs`: this replica's disk, callbacks
//!   or entries make no progress
//! - `follower_progress.rs`: the same for a follower, as its leader sees it
//! - `own_progress.rs`: the same as the follower sees it, for `/ready`
//! - `marks.rs`: where the log was a moment ago
//! - `delivery_lag.rs`: whether a follower's host could take over soon
//! - `replay_meter.rs`: how long the logs would take to replay
//! - `backoff.rs`: the delay before an operation that has failed is tried again

pub(super) mod backoff;
pub(super) mod callback_monitor;
pub(super) mod clock;
pub(super) mod delivery_lag;
pub(super) mod disk_monitor;
pub(super) mod follower_progress;
pub(super) mod link_monitor;
pub(super) mod marks;
pub(super) mod own_progress;
mod pace;
pub(super) mod replay_meter;
pub(super) mod round_trips;

/// How long a transfer or a pause waits for queued logs in total. Full queues drain in seconds even
/// between regions, and a submitter that waits for `raft.submit_wait_ms` has its log refused.
pub(super) const DRAIN_MS_MAX: u64 = 20_000;
