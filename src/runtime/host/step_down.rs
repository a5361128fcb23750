//! What the host has registered for the end of its leadership: a declaration and a pause callback.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use crate::types::snapshot::OnStepDown;

use super::callbacks::locked;

/// Stops and restarts the host's workers. Both methods run on the election thread, in order with
/// the election callback.
pub trait PauseCallbacks: Send + Sync {
    /// Returns once the workers have stopped and have submitted everything that they executed.
    fn pause(&self);
    /// Follows each `pause` once. The workers continue only if this process still leads.
    fn resume(&self);
}

/// Holds the declaration and the pause callbacks.
#[derive(Default)]
pub struct StepDownSlot {
    declaration: Mutex<Option<OnStepDown>>,
    pause: Mutex<Option<Arc<dyn PauseCallbacks>>>,
    version: AtomicU64,
    pub(in crate::runtime) applies_after_commit: bool,
    /// The host uses `Shard`, and has said there when it executes.
    pub(in crate::runtime) is_of_shard: bool,
}

impl StepDownSlot {
    /// For a host that changes its database only when a committed log is delivered.
    pub fn after_commit() -> Self {
        let declaration = Mutex::new(Some(OnStepDown::SavesAsLeader));
        Self { declaration, applies_after_commit: true, ..Self::default() }
    }

    /// Marks the slot as that of a `Shard`.
    pub fn of_shard(self) -> Self {
        Self { is_of_shard: true, ..self }
    }

    /// Overrides `raft.on_step_down`.
    pub fn declare(&self, declaration: OnStepDown) {
        *locked(&self.declaration) = Some(declaration);
        self.version.fetch_add(1, Ordering::Release);
    }

    /// Replaces or removes the callbacks. A pause in progress is resumed by those that began it.
    pub fn register_pause(&self, callbacks: Option<Arc<dyn PauseCallbacks>>) {
        let replaced = std::mem::replace(&mut *locked(&self.pause), callbacks);
        self.version.fetch_add(1, Ordering::Release);
        // The host's destructor runs here, outside the lock.
        drop(replaced);
    }

    pub(in crate::runtime) fn declaration(&self) -> Option<OnStepDown> {
        *locked(&self.declaration)
    }

    pub(in crate::runtime) fn pause_callbacks(&self) -> Option<Arc<dyn PauseCallbacks>> {
        locked(&self.pause).clone()
    }

    pub(in crate::runtime) fn can_pause(&self) -> bool {
        locked(&self.pause).is_some()
    }

    /// Grows with every change.
    pub(in crate::runtime) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }
}
