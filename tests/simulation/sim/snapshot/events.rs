//! Schedules the work of hosts and stores, and carries its results to the replicas.

use mako_raft::ids::{PartitionId, Slot};
use mako_raft::replica::notifier::{Call, Directive};
use mako_raft::replica::output::{Gate, Leadership};
use mako_raft::storage::snapshot::{ReadError, SnapshotStore};
use mako_raft::types::snapshot::{
    HostKind, HostProfile, Job, SnapshotEvent, SnapshotTask, StoreTask,
};

use super::database::Table;
use super::host::Host;
use super::jobs::{Jobs, Operation, Step};
use crate::sim::invariants::checks::Checked;
use crate::sim::life::{ApplyWorker, Input, Pulse, Work};
use crate::sim::load::choose_length;
use crate::sim::plan::Fault;
use crate::sim::schedule::{Event, LifeId};
use crate::sim::world::{World, FIRST_PARTITION};

/// A thread that cannot continue tries again after this time.
const RETRY_US: u64 = 5_000;

/// A thread of the runtime that finishes a piece of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Thread {
    Announcer,
    Store,
    Callbacks(Job),
}

impl World {
    /// Gives a new process its store and, if the plan says so, a host with snapshots.
    pub(in crate::sim) fn attach_host(&mut self, id: LifeId) {
        let (life, plan) = (&mut self.lives[id], &self.plan);
        let process = &self.processes[life.process as usize];
        let store = process.disk.snapshot_store().unwrap_or_else(|| SnapshotStore::temporary(None));
        life.jobs = Some(Jobs::new(store, life.workers.len()));
        if plan.hosts_save && !process.is_old {
            life.host = Some(Host::new(plan.host, plan.partitions, self.host_random.fork(1)));
            life.replica.set_host_profile(HostProfile {
                partitions: (FIRST_PARTITION..).take(life.workers.len()).map(PartitionId).collect(),
                kind: HostKind::declared(plan.host.on_step_down, plan.host.can_pause),
                ..HostProfile::default()
            });
        }
    }

    /// Tells a durable replica how its log has grown, and how far the host's own files reach.
    pub(in crate::sim) fn report_disk(&mut self, id: LifeId) {
        if !self.plan.has_disk(self.lives[id].process) {
            return;
        }
        let life = &mut self.lives[id];
        let disk = &mut self.processes[life.process as usize].disk;
        life.replica.set_log_on_disk(disk.log_bytes());
        if self.plan.hosts_persist && self.random.chance(50) {
            let slots = life.workers.iter().map(|worker| worker.done);
            let slots = (FIRST_PARTITION..).map(PartitionId).zip(slots);
            // A partition that has had no log since the restart keeps its file.
            for (partition, slot) in slots.filter(|(_, slot)| slot.0 > 0) {
                disk.host_files.retain(|&(other, _)| other != partition);
                disk.host_files.push((partition, slot));
                life.replica.set_persisted(partition, slot);
            }
        }
    }

    /// A worker executes a burst of transactions, and submits whenever its batch is full.
    pub(in crate::sim) fn run_burst(&mut self, id: LifeId, partition: usize) {
        let (life, load) = (&mut self.lives[id], self.plan.load);
        let is_early = life.gate == Gate::Queue && life.host().is_eager();
        if life.leaving || !(life.host().starts_burst() || is_early) {
            return;
        }
        let count = if self.load_on { self.host_random.within(1, load.burst) } else { 0 };
        let mut has_submitted = false;
        for _ in 0..count {
            if life.intakes[partition].bytes >= load.intake_bytes {
                break;
            }
            if life.host().has_full_batch(partition) {
                if !life.submit_batch(partition, load.fragment_bytes) {
                    break;
                }
                has_submitted = true;
            }
            life.execute(partition, choose_length(&load, &mut self.host_random));
        }
        // Once faults and load have stopped, incomplete batches are submitted too.
        if (is_early || (!self.load_on && !self.faults.on)) && life.host().holds_batch() {
            has_submitted |= life.submit_batch(partition, load.fragment_bytes);
        }
        if has_submitted {
            self.plan_turn(id);
        }
    }

