//! A host's database on its way: between the callbacks that save or load it and the event loop.
//!
//! Owns the threads' side of a transfer; what is asked for, and when, is decided in `replica/host_state/`. Back-pressure is
//! that of [`pipe::Pipe`]: a host that saves waits while the network is slower, and one that loads slows down who sends.
//!
//! - `saving.rs`: all apply workers stop together, and the callbacks save
//! - `loading.rs`: the callbacks load
//! - `on_disk.rs`: the data directory does both in their place

mod loading;
mod on_disk;
mod pipe;
mod saving;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use crate::ids::{PartitionId, Slot};
use crate::replica::output::KeptState;
use crate::storage::disk::KeptStates;
use crate::sys::affinity;

use super::host::callbacks::locked;
use super::threads::wakeup::Wakeup;

pub use loading::StateReader;
pub use saving::StateWriter;
pub(super) use {loading::Loading, saving::Saving};

/// Callbacks that save and load the database of a partition, or the whole one. Called on the partition's own thread.
pub trait HostDatabase: Send + Sync {
    /// Saves it as it is behind the log with this slot. All deliveries of this process wait meanwhile; `writer` may be kept
    /// and used on another thread.
    fn save(&self, partition: PartitionId, slot: Slot, writer: StateWriter);
    /// Replaces it, also what an earlier call has left that failed.
    ///
    /// # Errors
    /// Why it could not.
    fn load(
        &self,
        partition: PartitionId,
        slot: Slot,
        reader: &mut StateReader,
    ) -> Result<(), String>;
    /// What is saved is committed, also where this process executes logs before it submits them.
    fn saves_as_leader(&self) -> bool;
}

/// The databases that take part in a transfer.
pub(super) type HostDatabases = BTreeMap<PartitionId, Arc<dyn HostDatabase>>;

/// Tells the event loop that a host's thread has done something for a transfer.
pub(super) struct Bell {
    rings: AtomicBool,
    wakeup: Arc<Wakeup>,
}

impl Bell {
    pub(super) fn ring(&self) {
        self.rings.store(true, Ordering::Relaxed);
        self.wakeup.notify();
    }
}

/// The transfers of a group. The loop begins and ends them, and apply workers find them here by their numbers.
pub(super) struct Transfers {
    bell: Arc<Bell>,
    saving: Mutex<Option<Arc<Saving>>>,
    loading: Mutex<Option<Arc<Loading>>>,
    /// The thread for what goes to the disk or comes from there.
    on_disk: Mutex<Option<JoinHandle<()>>>,
}

impl Transfers {
    pub(super) fn new(wakeup: Arc<Wakeup>) -> Self {
        let bell = Arc::new(Bell { rings: AtomicBool::new(false), wakeup });
        Self {
            bell,
            saving: Mutex::default(),
            loading: Mutex::default(),
            on_disk: Mutex::default(),
        }
    }

    /// Loop: something is to be done for one of them.
    pub(super) fn has_news(&self) -> bool {
        self.bell.rings.load(Ordering::Relaxed)
    }

    /// Loop: looks at them now.
    pub(super) fn note_news(&self) {
        self.bell.rings.store(false, Ordering::Relaxed);
    }

    /// Loop: the host is to save. `workers` have to stop for that.
    pub(super) fn begin_saving(
        &self,
        number: u64,
        hosts: HostDatabases,
        workers: usize,
    ) -> Arc<Saving> {
        let saving = Arc::new(Saving::new(number, hosts, workers, self.bell.clone()));
        *locked(&self.saving) = Some(saving.clone());
        saving
    }

    /// Loop: the host is to load.
    pub(super) fn begin_loading(&self, number: u64, hosts: HostDatabases) -> Arc<Loading> {
        let loading = Arc::new(Loading::new(number, hosts, self.bell.clone()));
        *locked(&self.loading) = Some(loading.clone());
        loading
    }

    /// Loop: what was kept is read as if the host saved it.
    pub(super) fn begin_reading(
        &self,
        number: u64,
        states: KeptStates,
        state: &KeptState,
    ) -> Arc<Saving> {
        let saving = self.begin_saving(number, on_disk::hosts(&states, state), 0);
        let (reading, partitions) = (saving.clone(), state.partitions.clone());
        let began = self.spawn(move || {
            on_disk::for_each(&partitions, |partition| reading.save(partition, Slot(0)))
        });
        if let Err(error) = began {
            saving.cancel(&format!("no thread reads it: {error}"));
        }
        saving
    }

    /// Loop: what comes goes to the disk.
    pub(super) fn begin_keeping(
        &self,
        number: u64,
        states: KeptStates,
        state: KeptState,
    ) -> Arc<Loading> {
        let loading = self.begin_loading(number, on_disk::hosts(&states, &state));
        let keeping = loading.clone();
        let began = self.spawn(move || on_disk::keep(&keeping, &states, state));
        if let Err(error) = began {
            loading.conclude(|_| Err(format!("no thread writes it: {error}")));
        }
        loading
    }

    /// One behind the other: what is left of a transfer that was called off must not touch the next one's files.
    fn spawn(&self, body: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let mut place = locked(&self.on_disk);
        let before = place.take();
        let thread =
            std::thread::Builder::new().name("mako-raft-state".into()).spawn(move || {
                affinity::inherit_from_process();
                before.into_iter().for_each(|before| drop(before.join()));
                body();
            })?;
        *place = Some(thread);
        Ok(())
    }

    /// Behind [`Transfers::cancel`]: the data directory is left alone from here on.
    pub(super) fn leave_disk(&self) {
        let thread = locked(&self.on_disk).take();
        thread.into_iter().for_each(|thread| drop(thread.join()));
    }

    /// Apply worker: the one that it has come to, unless that is over.
    pub(super) fn saving(&self, number: u64) -> Option<Arc<Saving>> {
        locked(&self.saving).clone().filter(|saving| saving.number() == number)
    }

    /// See [`Transfers::saving`].
    pub(super) fn loading(&self, number: u64) -> Option<Arc<Loading>> {
        locked(&self.loading).clone().filter(|loading| loading.number() == number)
    }

    /// Nothing comes of what is under way: whoever waits in it goes on.
    pub(super) fn cancel(&self, why: &str) {
        let (saving, loading) = (locked(&self.saving).take(), locked(&self.loading).take());
        saving.iter().for_each(|saving| saving.cancel(why));
        loading.iter().for_each(|loading| loading.cancel(why));
    }
}
