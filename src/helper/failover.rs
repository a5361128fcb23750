//! The global functions for a host with a watermark.

use std::sync::Arc;

use super::host::FailoverHost;
use super::{directory, lifecycle, registration, submission, HelperError};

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
    match directory::port(0) {
        Some(partition) => partition.watermark(),
        None => directory::served_ports().first().map_or(0, |partition| partition.watermark()),
    }
}
