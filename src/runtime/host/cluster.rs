//! What a host in a cluster shares with the event loop.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use crate::replica::Replica;
use crate::runtime::threads::sync::locked;
use crate::runtime::threads::wakeup::Wakeup;
use crate::types::cluster::{Place, RunningEpoch};

/// No epoch has this number.
const NONE: u64 = u64::MAX;

/// The cluster of shards that this one belongs to. `docs/cluster.md` says what a host must do.
///
/// Clones refer to the same replica, and may outlive it. No method waits for the replica.
#[derive(Clone)]
pub struct Cluster(Arc<Shared>);

struct Shared {
    place: Place,
    epoch: Mutex<Arc<RunningEpoch>>,
    running: AtomicU64,
    clock: AtomicU64,
    /// The epoch of the backup that this replica should prepare, or 0.
    backup_epoch: AtomicU64,
    /// The host's requests that the replica has not seen yet.
    failed: AtomicU64,
    is_loaded: AtomicBool,
    wakeup: Mutex<Option<Arc<Wakeup>>>,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.0.place)
    }
}

impl Cluster {
    /// The number of this shard: its position in the cluster file, from 0.
    pub fn shard(&self) -> u32 {
        self.0.place.shard.into()
    }

    /// The number of shards.
    pub fn shards(&self) -> u32 {
        self.0.place.shards.into()
    }

    /// The epoch of the host's last start, with the leader of each shard. It does not change between
    /// a start callback and the return of the next stop callback.
    pub fn epoch(&self) -> Arc<RunningEpoch> {
        locked(&self.0.epoch).clone()
    }

    /// Whether transactions of `epoch` can still be completed. Once it is false, a stop callback
    /// must not wait for other shards any more: it wakes the workers that do, and frees the locks
    /// that other shards hold here.
    pub fn is_running(&self, epoch: u64) -> bool {
        epoch != NONE && self.0.running.load(Ordering::Acquire) == epoch
    }

    /// The highest timestamp that any shard is known to have used. Raise the host's clock to it
    /// before each promise, or an idle shard holds back the others.
    pub fn clock(&self) -> u64 {
        self.0.clock.load(Ordering::Relaxed)
    }

    /// A call to another shard has failed, so its effect is unknown. This ends `epoch` in all shards,
    /// and is ignored if that is over. Call it before the worker parks or promises.
    pub fn call_failed(&self, epoch: u64) {
        if epoch != NONE {
            // Another thread that sees the end may let the stop callback return, so this comes first.
            self.0.failed.fetch_max(epoch + 1, Ordering::AcqRel);
            let _ =
                self.0.running.compare_exchange(epoch, NONE, Ordering::AcqRel, Ordering::Relaxed);
            self.wake();
        }
    }

    /// The initial load is submitted, or there is none. Call it after every start in epoch 0.
    pub fn finish_load(&self) {
        self.0.is_loaded.store(true, Ordering::Release);
        self.wake();
    }

    fn wake(&self) {
        if let Some(wakeup) = &*locked(&self.0.wakeup) {
            wakeup.wake();
        }
    }
}

/// The runtime's side.
impl Cluster {
    pub(crate) fn new(place: Place) -> Self {
        let (epoch, clock, backup_epoch, failed, is_loaded, wakeup) = Default::default();
        Self(Arc::new(Shared {
            place,
            epoch,
            running: NONE.into(),
            clock,
            backup_epoch,
            failed,
            is_loaded,
            wakeup,
        }))
    }

    pub(in crate::runtime) fn place(&self) -> &Place {
        &self.0.place
    }

    pub(in crate::runtime) fn set_wakeup(&self, wakeup: Option<Arc<Wakeup>>) {
        *locked(&self.0.wakeup) = wakeup;
    }

    pub(in crate::runtime) fn set_epoch(&self, epoch: Option<Arc<RunningEpoch>>) {
        let number = epoch.as_ref().map_or(NONE, |it| it.number);
        if let Some(epoch) = epoch {
            *locked(&self.0.epoch) = epoch;
        }
        self.0.running.store(number, Ordering::Release);
    }

    pub(in crate::runtime) fn publish(&self, replica: &Replica) {
        let clock = replica.cluster_clock();
        if clock > self.clock() {
            self.0.clock.store(clock, Ordering::Relaxed);
        }
        let backup_epoch = replica.cluster_backup().unwrap_or(0);
        if backup_epoch != self.backup_epoch() {
            self.0.backup_epoch.store(backup_epoch, Ordering::Relaxed);
        }
    }

    pub(crate) fn backup_epoch(&self) -> u64 {
        self.0.backup_epoch.load(Ordering::Relaxed)
    }

    /// The host must stop without waiting for other shards.
    pub(in crate::runtime) fn interrupt(&self) {
        self.call_failed(self.0.running.load(Ordering::Acquire));
    }

    pub(in crate::runtime) fn report_requests(&self, replica: &mut Replica) {
        if self.0.failed.load(Ordering::Acquire) > 0 {
            replica.cluster_call_failed(self.0.failed.swap(0, Ordering::AcqRel) - 1);
        }
        if self.0.is_loaded.load(Ordering::Acquire) {
            self.0.is_loaded.store(false, Ordering::Relaxed);
            replica.end_cluster_epoch(0);
        }
    }
}
