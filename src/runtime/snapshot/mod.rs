//! Carries out the core's snapshot tasks and reports their results.
//!
//! `replica/snapshot/` decides what happens and when. This module owns the threads' side: the
//! event loop only queues work, one store thread does the I/O, and the apply workers call the host.
//!
//! - `executor.rs`: the event loop's end, which routes each task. Read this first
//! - `inbox.rs`: results and refusals on their way to the event loop
//! - `store_thread.rs`: the thread that uses the snapshot store
//! - `host_job.rs`: the barrier at which all apply workers stop for a save or a load
//! - `save.rs`, `load.rs`: the bytes that the host writes and reads
//! - `digest.rs`: the digest callbacks, which use the same barrier
//! - `active_jobs.rs`: where the apply workers find the current save and load

mod active_jobs;
mod digest;
mod executor;
mod host_job;
mod inbox;
mod load;
mod save;
mod store_thread;
#[cfg(test)]
mod tests;

pub use digest::Cancellation;
pub(super) use digest::DigestJobs;
pub use load::StateReader;
pub use save::StateWriter;
pub(super) use {
    active_jobs::ActiveJobs, executor::Executor, inbox::Inbox, store_thread::StoreThread,
};
