//! Submitting logs, refusing them, and waiting for their end.

use crate::runtime::threads::clock;
use crate::runtime::{Attempt, Partition, PartitionCounters, Refusal, Waited};
use crate::sys::cancel;
use crate::types::rate_limiter::RateLimiter;
use crate::types::snapshot::RefusalKind;

use super::{directory, refuse_in_callback, sole_executor, HelperError};

/// A refused log is worth a line, thousands of them are not. The first few may each have another reason.
static REFUSALS: RateLimiter = RateLimiter::with_burst(10, 1_000);

/// Copies and queues a log, whose length may be 0; its ticket: 1, 2, 3, ... per partition in acceptance
/// order. Waits at a full queue for at most `raft.submit_wait_ms`, and never inside a callback. Any
/// thread, also while it exits.
///
/// # Errors
/// `NotLeader`, `QueueFull`, `ShutDown`, `Internal` (the replica stopped itself), `Invalid` (unknown partition, too long), `Order` (before
/// `setup2`). The log is counted as refused and a warning is logged at a bounded rate.
pub fn submit(log: &[u8], partition: u32) -> Result<u64, HelperError> {
    submit_step(log, partition, &mut Attempt::default()).expect("it is made in one step")
}

/// The same in steps, for [`Attempt::in_steps`]; `None`: it waits, and goes on with the next call.
pub fn submit_step(log: &[u8], partition: u32, attempt: &mut Attempt) -> Option<Result<u64, HelperError>> {
    if log.is_empty() {
        sole_executor::end_signalled(partition);
    }
    let refused = match directory::port(partition) {
        Some(port) => match port.submit_step(log, attempt)? {
            Ok(ticket) => return Some(Ok(ticket)),
            Err(refusal) => explain(refusal, &port),
        },
        None => {
            directory::count_refused(partition);
            directory::report_refusal(partition, RefusalKind::Error);
            directory::no_port("submit", partition)
        }
    };
    warn(partition, &refused.to_string());
    Some(Err(refused))
}

#[cold]
pub(super) fn explain(refusal: Refusal, port: &Partition) -> HelperError {
    let partition = port.id().0;
    match refusal {
        Refusal::NotLeader(leader) => HelperError::NotLeader {
            leader: leader.and_then(|process| directory::site_of(partition, process)),
        },
        Refusal::QueueFull { waited_ms, queued_bytes, queue_bytes } => HelperError::QueueFull(format!(
            "partition {partition}: the queue stayed full for {waited_ms} ms (raft.submit_wait_ms): {queued_bytes} of \
             {queue_bytes} bytes (raft.queue_bytes) are waiting to be committed"
        )),
        Refusal::TooLong { length, max_log_bytes } => HelperError::Invalid(format!(
            "partition {partition}: a log of {length} bytes; raft.max_log_bytes allows {max_log_bytes}"
        )),
        Refusal::Stopped => match port.failure() {
            Some(reason) => HelperError::Internal(format!("the replica stopped itself: {reason}")),
            None => HelperError::ShutDown,
        },
    }
}

/// Counts and warns, at a bounded rate, a submission that the boundary already refused (null, negative length).
pub fn refuse(partition: u32, reason: &str) {
    match directory::port(partition) {
        Some(port) => port.count_refused(1),
        None => directory::count_refused(partition),
    }
    directory::report_refusal(partition, RefusalKind::Error);
    warn(partition, reason);
}

/// Records that the host was not told about a log that has just been refused. Changes no counter.
pub fn report_dropped(partition: u32) {
    directory::report_refusal(partition, RefusalKind::Dropped);
}

#[cold]
fn warn(partition: u32, reason: &str) {
    // To write is a cancellation point.
    let _held_off = cancel::hold_off();
    let reason = reason.strip_prefix(&format!("partition {partition}: ")).unwrap_or(reason);
    sole_executor::log_refused(partition, reason);
    if let Some(suppressed) = REFUSALS.admit(clock::now()) {
        log::warn!("partition {partition}: a log was refused: {reason}{suppressed}");
    }
}

/// Returns when nothing accepted for the partition is outstanding, when leadership is lost for good, or
/// when the library shuts down.
///
/// # Errors
/// `Lost` if any log of the partition has been lost since `setup2`, and otherwise `Unfinished` if one has no outcome yet.
/// `Order` inside a callback or before `setup2`, `Invalid` for an unknown partition, `ShutDown` after a life without `setup2`.
pub fn wait_for_submit(partition: u32) -> Result<(), HelperError> {
    let mut since = None;
    loop {
        if wait_for_submit_step(partition, &mut since)? {
            return Ok(());
        }
    }
}

/// The same in steps, each with the `since` of the one before; true: it is over.
///
/// # Errors
/// As there.
pub fn wait_for_submit_step(partition: u32, since: &mut Option<u64>) -> Result<bool, HelperError> {
    refuse_in_callback("wait_for_submit")?;
    let port = directory::port(partition).ok_or_else(|| directory::no_port("wait_for_submit", partition))?;
    match port.wait_idle_step(since) {
        Waited::TimedOut => Ok(false),
        // Other threads may have submitted again since.
        Waited::Settled => check_none_lost(&port).map(|()| true),
        Waited::Ended => check_all_delivered(&port).map(|()| true),
    }
}

fn check_none_lost(port: &Partition) -> Result<(), HelperError> {
    let PartitionCounters { lost, accepted, .. } = port.counters();
    if lost == 0 {
        return Ok(());
    }
    Err(HelperError::Lost(format!(
        "partition {}: {lost} of the {accepted} logs that this process has accepted are lost; the outcome callback says which",
        port.id()
    )))
}

/// Fails unless every log that the partition has accepted has been delivered here.
pub(super) fn check_all_delivered(port: &Partition) -> Result<(), HelperError> {
    // Read first, because an outstanding log may become a lost one.
    let outstanding = port.outstanding();
    check_none_lost(port)?;
    if outstanding == 0 {
        return Ok(());
    }
    Err(HelperError::Unfinished(format!(
        "partition {}: {outstanding} accepted logs have no outcome yet and may be lost, because this process no longer leads",
        port.id()
    )))
}
