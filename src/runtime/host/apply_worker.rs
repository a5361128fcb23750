//! Delivery: one thread per partition for its whole life, which calls the host in slot order.
//!
//! The loop hands over batches and never waits for an apply worker. An apply worker that is blocked in a callback holds
//! up its own partition only; what it holds is bounded by the replica, which stops taking payload when
//! too much is undelivered.

use std::panic::{catch_unwind, AssertUnwindSafe};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use crate::ids::{PartitionId, Slot};
use crate::replica::output::{Delivery, DeliveryBody, WorkItem};
use crate::types::snapshot::Job;

use super::callbacks::{
    inside_callback, locked, CallbackRole, HeldCallbacks, LogCall, Outcome, OutcomeSlot, PartitionCallbacks, Settlement,
};
use crate::runtime::threads::failure::{panic_text, Failure};
use super::host_log::HostBuffer;
use crate::runtime::submissions::ledger::Ledger;
use crate::runtime::threads::wake_chain::WakeChain;
use crate::runtime::snapshot::ActiveJobs;
use crate::runtime::threads::wakeup::Wakeup;

/// A loop that sleeps is woken for so many delivered bytes even when it did not ask: a slow member's
/// flow control looks at them, and a tick later would cost bandwidth.
const PROGRESS_BYTES: usize = 1 << 20;
/// How often an apply worker without a callback says so.
const NO_CALLBACK_WARNING: Duration = Duration::from_secs(10);

/// The side of an apply worker that others see.
pub(in crate::runtime) struct ApplyWorker {
    partition: PartitionId,
    queue: Mutex<WorkerQueue>,
    arrived: Condvar,
    stopping: AtomicBool,
    callbacks: Arc<PartitionCallbacks>,
    /// The host has the logs through this slot from its own files or from a snapshot. Written by the loop.
    host_has: AtomicU64,
    /// See [`ApplyWorker::highest_slot`]. Written by the loop, and by the apply worker before a load.
    highest: AtomicU64,
    /// The last slot that was handed over. Written by the loop.
    committed: AtomicU64,
    /// The callbacks have returned for all slots through this one.
    delivered: AtomicU64,
    /// Of the logs that were delivered.
    delivered_bytes: AtomicU64,
    /// The slot whose callback is running; 0 for none.
    calling: AtomicU64,
    /// Delivery waits for a callback to be registered.
    missing: AtomicBool,
    /// Items handed over, written by the loop, and finished, written by the apply worker.
    handed: AtomicU64,
    finished: AtomicU64,
}

#[derive(Default)]
struct WorkerQueue {
    items: Vec<WorkItem>,
    /// The apply worker waits for `arrived`: without this each hand-over would be a system call.
    sleeping: bool,
    /// Whoever pushed first since then sees to it.
    is_to_be_woken: bool,
}

impl ApplyWorker {
    pub(in crate::runtime) fn new(partition: PartitionId, callbacks: Arc<PartitionCallbacks>) -> Self {
        Self {
            partition,
            queue: Mutex::default(),
            arrived: Condvar::new(),
            stopping: AtomicBool::new(false),
            host_has: AtomicU64::new(callbacks.persisted().0),
            highest: AtomicU64::new(callbacks.persisted().0),
            callbacks,
            committed: AtomicU64::new(0),
            delivered: AtomicU64::new(0),
            delivered_bytes: AtomicU64::new(0),
            calling: AtomicU64::new(0),
            missing: AtomicBool::new(false),
            handed: AtomicU64::new(0),
            finished: AtomicU64::new(0),
        }
    }

    /// Loop: hands over `items` in order and leaves an empty vector. True: the apply worker sleeps, and has to be woken.
    #[must_use]
    pub(in crate::runtime) fn push(&self, items: &mut Vec<WorkItem>) -> bool {
        self.handed.fetch_add(items.len() as u64, Ordering::Relaxed);
        if let Some(slot) = items.iter().rev().find_map(last_slot) {
            self.committed.store(slot.0, Ordering::Relaxed);
        }
        let mut queue = locked(&self.queue);
        if queue.items.is_empty() {
            std::mem::swap(&mut queue.items, items);
        } else {
            queue.items.append(items);
        }
        queue.sleeping && !std::mem::replace(&mut queue.is_to_be_woken, true)
    }

    /// See [`ApplyWorker::push`]. False: it sleeps no more, and has looked at what was pushed.
    pub(in crate::runtime) fn wake(&self) -> bool {
        let sleeps = locked(&self.queue).sleeping;
        if sleeps {
            self.arrived.notify_one();
        }
        sleeps
    }

