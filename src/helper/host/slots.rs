//! The election and outcome callbacks. Both are called, and dropped, with no lock held.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use crate::ids::PartitionId;
use crate::runtime::threads::sync::locked;

/// Called on one thread, with a code from `raft.election_codes`.
pub type ElectionCallback = Box<dyn FnMut(i32) + Send>;
/// Called on each partition's thread, in ticket order, with the partition, the first ticket, the
/// number of logs and their outcome. Several partitions may call it at once.
pub type OutcomeCallback = Box<dyn Fn(u32, u64, u64, Outcome) + Send + Sync>;

/// How an accepted log ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The log callback of this replica has returned for it.
    Delivered,
    /// It will never be delivered here. It may still be committed and delivered on other replicas.
    Lost,
}

/// Where the election callback is registered.
#[derive(Default)]
pub struct ElectionSlot(Mutex<Registration>);

#[derive(Default)]
struct Registration {
    callback: Option<ElectionCallback>,
    version: u64,
}

impl ElectionSlot {
    /// Replaces or removes the callback. A running call is not disturbed.
    pub fn register(&self, callback: Option<ElectionCallback>) {
        drop(self.replace(callback));
    }

    /// Returns the former callback and the new version.
    fn replace(&self, callback: Option<ElectionCallback>) -> (Option<ElectionCallback>, u64) {
        let mut registration = locked(&self.0);
        registration.version += 1;
        (std::mem::replace(&mut registration.callback, callback), registration.version)
    }

    pub(super) fn call(&self, code: i32) {
        let (Some(mut callback), version) = self.replace(None) else { return };
        callback(code);
        let mut registration = locked(&self.0);
        if registration.version == version {
            registration.callback = Some(callback);
        }
    }
}

/// Where the outcome callback is registered.
#[derive(Default)]
pub struct OutcomeSlot {
    /// Saves a host without the callback a lock for every log.
    is_registered: AtomicBool,
    callback: RwLock<Option<Arc<OutcomeCallback>>>,
}

impl OutcomeSlot {
    /// Replaces or removes the callback. Running calls are not disturbed.
    pub fn register(&self, callback: Option<OutcomeCallback>) {
        let mut slot = self.callback.write().unwrap_or_else(PoisonError::into_inner);
        self.is_registered.store(callback.is_some(), Ordering::Release);
        let replaced = std::mem::replace(&mut *slot, callback.map(Arc::new));
        drop(slot);
        drop(replaced);
    }

    pub(super) fn call(&self, partition: PartitionId, tickets: Range<u64>, outcome: Outcome) {
        if tickets.is_empty() || !self.is_registered.load(Ordering::Acquire) {
            return;
        }
        let callback = self.callback.read().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(callback) = callback {
            callback(partition.0, tickets.start, tickets.end - tickets.start, outcome);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_callback_may_replace_itself_from_inside() {
        let slot = Arc::new(ElectionSlot::default());
        let seen = Arc::new(Mutex::new(Vec::new()));
        let (inner_slot, first, second) = (slot.clone(), seen.clone(), seen.clone());
        let mut second = Some(second);
        slot.register(Some(Box::new(move |code| {
            locked(&first).push(("first", code));
            let Some(second) = second.take() else { return };
            inner_slot.register(Some(Box::new(move |code| locked(&second).push(("second", code)))));
        })));
        slot.call(1);
        slot.call(0);
        assert_eq!(*locked(&seen), [("first", 1), ("second", 0)]);
    }
}
