//! One partition, as the host's threads and the runtime use it.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::apply_queue::ApplyQueue;
use super::buffers::Buffers;
use super::group_state::GroupState;
use super::intake::{Attempt, Intake, IntakeLimits, Submission, Watcher, STEP};
use super::ledger::{Ledger, PartitionCounters, Waited};
use super::refusal::Refusal;
use crate::ids::{GroupId, PartitionId, ProcessId, Slot};
use crate::replica::payload::Origin;
use crate::runtime::host::RuntimeHost;
use crate::types::histogram::Durations;
use crate::types::snapshot::RefusalKind;

/// One partition of this process. It may outlive the runtime, and then refuses and counts logs.
pub struct Partition {
    id: PartitionId,
    intake: Intake,
    apply_queue: ApplyQueue,
    group: Arc<GroupState>,
}

impl Partition {
    /// The host's own files hold the logs up to `persisted`.
    pub(in crate::runtime) fn new(
        id: PartitionId,
        origin: Origin,
        limits: IntakeLimits,
        buffers: Arc<Buffers>,
        persisted: Slot,
        group: Arc<GroupState>,
    ) -> Self {
        let intake = Intake::new(id, origin, limits, buffers, group.wakeup().clone());
        Self { id, intake, apply_queue: ApplyQueue::new(persisted), group }
    }

    /// Asks `host` for the timestamp of each log, if it uses the watermark.
    pub(in crate::runtime) fn with_timestamps(mut self, host: &Arc<dyn RuntimeHost>) -> Self {
        if host.uses_watermark() {
            let (id, host, group) = (self.id, Arc::downgrade(host), self.group.clone());
            self.intake.set_timestamp_source(Box::new(move |log| {
                let (host, mut timestamp) = (host.upgrade()?, None);
                group.failure().catch_panic(|| timestamp = Some(host.timestamp(id, log)));
                timestamp
            }));
        }
        self
    }

    /// Whether the host uses the watermark.
    pub fn uses_watermark(&self) -> bool {
        self.intake.has_timestamp_source()
    }

    /// Queues the promise that all later transactions are newer than `timestamp`. It never waits.
    ///
    /// # Errors
    /// This process does not lead. Unlike a refused log, that has no consequences.
    pub fn promise(&self, timestamp: u64) -> Result<(), Refusal> {
        self.intake.promise(timestamp)
    }

    /// The timestamp up to which the host may acknowledge its transactions.
    pub fn watermark(&self) -> u64 {
        self.group.watermark()
    }

    /// The timestamp up to which the host has applied every transaction, in all partitions.
    pub fn replay_floor(&self) -> u64 {
        self.group.replay_floor()
    }

    /// The timestamp at which the host can be read, once it is `wanted` or `timeout` has passed.
    pub fn wait_until_applied(&self, wanted: u64, timeout: Duration) -> u64 {
        self.group.applied_timestamp().wait_for(wanted, timeout)
    }

    /// The highest timestamp that the host has submitted or promised here.
    pub(in crate::runtime) fn highest_timestamp(&self) -> u64 {
        self.intake.highest_timestamp()
    }

    /// Its number.
    pub fn id(&self) -> PartitionId {
        self.id
    }

    /// Copies and queues a log, and returns its ticket: 1, 2, 3 and so on. At a full queue it waits
    /// for at most `raft.submit_wait_ms`, but never inside a callback. It works on any thread, even
    /// one that is exiting.
    ///
    /// # Errors
    /// Why the log was not accepted. It is counted as refused.
    pub fn submit(&self, log: &[u8]) -> Result<u64, Refusal> {
        self.submit_step(log, &mut Attempt::default()).expect("it is made in one step")
    }

    /// The same in steps of at most 100 ms. After `None`, call it again.
    pub fn submit_step(&self, log: &[u8], attempt: &mut Attempt) -> Option<Result<u64, Refusal>> {
        if let Err(refusal) = self.check_failure() {
            return Some(Err(refusal));
        }
        self.intake.submit_step(log, attempt).map(|result| self.reported(result, attempt))
    }

    /// Like [`Self::submit`], but refuses instead of waiting.
    pub(crate) fn try_submit(&self, log: &[u8]) -> Result<u64, Refusal> {
        self.check_failure()?;
        let mut attempt = Attempt::default();
        self.reported(self.intake.try_submit(log, &mut attempt), &attempt)
    }

    /// Notifies `watcher` once [`Self::try_submit`] may no longer find the queue full.
    pub(crate) fn watch_queue(&self, length: usize, watcher: Box<dyn Watcher>) {
        self.intake.watch(length, watcher);
    }