    /// The last slot that was handed over.
    pub(in crate::runtime) fn committed(&self) -> Slot {
        Slot(self.committed.load(Ordering::Relaxed))
    }

    /// The slot through which everything is delivered.
    pub(in crate::runtime) fn delivered(&self) -> Slot {
        Slot(self.delivered.load(Ordering::Acquire))
    }

    /// The bytes of all logs whose callbacks have returned.
    pub(in crate::runtime) fn delivered_bytes(&self) -> u64 {
        self.delivered_bytes.load(Ordering::Relaxed)
    }

    /// True when everything that was handed over has been dealt with.
    pub(in crate::runtime) fn is_idle(&self) -> bool {
        self.finished.load(Ordering::Acquire) == self.handed.load(Ordering::Relaxed)
    }

    /// The slot whose callback is running now.
    pub(in crate::runtime) fn calling(&self) -> Option<Slot> {
        Some(self.calling.load(Ordering::Relaxed)).filter(|&slot| slot > 0).map(Slot)
    }

    /// Delivery waits for a callback to be registered.
    pub(in crate::runtime) fn lacks_callback(&self) -> bool {
        self.missing.load(Ordering::Relaxed)
    }

    /// The partition's callbacks.
    pub(in crate::runtime) fn callbacks(&self) -> &Arc<PartitionCallbacks> {
        &self.callbacks
    }

    /// The highest slot that the host can have: from its own files, from a snapshot, or by delivery.
    pub(in crate::runtime) fn highest_slot(&self) -> Slot {
        // In this order, because a load raises `highest` before it lowers `committed`.
        let committed = self.committed.load(Ordering::Acquire);
        Slot(committed.max(self.highest.load(Ordering::Relaxed)))
    }

    /// Loop: the host has loaded a snapshot, so delivery continues after `slot`, which may be lower than before. The
    /// apply worker has no log to deliver at this point.
    pub(in crate::runtime) fn continue_after(&self, slot: Slot) {
        self.highest.fetch_max(self.committed().0, Ordering::Relaxed);
        self.host_has.store(slot.0, Ordering::Relaxed);
        self.committed.store(slot.0, Ordering::Release);
        self.delivered.store(slot.0, Ordering::Release);
    }

    /// Ends the apply worker after the callback that is running. Everything accepted and not delivered is then
    /// reported as lost, so nothing may be accepted any more when this is called.
    pub(in crate::runtime) fn stop(&self) {
        self.stopping.store(true, Ordering::SeqCst);
        drop(locked(&self.queue));
        self.arrived.notify_all();
        self.callbacks.nudge();
    }

    pub(in crate::runtime) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::SeqCst)
    }

    /// Lane: everything that has arrived, in `batch`; false when stopping.
    fn wait_batch(&self, batch: &mut Vec<WorkItem>) -> bool {
        let mut queue = locked(&self.queue);
        while queue.items.is_empty() && !self.is_stopping() {
            queue.sleeping = true;
            queue = self.arrived.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
        (queue.sleeping, queue.is_to_be_woken) = (false, false);
        std::mem::swap(&mut queue.items, batch);
        !self.is_stopping()
    }
}

fn last_slot(item: &WorkItem) -> Option<Slot> {
    match item {
        WorkItem::Deliver(delivery) => Some(Slot(delivery.first_slot.0 + u64::from(delivery.body.logs()) - 1)),
        WorkItem::Lost { .. } | WorkItem::Unknown { .. } | WorkItem::Save { .. } | WorkItem::Load { .. } => None,
    }
}

/// The apply worker's own side: owned by its thread.
pub(in crate::runtime) struct WorkerThread {
    pub(in crate::runtime) worker: Arc<ApplyWorker>,
    pub(in crate::runtime) ledger: Arc<Ledger>,
    pub(in crate::runtime) outcome: Arc<OutcomeSlot>,
    pub(in crate::runtime) wakeup: Arc<Wakeup>,
    pub(in crate::runtime) failure: Arc<Failure>,
    pub(in crate::runtime) chain: Arc<WakeChain>,
    pub(in crate::runtime) snapshot_jobs: Arc<ActiveJobs>,
}

impl WorkerThread {
    /// Everything that has arrived, in `batch`; false when stopping.
    fn wait_batch(&self, batch: &mut Vec<WorkItem>) -> bool {
        let goes_on = self.worker.wait_batch(batch);
        self.chain.pass_on();
        goes_on
    }

