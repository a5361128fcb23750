//! What a host has said about its own files.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The last slot of one partition in the host's own files.
#[derive(Debug)]
pub(super) struct Persisted {
    slot: AtomicU64,
    is_only_claimed: AtomicBool,
}

impl Persisted {
    /// The slot that the host has found at its start.
    pub fn claimed(slot: u64) -> Self {
        Self { slot: slot.into(), is_only_claimed: true.into() }
    }

    pub fn slot(&self) -> u64 {
        self.slot.load(Ordering::Acquire)
    }

    /// Call it before [`Self::slot`].
    pub fn is_only_claimed(&self) -> bool {
        self.is_only_claimed.load(Ordering::Acquire)
    }

    /// The files durably hold the logs through `slot`.
    pub fn report(&self, slot: u64) {
        self.slot.store(slot, Ordering::Release);
        self.is_only_claimed.store(false, Ordering::Release);
    }

    /// A load may take the files back to `slot`.
    pub fn limit(&self, slot: u64) {
        self.slot.fetch_min(slot, Ordering::Release);
        self.is_only_claimed.store(false, Ordering::Release);
    }
}
