//! The threads around the event loop. Each takes one step at a time, after a random delay.

use mako_raft::ids::{PartitionId, Slot, Time};
use mako_raft::replica::driver::Results;
use mako_raft::replica::notifier::{Call, Directive, Notifier};
use mako_raft::replica::output::Event;
use mako_raft::replica::payload::Origin;
use mako_raft::replica::Replica;
use mako_raft::storage::snapshot::SnapshotStore;
use mako_raft::types::digest::DigestTask;
use mako_raft::types::disk::{DiskReadings, Probes, PROBE_INTERVAL_MS};
use mako_raft::types::snapshot::{Job, SnapshotEvent, SnapshotTask, StoreTask};

use super::applier::{digest_key, Applier, Operation};
use super::intake::Intakes;
use crate::sim::checks::snapshots::SnapshotAccount;
use crate::sim::checks::{Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::host::bank::teller::Message;
use crate::sim::host::Host;
use crate::sim::plan::{position, Feature};
use crate::sim::world::machine::Defects;
use crate::sim::world::{schedule, Context, LifeId};

/// A callback that is due within this time may return in the middle of a turn.
const PREEMPTION_US: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Thread {
    /// The event loop, woken by its clock.
    Timer,
    /// The event loop, woken by an input.
    EventLoop,
    LogWriter,
    /// Ends the log writer's wait for further writes.
    SyncTimer,
    Store,
    Notifier,
    Compressor,
    /// The host's timer, which makes promises.
    Promises,
    Worker(usize),
    ApplyWorker(usize),
    Job(Job),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shutdown {
    None,
    Requested,
    /// The host's stop callback has not returned yet.
    Retiring,
    Draining,
    /// `raft.drain_ms` has passed.
    OutOfTime,
}

pub struct Threads {
    life: LifeId,
    pub intakes: Intakes,
    pub applier: Applier,
    pub host: Host,
    pub snapshots: SnapshotAccount,
    notifier: Notifier,
    /// The notifier has an input that its thread has not seen yet.
    is_notified: bool,
    notifier_due_us: u64,
    pub(super) shutdown: Shutdown,
    scheduled: Vec<Thread>,

    /// The next log that is refused falls into the middle of a turn.
    pub refuses_in_turn: bool,
    pub needs_turn: bool,
    /// The progress of an apply worker wakes the loop.
    pub(super) wants_progress: bool,
    pub(super) results: Results,
    /// A step in the middle of a turn has found it.
    pub(super) violation: Option<Violation>,

    /// The ids of the last write that was made, that is being synced, and that is durable.
    pub last_write: u64,
    pub writing: u64,
    pub persisted: u64,
    reported_write: u64,
    /// When the log writer has to take the queued writes.
    pub write_due_us: Option<u64>,
    /// What the Raft log on disk has taken since its last checkpoint.
    pub log_bytes: Option<u64>,
    pub(super) disk_readings: DiskReadings,
    probe_due_us: u64,
    /// How far the host's own files reach, if the replica does not know that yet.
    pub host_files: Vec<(PartitionId, Slot)>,
}

impl Threads {
    pub fn new(
        life: LifeId,
        origin: Origin,
        host: Host,
        store: SnapshotStore,
        cx: &Context,
    ) -> Self {
        Self {
            life,
            intakes: Intakes::new(origin, &cx.plan),
            applier: Applier::new(cx.plan.partitions, store),
            notifier: Notifier::new(host.has_watermark()),
            host,
            snapshots: SnapshotAccount::default(),
            is_notified: false,
            notifier_due_us: 0,
            shutdown: Shutdown::None,
            scheduled: Vec::new(),
            refuses_in_turn: false,
            needs_turn: true,
            wants_progress: true,
            results: Results::default(),
            violation: None,
            last_write: 0,
            writing: 0,
            persisted: 0,
            reported_write: 0,
            write_due_us: None,
            log_bytes: None,
            disk_readings: DiskReadings::default(),
            probe_due_us: 0,
            host_files: Vec::new(),
        }
    }

    pub fn running_call(&self) -> Option<Call> {
        self.notifier.running()
    }

    pub fn is_undoing(&self) -> bool {
        matches!(self.running_call(), Some(Call::Undo(_)))
    }

    pub fn check_overlap(&self) -> Checked {
        if let Some(user) = self.is_undoing().then(|| self.applier.database_user()).flatten() {
            let check = "nothing uses or waits for the database during an undo";
            return Violation::new(check, format!("incarnation {}: {user}", self.life));
        }
        self.applier.check_overlap(&self.host)
    }

    pub fn cancel_planned_failures(&mut self) {
        self.intakes.cancel_refusal();
        self.refuses_in_turn = false;
        if let Some(bank) = self.host.bank_mut() {
            (bank.fails_next_undo, bank.stops_late) = (false, false);
        }
        if let Some(ledger) = self.host.ledger_mut() {
            ledger.drops_next = false;
        }
    }

    // The shutdown.

    pub fn shut_down(&mut self) {
        if self.shutdown == Shutdown::None {
            self.shutdown = Shutdown::Requested;
        }
    }

    /// The drain no longer waits for undecided logs.
    pub fn end_drain(&mut self) {
        self.shutdown = Shutdown::OutOfTime;
    }

    pub fn is_leaving(&self) -> bool {
        self.shutdown != Shutdown::None
    }

    /// The host has stopped, and the peers have been told.
    pub fn is_draining(&self) -> bool {
        self.shutdown == Shutdown::Draining
    }

    pub(super) fn retire_host(&mut self) {
        self.notifier.retire();
        self.host.retire();
        (self.shutdown, self.is_notified) = (Shutdown::Retiring, true);
    }

    pub(super) fn is_host_stopping(&self) -> bool {
        self.host.has_watermark() && self.notifier.is_executing()
    }

    // What the event loop passes on.

    pub(super) fn direct(&mut self, directive: Directive) {
        self.notifier.direct(directive);
        self.is_notified = true;
    }

    pub fn handle(&mut self, event: Event, cx: &mut Context) -> Checked {
        self.host.observe(&event, cx)?;
        match event {
            Event::Gate(gate) => self.intakes.set_gate(gate),
            Event::Allowance(partition, allowance) => {
                self.intakes.set_allowance(position(partition), allowance);
            }
            Event::Released { partition, bytes } => {
                return self.intakes.account.released(position(partition), bytes);
            }
            Event::Snapshot(SnapshotTask::Store(StoreTask::Pace(job, pace))) => {
                return self.applier.set_pace(job, pace, Time(cx.now()));
            }
            Event::Snapshot(SnapshotTask::Store(task)) => self.applier.push_task(task),
            Event::Snapshot(SnapshotTask::Save(job, draft)) => {
                self.applier.push_task(StoreTask::Create(job, draft));
                let is_excused = self.snapshots.excuses(job);
                self.applier
                    .start_job(job, Operation::Save { mode: cx.plan.save_mode(), is_excused });
            }
            Event::Snapshot(SnapshotTask::Load(job, id)) => {
                self.applier.start_job(job, Operation::Load(id));
            }
            Event::Snapshot(SnapshotTask::Suspend(job)) => self.applier.set_suspension(Some(job)),
            Event::Snapshot(SnapshotTask::Resume) => self.applier.set_suspension(None),
            Event::Snapshot(SnapshotTask::DiscardLogs) => {
                return self.applier.discard_logs(&mut self.intakes.account);
            }
            Event::Digest(DigestTask::Start(job)) => {
                self.applier.start_job(digest_key(job), Operation::Hash);
            }
            Event::Digest(DigestTask::Cancel(job)) => self.applier.end_job(digest_key(job)),
            _ => {}
        }
        Ok(())
    }

    pub fn report(&mut self, event: SnapshotEvent) {
        self.results.snapshots.push(event);
    }

    pub(super) fn write_within(&mut self, delay_us: u64, cx: &Context) {
        let due_us = cx.now() + if cx.plan.has(Feature::Unsynced) { 0 } else { delay_us };
        self.write_due_us = Some(self.write_due_us.map_or(due_us, |it| it.min(due_us)));
    }

    pub(super) fn report_disk(&mut self, replica: &mut Replica) {
        if self.persisted > self.reported_write {
            self.reported_write = self.persisted;
            replica.persisted(self.persisted);
        }
        if let Some(bytes) = self.log_bytes {
            replica.set_log_on_disk(bytes);
        }
        replica.set_disk_readings(self.disk_readings);
    }

    /// Adds what the thread that probes the disk has found by now.
    pub fn measure_disk(&mut self, found: DiskReadings, defects: &Defects, cx: &mut Context) {
        let mut probes = self.disk_readings.probes.unwrap_or_default();
        if !defects.is_disk_hung && cx.now() >= self.probe_due_us {
            let us = cx.plan.disk_us + defects.disk_delay_us;
            let last_us = (!cx.plan.has(Feature::Unsynced)).then_some(us);
            probes = Probes { count: probes.count + 1, last_us };
            // A log that is being written is probed twice as often.
            self.probe_due_us =
                cx.now() + us + 1_000 * PROBE_INTERVAL_MS / (1 + u64::from(cx.has_load));
        }
        let is_damaged = found.is_damaged || defects.is_disk_damaged;
        self.disk_readings = DiskReadings { probes: Some(probes), is_damaged, ..found };
    }

    /// A call or a reply from another shard.
    pub fn receive_call(&mut self, message: Message, cx: &mut Context) {
        let bank = self.host.bank_mut().expect("the hosts of a cluster are banks");
        bank.receive(message, &mut self.intakes, cx);
    }

    // Steps.

    /// Schedules the next step of every thread that has work.
    pub(super) fn schedule(&mut self, defects: &Defects, cx: &mut Context) {
        let Results { snapshots, reports, digests } = &self.results;
        self.needs_turn |= self.intakes.take_wakeup()
            || !snapshots.is_empty()
            || !reports.is_empty()
            || digests.is_some()
            || self.wants_progress && self.applier.has_progress()
            || self.shutdown == Shutdown::Retiring && !self.is_host_stopping()
            || self.host.bank().is_some_and(|it| it.teller.has_requests());
        let has_disk = !defects.is_disk_hung;
        self.wake(self.needs_turn, Thread::EventLoop, defects, cx);
        let is_grouping = self.write_due_us.is_some_and(|it| it > cx.now());
        self.wake(is_grouping, Thread::SyncTimer, defects, cx);
        let has_writes = self.persisted < self.last_write && !is_grouping;
        self.wake(has_disk && has_writes, Thread::LogWriter, defects, cx);
        self.wake(has_disk && self.applier.next_task().is_some(), Thread::Store, defects, cx);
        self.wake(self.is_notified || self.running_call().is_some(), Thread::Notifier, defects, cx);
        self.wake(self.intakes.is_compressing(), Thread::Compressor, defects, cx);
        let has_timer = cx.plan.has(Feature::Timer) && self.host.has_watermark();
        self.wake(has_timer && self.intakes.takes_promises(), Thread::Promises, defects, cx);
        let is_working = self.host.is_working(&self.intakes, cx);
        for partition in 0..cx.plan.partitions {
            self.wake(is_working, Thread::Worker(partition), defects, cx);
            self.wake(
                self.applier.can_apply(partition),
                Thread::ApplyWorker(partition),
                defects,
                cx,
            );
        }
        for job in self.applier.ready_jobs() {
            self.wake(true, Thread::Job(job), defects, cx);
        }
    }

    fn wake(&mut self, has_work: bool, thread: Thread, defects: &Defects, cx: &mut Context) {
        if has_work && !self.scheduled.contains(&thread) {
            self.scheduled.push(thread);
            let delay_us = self.delay_us(thread, defects, cx);
            cx.schedule.after(delay_us, schedule::Event::Step(self.life, thread));
        }
    }

    pub(super) fn unschedule(&mut self, thread: Thread) {
        self.scheduled.retain(|&it| it != thread);
    }

    /// How long the thread's next step takes.
    fn delay_us(&mut self, thread: Thread, defects: &Defects, cx: &mut Context) -> u64 {
        let late_us = 2_000 * cx.plan.timing.pause_timeout_ms;
        let replays_slowly = defects.replay_us.is_some() && !self.intakes.account.announced;
        let log_us = cx.log_us(defects) * if replays_slowly { 3 } else { 1 };
        let (shortest_us, longest_us) = match thread {
            Thread::Timer | Thread::EventLoop => {
                (0, if self.host.bank().is_some() { 300 } else { 60 })
            }
            Thread::SyncTimer => return self.write_due_us.map_or(0, |it| it - cx.now()),
            Thread::LogWriter => {
                (self.writing, self.write_due_us) = (self.last_write, None);
                (20 + defects.disk_delay_us, cx.plan.disk_us + defects.disk_delay_us)
            }
            Thread::Store => (20, 2 * cx.plan.disk_us),
            Thread::Notifier => {
                let delay_us = self.host.callback_us(self.running_call(), cx);
                self.notifier_due_us = cx.now() + delay_us;
                return delay_us;
            }
            Thread::Compressor if cx.host_fails(20) => (10, 200_000),
            Thread::Compressor => (10, 10 + cx.random.scale(10, 10_000)),
            Thread::Promises if self.host.is_bank_executing() => (100, 100_000),
            Thread::Promises => (100, 8_000),
            Thread::Worker(_) => (cx.plan.load.gap_us / 32, cx.plan.load.gap_us),
            Thread::ApplyWorker(_) if cx.host_fails(1) => (1, late_us),
            Thread::ApplyWorker(_) if log_us > 0 => (log_us / 2, log_us + log_us / 2),
            Thread::ApplyWorker(_) => match defects.replay_us {
                Some(us) if !self.intakes.account.announced => (1, us),
                // Followers could never catch up with such a load.
                _ if !cx.is_noisy && cx.plan.has(Feature::HeavyLoad) => (1, 100),
                _ => (1, cx.plan.apply_us),
            },
            Thread::Job(job) if self.applier.has_queued_bytes(job) => (1_000, 10_000),
            Thread::Job(job) if self.applier.is_at_table(job) => {
                (if cx.plan.has_equal_parts { cx.plan.table_us } else { 100 }, cx.plan.table_us)
            }
            Thread::Job(_) => (1, 1_000),
        };
        cx.random.within(shortest_us, longest_us)
    }

    pub fn step(&mut self, thread: Thread, defects: &Defects, cx: &mut Context) -> Checked {
        let Self { host, intakes, applier, results, .. } = self;
        match thread {
            Thread::Notifier => return self.run_notifier(cx),
            Thread::SyncTimer => {}
            Thread::Compressor => intakes.compress_one(cx),
            Thread::Promises => {
                host.bank_mut().expect("only the bank has a timer").run_timer(intakes, cx)
            }
            Thread::Worker(partition) => host.work(partition, intakes, cx),
            Thread::ApplyWorker(partition) if applier.end_batch(partition, cx) => {}
            Thread::ApplyWorker(partition) => {
                if cx.log_us(defects) == 0 || applier.finish_log(partition, cx.now()) {
                    return applier.run_worker(partition, host, cx);
                }
            }
            Thread::Job(job) => return applier.run_job(job, host, defects, results, cx),
            Thread::Timer | Thread::EventLoop | Thread::LogWriter | Thread::Store => {
                unreachable!("the world runs {thread:?}")
            }
        }
        Ok(())
    }

    /// While the loop empties an intake, its worker has a log refused and submits further ones.
    pub(super) fn refuse_in_turn(&mut self, partition: usize, cx: &mut Context) {
        if std::mem::take(&mut self.refuses_in_turn) {
            self.intakes.refuse_next();
            (0..6).for_each(|_| self.host.work(partition, &mut self.intakes, cx));
        }
    }

    /// A worker or the notifier runs in the middle of a turn.
    pub(super) fn preempt(&mut self, cx: &mut Context) {
        if cx.random.chance(3) && self.host.is_working(&self.intakes, cx) {
            let partition = cx.random.below(cx.plan.partitions);
            self.host.work(partition, &mut self.intakes, cx);
        }
        let is_due = self.notifier_due_us < cx.now() + PREEMPTION_US;
        if self.running_call().is_some() && is_due && cx.random.chance(200) {
            self.violation = self.violation.take().or(self.run_notifier(cx).err());
        }
    }

    /// The running call takes effect and returns, unless it has to wait. Then the next one begins.
    fn run_notifier(&mut self, cx: &mut Context) -> Checked {
        if let Some(call) = self.running_call() {
            self.applier.floor.check_call(call, false)?;
            let Some(outcome) = self.host.finish_call(call, &mut self.intakes, cx)? else {
                return Ok(());
            };
            self.notifier.end_call(outcome);
        }
        self.is_notified = false;
        if let Some(call) = self.notifier.begin_call(|| self.intakes.highest_timestamp()) {
            cx.minor(|| format!("begins the call {call:?}"));
            cx.count_if(self.is_undoing(), Count::Undo);
            self.applier.floor.check_call(call, true)?;
            self.host.begin_call(call, cx)?;
        }
        self.results.reports.extend(self.notifier.take_reports());
        Ok(())
    }
}