    /// The thread's body: delivers until stopped.
    pub(in crate::runtime) fn run(self) {
        let partition = self.worker.partition;
        let delivering = AssertUnwindSafe(|| Delivering::new(&self).run());
        let failed = match catch_unwind(delivering) {
            Ok(ended) => ended.err().map(|reason| format!("the apply worker of partition {partition}: {reason}")),
            Err(panic) => {
                let slot = self.worker.calling().map_or("between two callbacks".into(), |slot| format!("slot {slot}"));
                Some(format!("the apply worker of partition {partition} panicked at {slot}: {}", panic_text(&*panic)))
            }
        };
        if let Some(reason) = failed {
            self.failure.report(reason);
            // Nothing may be delivered past a failed log; the loop stops us once the intakes are shut.
            let mut dropped = Vec::new();
            while self.wait_batch(&mut dropped) {
                dropped.clear();
            }
        }
        self.lose_the_rest();
        // What arrived while it ended in the middle of a batch: the apply worker is kept for its counters, until the next setup.
        let left = std::mem::take(&mut locked(&self.worker.queue).items);
        drop(left);
    }

    /// Whatever was accepted and is not delivered by now will never be delivered here. Any of it may have been proposed,
    /// so its outcome is unknown.
    fn lose_the_rest(&self) {
        let lost = self.ledger.outstanding();
        if lost > 0 {
            let partition = self.worker.partition;
            log::warn!(
                "partition {partition}: {lost} accepted logs were not delivered and are lost to this replica; other \
                 replicas may still deliver them"
            );
            self.lose(lost, false);
        }
    }

    /// Ends the oldest outstanding logs without a delivery. `is_certain`: no replica will deliver them.
    fn lose(&self, logs: u64, is_certain: bool) {
        let first = self.ledger.settled() + 1;
        self.ledger.add_lost(logs);
        let (partition, tickets) = (self.worker.partition.0, first..first + logs);
        self.outcome.call(Settlement { partition, tickets, outcome: Outcome::Lost, is_certain });
    }
}

/// The delivering loop's own state.
struct Delivering<'a> {
    worker: &'a ApplyWorker,
    thread: &'a WorkerThread,
    held: HeldCallbacks,
    buffer: HostBuffer,
    unreported_bytes: usize,
}

impl<'a> Delivering<'a> {
    fn new(thread: &'a WorkerThread) -> Self {
        Self {
            worker: &thread.worker,
            thread,
            held: HeldCallbacks::default(),
            buffer: HostBuffer::default(),
            unreported_bytes: 0,
        }
    }

    /// `Err`: what was committed can't be delivered, and why.
    fn run(mut self) -> Result<(), String> {
        let mut batch = Vec::new();
        while self.thread.wait_batch(&mut batch) {
            for item in batch.drain(..) {
                if self.worker.is_stopping() {
                    return Ok(());
                }
                self.deal_with(item)?;
                self.worker.finished.fetch_add(1, Ordering::Release);
            }
            self.thread.wakeup.notify_progress();
        }
        Ok(())
    }

    fn deal_with(&mut self, item: WorkItem) -> Result<(), String> {
        match item {
            WorkItem::Deliver(delivery) => self.deliver(&delivery)?,
            WorkItem::Lost { logs, .. } => self.thread.lose(u64::from(logs), true),
            WorkItem::Unknown { logs, .. } => self.thread.lose(u64::from(logs), false),
            WorkItem::Save { number, partition, slot } => {
                self.thread.snapshot_jobs.run_save(Job(number), partition, slot, &self.worker.callbacks);
            }
            WorkItem::Load { number, partition, slot } => {
                // The load callback may report this slot as persisted.
                self.worker.highest.fetch_max(slot.0, Ordering::Relaxed);
                self.thread.snapshot_jobs.run_load(Job(number), partition, slot, &self.worker.callbacks);
            }
        }
        Ok(())
    }

    fn deliver(&mut self, delivery: &Delivery) -> Result<(), String> {
        let Slot(first_slot) = delivery.first_slot;
        let last = self.worker.delivered();
        // The other half of the assertion pair of the replica, which numbers the slots.
        assert!(
            last == Slot(0) || first_slot == last.0 + 1,
            "partition {}: slot {first_slot} follows {}",
            self.worker.partition,
            last
        );
        let role = if delivery.executed_here { CallbackRole::Leader } else { CallbackRole::Follower };
        match &delivery.body {
            DeliveryBody::Logs(run) => {
                for (log, slot) in run.iter().zip(first_slot..) {
                    let log = log.map_err(|error| format!("slot {slot}: {error}"))?;
                    self.call(role, [log.bytes()], log.bytes().len(), slot);
                }
            }
            DeliveryBody::Joined { fragments, length } => {
                self.call(role, fragments.iter().map(|fragment| &fragment[..]), *length, first_slot);
            }
        }
        self.report(delivery.body.byte_len());
        Ok(())
    }

