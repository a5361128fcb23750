//! Everything that the runtime asks of a host or tells it.

use std::ops::Range;
use std::sync::Arc;

use super::cluster::Cluster;
use super::log::HostLog;
use crate::ids::{PartitionId, Slot};
use crate::replica::notifier::ExecutionStart;
use crate::replica::output::Leadership;
use crate::runtime::report::{MemberTexts, ReplicaState};
use crate::runtime::snapshot::{Cancellation, StateReader, StateWriter};
use crate::transport::PublishedText;
use crate::types::digest::Digest;
use crate::types::snapshot::{HostProfile, OnStepDown};

/// The host as the runtime sees it. `shard/adapter.rs` implements it for the public `Host` trait,
/// and `helper/host/` for Mako's global functions.
///
/// No lock of the runtime is held during a call, and a panic stops the replica. Only the threads
/// keep the host, so it is released when they end.
pub trait RuntimeHost: Send + Sync {
    /// The host gives its logs timestamps, and is started and stopped instead of paused. The answer
    /// never changes.
    fn uses_watermark(&self) -> bool {
        false
    }

    /// If this host executes after the commit, so that its logs may wait to be proposed: the bytes
    /// that it keeps for each until that is applied. The answer never changes.
    fn back_pressure(&self) -> Option<usize> {
        None
    }

    /// The newest timestamp in a log, or 0. Called once on the thread that submits it.
    fn timestamp(&self, _partition: PartitionId, _log: &[u8]) -> u64 {
        0
    }

    /// Called once before the threads start, if the shard belongs to a cluster.
    ///
    /// # Errors
    /// Why this host cannot be part of one.
    fn join_cluster(&self, _cluster: &Cluster) -> Result<(), String> {
        Ok(())
    }

    // Called on the event loop. These must not block or run the application's code.

    /// Grows whenever [`Self::profile`] may have changed.
    fn profile_version(&self) -> u64 {
        0
    }

    /// What the host can do, and when it executes.
    fn profile(&self, context: &ProfileContext) -> HostProfile;

    /// The last slot in the host's own files, or 0.
    fn persisted(&self, partition: PartitionId) -> Slot;

    /// Whether [`Self::persisted`] is still what the host found at its start, which may not be durable.
    fn is_only_claimed(&self, _partition: PartitionId) -> bool {
        false
    }

    /// The size that the host expects a snapshot to have, if it has given one since the last call.
    fn take_snapshot_bytes(&self) -> Option<u64> {
        None
    }

    /// Called once before the threads start, and then after every change of the state or the members.
    fn state_changed(&self, _state: ReplicaState) {}

    /// The event loop hangs, so this process may have lost its leadership. Called on another thread,
    /// and followed by [`RuntimeHost::state_changed`] once the loop runs again.
    fn loop_hangs(&self) {}

    /// The text that this process publishes. Asked on every tick.
    fn published_text(&self) -> PublishedText {
        PublishedText::default()
    }

    /// The text of a peer has arrived, changed or gone.
    fn texts_changed(&self, _texts: &MemberTexts) {}

    /// The event loop has ended, and every log is refused from now on.
    fn ended(&self, _failure: Option<String>) {}

    /// Called once at the start. The body of a thread on which the host saves this partition, if it
    /// wants one. That body must return once the partition's [`Applier`] has been dropped.
    fn save_thread(&self, _partition: PartitionId) -> Option<Box<dyn FnOnce() + Send>> {
        None
    }

    // Called on the partition's apply worker.

    /// Called once, when the thread starts.
    fn applier(self: Arc<Self>, partition: PartitionId) -> Box<dyn Applier>;

    /// The logs with these tickets will never be delivered here.
    fn lost(&self, partition: PartitionId, tickets: Range<u64>, loss: Loss);

    /// Saves the partition as it is after `slot`. No log of any partition is delivered meanwhile.
    fn save(&self, partition: PartitionId, slot: Slot, writer: StateWriter);

    /// Replaces the partition with its state after `slot`.
    ///
    /// # Errors
    /// The reason why the snapshot was not loaded.
    fn load(
        &self,
        partition: PartitionId,
        slot: Slot,
        reader: &mut StateReader,
    ) -> Result<(), String>;

    /// Hashes the partition, if it has a callback. No log of any partition is delivered meanwhile.
    fn digest(&self, _: PartitionId, _: &Cancellation) -> Option<Result<Digest, String>> {
        None
    }

    // Called in order on the notifier thread.

    /// Logs a change before it is announced. A shutdown does not wait for a slow logger here.
    fn log_leadership(&self, _change: Leadership, event: &str) {
        log::info!("{event}");
    }

    /// This replica has become the leader, or no longer is.
    fn leadership_changed(&self, change: Leadership);

    /// Stops the host's workers. Returns `None` if the host cannot pause any more.
    fn pause(&self) -> Option<Resume>;

    /// For a host with a watermark. Starts and stops alternate.
    fn start_executing(&self, _start: ExecutionStart) {}

    /// Returns once the workers have stopped, and have submitted everything that they executed.
    fn stop_executing(&self) {}

    /// Removes the transactions above `cut`. Called only if the profile says that the host can.
    ///
    /// # Errors
    /// The reason why the database must be reloaded instead.
    fn undo(&self, _cut: u64) -> Result<(), String> {
        Err("the host has no undo callback".to_owned())
    }

    /// The replica has stopped itself. This is the thread's last call.
    fn failed(&self, _reason: &str) {}
}

/// The host's state for one apply worker. It is created, used and dropped on that thread.
pub trait Applier {
    /// Whether `slot` can be applied now. If not, the thread parks, and asks again when the host
    /// unparks it or after some seconds.
    fn is_ready(&mut self, _slot: Slot) -> bool {
        true
    }

    /// Applies the next log.
    ///
    /// # Errors
    /// The reason why the replica must stop.
    fn apply(&mut self, log: CommittedLog<'_>) -> Result<(), String>;

    /// Whether logs count as applied only after [`Self::end_batch`]. The answer never changes.
    fn has_batches(&self) -> bool {
        false
    }

    /// Completes the logs since the last call, of which `slot` is the last.
    ///
    /// # Errors
    /// The reason why the replica must stop.
    fn end_batch(&mut self, _slot: Slot) -> Result<(), String> {
        Ok(())
    }

    /// The oldest own log without this call had been accepted with `ticket`. The counters include it.
    fn delivered(&mut self, ticket: u64);
}

/// One log for an [`Applier`].
pub struct CommittedLog<'a> {
    /// Its number in its partition.
    pub slot: Slot,
    /// This incarnation accepted it.
    pub is_own: bool,
    /// Its bytes.
    pub log: HostLog<'a>,
    /// The newest timestamp in it.
    pub timestamp: Option<u64>,
    /// A takeover has dropped its transactions above this timestamp.
    pub cut: Option<u64>,
}

/// What is known about an accepted log that will not be delivered here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// It is not committed and never will be.
    Certain,
    /// Other replicas may deliver it.
    Unknown,
}

/// Ends a pause.
pub type Resume = Box<dyn FnOnce()>;

/// What a host's profile may depend on.
pub struct ProfileContext {
    /// The partitions of the group, in ascending order.
    pub partitions: Vec<PartitionId>,
    /// The setting `raft.on_step_down`.
    pub on_step_down: OnStepDown,
    /// Without other voters, this process never loses leadership.
    pub has_other_voters: bool,
}
