//! Deletes the files that the retention no longer needs. It keeps no state, so it can stop anywhere.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use mako_raft::backup::archive::{BackupName, Chain, FileName, IncrementName, Listing};

use crate::archive::error::Error;
use crate::archive::records::Retention;
use crate::archive::time;

/// The retention can delete only what precedes a backup, so there is at least one each day.
const BACKUP_INTERVAL_MAX_MS: u64 = 86_400_000;
/// A chain gets this name before it is deleted, so that no reader sees a part of it.
const EXPIRED_CHAIN: &str = "expired.partial";

/// In milliseconds.
pub fn backup_interval(retention: Retention) -> u64 {
    retention.period().map_or(u64::MAX, time::milliseconds).min(BACKUP_INTERVAL_MAX_MS)
}

/// Deletes what precedes the newest backup that is older than the period, once that has been
/// verified. Each deletion is announced to `log` first.
pub fn expire(
    directory: &Path,
    now: u64,
    retention: Retention,
    log: &dyn Fn(&str),
) -> Result<(), Error> {
    let expired = directory.join(EXPIRED_CHAIN);
    ignore_absence(fs::remove_dir_all(&expired), &expired)?;
    let Some(keep) = retention.period().map(time::milliseconds) else { return Ok(()) };
    let chains = Chain::all_in(directory)?.into_iter().map(|chain| Listing::of_recent(chain, 1));
    let chains = chains.collect::<Result<Vec<_>, _>>()?;
    // The age is a sum of bounded intervals, so that a clock that jumps cannot expire everything.
    let (mut age, mut later) = (0, now);
    let is_old_enough = |backup: &&BackupName| {
        let interval = std::mem::replace(&mut later, backup.time).saturating_sub(backup.time);
        age += interval.min(backup_interval(retention));
        age >= keep
    };
    let Some(kept) = chains.iter().flat_map(Listing::backups).rfind(is_old_enough) else {
        return Ok(());
    };
    let position = chains.iter().take_while(|it| it.chain().name().id != kept.chain).count();
    let is_recent = |it: &IncrementName| it.to <= now && now - it.to < keep;
    let old_chains = chains[..position].iter().take_while(|it| !it.sequence().any(is_recent));
    let (chain, backups) = (chains[position].chain(), chains[position].backups());
    let old_backups = &backups[..backups.partition_point(|it| it.number < kept.number)];
    let marker = chain.path().join(Listing::EXPIRING);
    let has_old_files = !old_backups.is_empty() || marker.exists();
    if has_old_files || old_chains.clone().next().is_some() {
        chain.verify_backup(kept)?;
    }
    let cause = format!("the archive keeps {retention}");
    for path in old_chains.map(|listing| listing.chain().path()) {
        log(&format!("deleting {}, because {cause}", path.display()));
        let removal = fs::rename(path, &expired).and_then(|()| fs::remove_dir_all(&expired));
        ignore_absence(removal, path)?;
    }
    if !has_old_files {
        return Ok(());
    }
    let (number, time) = (chain.name().number, time::format(kept.time));
    log(&format!("chain {number}: deleting what precedes {time}, because {cause}"));
    // A disk that is too full for the marker needs the deletion all the more.
    let _ = fs::File::create(&marker);
    old_backups.iter().try_for_each(|backup| remove(&chain.file(backup)))?;
    let mut result = Ok(());
    chain.for_each(&mut |name| {
        if let Ok(FileName::Increment(increment)) = name
            && kept.replaces(&increment)
            && result.is_ok()
        {
            result = remove(&chain.file(&increment));
        }
    })?;
    result.and_then(|()| remove(&marker))
}

pub fn remove(path: &Path) -> Result<(), Error> {
    ignore_absence(fs::remove_file(path), path)
}

fn ignore_absence(removal: io::Result<()>, path: &Path) -> Result<(), Error> {
    match removal {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(Error::file("delete", path)(error))
        }
        _ => Ok(()),
    }
}
