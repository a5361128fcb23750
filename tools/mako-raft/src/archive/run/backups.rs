//! Adds backups to the newest chain, while its increments continue.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mako_raft::backup::archive::{BackupName, Chain, Listing};
use mako_raft::backup::{BackupFile, Summary};
use mako_raft::helper::status::human_size;

use super::source::Source;
use super::tip::Tip;
use super::{create_file, publish, upkeep, Context};
use crate::backup::Retained;

/// A new backup is worth its cost once the increments are this many times as large, and more.
const REPLAY_FACTOR: u64 = 8;
const REPLAY_BYTES_MIN: u64 = 64 << 20;
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(3_600);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const ENDED: &str = "its chain has ended";

/// Returns only if it cannot continue.
pub fn run(context: &Context, mut is_wanted: bool) -> String {
    loop {
        let tip = context.tip.wait(|_| true);
        match Listing::of_recent(tip.chain.clone(), 1) {
            Ok(listing) => serve_chain(context, tip, listing.backups().last().copied(), is_wanted),
            Err(cause) => return cause,
        }
        is_wanted = false;
    }
}

/// `since` is the tip at the time of the last backup, or at the start.
fn serve_chain(
    context: &Context,
    mut since: Tip,
    mut newest: Option<BackupName>,
    mut is_wanted: bool,
) {
    let (chain, mut failures, mut next_at) = (since.chain.clone(), 0, Instant::now());
    loop {
        context.tip.set_backup(newest);
        let tip = context.tip.wait(|tip| has_ended(tip, &chain) || Instant::now() >= next_at);
        if has_ended(&tip, &chain) {
            return;
        }
        let mut pause = CHECK_INTERVAL;
        if is_wanted || newest.is_none_or(|it| is_due(context, &it, &since, &tip)) {
            match take(context, &tip, newest.map_or(1, |it| it.number + 1), failures) {
                Ok((backup, tip)) => {
                    (newest, since, failures, is_wanted) = (Some(backup), tip, 0, false)
                }
                Err(cause) => {
                    pause = Duration::from_secs(1 << failures.min(12)).min(RETRY_PAUSE_MAX);
                    failures += 1;
                    let retry = format!("trying again in {} s", pause.as_secs());
                    context.journal.warn(&format!("the backup has failed: {cause}; {retry}"));
                }
            }
        }
        next_at = Instant::now() + pause;
    }
}

fn has_ended(tip: &Tip, chain: &Chain) -> bool {
    tip.chain.name() != chain.name()
}

fn is_due(context: &Context, newest: &BackupName, since: &Tip, tip: &Tip) -> bool {
    let age = tip.commit.ended.saturating_sub(newest.time);
    let (bytes, entries) = (tip.bytes - since.bytes, tip.commit.index.0 - since.commit.index.0);
    if age >= upkeep::backup_interval(context.keep) && tip.commit.index > newest.last {
        return true;
    }
    let source = tip.source.as_ref().filter(|_| bytes > REPLAY_BYTES_MIN);
    let Some(Ok(holdings)) = source.map(|it| it.holdings()) else { return false };
    // A backup has the replica's snapshot, and all entries after it.
    let after_snapshot = holdings.commit.0.saturating_sub(holdings.snapshot_index().0);
    let estimate = if holdings.lacks_snapshot() {
        // The host has its own files, and would save a new one.
        tip.chain.file(newest).metadata().map_or(u64::MAX, |file| file.len())
    } else {
        (after_snapshot.saturating_mul(bytes / entries.max(1)))
            .saturating_add(holdings.snapshot.map_or(0, |it| it.bytes()))
    };
    (bytes - REPLAY_BYTES_MIN) / REPLAY_FACTOR > estimate
}

/// Each failure moves on to another replica.
fn take(
    context: &Context,
    tip: &Tip,
    number: u64,
    failures: usize,
) -> Result<(BackupName, Tip), String> {
    let source: Arc<Source> = match &tip.source {
        Some(source) if failures == 0 => source.clone(),
        _ => {
            let (sources, _) = context.finder.find(&context.journal);
            sources.get(failures % sources.len().max(1)).ok_or("no replica can serve it")?.clone()
        }
    };
    let (chain, name) = (&tip.chain, source.name());
    let named = |cause: String| format!("{name}: {cause}");
    context.journal.info(&format!("chain {}: taking a backup from {name}", chain.name().number));
    source.confirm().map_err(named)?;
    let retained = source.begin_backup().map_err(named)?;
    let downloaded = download(context, chain, &retained);
    retained.cancel();
    let (file, summary) = downloaded.map_err(named)?;

    // The backup has the chain's history if its replica also has a later entry of the chain.
    let tip = context.tip.wait(|tip| has_ended(tip, chain) || tip.commit.index >= summary.last);
    if has_ended(&tip, chain) || summary.holdings.lineage != chain.name().lineage {
        return Err(ENDED.to_owned());
    }
    if source.confirm().and_then(|it| source.compare(&tip, it)).map_err(named)?.is_some() {
        return Err(named("it no longer has the chain's last entry".to_owned()));
    }
    let (first, last, bytes) = (summary.first_point(), summary.last, file.length());
    let backup = BackupName { number, first, last, time: tip.commit.ended, chain: chain.name().id };
    let path = chain.file(&backup);
    publish(file, path.clone())
        .map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    context.journal.info(&format!("stored the backup {} ({})", path.display(), human_size(bytes)));
    // If this fails, the status shows an older backup.
    let _ = source.fetch("current");
    Ok((backup, tip))
}

fn download(
    context: &Context,
    chain: &Chain,
    retained: &Retained,
) -> Result<(BackupFile, Summary), String> {
    let file = create_file(&context.directory, "backup").map_err(|error| error.to_string())?;
    let mut output = WhileOpen { context, chain, file };
    while context.tip.is_in(chain) {
        match retained.known_length()? {
            0 => std::thread::sleep(POLL_INTERVAL),
            length => {
                let summary = retained.copy(length, false, &mut output, "the backup")?;
                return Ok((output.file, summary));
            }
        }
    }
    Err(ENDED.to_owned())
}

/// Fails once the chain has ended, because the next one is waiting for its backup.
struct WhileOpen<'a> {
    context: &'a Context,
    chain: &'a Chain,
    file: BackupFile,
}

impl Write for WhileOpen<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.context.tip.is_in(self.chain) {
            return Err(io::Error::other(ENDED));
        }
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
