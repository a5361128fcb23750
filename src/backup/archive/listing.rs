//! The files that a chain had at one moment, and what they can restore.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use super::chain::{Chain, Damage};
use super::increment::ConfirmedCommit;
use super::names::{BackupName, FileName, IncrementName};
use crate::backup::Replay;
use crate::ids::LogIndex;

/// No more files that do not belong to a chain are named.
const OTHERS_MAX: usize = 20;

/// A period in which a restore can go to any time. Both ends are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// In milliseconds since 1970.
    pub from: u64,
    /// The same.
    pub to: u64,
    /// The entry at which a restore to `to` stops.
    pub through: LogIndex,
}

/// The names in a chain's directory.
#[derive(Clone)]
pub struct Listing {
    chain: Chain,
    /// The oldest first.
    backups: Vec<BackupName>,
    /// A merged increment precedes those that it was made from.
    increments: Vec<IncrementName>,
    foreign: Vec<PathBuf>,
    unknown: Vec<PathBuf>,
    is_expiring: bool,
}

impl Listing {
    /// A chain has an empty file of this name while the retention deletes its oldest files.
    pub const EXPIRING: &str = "EXPIRING";

    /// Lists all files.
    pub fn of(chain: Chain) -> Result<Self, Damage> {
        Self::of_recent(chain, u64::MAX)
    }

    /// Keeps only the increments with the last `count` numbers, so that its memory is bounded.
    pub fn of_recent(chain: Chain, count: u64) -> Result<Self, Damage> {
        let (mut backups, mut increments, mut newest) = (Vec::new(), Vec::new(), 0);
        let (mut foreign, mut unknown, mut is_expiring) = (Vec::new(), Vec::new(), false);
        let trim = |increments: &mut Vec<IncrementName>, newest: u64| {
            increments.retain(|it| newest - it.numbers.1 < count);
        };
        let note = |paths: &mut Vec<PathBuf>, path| {
            paths.extend((paths.len() < OTHERS_MAX).then_some(path));
        };
        chain.for_each(&mut |name| match name {
            Ok(FileName::Backup(it)) if it.chain == chain.name().id => backups.push(it),
            Ok(FileName::Increment(it)) if it.chain == chain.name().id => {
                newest = it.numbers.1.max(newest);
                if increments.len() == increments.capacity() {
                    trim(&mut increments, newest);
                    increments.reserve(increments.len());
                }
                increments.push(it);
            }
            Ok(FileName::Backup(it)) => note(&mut foreign, chain.file(&it)),
            Ok(FileName::Increment(it)) => note(&mut foreign, chain.file(&it)),
            Err(name) if name == Self::EXPIRING => is_expiring = true,
            Err(name) => note(&mut unknown, chain.path().join(name)),
        })?;
        trim(&mut increments, newest);
        backups.sort_by_key(|it| it.number);
        increments.sort_unstable_by_key(|it| (it.numbers.0, Reverse((it.numbers.1, it.to))));
        Ok(Self { chain, backups, increments, foreign, unknown, is_expiring })
    }

    /// Its directory.
    pub fn chain(&self) -> &Chain {
        &self.chain
    }

    /// The oldest first.
    pub fn backups(&self) -> &[BackupName] {
        &self.backups
    }

    /// All of them. A merged increment precedes those that it was made from.
    pub fn increments(&self) -> &[IncrementName] {
        &self.increments
    }

    /// The increments in order, without those that a merged one covers.
    pub fn sequence(&self) -> impl Iterator<Item = &IncrementName> {
        let mut reached = 0;
        self.increments.iter().filter(move |it| {
            let is_new = it.numbers.1 > reached;
            reached = it.numbers.1.max(reached);
            is_new
        })
    }

    /// The latest time that any of its files has recorded.
    pub fn end(&self) -> Option<u64> {
        self.sequence().last().map(|it| it.to).max(self.backups.last().map(|it| it.time))
    }

    /// Some of the files whose names are those of another chain. They are never read.
    pub fn foreign(&self) -> &[PathBuf] {
        &self.foreign
    }

    /// Some of the files whose names have no meaning in an archive.
    pub fn unknown(&self) -> &[PathBuf] {
        &self.unknown
    }

    /// Proceeds as if this file were missing.
    pub fn exclude(&mut self, path: &Path) {
        match path.file_name().and_then(|name| FileName::parse(name.to_str()?)) {
            _ if path.parent() != Some(self.chain.path()) => {}
            Some(FileName::Backup(name)) => self.backups.retain(|it| *it != name),
            Some(FileName::Increment(name)) => self.increments.retain(|it| *it != name),
            None => {}
        }
    }

    /// The last confirmation that had ended by `time`, unless the chain has a gap there.
    pub fn commit_at(&self, time: u64) -> Result<Option<ConfirmedCommit>, Damage> {
        let Some(name) = self.sequence().find(|it| (it.from..=it.to).contains(&time)) else {
            return Ok(None);
        };
        Ok(self.commits_in(name)?.into_iter().rfind(|commit| commit.ended <= time))
    }