    /// Starts what the core has asked for.
    pub(in crate::sim) fn on_snapshot_task(&mut self, id: LifeId, task: SnapshotTask) -> Checked {
        self.check_snapshot_task(id, &task)?;
        let jobs = self.lives[id].jobs();
        let was_idle = jobs.next_task().is_none();
        match task {
            SnapshotTask::Store(task) => jobs.push(task),
            SnapshotTask::Save(job, draft) => {
                jobs.push(StoreTask::Create(job, draft));
                self.schedule_callback(id, job);
            }
            SnapshotTask::Load(job, _) => self.schedule_callback(id, job),
            // `continue_after_load` has run before the deliveries of this pass.
            SnapshotTask::Loaded(_) => {}
        }
        if was_idle {
            self.schedule_store(id);
        }
        Ok(())
    }

    /// Delivery continues after `slots`.
    pub(in crate::sim) fn continue_after_load(
        &mut self,
        id: LifeId,
        slots: &[(PartitionId, Slot)],
    ) -> Checked {
        for &(partition, slot) in slots {
            let partition = (partition.0 - FIRST_PARTITION) as usize;
            self.check_loaded(id, partition, slot.0)?;
            let life = &mut self.lives[id];
            life.account.begin_behind(partition, slot.0);
            let worker = &mut life.workers[partition];
            (worker.done, worker.told, worker.last_foreign) = (slot, slot, slot);
        }
        Ok(())
    }

    /// Tells the notifier what the host should be doing.
    pub(in crate::sim) fn direct_host(&mut self, id: LifeId, directive: Directive) {
        if let Some(host) = &mut self.lives[id].host {
            host.notifier.direct(directive);
            self.begin_call(id);
        }
    }

    fn host_fails(&mut self, permille: u64) -> bool {
        self.faults.on
            && self.plan.faults.has(Fault::HostFailure)
            && self.host_random.chance(permille)
    }

    fn begin_call(&mut self, id: LifeId) {
        let (now, life) = (self.schedule.now, &mut self.lives[id]);
        let (process, call) = (life.process, life.host().notifier.begin_call(|| 0));
        life.snapshots.pauses += u64::from(call == Some(Call::Pause));
        for report in life.host().notifier.take_reports() {
            self.give(id, Input::Host(report));
        }
        match call {
            Some(Call::Pause) => self.trace.story(now, process, || "pauses its host".into()),
            Some(Call::Resume) => self.trace.story(now, process, || "resumes its host".into()),
            _ => {}
        }
        let delay = match call {
            None => return,
            Some(Call::Announce(Leadership::Gained { .. })) => 0,
            Some(_) if self.host_fails(200) => {
                self.plan.timing.pause_timeout_ms * self.host_random.within(900, 2_000)
            }
            Some(_) => self.host_random.scale(100, 50_000),
        };
        self.schedule.after(delay, Event::Snapshot(id, Thread::Announcer));
    }

    fn schedule_store(&mut self, id: LifeId) {
        let longest_us = match self.lives[id].jobs().next_task() {
            None => return,
            Some(StoreTask::Commit(_) | StoreTask::Verify(_)) => self.plan.host.callback_us,
            Some(_) => self.plan.host.callback_us / 10,
        };
        let delay = self.host_random.scale(100, longest_us);
        self.schedule.after(delay, Event::Snapshot(id, Thread::Store));
    }

    fn schedule_callback(&mut self, id: LifeId, job: Job) {
        let delay = self.host_random.within(100, self.plan.host.callback_us);
        self.schedule.after(delay, Event::Snapshot(id, Thread::Callbacks(job)));
    }

