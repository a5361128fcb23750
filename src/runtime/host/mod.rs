//! Everything that calls the host: a thread for each partition (`apply_worker.rs`) and one for elections (`election.rs`).

pub(super) mod apply_worker;
pub(super) mod callbacks;
pub(super) mod election;
pub(super) mod host_log;
pub(super) mod step_down;
