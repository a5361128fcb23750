//! The end of the chain that is being written.

use std::sync::{Arc, Condvar, Mutex, MutexGuard};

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
    pub source: Option<Arc<Source>>,
    /// What this process has written to the chain's increments.
    pub bytes: u64,
}

/// The thread of the increments writes the tip, and that of the backups the newest backup.
#[derive(Default)]
pub struct SharedTip {
    tip: Mutex<Option<Tip>>,
    changed: Condvar,
    backup: Mutex<Option<BackupName>>,
}

impl SharedTip {
    /// `None` means that the chain has ended.
    pub fn set(&self, tip: Option<Tip>) {
        *self.lock() = tip;
        self.changed.notify_all();
    }

    /// Waits for a tip that is wanted.
    pub fn wait(&self, is_wanted: impl Fn(&Tip) -> bool) -> Tip {
        let tip = self.changed.wait_while(self.lock(), |tip| !tip.as_ref().is_some_and(&is_wanted));
        tip.expect(POISONED).clone().expect("it was waited for")
    }

    pub fn is_in(&self, chain: &Chain) -> bool {
        self.lock().as_ref().is_some_and(|tip| tip.chain.name() == chain.name())
    }

    pub fn set_backup(&self, backup: Option<BackupName>) {
        *self.backup.lock().expect(POISONED) = backup;
    }

    pub fn backup_of(&self, chain: &Chain) -> Option<BackupName> {
        self.backup.lock().expect(POISONED).filter(|it| it.chain == chain.name().id)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Tip>> {
        self.tip.lock().expect(POISONED)
    }
}
