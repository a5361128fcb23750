//! The bounded queue from the submitters of one partition to the event loop.
//!
//! A submission copies its log once. Short logs are copied under the lock into a shared chunk, and
//! long ones outside it. The loop takes whatever has gathered, so batches grow with the load.
//!
//! This code runs in C++ `thread_local` destructors, so it must not use a Rust thread-local that has
//! a destructor. The standard locks use none.

mod chunks;
mod compression;
mod waiters;
mod watchers;

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use super::buffers::Buffers;
use super::ledger::Ledger;
use super::refusal::Refusal;
use crate::ids::PartitionId;
use crate::replica::output::Gate;
use crate::replica::payload::{self, Chunk, ChunkWriter, Origin, PER_LOG_BYTES};
use crate::replica::{Allowance, Amount};
use crate::runtime::threads::context::in_callback;
use crate::runtime::threads::sync::locked;
use crate::runtime::threads::wakeup::Wakeup;
use chunks::Chunks;
use compression::Compressor;
use waiters::{Waiter, Waiters};
pub use watchers::Watcher;
use watchers::Watchers;

/// Longer logs get their own chunks. Copying this much costs as much as taking the lock again.
const OWN_CHUNK_BYTES: usize = 16 << 10;
/// A receipt is negligible for a log of this many times its size.
const NEGLIGIBLE: usize = 16;
/// A wait can be split into steps, between which a cancelled thread ends.
pub const STEP: Duration = Duration::from_millis(100);
/// A submitter that wakes this late gets the whole `raft.submit_wait_ms` again.
const OVERSLEPT: Duration = Duration::from_secs(1);

/// The settings with these names.
#[derive(Clone, Copy, Debug)]
pub struct IntakeLimits {
    pub queue_bytes: usize,
    pub submit_wait: Duration,
    pub max_log_bytes: usize,
    pub fragment_bytes: usize,
    /// Not a setting: what each log takes of the queue in addition to its bytes.
    pub receipt_bytes: usize,
}

/// The state of one submission between its steps.
#[derive(Clone, Copy, Debug, Default)]
pub struct Attempt {
    /// How often the gate had closed at the start. A submission does not outlive its leadership,
    /// even if the gate has opened again.
    closings: Option<u64>,
    /// The end of all its waits, once it has had to wait.
    deadline: Option<Instant>,
    is_stepwise: bool,
    /// Of the log, once the host has been asked.
    timestamp: Option<u64>,
}

impl Attempt {
    /// A submission that waits for at most 100 ms in each call.
    pub fn in_steps() -> Self {
        Self { is_stepwise: true, ..Self::default() }
    }

    pub(super) fn has_timestamp(&self) -> bool {
        self.timestamp.is_some_and(|timestamp| timestamp > 0)
    }
}

/// What a submission does if its log cannot enter yet.
#[derive(Clone, Copy)]
enum Wait<'a> {
    Block,
    /// It returns. A task that is waiting passes its place.
    Return(Option<&'a Arc<Waiter>>),
}

enum NotAdmitted {
    Refused(Refusal),
    NotYet,
}

impl From<Refusal> for NotAdmitted {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

#[derive(Default)]
struct Queue {
    /// `None` once stopped.
    gate: Option<Gate>,
    closings: u64,
    chunks: Chunks,
    waiters: Waiters,
    watchers: Watchers,
    /// The total of all accepted logs and copies in progress, and its limit.
    accepted: Amount,
    allowance: Allowance,
    /// No wait times out before this.
    earliest_timeout: Option<Instant>,
    /// Of all accepted logs and promises.
    highest_timestamp: u64,
    /// The count of queued bytes has been reset for good.
    is_discarded: bool,
}

impl Queue {
    fn note_timestamp(&mut self, timestamp: u64) {
        self.highest_timestamp = self.highest_timestamp.max(timestamp);
    }

