//! The global functions for a host with a watermark.

use std::sync::Arc;
use std::time::Duration;

use super::host::FailoverHost;
use super::{directory, lifecycle, registration, submission, HelperError};
use crate::runtime::Cluster;

/// Turns the watermark on, until the shutdown. `host` replaces the leader and follower callbacks,
/// the pause callbacks and the step-down declaration.
///
/// # Errors
/// `Order` after `setup2`.
pub fn register_failover(host: Arc<dyn FailoverHost>) -> Result<(), HelperError> {
    // A host's destructor must run outside the lock.
    let register = || registration::replace_failover(Some(host.clone()));
    lifecycle::before_start("register_failover", register).map(drop)
}

/// As [`crate::Shard::promise`].
///
/// # Errors
/// `NotLeader` or `ShutDown`, which have no consequences for the database; `Invalid` for an unknown
/// partition; `Order` before `setup2` or without [`register_failover`].
pub fn promise(partition: u32, timestamp: u64) -> Result<(), HelperError> {
    let found =
        directory::port(partition).ok_or_else(|| directory::no_port("promise", partition))?;
    if !found.uses_watermark() {
        return Err(HelperError::Order("a promise needs register_failover before setup2".into()));
    }
    found.promise(timestamp).map_err(|refusal| submission::explain(refusal, &found))
}

/// As [`crate::Shard::watermark`]. It is 0 before `setup2`.
pub fn watermark() -> u64 {
    directory::first_port().map_or(0, |partition| partition.watermark())
}

/// As [`crate::Shard::replay_floor`]. It is 0 before `setup2`.
pub fn replay_floor() -> u64 {
    directory::first_port().map_or(0, |partition| partition.replay_floor())
}

/// Waits for at most `timeout` until the host has applied every transaction up to `timestamp`, and
/// returns how far it has. That is 0 before `setup2`, and while the database is missing or diverged.
pub fn wait_until_applied(timestamp: u64, timeout: Duration) -> u64 {
    directory::first_port().map_or(0, |partition| partition.wait_until_applied(timestamp, timeout))
}

/// As [`crate::Shard::read_barrier`], but it waits for the result.
///
/// # Errors
/// Those of that barrier, and `ShutDown` unless a replica is running.
pub fn read_barrier(timeout: Duration) -> Result<(), crate::Error> {
    let barrier = lifecycle::instance().ok_or(crate::Error::ShutDown)?.read_barrier(timeout);
    barrier.wait()
}

/// The cluster that this shard belongs to. It is `None` before `setup`, and without `raft.cluster`.
pub fn cluster() -> Option<Cluster> {
    lifecycle::cluster()
}

/// Declares the highest timestamp that this host can handle, and the one to assume for a member that
/// has reported none. The library reports and warns, but the host must stop at [`timestamp_limit`].
/// It can be called at any time, and holds until the shutdown.
pub fn set_timestamp_limit(own: u64, unreported: u64) {
    registration::step_down().declare_about_data(|it| it.with_timestamp_limit(own, unreported));
}

/// The lowest such limit among the members. An absent one counts with its last report to this process.
/// It waits for the event loop, and is `None` without a declaration or a running member.
pub fn timestamp_limit() -> Option<u64> {
    lifecycle::instance()?.runtime.timestamp_limit()
}
