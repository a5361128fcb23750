//! The types that the snapshot modules of the core, the storage and the runtime share.
//!
//! - `manifest.rs`: what a stored snapshot consists of. Read this first
//! - `epoch.rs`: which snapshots an adoption has superseded
//! - `host.rs`: what the host declares, and the state of its database
//! - `task.rs`: the work that the core requests, and the results that it gets back
//! - `throttle.rs`: spaces the writes of a paced save
//! - `message.rs`: what replicas tell each other about snapshots
//! - `status.rs`: what an operator sees

mod epoch;
mod host;
mod manifest;
mod message;
mod status;
mod task;
#[cfg(test)]
mod tests;
mod throttle;

pub use epoch::{Epoch, Provenance};
pub use host::{
    DatabaseState, HostKind, HostProfile, OnStepDown, RefusalKind, SaveMode, TimestampLimits,
};
pub use manifest::{Manifest, Part, SnapshotId};
pub use message::{
    Advert, Candidate, DraftProgress, Leeway, Need, ReplayAdvert, SaveAbility, SaveProgress,
    SnapshotMessage,
};
pub use status::{
    Activity, Progress, ReplayProgress, RequestState, SnapshotCounters, SnapshotStatus, Stall,
    StoredSnapshot,
};
pub use task::{
    Draft, GapSpan, GapTask, Job, SnapshotEvent, SnapshotTask, Spill, SpillError, StoreTask,
};
pub use throttle::{Pace, Throttle};
