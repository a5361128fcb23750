//! The callbacks of one partition.
//!
//! The apply worker owns the log callbacks that it calls, and picks up new ones between two logs.
//! No lock is therefore held during a call, and a callback may register its own successor.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use super::slots::{Outcome, OutcomeSlot};
use crate::ids::{PartitionId, Slot};
use crate::runtime::threads::sync::locked;
use crate::runtime::{Applier, Cancellation, CommittedLog, HostLog, StateReader, StateWriter};
use crate::types::digest::Digest;

/// How often a partition without a callback is logged.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Which logs a callback gets. This depends on who executed a log, not on who leads now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CallbackRole {
    /// The logs that this incarnation accepted.
    Leader,
    /// All other logs.
    Follower,
}

/// One call of a log callback.
#[derive(Debug)]
pub struct LogCall<'a> {
    /// The log. It is valid during the call.
    pub log: HostLog<'a>,
    /// Its partition.
    pub partition: u32,
    /// Its slot: 1, 2, 3 and so on.
    pub slot: u64,
}

/// Called on the partition's thread. Mako returns `timestamp * 10 + status`, and others return 0.
pub type LogCallback = Box<dyn FnMut(LogCall<'_>) -> u32 + Send>;

/// Hashes the database of the given partition. See [`crate::Host::digest`].
pub type DigestCallback = Arc<dyn Fn(u32, &Cancellation) -> Result<Digest, String> + Send + Sync>;

/// Saves and loads the database of one partition, or the whole database. Both callbacks run on the
/// partition's own thread, while no log of any partition is delivered.
pub trait HostDatabase: Send + Sync {
    /// Saves the database as it is after the log with this slot. `writer` may be kept, and finished
    /// later on another thread: see [`crate::helper::set_save_mode`].
    fn save(&self, partition: PartitionId, slot: Slot, writer: StateWriter);
    /// Replaces the database, including anything left by an earlier call that failed.
    ///
    /// # Errors
    /// The reason why the snapshot was not loaded.
    fn load(
        &self,
        partition: PartitionId,
        slot: Slot,
        reader: &mut StateReader,
    ) -> Result<(), String>;
    /// Whether `save` writes committed state only, even while this process leads.
    fn saves_as_leader(&self) -> bool;
}

/// Where the callbacks of one partition are registered. A replaced callback is dropped outside the
/// locks, because its destructor is the host's code.
#[derive(Default)]
pub struct PartitionCallbacks {
    arrivals: Mutex<Arrivals>,
    has_arrivals: AtomicBool,
    database: Mutex<Option<Arc<dyn HostDatabase>>>,
    digest: Mutex<Option<DigestCallback>>,
    database_version: AtomicU64,
    persisted: AtomicU64,
}

/// The callbacks that the apply worker has not picked up yet.
#[derive(Default)]
struct Arrivals {
    leader: Option<LogCallback>,
    follower: Option<LogCallback>,
    /// That thread, if it waits for its first callback.
    waiting: Option<Thread>,
}

impl PartitionCallbacks {
    /// Replaces the callback of this role, from the next log on.
    pub fn register(&self, role: CallbackRole, callback: LogCallback) {
        let mut arrivals = locked(&self.arrivals);
        let replaced = match role {
            CallbackRole::Leader => arrivals.leader.replace(callback),
            CallbackRole::Follower => arrivals.follower.replace(callback),
        };
        self.has_arrivals.store(true, Ordering::Release);
        if let Some(thread) = arrivals.waiting.take() {
            thread.unpark();
        }
        drop(arrivals);
        drop(replaced);
    }

    /// Replaces the snapshot callbacks.
    pub fn register_database(&self, database: Arc<dyn HostDatabase>) {
        let replaced = locked(&self.database).replace(database);
        self.database_version.fetch_add(1, Ordering::Release);
        drop(replaced);
    }

    /// Replaces or removes the digest callback.
    pub fn register_digest(&self, callback: Option<DigestCallback>) {
        let replaced = std::mem::replace(&mut *locked(&self.digest), callback);
        self.database_version.fetch_add(1, Ordering::Release);
        drop(replaced);
    }

    /// The host's own files hold all logs up to `slot`.
    pub fn set_persisted(&self, slot: Slot) {
        self.persisted.store(slot.0, Ordering::Release);
    }

    /// Drops everything that no apply worker has picked up.
    pub fn forget(&self) {
        self.set_persisted(Slot(0));
        let arrivals = self.take_arrivals(None);
        let database = locked(&self.database).take();
        let digest = locked(&self.digest).take();
        drop((arrivals, database, digest));
    }

    /// Whether snapshot callbacks are registered.
    pub fn has_database(&self) -> bool {
        locked(&self.database).is_some()
    }

    pub(super) fn database(&self) -> Option<Arc<dyn HostDatabase>> {
        locked(&self.database).clone()
    }

    pub(super) fn digest(&self) -> Option<DigestCallback> {
        locked(&self.digest).clone()
    }

    pub(super) fn has_digest(&self) -> bool {
        locked(&self.digest).is_some()
    }

    pub(super) fn database_version(&self) -> u64 {
        self.database_version.load(Ordering::Acquire)
    }

    pub(super) fn persisted(&self) -> Slot {
        Slot(self.persisted.load(Ordering::Acquire))
    }

    /// A load may take the files back to `slot`, so the later logs must not be compacted.
    pub(super) fn limit_persisted(&self, slot: Slot) {
        self.persisted.fetch_min(slot.0, Ordering::Release);
    }

    /// The next registration unparks `waiting`.
    fn take_arrivals(&self, waiting: Option<Thread>) -> Arrivals {
        let mut arrivals = locked(&self.arrivals);
        self.has_arrivals.store(false, Ordering::Relaxed);
        std::mem::replace(&mut *arrivals, Arrivals { waiting, ..Arrivals::default() })
    }
}

/// The log callbacks that one apply worker owns.
pub(super) struct CallbackApplier {
    partition: PartitionId,
    registered: Arc<PartitionCallbacks>,
    outcome: Arc<OutcomeSlot>,
    leader: Option<LogCallback>,
    follower: Option<LogCallback>,
    warned_at: Option<Instant>,
}

impl CallbackApplier {
    pub fn new(
        partition: PartitionId,
        registered: Arc<PartitionCallbacks>,
        outcome: Arc<OutcomeSlot>,
    ) -> Self {
        Self { partition, registered, outcome, leader: None, follower: None, warned_at: None }
    }

    fn has_callback(&self) -> bool {
        self.leader.is_some() || self.follower.is_some()
    }

    #[cold]
    fn refresh(&mut self, slot: Slot) {
        let partition = self.partition;
        self.take_arrivals(None);
        if !self.has_callback() {
            if self.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
                self.warned_at = Some(Instant::now());
                log::warn!(
                    "partition {partition}: no callback is registered, so delivery waits at slot \
                     {slot}; register a leader or follower callback for it"
                );
            }
            // After the message, because a logger may park this thread and use up its wake-up.
            self.take_arrivals(Some(thread::current()));
        }
        if self.has_callback() && self.warned_at.take().is_some() {
            log::info!(
                "partition {partition}: a callback is registered; delivery resumes at slot {slot}"
            );
        }
    }

    fn take_arrivals(&mut self, waiting: Option<Thread>) {
        let Arrivals { leader, follower, .. } = self.registered.take_arrivals(waiting);
        self.leader = leader.or(self.leader.take());
        self.follower = follower.or(self.follower.take());
    }
}