    /// Why a submission that began after this many closings cannot succeed.
    fn refusal(&self, closings: u64) -> Option<Refusal> {
        match self.gate {
            None => Some(Refusal::Stopped),
            Some(Gate::Closed { leader }) => Some(Refusal::NotLeader(leader)),
            Some(_) => (closings != self.closings).then_some(Refusal::NotLeader(None)),
        }
    }
}

/// Returns the timestamp of a log, or 0. `None` means that the host is gone or has failed.
type TimestampSource = Box<dyn Fn(&[u8]) -> Option<u64> + Send + Sync>;

pub struct Intake {
    partition: PartitionId,
    origin: Origin,
    limits: IntakeLimits,
    timestamp_source: Option<TimestampSource>,
    /// Starts as `limits.queue_bytes`, and follows the shard's share of the memory.
    capacity: AtomicUsize,
    queue: Mutex<Queue>,
    /// Written under the lock, and read without it.
    is_filled: AtomicBool,
    /// Logs count until they are committed. It grows under the lock, and shrinks without it.
    queued_bytes: AtomicUsize,
    /// The logs that the event loop has taken, and their number at its last release.
    taken_logs: AtomicU64,
    accounted_logs: AtomicU64,
    /// A waiter counts itself before it reads `queued_bytes`, and [`Intake::release`] subtracts
    /// before it reads this, so one of them sees the other.
    waiting: AtomicUsize,
    /// The same for the watchers. Written under the lock.
    is_watched: AtomicBool,
    buffers: Arc<Buffers>,
    ledger: Ledger,
    wakeup: Arc<Wakeup>,
}

/// The submitters' side.
impl Intake {
    /// Its gate is closed.
    pub(super) fn new(
        partition: PartitionId,
        origin: Origin,
        limits: IntakeLimits,
        buffers: Arc<Buffers>,
        wakeup: Arc<Wakeup>,
    ) -> Self {
        let compressor = (buffers.compression.as_ref())
            .map(|(workers, _)| Compressor::new(workers.clone(), buffers.long.clone()));
        let (gate, chunks) = (Some(Gate::Closed { leader: None }), Chunks::new(compressor));
        let queue = Mutex::new(Queue { gate, chunks, ..Queue::default() });
        let (is_filled, queued_bytes, waiting, is_watched, ledger) = Default::default();
        Self {
            partition,
            origin,
            limits,
            timestamp_source: None,
            capacity: limits.queue_bytes.into(),
            queue,
            is_filled,
            queued_bytes,
            taken_logs: 0.into(),
            accounted_logs: 0.into(),
            waiting,
            is_watched,
            buffers,
            ledger,
            wakeup,
        }
    }

    pub(super) fn set_timestamp_source(&mut self, source: TimestampSource) {
        self.timestamp_source = Some(source);
    }

    pub(super) fn has_timestamp_source(&self) -> bool {
        self.timestamp_source.is_some()
    }

    pub(super) fn highest_timestamp(&self) -> u64 {
        locked(&self.queue).highest_timestamp
    }

    pub(super) fn promise(&self, timestamp: u64) -> Result<(), Refusal> {
        let mut queue = locked(&self.queue);
        if !matches!(queue.gate, Some(Gate::Open | Gate::Suspended)) {
            return Err(queue.refusal(queue.closings).unwrap_or(Refusal::NotLeader(None)));
        }
        queue.note_timestamp(timestamp);
        queue.chunks.push_promise(Chunk::promise(self.origin, self.partition, timestamp));
        self.is_filled.store(true, Ordering::Relaxed);
        drop(queue);
        self.wakeup.notify();
        Ok(())
    }

    #[cfg(test)]
    pub(super) fn submit(&self, log: &[u8]) -> Result<u64, Refusal> {
        self.submit_step(log, &mut Attempt::default()).expect("it is made in one step")
    }

    pub(super) fn submit_step(
        &self,
        log: &[u8],
        attempt: &mut Attempt,
    ) -> Option<Result<u64, Refusal>> {
        let result = self.enqueue(log, attempt, Wait::Block);
        if attempt.deadline.is_some() {
            // The next waiter may be a task, which could not be woken under the lock.
            self.wake_after_leaving(matches!(result, Some(Ok(_))));
        }
        result
    }

    pub(super) fn try_submit(&self, log: &[u8], attempt: &mut Attempt) -> Result<u64, Refusal> {
        self.enqueue(log, attempt, Wait::Return(None)).unwrap_or_else(|| {
            self.ledger.refuse(1);
            Err(self.queue_full(Duration::ZERO))
        })
    }

