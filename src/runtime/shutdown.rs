//! The order in which a runtime stops: at a shutdown, at `exit()`, and when its event loop ends.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::error::Unfinished;
use super::event_loop::{EventLoop, LoopHandle};
use super::host::{Cluster, NotifierThread, RuntimeHost};
use super::log_writer::LogWriter;
use super::offload::OffloadThreads;
use super::partition::Partition;
use super::snapshot::StoreThread;
use super::threads::roster::{Lingering, Roster};

/// How long a shutdown waits for the host's callbacks to return.
pub const SHUTDOWN_PATIENCE: Duration = Duration::from_secs(10);
/// Threads that wait for nothing end well within this time.
pub const QUICK_END: Duration = Duration::from_secs(1);
/// The part of a drain that is reserved for reporting abandoned logs, up to a quarter of it.
const ABANDON_TIME: Duration = Duration::from_millis(500);
/// The longest that a drain waits for a leadership callback that began before it.
const QUIET_TIMEOUT: Duration = Duration::from_secs(5);

/// Stops the parts of a runtime that face the host.
#[derive(Clone)]
pub struct Shutdown {
    event_loop: Arc<LoopHandle>,
    partitions: Vec<Arc<Partition>>,
    notifier: Arc<NotifierThread>,
    cluster: Option<Cluster>,
    drain_wait: Duration,
}

impl Shutdown {
    pub fn new(
        event_loop: Arc<LoopHandle>,
        partitions: Vec<Arc<Partition>>,
        notifier: Arc<NotifierThread>,
        cluster: Option<Cluster>,
        drain_wait: Duration,
    ) -> Self {
        Self { event_loop, partitions, notifier, cluster, drain_wait }
    }

    pub fn drain(&self) {
        self.notifier.mute();
        let (began, timeout) = (Instant::now(), self.drain_wait.min(QUIET_TIMEOUT));
        // The stop callback submits the last batches, so the intakes are still open.
        self.event_loop.requests().tell(|event_loop| event_loop.replica().host_retires());
        if self.notifier.retire_host(self.drain_wait / 2) {
            self.event_loop.requests().tell(EventLoop::host_retired);
        } else {
            log::warn!(
                "drain: the host has not stopped executing within half of raft.drain_ms, so its \
                 transactions above the watermark will be dropped"
            );
            self.interrupt_epoch();
        }
        self.stop_intakes();
        if !self.event_loop.failure().is_set() {
            self.drain_accepted(began);
        }
        if !self.notifier.wait_quiet(began + timeout) {
            log::warn!(
                "drain: the election callback is still running after {timeout:?}; check what \
                 blocks it"
            );
        }
    }

    fn drain_accepted(&self, mut began: Instant) {
        let outstanding = || self.partitions.iter().map(|it| it.outstanding()).sum::<u64>();
        let (accepted, limit) = (outstanding(), self.drain_wait);
        if accepted > 0 {
            log::info!(
                "drain: waiting for {accepted} accepted logs, at most {limit:?} (raft.drain_ms)"
            );
        }
        self.event_loop.requests().tell(EventLoop::drain);
        let timeout = limit - ABANDON_TIME.min(limit / 4);
        let is_drained = loop {
            let is_drained = self.event_loop.wait_until_drained(began + timeout);
            match self.event_loop.paced_logs_committed_at() {
                Some(at) if !is_drained && at > began => began = at,
                _ => break is_drained,
            }
        };
        if !is_drained {
            log::warn!(
                "drain: {} accepted logs are not delivered after {timeout:?} and may be lost; \
                 check for an unreachable majority or a blocked callback",
                outstanding()
            );
            self.event_loop.requests().tell(EventLoop::abandon);
            self.event_loop.wait_until_drained(began + limit.max(ABANDON_TIME));
        } else if accepted > 0 {
            log::info!(
                "drain: finished after {} ms with {} logs outstanding",
                began.elapsed().as_millis(),
                outstanding()
            );
        }
        // Proposed logs may stay undecided until the threads stop.
        for partition in &self.partitions {
            partition.end_waits();
        }
    }

    /// Does not wait. The end of the event loop then stops the other threads.
    pub fn stop(&self) {
        self.notifier.mute();
        self.stop_notifier();
        self.stop_intakes();
        self.event_loop.requests().tell(EventLoop::stop);
    }