    /// Like [`Self::submit`], but suspends the task, with no time limit. A log whose future is
    /// dropped while it waits counts as refused.
    pub(crate) async fn submit_async(&self, log: &[u8]) -> Result<u64, Refusal> {
        struct Waiting<'a> {
            partition: &'a Partition,
            submission: Submission<'a>,
            has_result: bool,
        }
        impl Drop for Waiting<'_> {
            fn drop(&mut self) {
                if !self.has_result {
                    self.partition.count_refused(1);
                    self.partition.report_attempt(RefusalKind::Error, self.submission.attempt());
                }
            }
        }
        self.check_failure()?;
        let submission = self.intake.submission(log);
        let mut waiting = Waiting { partition: self, submission, has_result: false };
        let result = poll_fn(|context| waiting.submission.poll(context.waker())).await;
        waiting.has_result = true;
        self.reported(result, waiting.submission.attempt())
    }

    /// A failure is visible before the event loop has stopped the intake.
    fn check_failure(&self) -> Result<(), Refusal> {
        if self.group.failure().is_set() {
            self.count_refused(1);
            return Err(Refusal::Stopped);
        }
        Ok(())
    }

    fn reported(&self, result: Result<u64, Refusal>, attempt: &Attempt) -> Result<u64, Refusal> {
        result.inspect_err(|refusal| self.report_attempt(refusal.kind(), attempt))
    }

    #[cold]
    fn report_attempt(&self, kind: RefusalKind, attempt: &Attempt) {
        self.group.inbox().note_refusal(kind, !attempt.has_timestamp());
    }

    /// Tells the replica that the host may have executed a log that never reached the queue.
    /// [`RefusalKind::Dropped`] only adds that the host was not told about an earlier refusal.
    #[cold]
    pub fn report_refusal(&self, kind: RefusalKind) {
        self.group.inbox().note_refusal(kind, kind != RefusalKind::Dropped);
    }

    /// Counts logs that were refused before they reached the partition.
    pub fn count_refused(&self, logs: u64) {
        self.ledger().refuse(logs);
    }

    /// Why a log of any length would be refused now.
    pub fn refusal(&self) -> Option<Refusal> {
        self.intake.refusal()
    }

    /// The logs that were accepted here, and are neither delivered nor lost.
    pub fn outstanding(&self) -> u64 {
        self.ledger().outstanding()
    }

    /// Waits until no log is outstanding. A callback would wait for itself.
    pub fn wait_idle(&self) -> Waited {
        self.ledger().wait(|ledger| ledger.outstanding() == 0, None)
    }

    /// The same in steps of 100 ms, which end as `TimedOut`. Pass the same `since` to each step.
    pub fn wait_idle_step(&self, since: &mut Option<u64>) -> Waited {
        let endings = *since.get_or_insert_with(|| self.ledger().endings());
        let deadline = Some(Instant::now() + STEP);
        self.ledger().wait_since(endings, |ledger| ledger.outstanding() == 0, deadline)
    }

    /// Waits until all logs up to this ticket are delivered or lost.
    pub fn wait_settled(&self, ticket: u64, deadline: Instant) -> Waited {
        self.ledger().wait(|ledger| ledger.settled() >= ticket, Some(deadline))
    }

    /// All logs up to this ticket are delivered or lost.
    pub fn settled(&self) -> u64 {
        self.ledger().settled()
    }

    /// A consistent copy of the counters.
    pub fn counters(&self) -> PartitionCounters {
        self.ledger().counters(self.intake.queued_bytes() as u64)
    }

    /// For the status: the host has put this many delivered logs aside to replay them later.
    pub fn set_unreplayed(&self, logs: u64) {
        self.ledger().set_unreplayed(logs);
    }

    /// The highest slot that the host can have, from its own files, a snapshot or a delivery.
    pub fn highest_slot(&self) -> Slot {
        self.apply_queue.highest_slot()
    }

    /// Checks a slot that the host reports as persisted.
    ///
    /// # Errors
    /// The host cannot have that slot.
    pub fn check_persisted(&self, slot: Slot) -> Result<(), String> {
        match self.highest_slot() {
            highest if slot > highest => Err(format!(
                "partition {} has only reached slot {highest} in this process, not {slot}; report \
                 only logs that were delivered or loaded",
                self.id
            )),
            _ => Ok(()),
        }
    }

    /// The last slot that has been queued for the apply worker.
    pub fn committed(&self) -> Slot {
        self.apply_queue.committed()
    }

    /// The last slot that the host has applied.
    pub fn delivered(&self) -> Slot {
        self.apply_queue.delivered()
    }

    /// The total size of the delivered logs.
    pub fn delivered_bytes(&self) -> u64 {
        self.apply_queue.delivered_bytes()
    }

    /// The time from acceptance to delivery, for one log in sixteen.
    pub fn delivery_times(&self) -> Durations {
        self.ledger().delivery_times()
    }

    /// The slot that the host is applying now.
    pub fn calling(&self) -> Option<Slot> {
        self.apply_queue.calling()
    }

    /// The threads and tasks that are waiting to submit.
    pub fn waiting_submitters(&self) -> usize {
        self.intake.waiting().0
    }

    /// This process leads, and that has been announced. An event loop that hangs would not learn of
    /// its successor, so it does not lead meanwhile.
    pub fn is_leading(&self) -> bool {
        self.intake.is_open() && !self.group.is_hung()
    }

    /// The leader, if it is known.
    pub fn leader(&self) -> Option<ProcessId> {
        self.group.leader()
    }

    /// Whether the host gets every log, or `None` if that is not known yet.
    pub fn has_complete_database(&self) -> Option<bool> {
        self.group.has_complete_database()
    }

    /// Why the replica has stopped itself, if it has.
    pub fn failure(&self) -> Option<String> {
        self.group.failure().reason()
    }

    /// The Raft group that carries its logs.
    pub fn group(&self) -> GroupId {
        self.group.id()
    }

    /// Releases the threads that wait for outstanding logs.
    pub(in crate::runtime) fn end_waits(&self) {
        self.ledger().set_ended(true);
    }

    /// The event loop has ended: frees the queued logs, and forgets the leader.
    pub(in crate::runtime) fn close(&self) {
        self.intake.discard();
        self.end_waits();
        self.group.set_leader(None);
    }

    /// The kernel keeps 15 bytes of a name, which is enough for 10,000 partitions.
    pub(in crate::runtime) fn thread_name(&self) -> String {
        format!("mako-raft-p{}", self.id)
    }

    pub(in crate::runtime) fn intake(&self) -> &Intake {
        &self.intake
    }

    pub(in crate::runtime) fn apply_queue(&self) -> &ApplyQueue {
        &self.apply_queue
    }

    pub(in crate::runtime) fn group_state(&self) -> &GroupState {
        &self.group
    }

    pub(super) fn ledger(&self) -> &Ledger {
        self.intake.ledger()
    }
}