    pub(super) fn submission<'a>(&'a self, log: &'a [u8]) -> Submission<'a> {
        Submission {
            intake: self,
            log,
            attempt: Attempt::default(),
            place: None,
            is_accepted: false,
        }
    }

    /// Notifies `watcher` once a log of this length would not have to wait, which may be at once.
    pub(super) fn watch(&self, length: usize, watcher: Box<dyn Watcher>) {
        let mut queue = locked(&self.queue);
        self.is_watched.store(true, Ordering::SeqCst);
        if self.would_wait(&queue, length) {
            let abandoned = queue.watchers.add(length, watcher);
            drop(queue);
            drop(abandoned);
        } else {
            drop(queue);
            watcher.notify();
        }
    }

    fn would_wait(&self, queue: &Queue, length: usize) -> bool {
        !matches!(queue.gate, None | Some(Gate::Closed { .. } | Gate::NoOps { .. }))
            && length <= self.limits.max_log_bytes
            && !self.may_pass(queue, self.cost(length))
    }

    /// Returns `None` if the log is neither accepted nor refused yet.
    fn enqueue(
        &self,
        log: &[u8],
        attempt: &mut Attempt,
        wait: Wait<'_>,
    ) -> Option<Result<u64, Refusal>> {
        let (length, max_log_bytes) = (log.len(), self.limits.max_log_bytes);
        if attempt.timestamp.is_none() {
            attempt.timestamp = self.timestamp_source.as_ref().map_or(Some(0), |ask| ask(log));
        }
        let accepted = if attempt.timestamp.is_none() {
            Err(Refusal::Stopped.into())
        } else if length > max_log_bytes {
            Err(Refusal::TooLong { length, max_log_bytes }.into())
        } else if length <= OWN_CHUNK_BYTES {
            self.enqueue_short(log, attempt, wait)
        } else {
            self.enqueue_long(log, attempt, wait)
        };
        match accepted {
            Ok(ticket) => {
                self.wakeup.notify();
                Some(Ok(ticket))
            }
            Err(NotAdmitted::Refused(refusal)) => {
                self.ledger.refuse(1);
                Some(Err(refusal))
            }
            Err(NotAdmitted::NotYet) => None,
        }
    }

    fn enqueue_short(
        &self,
        log: &[u8],
        attempt: &mut Attempt,
        wait: Wait<'_>,
    ) -> Result<u64, NotAdmitted> {
        let cost = self.cost(log.len());
        let mut queue = self.admit(log, cost, attempt, wait)?;
        self.queued_bytes.fetch_add(cost, Ordering::SeqCst);
        let timestamp = attempt.timestamp.unwrap_or(0);
        queue.note_timestamp(timestamp);
        queue.chunks.push_short(log, timestamp, self.origin, self.partition, &self.buffers.short);
        self.is_filled.store(true, Ordering::Relaxed);
        queue.accepted = queue.accepted.plus(self.amount(cost));
        Ok(self.ledger.accept())
    }

    fn enqueue_long(
        &self,
        log: &[u8],
        attempt: &mut Attempt,
        wait: Wait<'_>,
    ) -> Result<u64, NotAdmitted> {
        // The space is reserved first, so that the limits also cover copies in progress.
        let cost = self.cost(log.len());
        let mut queue = self.admit(log, cost, attempt, wait)?;
        self.queued_bytes.fetch_add(cost, Ordering::SeqCst);
        queue.accepted = queue.accepted.plus(self.amount(cost));
        let compresses = queue.chunks.compresses(log.len());
        drop(queue);
        let chunks = self.own_chunks(log, attempt.timestamp.unwrap_or(0), compresses);
        // The gate may have changed meanwhile. Waiting in steps would repeat the copy.
        let mut rest = Attempt { is_stepwise: false, ..*attempt };
        let mut queue =
            self.admit(log, 0, &mut rest, wait).inspect_err(|_| self.give_back(cost))?;
        attempt.deadline = rest.deadline;
        queue.note_timestamp(attempt.timestamp.unwrap_or(0));
        queue.chunks.extend(chunks, compresses);
        self.is_filled.store(true, Ordering::Relaxed);
        Ok(self.ledger.accept())
    }

