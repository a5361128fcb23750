//! Mako's callbacks as a host of the runtime. All of Mako's conventions for callbacks are here.
//!
//! - `callbacks.rs`: [`Callbacks`], which implements the runtime's trait. Read this first
//! - `partition.rs`: the leader, follower and snapshot callbacks of one partition
//! - `failover.rs`: the callbacks of a host with a watermark
//! - `slots.rs`: the election and outcome callbacks
//! - `step_down.rs`: the step-down declaration and the pause callbacks

mod callbacks;
mod failover;
mod partition;
mod slots;
mod step_down;

pub use callbacks::Callbacks;
pub use failover::{FailoverHost, FailoverLog};
pub use partition::{
    CallbackRole, DigestCallback, HostDatabase, LogCall, LogCallback, PartitionCallbacks,
};
pub use slots::{ElectionCallback, ElectionSlot, Outcome, OutcomeCallback, OutcomeSlot};
pub use step_down::{PauseCallbacks, StepDownSlot};
