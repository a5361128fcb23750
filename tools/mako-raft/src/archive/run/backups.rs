//! Adds backups to the newest chain, while its increments continue.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, mem};

use mako_raft::backup::archive::{BackupName, Chain, Listing};
use mako_raft::backup::{BackupFile, Summary};
use mako_raft::helper::status::{human_age, human_size};

use super::scrub::Scrubber;
use super::source::{BackupKind, RequestError, Source};
use super::tip::Tip;
use super::{publish, retention, Context};
use crate::archive::directory::create_file;
use crate::archive::error::Error;

/// A new backup is worth its cost once the increments are this many times as large, and more.
const REPLAY_FACTOR: u64 = 8;
const REPLAY_BYTES_MIN: u64 = 64 << 20;
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const SCRUB_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_PAUSE_MAX: Duration = Duration::from_hours(1);
const CLOCK_DIFFERENCE_MAX_SECONDS: u64 = 10;

/// Why one backup has failed.
enum Failure {
    NoSource,
    /// With the name of the replica.
    Request(String, RequestError),
    /// This replica's history is no longer the chain's.
    OtherHistory(String),
    Output(Error),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSource => f.write_str("no replica can serve it"),
            Self::Request(name, cause) => write!(f, "{name}: {cause}"),
            Self::OtherHistory(name) => write!(f, "{name} no longer has the chain's last entry"),
            Self::Output(error) => error.fmt(f),
        }
    }
}

/// A backup that waits for the increments to reach its last entry.
struct Download {
    source: Arc<dyn Source>,
    file: BackupFile,
    summary: Summary,
}

pub struct Backups<'a> {
    context: &'a Context,
    /// The operator has asked for a backup at the start.
    is_wanted: bool,
    schedule: Option<Schedule<'a>>,
}

impl<'a> Backups<'a> {
    pub fn new(context: &'a Context, is_wanted: bool) -> Self {
        Self { context, is_wanted, schedule: None }
    }

    /// Call it again after the pause that it returns, or when the tip changes.
    pub fn step(&mut self) -> Result<Duration, Error> {
        let Some(tip) = self.context.tip.get() else { return Ok(CHECK_INTERVAL) };
        let schedule = match self.schedule.take() {
            Some(schedule) if schedule.since.chain.name() == tip.chain.name() => schedule,
            _ => Schedule::new(self.context, tip.clone(), mem::take(&mut self.is_wanted))?,
        };
        Ok(self.schedule.insert(schedule).step(&tip))
    }
}

/// The backups of one chain.
struct Schedule<'a> {
    context: &'a Context,
    /// The tip at the time of the last backup, or at the start.
    since: Tip,
    /// It has the newest backup.
    scrubber: Option<Scrubber>,
    is_wanted: bool,
    download: Option<Download>,
    failures: usize,
    check_at: Instant,
    scrub_at: Instant,
}

impl<'a> Schedule<'a> {
    fn new(context: &'a Context, since: Tip, is_wanted: bool) -> Result<Self, Error> {
        let newest = Listing::of_recent(since.chain.clone(), 1)?.backups().last().copied();
        context.tip.set_backup(newest);
        let (scrubber, now) = (newest.map(Scrubber::new), context.clock.instant());
        let (download, failures, check_at, scrub_at) = (None, 0, now, now);
        Ok(Self { context, since, scrubber, is_wanted, download, failures, check_at, scrub_at })
    }

    fn step(&mut self, tip: &Tip) -> Duration {
        if let Err(failure) = self.advance(tip) {
            let pause = Duration::from_secs(1 << self.failures.min(12)).min(RETRY_PAUSE_MAX);
            self.failures += 1;
            self.check_at = self.context.clock.instant() + pause;
            let retry = format!("trying again in {} s", pause.as_secs());
            self.context.journal.warn(&format!("the backup has failed: {failure}; {retry}"));
        }
        match self.download {
            Some(_) => CHECK_INTERVAL,
            None => self.check_at.saturating_duration_since(self.context.clock.instant()),
        }
    }

    fn advance(&mut self, tip: &Tip) -> Result<(), Failure> {
        let now = self.context.clock.instant();
        if self.download.is_none() && now >= self.check_at {
            self.check_at = now + CHECK_INTERVAL;
            self.scrub(&tip.chain, now);
            if let Some(kind) = self.due_kind(tip) {
                self.download = Some(self.fetch(tip, kind)?);
            }
        }
        match self.download.take_if(|download| download.summary.last <= tip.commit.index) {
            Some(download) => self.store(download, tip),
            None => Ok(()),
        }
    }

    fn scrub(&mut self, chain: &Chain, now: Instant) {
        if let Some(scrubber) = &mut self.scrubber
            && !self.is_wanted
            && now >= self.scrub_at
        {
            self.scrub_at = now + SCRUB_INTERVAL;
            if let Err(damage) = scrubber.check(chain) {
                self.context.journal.warn(&format!("{damage}; taking a new backup"));
                self.is_wanted = true;
            }
        }
    }