    /// `thread` finishes its piece of work, unless its process is stopped.
    pub(in crate::sim) fn run_thread(&mut self, id: LifeId, thread: Thread) -> Checked {
        match (self.lives[id].pulse, thread) {
            (Pulse::Ended, _) => {}
            (Pulse::Paused, _) => self.schedule.after(RETRY_US, Event::Snapshot(id, thread)),
            (Pulse::Running, Thread::Announcer) => return self.finish_call(id),
            (Pulse::Running, Thread::Store)
                if self.processes[self.lives[id].process as usize].is_disk_hung =>
            {
                self.schedule.after(10 * RETRY_US, Event::Snapshot(id, thread))
            }
            (Pulse::Running, Thread::Store) => return self.run_store(id),
            (Pulse::Running, Thread::Callbacks(job)) => self.step_job(id, job),
        }
        Ok(())
    }

    fn finish_call(&mut self, id: LifeId) -> Checked {
        let (life, fragment_bytes) = (&mut self.lives[id], self.plan.load.fragment_bytes);
        let call = life.host().notifier.running().expect("a call is running");
        if call == Call::Pause {
            for partition in 0..life.workers.len() {
                life.submit_batch(partition, fragment_bytes);
            }
            if life.host().holds_batch() {
                self.schedule.after(RETRY_US, Event::Snapshot(id, Thread::Announcer));
                return Ok(());
            }
        }
        life.host().finish_call(call)?;
        self.begin_call(id);
        Ok(())
    }

    fn run_store(&mut self, id: LifeId) -> Checked {
        let life = &mut self.lives[id];
        let disk = &mut self.processes[life.process as usize].disk;
        if life.jobs().next_task() == Some(&StoreTask::Discard) {
            disk.set_snapshot(None);
        }
        if let Some(event) = life.jobs().run_task() {
            self.check_store_result(id, &event)?;
            self.give(id, Input::Snapshot(event));
        }
        self.schedule_store(id);
        Ok(())
    }

    fn step_job(&mut self, id: LifeId, job: Job) {
        let life = &mut self.lives[id];
        let has_arrived = |worker: &ApplyWorker| {
            !worker.blocked && worker.waiting.front() == Some(&Work::Snapshot(job))
        };
        let have_arrived = life.workers.iter().all(has_arrived);
        let was_idle = life.jobs().next_task().is_none();
        match life.jobs().step(job, have_arrived) {
            Step::Wait => self.schedule_callback(id, job),
            Step::Callback(operation, partition) => {
                let event = self.run_callback(id, job, operation, partition);
                self.give(id, Input::Snapshot(event));
                self.schedule_callback(id, job);
            }
            Step::Return => {
                (0..life.workers.len()).for_each(|partition| self.worker_on(id, partition));
                self.give(id, Input::Snapshot(SnapshotEvent::Returned(job)));
                if was_idle {
                    self.schedule_store(id);
                }
            }
        }
    }

    fn run_callback(
        &mut self,
        id: LifeId,
        job: Job,
        operation: Operation,
        partition: usize,
    ) -> SnapshotEvent {
        if let Operation::Load(_) = operation {
            *self.lives[id].host().table_mut(partition) = Table::GARBAGE;
        }
        if self.host_fails(60) {
            return self.lives[id]
                .jobs()
                .fail(job, ReadError::Failed("the callback failed".into()));
        }
        let Operation::Load(snapshot) = operation else {
            let most = self.plan.host.part_bytes;
            let padding = self.host_random.within(most / 2, most) as usize;
            let part = self.table_to_save(id, job, partition).encode(padding);
            return self.lives[id].jobs().write(job, partition, &part);
        };
        let life = &mut self.lives[id];
        match life.jobs().read(snapshot, partition) {
            Ok((table, bytes)) => {
                *life.host().table_mut(partition) = table;
                life.jobs().progress(job, bytes)
            }
            Err(error) => life.jobs().fail(job, error),
        }
    }
}
