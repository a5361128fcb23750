//! Reads an archive's files again, so that damage is found before a restore needs them.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use mako_raft::backup::archive::{BackupName, Chain, Damage, FileName, Listing};

/// More increments than a chain gets in the day between two backups.
const RECENT_INCREMENTS: u64 = 200_000;
const WEEK_MS: u64 = 7 * 86_400_000;

/// Watches the files that a restore to the present needs: one backup, and the increments after it.
pub struct Scrubber {
    backup: BackupName,
    /// The files that were last changed by this time of the file system have been read.
    read_through: (i64, i64),
}

impl Scrubber {
    pub fn new(backup: BackupName) -> Self {
        Self { backup, read_through: (i64::MIN, 0) }
    }

    pub fn backup(&self) -> BackupName {
        self.backup
    }

    /// Reads only the files that are new or have changed since the last success.
    pub fn check(&mut self, chain: &Chain) -> Result<(), Damage> {
        let listing = Listing::of_recent(chain.clone(), RECENT_INCREMENTS)?;
        let (increments, end) = listing.continuation(&self.backup);
        if listing.sequence().last().is_some_and(|last| last.through > end) {
            let cause = format!("the file after entry {end} is missing");
            return Err(Damage::unfit(chain.path().to_owned(), cause));
        }
        let (increments, mut newest) = (increments.into_iter().map(FileName::Increment), None);
        for name in [FileName::Backup(self.backup)].into_iter().chain(increments) {
            let metadata = chain.file(&name).metadata().ok();
            let changed_at = metadata.map(|file| (file.ctime(), file.ctime_nsec()));
            if changed_at.is_none_or(|time| time > self.read_through) {
                chain.verify(&name)?;
            }
            newest = newest.max(changed_at);
        }
        self.read_through = newest.unwrap_or(self.read_through);
        Ok(())
    }
}

/// Reads the files that have become another whole week old in `(since, now]`. That covers every file
/// once a week, at the rate at which they were written.
pub fn check_weekly(directory: &Path, since: u64, now: u64) -> Result<Vec<Damage>, Damage> {
    let mut damaged = Vec::new();
    for chain in Chain::all_in(directory)? {
        chain.for_each(&mut |name| {
            let Ok(name) = name else { return };
            let weeks_at = |time: u64| time.saturating_sub(name.time()) / WEEK_MS;
            if weeks_at(since) < weeks_at(now) {
                damaged.extend(chain.verify(&name).err());
            }
        })?;
    }
    Ok(damaged)
}
