//! The current save and load of a group, which the apply workers look up by number.

use std::sync::{Arc, Mutex};

use crate::ids::PartitionId;
use crate::runtime::threads::sync::locked;
use crate::types::snapshot::Job;

use super::load::{Load, StateReader};
use super::save::{Save, StateWriter};

pub(super) const SHUTTING_DOWN: &str = "this process is shutting down";

/// Written by the event loop, and by a shutdown.
#[derive(Default)]
pub struct ActiveJobs(Mutex<State>);

#[derive(Default)]
struct State {
    save: Option<Arc<Save>>,
    load: Option<Arc<Load>>,
    /// The save that the stop has cancelled.
    last_save: Option<Arc<Save>>,
    is_stopped: bool,
}

impl ActiveJobs {
    pub(super) fn set_save(&self, save: Arc<Save>) {
        let mut state = locked(&self.0);
        if state.is_stopped {
            save.fail(SHUTTING_DOWN);
        } else if let Some(earlier) = state.save.replace(save) {
            earlier.fail("another save has started");
        }
    }

    pub(super) fn set_load(&self, load: Arc<Load>) {
        let mut state = locked(&self.0);
        if state.is_stopped {
            load.job().fail(SHUTTING_DOWN);
        } else if let Some(earlier) = state.load.replace(load) {
            earlier.job().fail_unless_returned("another load has started");
        }
    }

    pub(super) fn save(&self, job: Job) -> Option<Arc<Save>> {
        locked(&self.0).save.clone().filter(|save| save.job().id() == job)
    }

    pub(super) fn load(&self, job: Job) -> Option<Arc<Load>> {
        locked(&self.0).load.clone().filter(|load| load.job().id() == job)
    }

    /// An apply worker has reached the work item of a save, which may have ended since.
    pub fn run_save(&self, job: Job, partition: PartitionId, call: impl FnOnce(StateWriter)) {
        if let Some(save) = self.save(job) {
            save.run(partition, call);
        }
    }

    /// The same for a load.
    pub fn run_load(
        &self,
        job: Job,
        partition: PartitionId,
        call: impl FnOnce(&mut StateReader) -> Result<(), String>,
    ) {
        if let Some(load) = self.load(job) {
            load.run(partition, call);
        }
    }

    /// After [`ActiveJobs::stop`] during `exit()`, whose caller may be a save callback.
    pub fn excuse_this_thread(&self) {
        if let Some(save) = &locked(&self.0).last_save {
            save.job().excuse_this_thread();
        }
    }

    /// After [`ActiveJobs::stop`]: waits for the callbacks of the save that it has cancelled.
    pub fn wait_for_last_save_callbacks(&self) {
        let save = locked(&self.0).last_save.clone();
        if let Some(save) = save {
            save.job().wait_for_callbacks();
        }
    }

    /// After [`ActiveJobs::stop`]: waits for a save that the host runs in the background.
    pub fn wait_for_last_save(&self) {
        let save = locked(&self.0).last_save.take();
        if let Some(save) = save {
            save.job().wait_for_background();
        }
    }

    /// Fails the current jobs and all later ones.
    pub fn stop(&self) {
        let mut state = locked(&self.0);
        state.is_stopped = true;
        if let Some(save) = state.save.take() {
            save.fail(SHUTTING_DOWN);
            save.job().release_workers();
            state.last_save = Some(save);
        }
        if let Some(load) = state.load.take() {
            load.job().fail_unless_returned(SHUTTING_DOWN);
            load.job().release_workers();
        }
    }
}
