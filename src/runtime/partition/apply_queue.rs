//! The work for one apply worker, and how far that thread has come.
//!
//! The event loop never waits for it. The queue needs no limit of its own, because the replica
//! stops taking entries when too much is undelivered.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};
use std::thread::{self, Thread};
use std::time::Duration;

use crossbeam::utils::CachePadded;

use crate::ids::Slot;
use crate::replica::output::WorkItem;
use crate::runtime::threads::sync::locked;

/// How often a host that is not ready is asked again.
const READY_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct ApplyQueue {
    state: Mutex<State>,
    arrived: Condvar,
    is_stopping: AtomicBool,
    /// No log callback may begin. Changed only while `state` is locked.
    is_suspended: AtomicBool,
    /// The logs in this many of the first items are not delivered.
    discarded_items: AtomicU64,
    /// The host has the logs up to this slot from its own files or from a snapshot.
    host_has: AtomicU64,
    /// Written by the event loop, and by the apply worker before a load.
    highest: AtomicU64,
    committed: AtomicU64,
    pushed_items: AtomicU64,
    /// It changes with every log, so it must not share a cache line with what submitters use.
    progress: CachePadded<Progress>,
}

#[derive(Default)]
struct State {
    items: Vec<WorkItem>,
    /// Without this flag, every push would cost a system call.
    is_sleeping: bool,
    /// The first push since the thread fell asleep is responsible for waking it.
    will_be_woken: bool,
    /// The thread, while it waits for the host to become ready.
    parked: Option<Thread>,
    /// The thread waits before a log for the end of a suspension.
    awaits_resume: bool,
}

/// Written by the apply worker.
#[derive(Default)]
struct Progress {
    delivered: AtomicU64,
    delivered_bytes: AtomicU64,
    /// The slot that the host is applying, or 0.
    calling: AtomicU64,
    finished_items: AtomicU64,
}

impl ApplyQueue {
    pub(super) fn new(Slot(persisted): Slot) -> Self {
        Self { host_has: persisted.into(), highest: persisted.into(), ..Self::default() }
    }

    /// Moves `items` into the queue. Returns whether the caller has to wake the thread.
    #[must_use]
    pub fn push(&self, items: &mut Vec<WorkItem>) -> bool {
        self.pushed_items.fetch_add(items.len() as u64, Ordering::Relaxed);
        if let Some(slot) = items.iter().rev().find_map(last_slot) {
            self.committed.store(slot, Ordering::Relaxed);
        }
        let mut state = locked(&self.state);
        if state.items.is_empty() {
            std::mem::swap(&mut state.items, items);
        } else {
            state.items.append(items);
        }
        state.is_sleeping && !std::mem::replace(&mut state.will_be_woken, true)
    }

    /// Returns `false` if the thread has woken by itself.
    pub(super) fn wake(&self) -> bool {
        let is_sleeping = locked(&self.state).is_sleeping;
        if is_sleeping {
            self.arrived.notify_one();
        }
        is_sleeping
    }

    /// The host has loaded a snapshot, so delivery continues after `slot`, which may be lower than
    /// before. The thread has no log to deliver at this point.
    pub fn continue_after(&self, Slot(slot): Slot) {
        self.raise_highest(self.committed());
        self.host_has.store(slot, Ordering::Relaxed);
        self.committed.store(slot, Ordering::Release);
        self.progress.delivered.store(slot, Ordering::Release);
    }

    /// Makes the thread wait before its next log, or lets it continue.
    pub fn set_suspended(&self, is_suspended: bool) {
        let state = locked(&self.state);
        self.is_suspended.store(is_suspended, Ordering::Release);
        if state.awaits_resume {
            self.arrived.notify_all();
        }
    }

    /// During a suspension: no log callback is running, and none will begin.
    pub fn is_at_rest(&self) -> bool {
        self.is_idle() || locked(&self.state).awaits_resume
    }