impl Applier for CallbackApplier {
    fn is_ready(&mut self, slot: Slot) -> bool {
        if self.registered.has_arrivals.load(Ordering::Acquire) || !self.has_callback() {
            self.refresh(slot);
        }
        self.has_callback()
    }

    /// If only one callback is registered, it gets all logs.
    fn apply(
        &mut self,
        CommittedLog { slot, is_own, log, .. }: CommittedLog<'_>,
    ) -> Result<(), String> {
        let (leader, follower) = (self.leader.as_mut(), self.follower.as_mut());
        let callback = if is_own { leader.or(follower) } else { follower.or(leader) };
        callback.ok_or("no callback is registered")?(LogCall {
            log,
            partition: self.partition.0,
            slot: slot.0,
        });
        Ok(())
    }

    fn delivered(&mut self, ticket: u64) {
        self.outcome.call(self.partition, ticket..ticket + 1, Outcome::Delivered);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn where_one_role_is_registered_it_serves_both() {
        let (callbacks, (sender, calls)) =
            (Arc::<PartitionCallbacks>::default(), std::sync::mpsc::channel());
        let mut applier = CallbackApplier::new(PartitionId(0), callbacks.clone(), Arc::default());
        assert!(!applier.is_ready(Slot(1)));
        for role in [CallbackRole::Follower, CallbackRole::Leader] {
            let sender = sender.clone();
            callbacks.register(role, Box::new(move |_| sender.send(role).map_or(1, |()| 0)));
            for is_own in [true, false] {
                assert!(applier.is_ready(Slot(1)));
                applier
                    .apply(CommittedLog {
                        slot: Slot(1),
                        is_own,
                        log: HostLog::new(&mut [0]),
                        timestamp: None,
                        cut: None,
                    })
                    .unwrap();
            }
            assert_eq!(calls.try_iter().collect::<Vec<_>>(), [role, CallbackRole::Follower]);
        }
    }
}
