//! Results and refused logs, on their way from any thread to the event loop.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, Mutex};

use crate::runtime::threads::sync::locked;
use crate::runtime::threads::wakeup::Wakeup;
use crate::types::snapshot::{RefusalKind, SnapshotEvent};

const REFUSAL_KINDS: [RefusalKind; 3] =
    [RefusalKind::NotLeader, RefusalKind::Error, RefusalKind::Dropped];
/// The bit after those of the kinds.
const UNTIMED: u8 = 1 << REFUSAL_KINDS.len();

/// The refusals between two turns of the event loop.
#[derive(Clone, Copy)]
pub struct Refusals(u8);

impl Refusals {
    /// One of the logs is not known to have a timestamp.
    pub fn has_untimed_log(self) -> bool {
        self.0 & UNTIMED != 0
    }

    pub fn kinds(self) -> impl Iterator<Item = RefusalKind> {
        REFUSAL_KINDS.into_iter().filter(move |&kind| self.0 & (1 << kind as u8) != 0)
    }
}

/// One group's inbox. Checking an empty one takes no lock.
pub struct Inbox<E = SnapshotEvent> {
    events: Mutex<Vec<E>>,
    has_events: AtomicBool,
    /// One bit for each kind.
    refusals: AtomicU8,
    wakeup: Arc<Wakeup>,
}

impl<E> Inbox<E> {
    pub fn new(wakeup: Arc<Wakeup>) -> Self {
        Self { events: Mutex::default(), has_events: false.into(), refusals: 0.into(), wakeup }
    }

    pub fn push(&self, event: E) {
        let mut events = locked(&self.events);
        events.push(event);
        self.has_events.store(true, Ordering::Relaxed);
        drop(events);
        self.wakeup.notify();
    }

    pub fn has_events(&self) -> bool {
        self.has_events.load(Ordering::Relaxed)
    }

    pub fn take_events(&self) -> Vec<E> {
        if !self.has_events() {
            return Vec::new();
        }
        let mut events = locked(&self.events);
        self.has_events.store(false, Ordering::Relaxed);
        std::mem::take(&mut events)
    }

    /// Does not wake the event loop, which checks for refusals before it does anything else. A
    /// host that keeps submitting on a follower would otherwise keep it spinning.
    pub fn note_refusal(&self, kind: RefusalKind, is_untimed: bool) {
        self.refusals
            .fetch_or(1 << kind as u8 | if is_untimed { UNTIMED } else { 0 }, Ordering::SeqCst);
    }

    /// Those since the last call.
    pub fn take_refusals(&self) -> Refusals {
        Refusals(match self.refusals.load(Ordering::SeqCst) {
            0 => 0,
            _ => self.refusals.swap(0, Ordering::SeqCst),
        })
    }
}
