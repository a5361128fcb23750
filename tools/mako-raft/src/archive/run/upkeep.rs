//! Applies the retention, and merges small increments. It keeps no state, so it can stop anywhere.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::{Duration, SystemTime};

use mako_raft::backup::archive::{
    Chain, FileName, IncrementHeader, IncrementName, IncrementWriter, Listing,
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

/// Every time from `cutoff` on stays restorable. A failure of one step does not prevent the others.
pub fn run(directory: &Path, now: u64, cutoff: u64) -> Result<(), String> {
    let mut result = expire(directory, cutoff);
    for chain in Chain::all_in(directory)? {
        let listing = Listing::of_recent(chain, RECENT_INCREMENTS)?;
        result = result.and(remove_merged(&listing, now));
        for group in groups(&listing) {
            result = result.and(merge(directory, listing.chain(), &group));
        }
    }
    result
}

/// Deletes what precedes the newest backup that serves `cutoff`, once that has been verified.
fn expire(directory: &Path, cutoff: u64) -> Result<(), String> {
    let (chains, mut backups) = (Chain::all_in(directory)?, Vec::new());
    for (position, chain) in chains.iter().enumerate() {
        let listing = Listing::of_recent(chain.clone(), 1)?;
        backups.extend(listing.backups().iter().map(|&backup| (position, backup)));
    }
    // By their order, because the clock may have been set back.
    let served = backups.iter().take_while(|(_, backup)| backup.time <= cutoff).count();
    let Some((&(position, kept), older)) = backups[..served].split_last() else { return Ok(()) };
    let chain = &chains[position];
    if position > 0 || !older.is_empty() {
        chain.verify_backup(&kept)?;
    }
    for old in &chains[..position] {
        ignore_absence(fs::remove_dir_all(old.path()), old.path())?;
    }
    for (_, backup) in older.iter().filter(|(its, _)| *its == position) {
        remove(&chain.file(backup))?;
    }
    let mut result = Ok(());
    chain.for_each(&mut |name| match name {
        Ok(FileName::Increment(it)) if it.chain == kept.chain => {
            if kept.number > 1 && it.through < kept.first && result.is_ok() {
                result = remove(&chain.file(&it));
            }
        }
        Ok(_) | Err(_) => {}
    })?;
    result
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
                // The small files are still there, and will be merged again.
                remove(&damage.path)?;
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
