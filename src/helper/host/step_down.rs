//! The host's declarations, and the pause callback that it has registered for the end of its leadership.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use crate::runtime::threads::sync::locked;
use crate::runtime::Declarations;
use crate::transport::PublishedText;
use crate::types::snapshot::{OnStepDown, SaveMode};

/// Stops and restarts the host's workers. Both methods run on the election thread, in order with
/// the election callback.
pub trait PauseCallbacks: Send + Sync {
    /// Returns once the workers have stopped and have submitted everything that they executed.
    fn pause(&self);
    /// Follows each `pause` once. The workers continue only if this process still leads.
    fn resume(&self);
}

/// Holds the declarations and the pause callbacks.
#[derive(Default)]
pub struct StepDownSlot {
    declaration: Mutex<Option<OnStepDown>>,
    save_mode: Mutex<SaveMode>,
    about_data: Mutex<Declarations>,
    text: Mutex<PublishedText>,
    pause: Mutex<Option<Arc<dyn PauseCallbacks>>>,
    version: AtomicU64,
    has_warned: AtomicBool,
}

impl StepDownSlot {
    /// Overrides `raft.on_step_down`.
    pub fn declare(&self, declaration: OnStepDown) {
        *locked(&self.declaration) = Some(declaration);
        self.version.fetch_add(1, Ordering::Release);
    }

    /// Must precede the registration of snapshot callbacks, which announces the change.
    pub fn set_save_mode(&self, mode: SaveMode) {
        *locked(&self.save_mode) = mode;
    }

    /// How the snapshot callbacks save.
    pub fn save_mode(&self) -> SaveMode {
        *locked(&self.save_mode)
    }

    /// Replaces or removes the callbacks. A pause in progress is resumed by those that began it.
    pub fn register_pause(&self, callbacks: Option<Arc<dyn PauseCallbacks>>) {
        let replaced = std::mem::replace(&mut *locked(&self.pause), callbacks);
        self.version.fetch_add(1, Ordering::Release);
        // The host's destructor runs here, outside the lock.
        drop(replaced);
    }

    pub(crate) fn declare_about_data(&self, change: impl FnOnce(Declarations) -> Declarations) {
        let mut declarations = locked(&self.about_data);
        *declarations = change(*declarations);
        self.version.fetch_add(1, Ordering::Release);
    }

    pub(super) fn about_data(&self) -> Declarations {
        *locked(&self.about_data)
    }

    pub(crate) fn set_text(&self, text: PublishedText) {
        *locked(&self.text) = text;
    }

    pub(super) fn text(&self) -> PublishedText {
        locked(&self.text).clone()
    }

    pub(super) fn declaration(&self) -> Option<OnStepDown> {
        *locked(&self.declaration)
    }

    pub(super) fn pause_callbacks(&self) -> Option<Arc<dyn PauseCallbacks>> {
        locked(&self.pause).clone()
    }

    pub(super) fn can_pause(&self) -> bool {
        locked(&self.pause).is_some()
    }

    pub(super) fn warn_that_it_is_ignored(&self) {
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            log::warn!(
                "ignoring on_step_down: reload and any pause callback, because the host is not \
                 told when it steps down; set `lost` in raft.election_codes"
            );
        }
    }

    /// Grows with every change.
    pub(super) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }
}