    /// Drops the logs that have been pushed and not delivered. The thread must be at rest.
    pub fn discard_logs(&self) {
        self.discarded_items.store(self.pushed_items.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Ends the thread after its current call. It then reports all outstanding logs as lost, so
    /// the intake must have been stopped first.
    pub fn stop(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        if let Some(thread) = &locked(&self.state).parked {
            thread.unpark();
        }
        self.arrived.notify_all();
    }

    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }

    /// The thread has finished everything that was pushed.
    pub fn is_idle(&self) -> bool {
        self.progress.finished_items.load(Ordering::Acquire)
            == self.pushed_items.load(Ordering::Relaxed)
    }

    pub(super) fn committed(&self) -> Slot {
        Slot(self.committed.load(Ordering::Relaxed))
    }

    pub(super) fn delivered(&self) -> Slot {
        Slot(self.progress.delivered.load(Ordering::Acquire))
    }

    pub(super) fn delivered_bytes(&self) -> u64 {
        self.progress.delivered_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn calling(&self) -> Option<Slot> {
        Some(self.progress.calling.load(Ordering::Relaxed)).filter(|&slot| slot > 0).map(Slot)
    }

    pub(super) fn highest_slot(&self) -> Slot {
        // In this order, because a load raises `highest` before it lowers `committed`.
        let committed = self.committed.load(Ordering::Acquire);
        Slot(committed.max(self.highest.load(Ordering::Relaxed)))
    }

    // The rest is for the apply worker.

    /// Waits for items, and swaps them into the empty `items`. Returns `false` once stopped.
    pub(super) fn wait_for_items(&self, items: &mut Vec<WorkItem>) -> bool {
        let mut state = locked(&self.state);
        while state.items.is_empty() && !self.is_stopping() {
            state.is_sleeping = true;
            state = self.arrived.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        (state.is_sleeping, state.will_be_woken) = (false, false);
        std::mem::swap(&mut state.items, items);
        !self.is_stopping()
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.is_suspended.load(Ordering::Acquire)
    }

    /// Whether the logs of the current item have been discarded.
    pub(super) fn is_discarded(&self) -> bool {
        self.progress.finished_items.load(Ordering::Relaxed)
            < self.discarded_items.load(Ordering::Relaxed)
    }

    #[cold]
    pub(super) fn wait_for_resume(&self) {
        let mut state = locked(&self.state);
        state.awaits_resume = true;
        while self.is_suspended.load(Ordering::Relaxed) && !self.is_stopping() {
            state = self.arrived.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        state.awaits_resume = false;
    }

    /// Parks until the host is ready. Returns `false` once stopped.
    #[cold]
    pub(super) fn wait_for_host(&self, mut is_ready: impl FnMut() -> bool) -> bool {
        locked(&self.state).parked = Some(thread::current());
        // `is_ready` may use up an unpark, so the flag is checked after it.
        while !is_ready() && !self.is_stopping() {
            thread::park_timeout(READY_INTERVAL);
        }
        locked(&self.state).parked = None;
        !self.is_stopping()
    }

    pub(super) fn host_has(&self, Slot(slot): Slot) -> bool {
        slot <= self.host_has.load(Ordering::Relaxed)
    }

    pub(super) fn raise_highest(&self, Slot(slot): Slot) {
        self.highest.fetch_max(slot, Ordering::Relaxed);
    }

    pub(super) fn set_calling(&self, slot: Option<Slot>) {
        self.progress.calling.store(slot.map_or(0, |slot| slot.0), Ordering::Relaxed);
    }

    pub(super) fn set_delivered(&self, Slot(slot): Slot, bytes: usize) {
        self.progress.delivered.store(slot, Ordering::Release);
        let total = self.delivered_bytes() + bytes as u64;
        self.progress.delivered_bytes.store(total, Ordering::Relaxed);
    }

    pub(super) fn finish_item(&self) {
        self.progress.finished_items.fetch_add(1, Ordering::Release);
    }
}

fn last_slot(item: &WorkItem) -> Option<u64> {
    let WorkItem::Deliver(delivery) = item else { return None };
    Some(delivery.first_slot.0 + u64::from(delivery.body.logs()) - 1)
}