    /// The checksums are computed here, while the bytes are in the cache and off the event loop.
    fn own_chunks(&self, log: &[u8], timestamp: u64, compresses: bool) -> Vec<Chunk> {
        let (origin, partition, fragment_bytes) =
            (self.origin, self.partition, self.limits.fragment_bytes);
        let staging = self.buffers.compression.as_ref().filter(|_| compresses);
        let piece = |bytes| staging.map_or(&self.buffers.long, |(_, slabs)| slabs).piece(bytes);
        let finish = |chunk: Chunk| if compresses { chunk } else { chunk.with_checksum() };
        if log.len() > fragment_bytes {
            let fragments =
                payload::timed_fragments(origin, partition, log, timestamp, fragment_bytes, piece);
            return fragments.map(finish).collect();
        }
        let mut writer = ChunkWriter::for_log(origin, partition, log, timestamp, piece);
        writer.push_timed(log, timestamp);
        vec![finish(writer.seal())]
    }

    /// Returns the lock once `cost` more bytes may be queued. A cost of 0 only needs the gate.
    fn admit(
        &self,
        log: &[u8],
        cost: usize,
        attempt: &mut Attempt,
        wait: Wait<'_>,
    ) -> Result<MutexGuard<'_, Queue>, NotAdmitted> {
        let queue = locked(&self.queue);
        let closings = *attempt.closings.get_or_insert(queue.closings);
        if let Some(refusal) = queue.refusal(closings) {
            return Err(refusal.into());
        }
        if let Some(Gate::NoOps { leader }) = queue.gate
            && !payload::is_no_op(log)
        {
            return Err(Refusal::NotLeader(leader).into());
        }
        // A callback would wait for itself.
        if self.may_pass(&queue, cost) || in_callback() {
            return Ok(queue);
        }
        match wait {
            Wait::Block => self.block(queue, cost, attempt),
            Wait::Return(Some(place)) if self.has_turn(&queue, place) => Ok(queue),
            Wait::Return(_) => Err(NotAdmitted::NotYet),
        }
    }

    /// What a log of this length takes of the queue.
    fn cost(&self, length: usize) -> usize {
        length + PER_LOG_BYTES + self.limits.receipt_bytes
    }

    /// What a log of this cost takes of the allowance.
    fn amount(&self, cost: usize) -> Amount {
        Amount::one_log(cost.saturating_sub(self.limits.receipt_bytes))
    }

    /// Whether the allowance covers another log after those that are `ahead` of it.
    fn is_allowed(&self, queue: &Queue, ahead: Amount) -> bool {
        queue.allowance.admits(queue.accepted.plus(ahead))
    }

    fn used_bytes(&self) -> usize {
        self.queued_bytes.load(Ordering::SeqCst)
    }

    /// The receipts of new logs count only until the replica has found other space for them. A long
    /// log is not refused because the event loop has yet to do that.
    fn limit_for(&self, queue: &Queue, cost: usize) -> usize {
        let (capacity, receipt_bytes) = (self.capacity(), self.limits.receipt_bytes);
        if cost < NEGLIGIBLE * receipt_bytes {
            return capacity;
        }
        let new_logs =
            (queue.accepted.logs + 1).saturating_sub(self.accounted_logs.load(Ordering::SeqCst));
        capacity + (new_logs as usize * receipt_bytes).min(capacity / NEGLIGIBLE)
    }

    /// For a log with no waiter ahead of it. One that exceeds the whole limit enters an empty queue.
    fn may_enter(&self, queue: &Queue, cost: usize, is_exempt: bool) -> bool {
        let (limit, used) = (self.limit_for(queue, cost), self.used_bytes());
        let fits = used == 0 || used + cost <= limit;
        let is_allowed = is_exempt || self.is_allowed(queue, Amount::default());
        (cost == 0 || fits && is_allowed) && !queue.gate.is_some_and(Gate::holds)
    }