    fn due_kind(&self, tip: &Tip) -> Option<BackupKind> {
        let newest = match &self.scrubber {
            Some(scrubber) if !self.is_wanted => scrubber.backup(),
            // The present cannot be restored until there is one.
            _ => return Some(BackupKind::Prompt),
        };
        let age = tip.commit.ended.saturating_sub(newest.time);
        if age >= retention::backup_interval(self.context.retention) {
            return Some(if self.failures == 0 { BackupKind::Small } else { BackupKind::Prompt });
        }
        self.is_replay_long(&newest, tip).then_some(BackupKind::Prompt)
    }

    fn is_replay_long(&self, newest: &BackupName, tip: &Tip) -> bool {
        let bytes = tip.bytes - self.since.bytes;
        let entries = tip.commit.index.0 - self.since.commit.index.0;
        let source = tip.source.as_ref().filter(|_| bytes > REPLAY_BYTES_MIN);
        let Some(Ok(holdings)) = source.map(|source| source.holdings()) else { return false };
        // A backup has the replica's snapshot, and all entries after it.
        let after_snapshot = holdings.commit.0.saturating_sub(holdings.snapshot_index().0);
        let estimate = if holdings.lacks_snapshot() {
            // The host has its own files, and would save a new one.
            tip.chain.file(newest).metadata().map_or(u64::MAX, |file| file.len())
        } else {
            (after_snapshot.saturating_mul(bytes / entries.max(1)))
                .saturating_add(holdings.snapshot.map_or(0, |snapshot| snapshot.bytes()))
        };
        (bytes - REPLAY_BYTES_MIN) / REPLAY_FACTOR > estimate
    }

    /// Each failure moves on to another replica.
    fn fetch(&self, tip: &Tip, kind: BackupKind) -> Result<Download, Failure> {
        let Context { directory, journal, clock, shard, .. } = self.context;
        let source = match &tip.source {
            Some(source) if self.failures == 0 => source.clone(),
            _ => {
                let (sources, _) = shard.find(journal);
                sources.get(self.failures % sources.len().max(1)).ok_or(Failure::NoSource)?.clone()
            }
        };
        let name = source.name();
        let failed = |cause| Failure::Request(name.to_owned(), cause);
        journal.info(&format!("chain {}: taking a backup from {name}", tip.chain.name().number));
        source.confirm().map_err(failed)?;
        let file = create_file(&directory.join("backup"));
        let file = file.map_err(Error::file("write to", directory)).map_err(Failure::Output)?;
        // The next chain would be waiting for its own backup.
        let is_wanted = || self.context.tip.is_in(&tip.chain);
        let (mut output, began) = (WhileWanted { file, is_wanted: &is_wanted }, clock.now());
        let summary = source.back_up(kind, &mut output, &is_wanted).map_err(failed)?;
        let theirs = summary.created_at();
        let difference = theirs.abs_diff(theirs.max(began / 1_000).min(clock.now() / 1_000));
        if difference > CLOCK_DIFFERENCE_MAX_SECONDS {
            journal.warn(&format!(
                "the clock of this machine differs from that of {name} by {}. The archive's times \
                 come from this one; synchronize both",
                human_age(difference)
            ));
        }
        Ok(Download { source, file: output.file, summary })
    }

    /// The backup has the chain's history if its replica also has a later entry of the chain.
    fn store(&mut self, download: Download, tip: &Tip) -> Result<(), Failure> {
        let (Download { source, file, summary }, chain) = (download, &tip.chain);
        let objection = source.confirm().and_then(|confirmed| source.compare(tip, confirmed));
        let objection = objection.map_err(|cause| Failure::Request(source.name().into(), cause))?;
        if objection.is_some() || summary.holdings.lineage != chain.name().lineage {
            return Err(Failure::OtherHistory(source.name().to_owned()));
        }
        let backup = BackupName {
            number: self.scrubber.as_ref().map_or(0, |scrubber| scrubber.backup().number) + 1,
            first: summary.first_point(),
            last: summary.last,
            time: tip.commit.ended,
            chain: chain.name().id,
        };
        let (path, size) = (chain.file(&backup), human_size(file.length()));
        publish(file, path.clone())
            .map_err(Error::file("write", &path))
            .map_err(Failure::Output)?;
        self.context.journal.info(&format!("stored the backup {} ({size})", path.display()));
        source.note_backup();
        self.context.tip.set_backup(Some(backup));
        (self.since, self.scrubber) = (tip.clone(), Some(Scrubber::new(backup)));
        (self.failures, self.is_wanted) = (0, false);
        Ok(())
    }
}

struct WhileWanted<'a> {
    file: BackupFile,
    is_wanted: &'a dyn Fn() -> bool,
}

impl Write for WhileWanted<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !(self.is_wanted)() {
            return Err(io::Error::other("its chain has ended"));
        }
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
