//! What a host in a cluster shares with the event loop.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use crate::replica::Replica;
use crate::runtime::threads::sync::locked;
use crate::runtime::threads::wakeup::Wakeup;
use crate::transport::{Channel, ChannelError, Channels, ClusterLinks, Incident, PublishedText};
use crate::types::cluster::{Place, RunningEpoch};

/// The cluster of shards that this one belongs to. `docs/cluster.md` says what a host must do.
///
/// Clones refer to the same replica, and may outlive it. Only opening and accepting a channel wait.
#[derive(Clone)]
pub struct Cluster(Arc<Shared>);

struct Shared {
    place: Place,
    epoch: Mutex<Arc<RunningEpoch>>,
    channels: Arc<Channels>,
    /// The shard, name and text of the other shards' voters.
    texts: Mutex<Vec<(u16, String, PublishedText)>>,
    clock: AtomicU64,
    /// The epoch of the backup that this replica should prepare, or 0.
    backup_epoch: AtomicU64,
    /// A backup of the cluster is complete, and the other shards have not been told.
    has_backup_to_announce: AtomicBool,
    /// Another shard has announced one, and its time has not been recorded.
    has_completed_backup: AtomicBool,
    /// The host's requests that the replica has not seen yet.
    failed: AtomicU64,
    is_loaded: AtomicBool,
    has_transactions: AtomicBool,
    can_grow: AtomicBool,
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

    /// What the voters of another shard have [published](crate::Shard::publish), by name. It has those
    /// that are connected to this replica, and is therefore empty on a learner.
    pub fn published(&self, shard: u32) -> BTreeMap<String, String> {
        let texts = locked(&self.0.texts);
        let of_shard = texts.iter().filter(|(number, ..)| u32::from(*number) == shard);
        of_shard.map(|(_, name, text)| (name.clone(), text.as_str().to_owned())).collect()
    }

    /// Whether transactions of `epoch` can still be completed. Once it is false, a stop callback
    /// must not wait for other shards any more: it wakes the workers that do, and frees the locks
    /// that other shards hold here.
    pub fn is_running(&self, epoch: u64) -> bool {
        self.0.channels.is_running(epoch)
    }

    /// The highest timestamp that any shard is known to have used. Raise the host's clock to it
    /// before each promise, or an idle shard holds back the others.
    pub fn clock(&self) -> u64 {
        self.0.clock.load(Ordering::Relaxed)
    }

    /// A call to another shard has failed, so its effect is unknown. This ends `epoch` in all shards,
    /// and is ignored if that is over. Call it before the worker parks or promises.
    pub fn call_failed(&self, epoch: u64) {
        if let Some(next) = epoch.checked_add(1) {
            // Another thread that sees the end may let the stop callback return, so this comes first.
            self.0.failed.fetch_max(next, Ordering::AcqRel);
            self.0.channels.end(epoch);
            self.wake();
        }
    }

    /// The initial load is submitted, or there is none. Call it after every start in epoch 0.
    pub fn finish_load(&self) {
        self.0.is_loaded.store(true, Ordering::Release);
        self.wake();
    }

    /// Reports that the database has more than an initial load. Call it from `apply` and `load`.
    ///
    /// If the shard has not joined the cluster, its data is that of a single shard. This replica then
    /// does not lead, so the shard still works without the cluster file.
    pub fn note_transactions(&self) {
        if !self.0.has_transactions.load(Ordering::Acquire) {
            self.0.has_transactions.store(true, Ordering::Release);
        }
    }

    /// Declares that this host finds its data even after `mako-raft restore --grow` has added shards,
    /// because no key's shard follows from their number. Call it before the replica starts. Any other
    /// host does not lead such a cluster.
    pub fn allow_growth(&self) {
        self.0.can_grow.store(true, Ordering::Release);
    }

    /// Declares whether this host accepts channels. Call it with `true` before the host's first
    /// start. With `false`, it also makes [`Self::accept_channel`] return.
    pub fn set_accepts_channels(&self, accepts: bool) {
        self.0.channels.set_accepting(accepts);
    }

    /// Waits for the next channel from another shard. Returns `None` if this host accepts none, or the
    /// replica has shut down.
    pub fn accept_channel(&self) -> Option<Channel> {
        self.0.channels.accept()
    }