    /// Calls the host for the log that `parts` make up, `length` bytes in all, unless the apply worker is stopping.
    fn call<'b>(
        &mut self,
        role: CallbackRole,
        parts: impl IntoIterator<Item = &'b [u8]>,
        length: usize,
        slot: u64,
    ) {
        if slot <= self.worker.host_has.load(Ordering::Relaxed) {
            return self.worker.delivered.store(slot, Ordering::Release);
        }
        self.held.refresh(&self.worker.callbacks);
        if self.worker.is_stopping() || !self.wait_for_callback(role) {
            return;
        }
        let callback = self.held.choose(role).expect("waited for one");
        let partition = self.worker.partition.0;
        let log = self.buffer.fill(parts, length);
        if role == CallbackRole::Leader {
            self.thread.ledger.begin_delivery();
        }
        self.worker.calling.store(slot, Ordering::Relaxed);
        inside_callback(|| callback(LogCall { log, partition, slot }));
        self.worker.calling.store(0, Ordering::Relaxed);
        self.buffer.trim();
        self.worker.delivered.store(slot, Ordering::Release);
        // This thread alone writes it.
        let bytes = self.worker.delivered_bytes() + length as u64;
        self.worker.delivered_bytes.store(bytes, Ordering::Relaxed);
        match role {
            // Each by itself: the next callback may take long, or wait for what hangs on this outcome.
            CallbackRole::Leader => {
                let ticket = self.thread.ledger.add_delivered();
                let (tickets, outcome) = (ticket..ticket + 1, Outcome::Delivered);
                self.thread.outcome.call(Settlement { partition, tickets, outcome, is_certain: true });
            }
            CallbackRole::Follower => self.thread.ledger.add_replayed(),
        }
    }

    /// Waits, with a warning now and then, until a callback is registered; false when stopping.
    fn wait_for_callback(&mut self, role: CallbackRole) -> bool {
        if self.held.choose(role).is_some() {
            return true;
        }
        self.worker.missing.store(true, Ordering::Relaxed);
        while self.held.choose(role).is_none() {
            if self.worker.is_stopping() {
                return false;
            }
            log::warn!(
                "partition {}: no callback is registered, so delivery waits at slot {}; register a leader \
                 or follower callback for it",
                self.worker.partition,
                self.worker.delivered().0 + 1
            );
            self.worker
                .callbacks
                .wait_change(self.held.version, NO_CALLBACK_WARNING, || self.worker.is_stopping());
            self.held.refresh(&self.worker.callbacks);
        }
        self.worker.missing.store(false, Ordering::Relaxed);
        let (partition, slot) = (self.worker.partition, self.worker.delivered().0 + 1);
        log::info!("partition {partition}: a callback is registered, delivery goes on at slot {slot}");
        true
    }

    /// Tells the loop of progress if it waits for it or much was delivered.
    fn report(&mut self, bytes: usize) {
        self.unreported_bytes += bytes;
        if self.unreported_bytes >= PROGRESS_BYTES {
            self.unreported_bytes = 0;
            self.thread.wakeup.notify();
        } else {
            self.thread.wakeup.notify_progress();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use crate::ids::{ProcessId, RunId};
    use crate::replica::payload::{ChunkWriter, Origin, Payload};
    use std::num::NonZeroUsize;
    use std::sync::mpsc::{self, Receiver};

    const SOON: Duration = Duration::from_secs(20);
    const PARTITION: PartitionId = PartitionId(3);

    /// An apply worker on a thread of its own.
    struct Running {
        worker: Arc<ApplyWorker>,
        callbacks: Arc<PartitionCallbacks>,
        ledger: Arc<Ledger>,
        failure: Arc<Failure>,
        outcomes: Receiver<(u64, u64, Outcome)>,
        /// The tickets that were reported as certainly not committed.
        certain_losses: Receiver<u64>,
        thread: Option<std::thread::JoinHandle<()>>,
        _poll: mio::Poll,
    }

    impl Running {
        fn new() -> Self {
            Self::in_chain(&Arc::default())
        }

        fn in_chain(chain: &Arc<WakeChain>) -> Self {
            let poll = mio::Poll::new().unwrap();
            let wakeup = Arc::new(Wakeup::new(poll.registry(), mio::Token(0)).unwrap());
            let failure = Arc::new(Failure::new(wakeup.clone()));
            let callbacks = Arc::new(PartitionCallbacks::default());
            let worker = Arc::new(ApplyWorker::new(PARTITION, callbacks.clone()));
            let (ledger, outcome) = (Arc::new(Ledger::default()), Arc::new(OutcomeSlot::default()));
            let (sender, outcomes) = mpsc::channel();
            let (loss_sender, certain_losses) = mpsc::channel();
            outcome.register_settlements(Some(Box::new(move |Settlement { partition, tickets, outcome, is_certain }| {
                assert_eq!(partition, PARTITION.0);
                // The test may have ended.
                let _ = sender.send((tickets.start, tickets.end - tickets.start, outcome));
                if is_certain && outcome == Outcome::Lost {
                    tickets.for_each(|ticket| _ = loss_sender.send(ticket));
                }
            })));
            let thread = WorkerThread {
                worker: worker.clone(),
                ledger: ledger.clone(),
                outcome,
                snapshot_jobs: Arc::default(),
                wakeup,
                failure: failure.clone(),
                chain: chain.clone(),
            };
            let thread = Some(std::thread::spawn(move || thread.run()));
            Self { worker, callbacks, ledger, failure, outcomes, certain_losses, thread, _poll: poll }
        }

        /// Registers a callback that reports each call as (role's name, log, slot).
        fn listen(&self, role: CallbackRole, name: &'static str, calls: &mpsc::Sender<Call>) {
            let calls = calls.clone();
            self.callbacks.register(
                role,
                Box::new(move |mut call| {
                    assert_eq!(call.log.with_nul_mut().last(), Some(&0));
                    let seen = (name, call.log.bytes().to_vec(), call.slot, std::thread::current().id());
                    calls.send(seen).expect("the test listens");
                    0
                }),
            );
        }

        fn push(&self, mut items: Vec<WorkItem>) {
            if self.worker.push(&mut items) {
                self.worker.wake();
            }
            assert!(items.is_empty());
        }

        fn stop(&mut self) {
            self.worker.stop();
            self.thread.take().expect("stopped once").join().expect("a worker catches its panics");
        }
    }

    type Call = (&'static str, Vec<u8>, u64, std::thread::ThreadId);

    fn logs(first_slot: u64, executed_here: bool, logs: &[&[u8]]) -> WorkItem {
        let origin = Origin { process: ProcessId(0), run: RunId(1) };
        let mut writer = ChunkWriter::new(origin, PARTITION, 64);
        logs.iter().for_each(|log| writer.push(log));
        let Payload::Logs { logs, .. } = Payload::parse(&writer.seal().bytes).unwrap() else { panic!("logs") };
        let (first_slot, body) = (Slot(first_slot), DeliveryBody::Logs(logs));
        WorkItem::Deliver(Delivery { partition: PARTITION, first_slot, executed_here, body })
    }

    #[test]
    fn each_log_goes_to_the_callback_of_who_executed_it_in_slot_order_on_one_thread() {
        let mut running = Running::new();
        let (sender, calls) = mpsc::channel();
        running.listen(CallbackRole::Leader, "leader", &sender);
        running.listen(CallbackRole::Follower, "follower", &sender);
        (0..3).for_each(|_| assert!(running.ledger.accept() > 0));
        running.push(vec![logs(1, false, &[b"a", b""]), logs(3, true, &[b"c", b"d"])]);
        let joined = DeliveryBody::Joined { fragments: vec!["lo".into(), "ng".into()], length: 4 };
        let (first_slot, executed_here) = (Slot(5), true);
        running.push(vec![WorkItem::Deliver(Delivery { partition: PARTITION, first_slot, executed_here, body: joined })]);
        let seen: Vec<Call> = (0..5).map(|_| calls.recv_timeout(SOON).unwrap()).collect();
        let expected: [(&str, &[u8], u64); 5] =
            [("follower", b"a", 1), ("follower", b"", 2), ("leader", b"c", 3), ("leader", b"d", 4), ("leader", b"long", 5)];
        assert_eq!(seen.iter().map(|(who, log, slot, _)| (*who, &log[..], *slot)).collect::<Vec<_>>(), expected);
        assert!(seen.iter().all(|call| call.3 == seen[0].3));
        (1..=3).for_each(|ticket| assert_eq!(running.outcomes.recv_timeout(SOON), Ok((ticket, 1, Outcome::Delivered))));
        running.stop();
        assert_eq!((running.worker.delivered(), running.worker.committed()), (Slot(5), Slot(5)));
        let counters = running.ledger.counters(0);
        assert_eq!((counters.delivered_own, counters.delivered_replayed, counters.outstanding), (3, 2, 0));
    }

    #[test]
    fn a_callback_may_wait_for_what_hangs_on_the_outcome_of_the_log_before() {
        let mut running = Running::new();
        (0..2).for_each(|_| assert!(running.ledger.accept() > 0));
        let (go_on, may_go_on) = mpsc::channel();
        let may_go_on = Mutex::new(may_go_on);
        running.callbacks.register(
            CallbackRole::Leader,
            Box::new(move |call| {
                if call.slot == 2 {
                    locked(&may_go_on).recv_timeout(SOON).expect("the first log's outcome is known");
                }
                0
            }),
        );
        running.push(vec![logs(1, true, &[b"a", b"b"])]);
        assert_eq!(running.outcomes.recv_timeout(SOON / 2), Ok((1, 1, Outcome::Delivered)));
        go_on.send(()).unwrap();
        assert_eq!(running.outcomes.recv_timeout(SOON), Ok((2, 1, Outcome::Delivered)));
        running.stop();
    }

    #[test]
    fn delivery_waits_for_a_callback_and_goes_on_when_one_is_registered() {
        let mut running = Running::new();
        running.push(vec![logs(1, true, &[b"a"])]);
        let (sender, calls) = mpsc::channel();
        running.ledger.accept();
        running.listen(CallbackRole::Follower, "only", &sender);
        assert_eq!(calls.recv_timeout(SOON).unwrap().0, "only");
        running.stop();
    }

    /// One apply worker is woken by the loop, the others each by the one before, although the first one's callback does not return.
    #[test]
    fn workers_wake_each_other_before_they_call_the_host() {
        const LANES: usize = 20;
        let chain = Arc::new(WakeChain::default());
        let mut workers: Vec<Running> = (0..LANES).map(|_| Running::in_chain(&chain)).collect();
        let (sender, calls) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let mut blocks = Some(released);
        for (number, running) in workers.iter().enumerate() {
            let (sender, blocks) = (sender.clone(), blocks.take());
            running.callbacks.register(
                CallbackRole::Follower,
                Box::new(move |call| {
                    sender.send((number, call.slot)).expect("the test listens");
                    if let Some(released) = &blocks {
                        // Ends when the test lets go of the sender.
                        let _ = released.recv_timeout(SOON);
                    }
                    0
                }),
            );
        }
        for slot in 1..=50 {
            let mut asleep = Vec::new();
            for running in &workers {
                if running.worker.push(&mut vec![logs(slot, false, &[b"a"])]) {
                    asleep.push(running.worker.clone());
                }
            }
            chain.wake(&mut asleep, NonZeroUsize::MIN);
            assert!(asleep.is_empty());
            // All but the first, which still has its first log.
            let expected = if slot == 1 { LANES } else { LANES - 1 };
            let mut called: Vec<_> = (0..expected).map(|_| calls.recv_timeout(SOON).expect("every worker is woken")).collect();
            called.sort_unstable();
            let numbers = (LANES - expected)..LANES;
            assert_eq!(called, numbers.map(|number| (number, slot)).collect::<Vec<_>>());
        }
        drop(release);
        workers.iter_mut().for_each(Running::stop);
    }

    #[test]
    fn a_worker_without_a_callback_can_be_stopped_and_reports_its_logs_as_lost() {
        let mut running = Running::new();
        (0..2).for_each(|_| assert!(running.ledger.accept() > 0));
        running.push(vec![logs(1, true, &[b"a", b"b"])]);
        running.stop();
        assert_eq!(running.outcomes.recv_timeout(SOON), Ok((1, 2, Outcome::Lost)));
        assert_eq!((running.worker.delivered(), running.ledger.outstanding()), (Slot(0), 0));
    }

    #[test]
    fn a_callback_may_register_its_successor_for_its_own_partition() {
        let mut running = Running::new();
        let (sender, calls) = mpsc::channel();
        let callbacks = running.callbacks.clone();
        running.callbacks.register(
            CallbackRole::Follower,
            Box::new(move |call| {
                let (sender, first) = (sender.clone(), call.slot);
                callbacks.register(
                    CallbackRole::Follower,
                    Box::new(move |call| {
                        sender.send((first, call.slot)).expect("the test listens");
                        0
                    }),
                );
                0
            }),
        );
        running.push(vec![logs(1, false, &[b"a", b"b", b"c"])]);
        assert_eq!(calls.recv_timeout(SOON), Ok((1, 2)));
        assert_eq!(calls.recv_timeout(SOON), Ok((1, 3)));
        running.stop();
    }

    #[test]
    fn lost_logs_are_reported_in_ticket_order_among_the_delivered() {
        let mut running = Running::new();
        let (sender, _calls) = mpsc::channel();
        running.listen(CallbackRole::Leader, "leader", &sender);
        (0..6).for_each(|_| assert!(running.ledger.accept() > 0));
        let lost = WorkItem::Lost { partition: PARTITION, logs: 3 };
        running.push(vec![logs(1, true, &[b"a", b"b"]), lost, logs(3, true, &[b"c"])]);
        let outcomes: Vec<_> = (0..4).map(|_| running.outcomes.recv_timeout(SOON).unwrap()).collect();
        let delivered = |ticket| (ticket, 1, Outcome::Delivered);
        assert_eq!(outcomes, [delivered(1), delivered(2), (3, 3, Outcome::Lost), delivered(6)]);
        running.stop();
    }

    #[test]
    fn only_the_replica_can_call_a_loss_certain() {
        let mut running = Running::new();
        (0..5).for_each(|_| assert!(running.ledger.accept() > 0));
        let lost = |logs, is_certain| if is_certain { WorkItem::Lost { partition: PARTITION, logs } } else { WorkItem::Unknown { partition: PARTITION, logs } };
        running.push(vec![lost(1, false), lost(2, true)]);
        assert_eq!(running.outcomes.recv_timeout(SOON), Ok((1, 1, Outcome::Lost)));
        assert_eq!(running.outcomes.recv_timeout(SOON), Ok((2, 2, Outcome::Lost)));
        running.stop();
        assert_eq!(running.outcomes.recv_timeout(SOON), Ok((4, 2, Outcome::Lost)));
        assert_eq!(running.certain_losses.try_iter().collect::<Vec<_>>(), [2, 3]);
        assert_eq!(running.ledger.counters(0).lost, 5);
    }

    #[test]
    fn stopping_waits_for_the_running_callback_only_and_the_rest_is_lost() {
        let mut running = Running::new();
        let (entered, enters) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        running.callbacks.register(
            CallbackRole::Leader,
            Box::new(move |call| {
                entered.send(call.slot).expect("the test listens");
                released.recv_timeout(SOON).expect("the test releases");
                0
            }),
        );
        (0..3).for_each(|_| assert!(running.ledger.accept() > 0));
        running.push(vec![logs(1, true, &[b"a", b"b", b"c"])]);
        assert_eq!(enters.recv_timeout(SOON), Ok(1));
        assert_eq!(running.worker.calling(), Some(Slot(1)));
        running.worker.stop();
        release.send(()).unwrap();
        running.stop();
        assert_eq!(running.outcomes.recv_timeout(SOON), Ok((1, 1, Outcome::Delivered)));
        assert_eq!(running.outcomes.recv_timeout(SOON), Ok((2, 2, Outcome::Lost)));
        assert!(enters.try_recv().is_err(), "no further call");
    }

    /// Its counters are read until the next setup, its logs by nobody.
    #[test]
    fn a_worker_that_has_ended_keeps_no_log_that_it_did_not_deliver() {
        let mut running = Running::new();
        let (entered, enters) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        running.callbacks.register(
            CallbackRole::Follower,
            Box::new(move |call| {
                entered.send(call.slot).expect("the test listens");
                released.recv_timeout(SOON).expect("the test releases");
                0
            }),
        );
        let kept: [Bytes; 3] = [1, 2, 3].map(|byte| vec![byte; 100].into());
        let joined = |slot: usize| {
            let body = DeliveryBody::Joined { fragments: vec![kept[slot - 1].clone()], length: 100 };
            let first_slot = Slot(slot as u64);
            WorkItem::Deliver(Delivery { partition: PARTITION, first_slot, executed_here: false, body })
        };
        running.push(vec![joined(1), joined(2)]);
        assert_eq!(enters.recv_timeout(SOON), Ok(1));
        running.push(vec![joined(3)]);
        running.worker.stop();
        release.send(()).unwrap();
        running.stop();
        assert_eq!(kept.each_ref().map(|log| log.is_unique()), [true; 3]);
        assert_eq!((running.worker.delivered(), running.worker.committed()), (Slot(1), Slot(3)));
    }

    /// Mako's replay writes into its buffer; the same entry is later sent to a replica that is rebuilt.
    #[test]
    fn what_a_callback_writes_into_its_log_changes_nothing_that_is_kept() {
        let mut running = Running::new();
        let (sender, calls) = mpsc::channel();
        for role in [CallbackRole::Leader, CallbackRole::Follower] {
            let sender = sender.clone();
            running.callbacks.register(
                role,
                Box::new(move |mut call| {
                    sender.send(call.log.bytes().to_vec()).expect("the test listens");
                    call.log.with_nul_mut().fill(0xee);
                    0
                }),
            );
        }
        running.ledger.accept();
        let fragments = [&b"long"[..], b"er"].map(Bytes::from).to_vec();
        let body = DeliveryBody::Joined { fragments, length: 6 };
        let joined = Delivery { partition: PARTITION, first_slot: Slot(3), executed_here: false, body };
        let items = vec![logs(1, true, &[b"a"]), logs(2, false, &[b"b"]), WorkItem::Deliver(joined)];
        // As the log holds them: the same memory.
        let kept = items.clone();
        running.push(items);
        let seen: Vec<Vec<u8>> = (0..3).map(|_| calls.recv_timeout(SOON).unwrap()).collect();
        running.stop();
        assert_eq!(seen, [&b"a"[..], b"b", b"longer"]);
        let bytes = |item: &WorkItem| match item {
            WorkItem::Deliver(Delivery { body: DeliveryBody::Logs(run), .. }) => {
                run.iter().flat_map(|log| log.unwrap().bytes().to_vec()).collect()
            }
            WorkItem::Deliver(Delivery { body: DeliveryBody::Joined { fragments, .. }, .. }) => fragments.concat(),
            WorkItem::Lost { .. } | WorkItem::Unknown { .. } | WorkItem::Save { .. } | WorkItem::Load { .. } => Vec::new(),
        };
        assert_eq!(kept.iter().map(bytes).collect::<Vec<Vec<u8>>>(), seen);
    }

    /// A frame's checksum is the sender's: an entry of a version with a fault comes through.
    #[test]
    fn an_entry_of_which_a_log_does_not_end_stops_the_replica_there() {
        let mut running = Running::new();
        let (sender, calls) = mpsc::channel();
        running.listen(CallbackRole::Follower, "follower", &sender);
        let origin = Origin { process: ProcessId(0), run: RunId(1) };
        let mut writer = ChunkWriter::new(origin, PARTITION, 64);
        [&b"a"[..], b"b"].iter().for_each(|log| writer.push(log));
        let mut bytes = writer.seal().bytes.to_vec();
        *bytes.last_mut().unwrap() = 7;
        let Payload::Logs { logs: broken, .. } = Payload::parse(&bytes.into()).unwrap() else { panic!("logs") };
        let broken = Delivery {
            partition: PARTITION,
            first_slot: Slot(2),
            executed_here: false,
            body: DeliveryBody::Logs(broken),
        };
        running.push(vec![logs(1, false, &[b"x"]), WorkItem::Deliver(broken), logs(4, false, &[b"y"])]);
        let seen: Vec<u64> = (0..2).map(|_| calls.recv_timeout(SOON).unwrap().2).collect();
        assert_eq!(seen, [1, 2]);
        running.stop();
        let reason = running.failure.reason().expect("the replica stopped");
        assert_eq!(reason, "the apply worker of partition 3: slot 3: entry payload: a log does not end in NUL");
        assert!(calls.try_recv().is_err());
        assert_eq!(running.worker.delivered(), Slot(2));
    }

    #[test]
    fn a_panicking_callback_stops_the_replica_and_nothing_is_delivered_after_it() {
        let mut running = Running::new();
        let (sender, calls) = mpsc::channel();
        running.callbacks.register(
            CallbackRole::Leader,
            Box::new(move |call| {
                sender.send(call.slot).expect("the test listens");
                panic!("a callback that fails")
            }),
        );
        (0..2).for_each(|_| assert!(running.ledger.accept() > 0));
        running.push(vec![logs(1, true, &[b"a", b"b"])]);
        assert_eq!(calls.recv_timeout(SOON), Ok(1));
        running.stop();
        let reason = running.failure.reason().expect("the replica stopped");
        assert!(reason.contains("partition 3") && reason.contains("slot 1"), "{reason}");
        assert!(calls.try_recv().is_err());
        assert_eq!(running.outcomes.recv_timeout(SOON), Ok((1, 2, Outcome::Lost)));
        assert_eq!(running.ledger.outstanding(), 0);
    }
}