    /// A new log may overtake the waiters if it leaves space for the first of them, so long logs do
    /// not starve. Strict order would cost a wake-up for every log at a full queue.
    ///
    /// The allowance may cover only one log, and the first waiter may be a task that is not polled.
    /// That waiter therefore reserves none of it, and is exempted from it here instead.
    fn may_pass(&self, queue: &Queue, cost: usize) -> bool {
        let Some(first) = queue.waiters.first().filter(|first| cost > 0 && first.cost > 0) else {
            return self.may_enter(queue, cost, false);
        };
        let may_pass = self.used_bytes() + first.cost + cost <= self.capacity()
            && self.may_enter(queue, cost, false);
        first.is_overtaken.fetch_or(may_pass, Ordering::Relaxed);
        may_pass
    }

    fn has_turn(&self, queue: &Queue, waiter: &Arc<Waiter>) -> bool {
        if queue.waiters.is_first(waiter) {
            self.may_enter(queue, waiter.cost, waiter.is_overtaken.load(Ordering::Relaxed))
        } else {
            self.may_pass(queue, waiter.cost)
        }
    }

    fn add_waiter(&self, queue: &mut Queue, cost: usize, attempt: &mut Attempt) -> Arc<Waiter> {
        let deadline =
            *attempt.deadline.get_or_insert_with(|| Instant::now() + self.limits.submit_wait);
        let waiter = Waiter::new(deadline, cost, attempt.closings.unwrap_or(queue.closings));
        self.waiting.fetch_add(1, Ordering::SeqCst);
        queue.waiters.insert(waiter.clone());
        waiter
    }

    fn remove_waiter(&self, queue: &mut Queue, waiter: &Arc<Waiter>) {
        queue.waiters.remove(waiter);
        self.waiting.fetch_sub(1, Ordering::SeqCst);
    }

    #[cold]
    fn block<'a>(
        &'a self,
        mut queue: MutexGuard<'a, Queue>,
        cost: usize,
        attempt: &mut Attempt,
    ) -> Result<MutexGuard<'a, Queue>, NotAdmitted> {
        let waiter = self.add_waiter(&mut queue, cost, attempt);
        let step_end = attempt.is_stepwise.then(|| Instant::now() + STEP);
        let result = loop {
            if let Some(refusal) = queue.refusal(waiter.closings) {
                break Err(refusal.into());
            }
            if self.has_turn(&queue, &waiter) {
                break Ok(());
            }
            let now = Instant::now();
            let deadline =
                queue.earliest_timeout.map_or(waiter.deadline, |it| it.max(waiter.deadline));
            let end = step_end.map_or(deadline, |end| end.min(deadline));
            if now >= deadline {
                // The allowance only slows a submitter that waits.
                break match self.may_enter(&queue, cost, true) {
                    true => Ok(()),
                    false => Err(self.queue_full(self.limits.submit_wait).into()),
                };
            }
            if now >= end {
                break Err(NotAdmitted::NotYet);
            }
            queue = waiter.sleep(queue, end - now);
            // The whole process was stopped, so the event loop has had no time to free any space.
            if end.elapsed() >= OVERSLEPT {
                queue.earliest_timeout = Some(Instant::now() + self.limits.submit_wait);
            }
        };
        self.remove_waiter(&mut queue, &waiter);
        if let Some(next) = self.next_to_wake(&queue) {
            next.wake_thread();
        }
        result.map(|()| queue)
    }

    fn capacity(&self) -> usize {
        self.capacity.load(Ordering::SeqCst)
    }

    fn queue_full(&self, waited: Duration) -> Refusal {
        Refusal::QueueFull {
            waited_ms: waited.as_millis() as u64,
            queued_bytes: self.queued_bytes.load(Ordering::SeqCst),
            queue_bytes: self.capacity(),
        }
    }

    /// Returns the space that a long log has reserved and not used.
    fn give_back(&self, bytes: usize) {
        let mut queue = locked(&self.queue);
        queue.accepted = queue.accepted.minus(self.amount(bytes));
        if !queue.is_discarded {
            self.queued_bytes.fetch_sub(bytes, Ordering::SeqCst);
        }
        drop(queue);
        self.wake_waiting();
    }

    /// The first waiter wakes the next one when it leaves.
    fn next_to_wake<'a>(&self, queue: &'a Queue) -> Option<&'a Arc<Waiter>> {
        queue.waiters.first().filter(|first| self.has_turn(queue, first))
    }

    /// An accepted log is followed by a release, which wakes the others.
    fn wake_after_leaving(&self, is_accepted: bool) {
        self.wake_at_most(if is_accepted { 1 } else { usize::MAX });
    }

    fn wake_waiting(&self) {
        self.wake_at_most(usize::MAX);
    }

    fn wake_at_most(&self, count: usize) {
        if self.waiting.load(Ordering::SeqCst) == 0 {
            return;
        }
        let queue = locked(&self.queue);
        let Some(first) = self.next_to_wake(&queue).cloned() else { return };
        // A task may not be polled for a long time, so the waiters that fit beside it go too.
        let others = if first.is_task() { count - 1 } else { 0 };
        let space = self.capacity().saturating_sub(self.used_bytes());
        let mut ahead = Amount::default();
        let allowed = queue.waiters.fitting(space).take_while(|waiter| {
            let is_allowed = self.is_allowed(&queue, ahead);
            ahead = ahead.plus(self.amount(waiter.cost));
            is_allowed
        });
        let others: Vec<_> = allowed.skip(1).take(others).cloned().collect();
        drop(queue);
        for waiter in [first].into_iter().chain(others) {
            waiter.wake();
        }
    }

    pub(super) fn refusal(&self) -> Option<Refusal> {
        let queue = locked(&self.queue);
        queue.refusal(queue.closings)
    }

    pub(super) fn is_open(&self) -> bool {
        locked(&self.queue).gate.is_some_and(Gate::leads)
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.queued_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn ledger(&self) -> &Ledger {
        &self.ledger
    }
}

