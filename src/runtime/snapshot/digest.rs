//! Runs the host's digest callbacks, at the same kind of barrier as a save.

use std::sync::{Arc, Mutex};

use crate::ids::PartitionId;
use crate::runtime::threads::sync::locked;
use crate::runtime::threads::wakeup::Wakeup;
use crate::types::digest::{Digest, DigestResult, DigestTask};
use crate::types::snapshot::{Job, SnapshotEvent};

use super::active_jobs::SHUTTING_DOWN;
use super::host_job::HostJob;
use super::Inbox;

/// Tells a digest callback that its result is no longer wanted. The default is never cancelled.
#[derive(Clone, Default)]
pub struct Cancellation(Option<Arc<HostJob>>);

impl Cancellation {
    /// If this is true, return any result at once, because a failover may be waiting for the
    /// callback. It costs one atomic load.
    pub fn is_cancelled(&self) -> bool {
        self.0.as_ref().is_some_and(|job| job.check().is_err())
    }
}

/// The current digest job of a group. The replica starts one only after the last has ended.
pub struct DigestJobs {
    state: Mutex<State>,
    inbox: Arc<Inbox>,
}

#[derive(Default)]
struct State {
    job: Option<Arc<HostJob>>,
    parts: Vec<(PartitionId, Digest)>,
    is_stopped: bool,
}

impl DigestJobs {
    pub fn new(wakeup: Arc<Wakeup>) -> Self {
        Self { state: Mutex::default(), inbox: Arc::new(Inbox::new(wakeup)) }
    }

    /// `workers` is the number of apply workers.
    pub fn handle(&self, task: DigestTask, workers: usize) {
        match task {
            DigestTask::Start(id) => {
                let job = Arc::new(HostJob::new(id, workers, self.inbox.clone()));
                job.set_store_ready();
                let mut state = locked(&self.state);
                if state.is_stopped {
                    job.fail(SHUTTING_DOWN);
                }
                state.job = Some(job);
            }
            DigestTask::Cancel(id) => {
                if let Some(job) = self.job(id) {
                    job.fail("the check was cancelled");
                }
            }
        }
    }

    fn job(&self, id: Job) -> Option<Arc<HostJob>> {
        locked(&self.state).job.clone().filter(|job| job.id() == id)
    }

    /// An apply worker has reached the work item of a job, which may have ended since.
    pub fn run(
        &self,
        id: Job,
        partition: PartitionId,
        call: impl FnOnce(&Cancellation) -> Option<Result<Digest, String>>,
    ) {
        let Some(job) = self.job(id) else { return };
        job.run(|| match call(&Cancellation(Some(job.clone()))) {
            Some(Ok(digest)) => locked(&self.state).parts.push((partition, digest)),
            Some(Err(reason)) => {
                job.fail(&format!("the digest of partition {partition} failed: {reason}"));
            }
            None => {}
        });
    }

    pub fn has_events(&self) -> bool {
        self.inbox.has_events()
    }

    /// The result, once all callbacks have returned.
    pub fn take_result(&self) -> Option<(Job, DigestResult)> {
        self.inbox.take_events().iter().find(|it| matches!(it, SnapshotEvent::Returned(_)))?;
        let mut state = locked(&self.state);
        let (job, parts) = (state.job.take()?, std::mem::take(&mut state.parts));
        Some((job.id(), job.check().map(|()| parts)))
    }

    /// After [`DigestJobs::stop`]: waits for the callbacks of the job that it has cancelled.
    pub fn wait_for_callbacks(&self) {
        let job = locked(&self.state).job.clone();
        if let Some(job) = job {
            job.wait_for_callbacks();
        }
    }

    /// During `exit()`, whose caller may be a digest callback.
    pub fn excuse_this_thread(&self) {
        if let Some(job) = &locked(&self.state).job {
            job.excuse_this_thread();
        }
    }

    /// Fails the current job and all later ones.
    pub fn stop(&self) {
        let mut state = locked(&self.state);
        state.is_stopped = true;
        if let Some(job) = &state.job {
            job.fail(SHUTTING_DOWN);
            job.release_workers();
        }
    }
}