    /// Opens a channel to the leader of `shard` in `epoch`. The other host learns `tag`, which may be
    /// the number of the worker.
    ///
    /// # Errors
    /// A failure has no effect in that shard, so it only has to abort the transaction.
    pub fn open_channel(&self, shard: u32, epoch: u64, tag: u32) -> Result<Channel, ChannelError> {
        let running = self.epoch();
        let cause = match running.leaders.get(shard as usize) {
            _ if shard == self.shard() || shard >= self.shards() => {
                "it is not another shard of this cluster"
            }
            _ if running.number != epoch || !self.is_running(epoch) => {
                return Err(ChannelError::EpochEnded)
            }
            None => "epoch 0 has no calls between shards",
            Some(_) if !running.accepts_channels(shard) => "the host of its leader accepts none",
            Some(leader) => {
                return self
                    .0
                    .channels
                    .open((shard as u16, &leader.name), (epoch, tag), || self.wake());
            }
        };
        Err(ChannelError::Invalid(format!("no channel to shard {shard}: {cause}")))
    }

    fn wake(&self) {
        if let Some(wakeup) = &*locked(&self.0.wakeup) {
            wakeup.wake();
        }
    }
}

/// The runtime's side.
impl Cluster {
    pub(crate) fn new(place: Place, channels: Arc<Channels>) -> Self {
        let (epoch, clock, backup_epoch, failed, is_loaded, wakeup) = Default::default();
        Self(Arc::new(Shared {
            place,
            epoch,
            channels,
            texts: Mutex::default(),
            clock,
            backup_epoch,
            has_backup_to_announce: false.into(),
            has_completed_backup: false.into(),
            failed,
            is_loaded,
            has_transactions: false.into(),
            can_grow: false.into(),
            wakeup,
        }))
    }

    pub(in crate::runtime) fn place(&self) -> &Place {
        &self.0.place
    }

    pub(in crate::runtime) fn set_wakeup(&self, wakeup: Arc<Wakeup>) {
        *locked(&self.0.wakeup) = Some(wakeup);
    }

    /// The event loop has ended.
    pub(crate) fn shut_down(&self) {
        *locked(&self.0.wakeup) = None;
        locked(&self.0.texts).clear();
        self.0.channels.shut_down();
    }

    pub(in crate::runtime) fn collect_texts(&self, links: &ClusterLinks) {
        let mut texts = locked(&self.0.texts);
        let known = texts.iter().map(|(shard, name, text)| (*shard, name.as_str(), text));
        if !known.eq(links.published()) {
            let current = links.published();
            *texts =
                current.map(|(shard, name, it)| (shard, name.to_owned(), it.clone())).collect();
        }
    }

    pub(in crate::runtime) fn set_epoch(&self, epoch: Option<Arc<RunningEpoch>>) {
        let number = epoch.as_ref().map(|it| it.number);
        if let Some(epoch) = epoch {
            *locked(&self.0.epoch) = epoch;
        }
        self.0.channels.set_running(number);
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

    /// The command that has stored the last part may reach no other shard.
    pub(crate) fn announce_backup(&self) {
        self.0.has_backup_to_announce.store(true, Ordering::Relaxed);
    }

    pub(crate) fn take_completed_backup(&self) -> bool {
        self.0.has_completed_backup.swap(false, Ordering::Relaxed)
    }

    pub(in crate::runtime) fn exchange_backups(&self, links: &mut ClusterLinks) {
        if self.0.has_backup_to_announce.load(Ordering::Relaxed) {
            self.0.has_backup_to_announce.store(false, Ordering::Relaxed);
            links.announce_backup();
        }
        if links.take_backup() {
            self.0.has_completed_backup.store(true, Ordering::Relaxed);
        }
    }

    /// The host must stop without waiting for other shards.
    pub(in crate::runtime) fn interrupt(&self) {
        if let Some(epoch) = self.0.channels.running() {
            self.call_failed(epoch);
        }
    }

    pub(in crate::runtime) fn report_requests(&self, replica: &mut Replica) {
        replica.set_accepts_channels(self.0.channels.is_accepting());
        if self.0.can_grow.load(Ordering::Acquire) {
            replica.allow_cluster_growth();
        }
        for incident in self.0.channels.take_incidents() {
            match incident {
                Incident::Exchange(exchange, result) => replica.cluster_exchange(exchange, result),
                Incident::Untrusted(epoch) => _ = replica.end_cluster_epoch(epoch),
            }
        }
        if self.0.failed.load(Ordering::Acquire) > 0 {
            replica.cluster_call_failed(self.0.failed.swap(0, Ordering::AcqRel) - 1);
        }
        if self.0.is_loaded.load(Ordering::Acquire) {
            self.0.is_loaded.store(false, Ordering::Relaxed);
            replica.end_cluster_epoch(0);
        }
        // Read last, so that the replica never sees the end of a load without the replay before it.
        if self.0.has_transactions.load(Ordering::Acquire) {
            replica.note_cluster_transactions();
        }
    }
}