/// The event loop's side.
impl Intake {
    /// These bytes no longer count, usually because their logs are committed or lost.
    pub fn release(&self, bytes: usize) {
        let before = self.queued_bytes.fetch_sub(bytes, Ordering::SeqCst);
        debug_assert!(
            before >= bytes,
            "partition {}: {bytes} of {before} released",
            self.partition
        );
        self.accounted_logs.store(self.taken_logs.load(Ordering::Relaxed), Ordering::Release);
        self.wake_waiting();
    }

    /// Accepted logs stay, even if they exceed it.
    pub fn set_capacity(&self, bytes: usize) {
        self.capacity.store(bytes, Ordering::SeqCst);
        self.wake_waiting();
    }

    /// Submitters that are waiting get the whole `raft.submit_wait_ms` again.
    pub fn restart_timeouts(&self) {
        locked(&self.queue).earliest_timeout = Some(Instant::now() + self.limits.submit_wait);
    }

    pub fn set_allowance(&self, allowance: Allowance) {
        locked(&self.queue).allowance = allowance;
        self.wake_waiting();
    }

    /// Called after each turn. On a submitter's thread, a watcher could need a lock that it holds.
    #[inline]
    pub fn notify_watchers(&self) {
        if self.is_watched.load(Ordering::SeqCst) {
            self.notify_ready_watchers();
        }
    }

    fn notify_ready_watchers(&self) {
        let mut queue = locked(&self.queue);
        let mut watchers = std::mem::take(&mut queue.watchers);
        let ready = watchers.take(|length| !self.would_wait(&queue, length));
        self.is_watched.store(!watchers.is_empty(), Ordering::SeqCst);
        queue.watchers = watchers;
        drop(queue);
        ready.notify();
    }

    /// No submission sees the former gate after this call.
    pub fn set_gate(&self, gate: Gate) {
        let mut queue = locked(&self.queue);
        if queue.gate.is_none() {
            return;
        }
        let is_closed = matches!(gate, Gate::Closed { .. });
        queue.gate = Some(gate);
        queue.closings += u64::from(is_closed);
        drop(queue);
        self.ledger.set_ended(is_closed);
        if is_closed {
            self.wake_all();
        } else {
            self.wake_waiting();
        }
    }

    /// Refuses every log from now on. The accepted ones stay queued.
    pub fn stop(&self) {
        locked(&self.queue).gate = None;
        self.wake_all();
    }