    pub fn stop_and_join(&self, roster: &Roster, timeout: Duration) -> Result<(), Unfinished> {
        let deadline = Instant::now() + timeout;
        self.stop();
        let slow = self.describe(roster.join(deadline.min(Instant::now() + QUICK_END)));
        if slow.is_empty() {
            return Ok(());
        }
        log::warn!("shutdown: waiting at most {timeout:?} for {}", slow.join("; "));
        let threads = self.describe(roster.join(deadline));
        for line in &threads {
            log::error!(
                "shutdown: abandoning a thread that is still running after {timeout:?}: {line}; \
                 check what blocks it"
            );
        }
        if threads.is_empty() {
            Ok(())
        } else {
            Err(Unfinished { threads })
        }
    }

    pub fn end_callbacks(&self, roster: &Roster, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        self.notifier.mute_for_exit();
        self.stop_notifier();
        for partition in &self.partitions {
            partition.group_state().jobs().excuse_this_thread();
            partition.group_state().digests().excuse_this_thread();
        }
        self.stop_apply_workers();
        for line in self.describe(roster.join_callers_of_host(deadline)) {
            log::warn!(
                "exit: still running after {timeout:?}, while static objects are being \
                 destroyed: {line}; shut down before exit()"
            );
        }
    }

    fn stop_intakes(&self) {
        for partition in &self.partitions {
            partition.intake().stop();
        }
    }

    fn stop_snapshot_jobs(&self) {
        for partition in &self.partitions {
            partition.group_state().jobs().stop();
            partition.group_state().digests().stop();
        }
    }

    /// The notifier resumes a paused host when it ends, so a save in progress has to fail first.
    fn stop_notifier(&self) {
        self.stop_snapshot_jobs();
        self.interrupt_epoch();
        self.notifier.stop();
    }

    /// The stop callback may be waiting for another shard.
    fn interrupt_epoch(&self) {
        if let Some(cluster) = &self.cluster {
            cluster.interrupt();
        }
    }

    /// They report every outstanding log as lost, so nothing may be accepted afterwards.
    fn stop_apply_workers(&self) {
        self.stop_intakes();
        self.stop_snapshot_jobs();
        for partition in &self.partitions {
            partition.apply_queue().stop();
        }
    }

    fn describe(&self, threads: Vec<Lingering>) -> Vec<String> {
        let line = |Lingering { name, is_over }| {
            let partition = self.partitions.iter().find(|it| it.thread_name() == name);
            let destructors = "destructors of the host's thread_local objects on this thread";
            match (is_over, partition.map(|it| (it.id(), it.calling()))) {
                (true, Some((id, _))) => {
                    format!("{name}: {destructors}, which delivered partition {id}")
                }
                (true, None) => format!("{name}: {destructors}"),
                (false, Some((id, Some(slot)))) => {
                    format!("{name}: the callback of partition {id}, slot {slot}")
                }
                (false, _) => name,
            }
        };
        threads.into_iter().map(line).collect()
    }
}

/// Stops all other threads when it is dropped. The event loop's thread owns it, so this happens
/// however the loop ends, and also if it cannot be started.
pub struct Teardown {
    shutdown: Shutdown,
    host: Arc<dyn RuntimeHost>,
    offload: OffloadThreads,
    stores: Vec<Arc<StoreThread>>,
    writers: Vec<Arc<LogWriter>>,
}

impl Teardown {
    pub fn new(
        shutdown: Shutdown,
        host: Arc<dyn RuntimeHost>,
        offload: OffloadThreads,
        stores: Vec<Arc<StoreThread>>,
        writers: Vec<Arc<LogWriter>>,
    ) -> Self {
        Self { shutdown, host, offload, stores, writers }
    }
}

impl Drop for Teardown {
    fn drop(&mut self) {
        self.shutdown.stop_apply_workers();
        for partition in &self.shutdown.partitions {
            partition.close();
        }
        let failure = self.shutdown.event_loop.failure();
        failure.catch_panic(|| self.host.ended(failure.reason()));
        self.offload.stop();
        self.shutdown.stop_notifier();
        self.shutdown.event_loop.close();
        if let Some(cluster) = &self.shutdown.cluster {
            cluster.shut_down();
        }
        // This may wait for the disk.
        for store in &self.stores {
            store.stop();
        }
        // Last, because they hold the lock on the data directory.
        for writer in &self.writers {
            writer.stop();
        }
    }
}
