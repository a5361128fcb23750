//! The event loop's end of the snapshot work. Nothing here waits, does I/O or calls the host.

use std::sync::Arc;

use crate::ids::PartitionId;
use crate::types::snapshot::{Draft, Job, SaveMode, SnapshotEvent, SnapshotId, StoreTask};

use super::host_job::HostJob;
use super::inbox::Refusals;
use super::load::Load;
use super::save::Save;
use super::store_thread::Work;
use super::{ActiveJobs, Inbox, StoreThread};

/// Starts one group's snapshot tasks and collects their results.
pub struct Executor {
    thread: Arc<StoreThread>,
    jobs: Arc<ActiveJobs>,
    inbox: Arc<Inbox>,
    /// The number of apply workers.
    workers: usize,
    save_progress: Option<Progress>,
    load_progress: Option<Progress>,
}

struct Progress {
    job: Arc<HostJob>,
    reported: u64,
}

impl Executor {
    pub fn new(
        thread: Arc<StoreThread>,
        jobs: Arc<ActiveJobs>,
        inbox: Arc<Inbox>,
        workers: usize,
    ) -> Self {
        Self { thread, jobs, inbox, workers, save_progress: None, load_progress: None }
    }

    pub fn run(&mut self, task: StoreTask) {
        if let StoreTask::End(job, reason) = &task {
            self.end_host_job(*job, reason);
        }
        match (self.thread.start(), task) {
            // A discard has no job that could fail, so it waits for the thread.
            (Ok(_), task) | (Err(_), task @ StoreTask::Discard) => {
                self.thread.push(Work::Task(task))
            }
            (
                Err(reason),
                StoreTask::Verify(job)
                | StoreTask::Create(job, _)
                | StoreTask::Open(job, _)
                | StoreTask::Gap(job, _),
            ) => {
                self.inbox.push(SnapshotEvent::Failed(job, reason));
            }
            // The thread has never run, so this task's job has already failed.
            (Err(_), _) => {}
        }
    }

    /// Takes effect at once, even if the store thread is busy.
    fn end_host_job(&self, job: Job, reason: &str) {
        if let Some(save) = self.jobs.save(job) {
            save.cancel(reason);
        }
        if let Some(load) = self.jobs.load(job) {
            load.job().fail_unless_returned(reason);
            self.thread.push(Work::CloseLoad(load));
        }
    }

    pub fn save(&mut self, job: Job, draft: Box<Draft>, mode: SaveMode) {
        let job =
            Arc::new(HostJob::new(job, self.workers, self.inbox.clone()).with_save_mode(mode));
        let thread = match self.thread.start() {
            Ok(thread) => thread,
            Err(reason) => return job.fail(&reason),
        };
        let save = Arc::new(Save::new(job.clone(), &draft.partitions, thread));
        self.save_progress = Some(Progress { job, reported: 0 });
        self.jobs.set_save(save.clone());
        self.thread.push(Work::BeginSave(save, draft));
    }

    pub fn load(&mut self, job: Job, snapshot: SnapshotId, partitions: Vec<PartitionId>) {
        let job = Arc::new(HostJob::new(job, self.workers, self.inbox.clone()));
        if let Err(reason) = self.thread.start() {
            return job.fail(&reason);
        }
        let load = Arc::new(Load::new(job.clone(), snapshot, partitions));
        self.load_progress = Some(Progress { job, reported: 0 });
        self.jobs.set_load(load.clone());
        self.thread.push(Work::OpenLoad(load));
    }

    pub fn take_refusals(&self) -> Refusals {
        self.inbox.take_refusals()
    }

    pub fn has_events(&self) -> bool {
        self.inbox.has_events()
    }

    pub fn take_events(&mut self) -> Vec<SnapshotEvent> {
        // Progress is read last and reported first, so a job's total precedes its result.
        let results = self.inbox.take_events();
        let mut events = Vec::new();
        for Progress { job, reported } in
            self.save_progress.iter_mut().chain(&mut self.load_progress)
        {
            let bytes = job.bytes();
            if std::mem::replace(reported, bytes) != bytes {
                events.push(SnapshotEvent::Progress(job.id(), bytes));
            }
        }
        events.extend(results);
        events
    }
}