    /// A task that is not polled must not keep the waiters after it from seeing their refusal.
    fn wake_all(&self) {
        let waiters = locked(&self.queue).waiters.fitting(usize::MAX).cloned().collect::<Vec<_>>();
        for waiter in waiters {
            waiter.wake();
        }
    }

    /// After the fence in [`Wakeup::announce_sleep`], this sees every log that did not wake the loop.
    pub fn is_filled(&self) -> bool {
        self.is_filled.load(Ordering::Relaxed)
    }

    /// Whether [`Intake::take`] would do anything. A compression thread wakes the loop itself.
    pub fn can_take(&self) -> bool {
        self.is_filled()
            && (self.buffers.compression.is_none() || locked(&self.queue).chunks.can_pop())
    }

    /// The oldest chunk, unless it is being compressed. It then still counts as queued.
    pub fn take(&self) -> Option<Chunk> {
        self.take_with(Chunks::pop)
    }

    /// The oldest chunk, without waiting for its compression.
    pub fn take_now(&self) -> Option<Chunk> {
        self.take_with(Chunks::pop_now)
    }

    /// A long chunk gets its checksum now, instead of once for each peer.
    fn take_with(&self, pop: impl FnOnce(&mut Chunks) -> Option<Chunk>) -> Option<Chunk> {
        let mut queue = locked(&self.queue);
        let mut chunk = pop(&mut queue.chunks)?;
        self.is_filled.store(!queue.chunks.is_empty(), Ordering::Relaxed);
        drop(queue);
        self.taken_logs.fetch_add(chunk.logs.into(), Ordering::Relaxed);
        chunk.queued_bytes += chunk.logs as usize * self.limits.receipt_bytes;
        let needs_checksum = chunk.checksum.is_none() && chunk.bytes.len() >= OWN_CHUNK_BYTES;
        Some(if needs_checksum { chunk.with_checksum() } else { chunk })
    }

    /// Frees the queued logs, because nothing will take or release them any more.
    pub(super) fn discard(&self) {
        let mut queue = locked(&self.queue);
        queue.is_discarded = true;
        self.queued_bytes.store(0, Ordering::SeqCst);
        let chunks = std::mem::take(&mut queue.chunks);
        self.is_filled.store(false, Ordering::Relaxed);
        drop(queue);
        drop(chunks);
        self.notify_watchers();
    }

    /// The number of waiting submitters, the queued bytes, and their limit.
    pub fn waiting(&self) -> (usize, usize, usize) {
        (self.waiting.load(Ordering::Relaxed), self.used_bytes(), self.capacity())
    }
}

/// A task's submission. It keeps its place among the waiters until it is dropped.
pub(super) struct Submission<'a> {
    intake: &'a Intake,
    log: &'a [u8],
    attempt: Attempt,
    place: Option<Arc<Waiter>>,
    is_accepted: bool,
}

impl Submission<'_> {
    pub fn attempt(&self) -> &Attempt {
        &self.attempt
    }

    pub fn poll(&mut self, waker: &Waker) -> Poll<Result<u64, Refusal>> {
        let Self { intake, log, attempt, place, is_accepted } = self;
        if place.is_none()
            && let Some(result) = intake.enqueue(log, attempt, Wait::Return(None))
        {
            return Poll::Ready(result);
        }
        let place = place.get_or_insert_with(|| {
            intake.add_waiter(&mut locked(&intake.queue), intake.cost(log.len()), attempt)
        });
        // Before the attempt, so that space which is freed after it wakes the task.
        place.set_waker(waker.clone());
        let result = intake.enqueue(log, attempt, Wait::Return(Some(place)));
        *is_accepted = matches!(result, Some(Ok(_)));
        result.map_or(Poll::Pending, Poll::Ready)
    }
}

impl Drop for Submission<'_> {
    fn drop(&mut self) {
        if let Some(place) = &self.place {
            self.intake.remove_waiter(&mut locked(&self.intake.queue), place);
            self.intake.wake_after_leaving(self.is_accepted);
        }
    }
}

#[cfg(test)]
mod tests;
