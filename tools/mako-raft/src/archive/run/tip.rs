//! The end of the chain that is being written.

use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

use mako_raft::backup::archive::{BackupName, Chain, ConfirmedCommit};

use super::source::Source;

const POISONED: &str = "a panic ends the command";

#[derive(Clone)]
pub struct Tip {
    pub chain: Chain,
    /// The number of the last increment.
    pub number: u64,
    /// The confirmation at which that ends.
    pub commit: ConfirmedCommit,
    /// The hash of its last entry, or 0 if no replica had that.
    pub hash: u64,
    /// A replica that is known to have the chain's history.
    pub source: Option<Arc<dyn Source>>,
    /// What this process has written to the chain's increments.
    pub bytes: u64,
}

/// The thread of the increments writes the tip, and that of the backups the newest backup.
#[derive(Default)]
pub struct SharedTip {
    /// With the number of its changes.
    tip: Mutex<(Option<Tip>, u64)>,
    changed: Condvar,
    backup: Mutex<Option<BackupName>>,
}

impl SharedTip {
    /// `None` means that the chain has ended.
    pub fn set(&self, tip: Option<Tip>) {
        let (current, version) = &mut *self.lock();
        (*current, *version) = (tip, *version + 1);
        self.changed.notify_all();
    }

    pub fn get(&self) -> Option<Tip> {
        self.lock().0.clone()
    }

    pub fn version(&self) -> u64 {
        self.lock().1
    }

    pub fn await_change(&self, seen: u64, timeout: Duration) {
        let is_same = |(_, version): &mut (Option<Tip>, u64)| *version == seen;
        drop(self.changed.wait_timeout_while(self.lock(), timeout, is_same).expect(POISONED));
    }

    pub fn is_in(&self, chain: &Chain) -> bool {
        self.lock().0.as_ref().is_some_and(|tip| tip.chain.name() == chain.name())
    }

    pub fn set_backup(&self, backup: Option<BackupName>) {
        *self.backup.lock().expect(POISONED) = backup;
    }

    pub fn backup_of(&self, chain: &Chain) -> Option<BackupName> {
        self.backup.lock().expect(POISONED).filter(|it| it.chain == chain.name().id)
    }

    fn lock(&self) -> MutexGuard<'_, (Option<Tip>, u64)> {
        self.tip.lock().expect(POISONED)
    }
}