    /// The last confirmation that lacks the entry `index`.
    pub fn commit_before(&self, index: LogIndex) -> Result<Option<ConfirmedCommit>, Damage> {
        let end = self.increments.partition_point(|it| it.after < index);
        for name in self.increments[..end].iter().rev() {
            if let Some(commit) = self.commits_in(name)?.into_iter().rfind(|it| it.index < index) {
                return Ok(Some(commit));
            }
        }
        Ok(None)
    }

    fn commits_in(&self, name: &IncrementName) -> Result<Vec<ConfirmedCommit>, Damage> {
        Ok(self.chain.open_increment(name)?.header().commits.clone())
    }

    /// The increments that continue `backup` without a break, and the entry at which they end.
    pub fn continuation(&self, backup: &BackupName) -> (Vec<IncrementName>, LogIndex) {
        let (mut increments, mut reached) = (Vec::new(), backup.last);
        for name in self.sequence() {
            if name.after <= reached && reached < name.through {
                reached = name.through;
                increments.push(*name);
            }
        }
        (increments, reached)
    }

    /// The newest backup from which a restore can reach exactly the entry `end`.
    pub fn backup_for(&self, end: LogIndex) -> Option<BackupName> {
        let is_suitable = |it: &&BackupName| it.first <= end && end <= self.continuation(it).1;
        self.backups.iter().rfind(is_suitable).copied()
    }

    /// Reads `backup`, and the increments after it through the entry `end`.
    pub fn replay(&self, backup: &BackupName, end: LogIndex) -> Result<Replay<'static>, Damage> {
        Replay::of_chain(&self.chain, backup, self.continuation(backup).0, end)
    }

    /// The periods that can be restored if no file is damaged.
    pub fn spans(&self) -> Vec<Span> {
        let first_point = |after: LogIndex| {
            self.backups.iter().filter(|it| it.last >= after).map(|it| it.first).min()
        };
        let (mut spans, mut reached, mut first) = (Vec::<Span>::new(), None, None);
        for name in self.sequence() {
            if reached.replace(name.through).is_none_or(|reached| reached < name.after) {
                first = first_point(name.after);
            }
            let from = match first {
                Some(first) if first <= name.after => name.from,
                Some(first) if first <= name.through => {
                    let commits = self.commits_in(name).unwrap_or_default();
                    commits.iter().find(|it| it.index >= first).map_or(name.to, |it| it.ended)
                }
                _ => continue,
            };
            match spans.last_mut() {
                Some(last) if from <= last.to => (last.to, last.through) = (name.to, name.through),
                _ => spans.push(Span { from, to: name.to, through: name.through }),
            }
        }
        spans
    }

    /// Describes the files that must have existed, and that the retention has not deleted.
    pub fn missing(&self) -> Vec<String> {
        let numbered = |kind: &str, first: u64, last: u64| {
            let place = self.chain.path().display();
            match last - first {
                0 => format!("{place}: {kind} {first} is missing"),
                _ => format!("{place}: the {kind}s {first} to {last} are missing"),
            }
        };
        let mut missing = Vec::new();
        for pair in self.backups.windows(2).filter(|it| it[1].number > it[0].number + 1) {
            missing.push(numbered("backup", pair[0].number + 1, pair[1].number - 1));
        }
        let oldest = self.backups.first().filter(|it| it.number > 1);
        let is_expired = |name: &IncrementName| oldest.is_some_and(|it| name.through < it.first);
        let mut reached = 0;
        let is_being_deleted =
            |name: &IncrementName| self.is_expiring && oldest.is_some_and(|it| it.replaces(name));
        for name in self.sequence().filter(|it| !is_expired(it) && !is_being_deleted(it)) {
            let follows_retention = reached == 0 && oldest.is_some_and(|it| name.after <= it.last);
            if name.numbers.0 > reached + 1 && !follows_retention {
                missing.push(numbered("increment", reached + 1, name.numbers.0 - 1));
            }
            reached = name.numbers.1;
        }
        let last = self.sequence().last();
        if self.end() > last.map(|it| it.to) {
            let place = self.chain.path().display();
            missing.push(format!("{place}: the increments from {} on are missing", reached + 1));
        }
        // Only the increments tell of a backup before the oldest, or after the newest.
        let last_expired = self.sequence().filter(|it| is_expired(it) && !self.is_expiring).last();
        for name in [last_expired, last] {
            let Some(Ok(reader)) = name.map(|it| self.chain.open_increment(it)) else { continue };
            match FileName::parse(&reader.header().backup) {
                Some(FileName::Backup(it)) if !self.backups.contains(&it) => {
                    missing.push(format!("{} is missing", self.chain.file(&it).display()));
                }
                _ => {}
            }
        }
        missing
    }
}
