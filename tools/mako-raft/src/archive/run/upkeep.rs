//! Applies the retention, and merges small increments. It keeps no state, so it can stop anywhere.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::{Duration, SystemTime};

use mako_raft::backup::archive::{
    BackupName, Chain, FileName, IncrementHeader, IncrementName, IncrementWriter, Listing,
};

use super::{create_file, publish};

/// Only this many of a chain's newest increments are looked at, which covers over five hours.
const RECENT_INCREMENTS: u64 = 20_000;
/// Larger increments would be written twice for little gain.
const SMALL_BYTES: u64 = 4 << 20;
const GROUP_FILES_MIN: usize = 10;
const GROUP_FILES_MAX: usize = 300;
const GROUP_BYTES_MAX: u64 = 64 << 20;
const GROUP_MS_MAX: u64 = 3_600_000;
/// A copy or a restore that has listed the small files gets this long to read them.
const GRACE: Duration = Duration::from_secs(3_600);
/// The retention can delete only what precedes a backup, so there is at least one each day.
const BACKUP_INTERVAL_MAX_MS: u64 = 86_400_000;
/// A chain gets this name before it is deleted, so that no reader sees a part of it.
const EXPIRED_CHAIN: &str = "expired.partial";

pub fn backup_interval(keep: u64) -> u64 {
    keep.min(BACKUP_INTERVAL_MAX_MS)
}

/// The last `keep` milliseconds stay restorable. A failure of one step does not prevent the others.
pub fn run(directory: &Path, now: u64, keep: u64) -> Result<(), String> {
    let mut result = expire(directory, now, keep);
    for chain in Chain::all_in(directory)? {
        let listing = Listing::of_recent(chain, RECENT_INCREMENTS)?;
        result = result.and(remove_merged(&listing, now));
        for group in groups(&listing) {
            result = result.and(merge(directory, listing.chain(), &group));
        }
    }
    result
}

/// Deletes what precedes the newest backup that is `keep` old, once that has been verified.
fn expire(directory: &Path, now: u64, keep: u64) -> Result<(), String> {
    let expired = directory.join(EXPIRED_CHAIN);
    ignore_absence(fs::remove_dir_all(&expired), &expired)?;
    let chains = Chain::all_in(directory)?.into_iter().map(|it| Listing::of_recent(it, 1));
    let chains = chains.collect::<Result<Vec<_>, _>>()?;
    // The age is a sum of bounded intervals, so that a clock that jumps cannot expire everything.
    let (mut age, mut later) = (0, now);
    let is_old_enough = |backup: &&BackupName| {
        let interval = std::mem::replace(&mut later, backup.time).saturating_sub(backup.time);
        age += interval.min(backup_interval(keep));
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
    for path in old_chains.map(|it| it.chain().path()) {
        ignore_absence(
            fs::rename(path, &expired).and_then(|()| fs::remove_dir_all(&expired)),
            path,
        )?;
    }
    if !has_old_files {
        return Ok(());
    }
    // A disk that is too full for the marker needs the deletion all the more.
    let _ = fs::File::create(&marker);
    let mut result = old_backups.iter().try_for_each(|it| remove(&chain.file(it)));
    chain.for_each(&mut |name| match name {
        Ok(FileName::Increment(it)) if it.chain == kept.chain && it.through < kept.first => {
            result = result.clone().and_then(|()| remove(&chain.file(&it)));
        }
        Ok(_) | Err(_) => {}
    })?;
    result.and_then(|()| remove(&marker))
}

fn remove_merged(listing: &Listing, now: u64) -> Result<(), String> {
    let (chain, now) = (listing.chain(), SystemTime::UNIX_EPOCH + Duration::from_millis(now));
    let mut rest = listing.increments();
    while let Some((merged, later)) = rest.split_first() {
        let covered;
        let count = later.iter().take_while(|it| it.numbers.1 <= merged.numbers.1).count();
        (covered, rest) = later.split_at(count);
        let written_at = || chain.file(merged).metadata().and_then(|it| it.modified());
        if !covered.is_empty() && written_at().is_ok_and(|at| at + GRACE <= now) {
            if let Err(damage) = chain.verify_increment(merged) {
                // If all the small files are still there, they will be merged again.
                if covered
                    .iter()
                    .map(|it| it.numbers)
                    .eq((merged.numbers.0..=merged.numbers.1).map(|it| (it, it)))
                {
                    remove(&damage.path)?;
                }
                return Err(damage.into());
            }
            covered.iter().try_for_each(|name| remove(&chain.file(name)))?;
        }
    }
    Ok(())
}

/// Runs of small increments without a gap, which have reached a limit or cannot grow any more.
fn groups(listing: &Listing) -> Vec<Vec<IncrementName>> {
    let (mut groups, mut group, mut bytes) = (Vec::new(), Vec::<IncrementName>::new(), 0);
    for name in listing.sequence() {
        let length = || Some(listing.chain().file(name).metadata().ok()?.len());
        let is_single = name.numbers.0 == name.numbers.1;
        let small_length = is_single.then(length).flatten().filter(|&it| it < SMALL_BYTES);
        if let [first, .., last] | [first @ last] = &group[..] {
            let follows = (name.numbers.0, name.from) == (last.numbers.1 + 1, last.to);
            let is_full = group.len() == GROUP_FILES_MAX
                || bytes >= GROUP_BYTES_MAX
                || last.to - first.from >= GROUP_MS_MAX;
            if is_full || !follows || small_length.is_none() {
                groups.push(std::mem::take(&mut group));
                bytes = 0;
            }
        }
        if let Some(length) = small_length {
            group.push(*name);
            bytes += length;
        }
    }
    groups.retain(|it| it.len() >= GROUP_FILES_MIN);
    groups
}

fn merge(directory: &Path, chain: &Chain, group: &[IncrementName]) -> Result<(), String> {
    let mut merged = chain.open_increment(&group[0])?.header().clone();
    for name in &group[1..] {
        let IncrementHeader { numbers, commits, backup, .. } =
            chain.open_increment(name)?.header().clone();
        (merged.numbers.1, merged.backup) = (numbers.1, backup);
        // The first repeats the last of the increment before.
        merged.commits.extend(&commits[1..]);
    }
    let path = chain.file(&IncrementName::of(&merged));
    let failed = |error| format!("cannot write {}: {error}", path.display());
    let mut file = create_file(directory, "merged").map_err(failed)?;
    let (mut writer, mut hash) = (IncrementWriter::new(&mut file, &merged).map_err(failed)?, 0);
    for name in group {
        let mut reader = chain.open_increment(name)?;
        let damaged = |cause| format!("{}: {cause}", chain.file(name).display());
        while let Some(entries) = reader.next_entries().map_err(damaged)? {
            writer.entries(&entries).map_err(failed)?;
        }
        hash = reader.hash();
    }
    writer.finish(hash).map_err(failed)?;
    publish(file, path.clone()).map_err(failed)
}

fn remove(path: &Path) -> Result<(), String> {
    ignore_absence(fs::remove_file(path), path)
}

fn ignore_absence(removal: io::Result<()>, path: &Path) -> Result<(), String> {
    match removal {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(format!("cannot delete {}: {error}", path.display()))
        }
        _ => Ok(()),
    }
}
