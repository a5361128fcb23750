//! The work on finished files. It merges small increments itself, and can stop anywhere.

use std::path::Path;
use std::time::{Duration, SystemTime};

use mako_raft::backup::archive::{
    Chain, Damage, IncrementHeader, IncrementName, IncrementWriter, Listing,
};

use super::retention::{expire, remove};
use super::{publish, scrub, Context};
use crate::archive::directory::create_file;
use crate::archive::error::Error;
use crate::archive::records::{Record as _, Retention};

const INTERVAL: Duration = Duration::from_secs(60);
/// Each attempt may read a whole backup.
const INTERVAL_AFTER_ERROR: Duration = Duration::from_mins(10);
/// Only this many of a chain's newest increments are looked at, which covers over five hours.
const RECENT_INCREMENTS: u64 = 20_000;
/// Larger increments would be written twice for little gain.
const SMALL_BYTES: u64 = 4 << 20;
const GROUP_FILES_MIN: usize = 10;
const GROUP_FILES_MAX: usize = 300;
const GROUP_BYTES_MAX: u64 = 64 << 20;
const GROUP_MS_MAX: u64 = 3_600_000;
/// A copy or a restore that has listed the small files gets this long to read them.
const GRACE: Duration = Duration::from_hours(1);

pub(super) struct Upkeep<'a> {
    context: &'a Context,
    scrubbed_until: u64,
}

impl<'a> Upkeep<'a> {
    pub fn new(context: &'a Context) -> Self {
        Self { context, scrubbed_until: context.clock.now() }
    }

    /// A failure of one task does not prevent the others. Returns the pause before the next step.
    pub fn step(&mut self) -> Duration {
        let Context { root, directory, journal, retention, clock, .. } = self.context;
        let now = clock.now();
        // A shorter period than the stored one may have been meant for another shard's archive.
        let expired = Retention::read(root).and_then(|stored| {
            let retention = stored.unwrap_or(Retention::Forever).max(*retention);
            expire(directory, now, retention, &|text| journal.info(text))
        });
        let merged = merge_increments(directory, now);
        let since = std::mem::replace(&mut self.scrubbed_until, now);
        for damage in scrub::check_weekly(directory, since, now).unwrap_or_else(|it| vec![it]) {
            journal.warn(&format!("{damage}; mako-raft archive verify shows what remains"));
        }
        let Err(error) = expired.and(merged) else { return INTERVAL };
        journal.warn(&format!("cannot merge or delete old files: {error}"));
        INTERVAL_AFTER_ERROR
    }
}

/// Also deletes the increments that were merged earlier.
pub fn merge_increments(directory: &Path, now: u64) -> Result<(), Error> {
    let mut result = Ok(());
    for chain in Chain::all_in(directory)? {
        let listing = Listing::of_recent(chain, RECENT_INCREMENTS)?;
        result = result.and(remove_merged(&listing, now));
        for group in groups(&listing) {
            result = result.and(merge(directory, listing.chain(), &group));
        }
    }
    result
}

fn remove_merged(listing: &Listing, now: u64) -> Result<(), Error> {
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

fn merge(directory: &Path, chain: &Chain, group: &[IncrementName]) -> Result<(), Error> {
    let mut merged = chain.open_increment(&group[0])?.header().clone();
    for name in &group[1..] {
        let IncrementHeader { numbers, commits, backup, .. } =
            chain.open_increment(name)?.header().clone();
        (merged.numbers.1, merged.backup) = (numbers.1, backup);
        // The first repeats the last of the increment before.
        merged.commits.extend(&commits[1..]);
    }
    let path = chain.file(&IncrementName::of(&merged));
    let failed = Error::file("write", &path);
    let mut file = create_file(&directory.join("merged")).map_err(failed)?;
    let (mut writer, mut hash) = (IncrementWriter::new(&mut file, &merged).map_err(failed)?, 0);
    for name in group {
        let mut reader = chain.open_increment(name)?;
        let damaged = |cause| Damage { path: chain.file(name), cause };
        while let Some(entries) = reader.next_entries().map_err(damaged)? {
            writer.entries(&entries).map_err(failed)?;
        }
        hash = reader.hash();
    }
    writer.finish(hash).map_err(failed)?;
    publish(file, path.clone()).map_err(failed)
}
