//! The runtime's share of snapshots: the store's task queue, and the saves and loads in progress.

use std::collections::{BTreeMap, VecDeque};

use mako_raft::ids::PartitionId;
use mako_raft::storage::snapshot::{ReadError, SnapshotStore};
use mako_raft::types::snapshot::{Job, SnapshotEvent, SnapshotId, StoreTask};

use super::database::Table;
use crate::sim::world::FIRST_PARTITION;

/// What the host's callbacks do in a job.
#[derive(Clone, Copy, Debug)]
pub enum Operation {
    Save,
    Load(SnapshotId),
}

/// The next thing that happens in a job.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The draft does not exist yet, or an apply worker has not reached the job.
    Wait,
    /// The callback of this partition returns.
    Callback(Operation, usize),
    /// The job is over.
    Return,
}

struct HostJob {
    operation: Operation,
    finished_parts: usize,
    bytes: u64,
    has_ended: bool,
    commit_waits: bool,
}

/// The snapshot work of one process.
pub struct Jobs {
    store: SnapshotStore,
    partitions: usize,
    queue: VecDeque<StoreTask>,
    running: BTreeMap<Job, HostJob>,
}

fn partition_id(partition: usize) -> PartitionId {
    PartitionId(FIRST_PARTITION + partition as u32)
}

impl Jobs {
    /// No work yet.
    pub fn new(store: SnapshotStore, partitions: usize) -> Self {
        Self { store, partitions, queue: VecDeque::new(), running: BTreeMap::new() }
    }

    /// Registers a save or a load.
    pub fn start(&mut self, job: Job, operation: Operation) {
        let new = HostJob {
            operation,
            finished_parts: 0,
            bytes: 0,
            has_ended: false,
            commit_waits: false,
        };
        assert!(self.running.insert(job, new).is_none(), "{job:?} is used twice");
    }

    /// Queues a task for the store.
    pub fn push(&mut self, task: StoreTask) {
        match &task {
            StoreTask::End(job, _) => self.end(*job),
            StoreTask::Commit(job) => {
                if let Some(save) = self.running.get_mut(job) {
                    save.commit_waits = true;
                    return;
                }
            }
            _ => {}
        }
        self.queue.push_back(task);
    }

    fn end(&mut self, job: Job) {
        self.running.entry(job).and_modify(|running| running.has_ended = true);
    }

    /// The task that the store runs next.
    pub fn next_task(&self) -> Option<&StoreTask> {
        self.queue.front()
    }

    /// Runs that task.
    pub fn run_task(&mut self) -> Option<SnapshotEvent> {
        let event = self.store.run(self.queue.pop_front()?)?;
        if let SnapshotEvent::Failed(job, _) = event {
            self.end(job);
        }
        Some(event)
    }

    /// Whether apply workers stop at this job's work item.
    pub fn is_running(&self, job: Job) -> bool {
        self.running.contains_key(&job)
    }

    /// Advances a running job.
    pub fn step(&mut self, job: Job, workers_have_arrived: bool) -> Step {
        let running = self.running.get_mut(&job).expect("the job is running");
        if running.has_ended || running.finished_parts == self.partitions {
            if running.commit_waits && !running.has_ended {
                self.queue.push_back(StoreTask::Commit(job));
            }
            self.running.remove(&job);
            return Step::Return;
        }
        let creates = |task: &StoreTask| matches!(task, StoreTask::Create(its, _) if *its == job);
        if !workers_have_arrived || self.queue.iter().any(creates) {
            return Step::Wait;
        }
        running.finished_parts += 1;
        Step::Callback(running.operation, running.finished_parts - 1)
    }

    /// A save callback writes its part.
    pub fn write(&mut self, job: Job, partition: usize, part: &[u8]) -> SnapshotEvent {
        let append = |piece| self.store.append(job, partition_id(partition), piece);
        match part.chunks(10_000).try_for_each(append) {
            Ok(()) => self.progress(job, part.len()),
            Err(why) => self.fail(job, ReadError::Failed(why)),
        }
    }

    /// Reads a part of the current snapshot, and returns it with its length.
    pub fn read(&self, id: SnapshotId, partition: usize) -> Result<(Table, usize), ReadError> {
        let reader = self.store.reader(id, partition_id(partition))?;
        let mut reader = reader.expect("every partition has a part");
        let mut part = Vec::new();
        while let Some(piece) = reader.next_piece()? {
            part.extend_from_slice(&piece);
        }
        Ok((Table::decode(&part).expect("the store detects a damaged part"), part.len()))
    }

    /// A callback has written or read `bytes`.
    pub fn progress(&mut self, job: Job, bytes: usize) -> SnapshotEvent {
        let running = self.running.get_mut(&job).expect("the job is running");
        running.bytes += bytes as u64;
        SnapshotEvent::Progress(job, running.bytes)
    }

    /// A callback has failed.
    pub fn fail(&mut self, job: Job, error: ReadError) -> SnapshotEvent {
        self.end(job);
        self.store.run(StoreTask::End(job, "a callback failed".into()));
        match error {
            ReadError::Damaged(why) => SnapshotEvent::Damaged(job, why),
            ReadError::Failed(why) => SnapshotEvent::Failed(job, why),
        }
    }
}
