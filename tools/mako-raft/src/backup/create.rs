//! `mako-raft backup`.

use std::ffi::OsStr;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

use mako_raft::config::Settings;
use mako_raft::helper::status::human_age;
use mako_raft::ids::LogIndex;
use mako_raft::storage::snapshot::spill_directory;
use mako_raft::types::backup::Holdings;
use mako_raft::types::snapshot::{Epoch, Manifest};
use raft::eraftpb::Entry;

use super::directory::DirectorySource;
use super::format::{Summary, Writer};
use super::memory::{Fetch, MemorySource};
use super::streams::{is_standard, Output};
use super::{membership, Source};
use crate::arguments::{Backup, Shard};
use crate::replicas::Replicas;
use crate::restart_point::control;
use crate::snapshot::Target;
use crate::Unfinished;

pub fn run(arguments: &Backup) -> Result<String, Unfinished> {
    let mut output = Output::create(&arguments.output)?;
    let (summary, note) = match &arguments.data_dir {
        Some(data_dir) => from_directory(data_dir, &mut output)?,
        None => from_replica(arguments, &mut output)?,
    };
    output.commit().map_err(|error| format!("cannot write the backup: {error}"))?;
    let text = format!("Wrote a {summary}.\n{note}");
    if is_standard(&arguments.output) {
        // The backup is complete whether or not anyone reads this.
        let _ = std::io::stderr().write_all(text.as_bytes());
        return Ok(String::new());
    }
    Ok(text)
}

fn from_directory(data_dir: &Path, output: &mut Output) -> Result<(Summary, String), Unfinished> {
    let mut source = DirectorySource::open(data_dir, None)?;
    let mut note = match source.undecided_entries() {
        0 => String::new(),
        count => format!("Left out {count} later entries that are not known to be committed.\n"),
    };
    // The summary gives the age of the backup, and its contents may be much older.
    if let Some(seconds @ 1..) = source.idle_time().map(|time| time.as_secs()) {
        note += &format!(
            "The Raft log was last modified {} before this backup, so other replicas may have \
             committed more.\n",
            human_age(seconds)
        );
    }
    let required = source.holdings().commit;
    Ok((copy(&mut source, required, output)?, note))
}

/// The backup includes every log that the replica had delivered when the command began.
fn from_replica(arguments: &Backup, output: &mut Output) -> Result<(Summary, String), Unfinished> {
    let replicas = Replicas::of(&Shard { files: arguments.files.clone() })?;
    let target = membership::find_member(&replicas, arguments.process.as_deref())?;
    let name = target.name();
    let (holdings, data_dir) = (holdings(&target)?, target.fetch("/backup/directory")?);
    let summary = if data_dir.is_empty() {
        from_memory(replicas, &target, &holdings, arguments.timeout, output)
    } else {
        let data_dir = Path::new(OsStr::from_bytes(&data_dir));
        let mut source = DirectorySource::open(data_dir, Some(holdings.commit))?;
        let Holdings { lineage, commit, .. } = *source.holdings();
        if lineage == holdings.lineage {
            copy(&mut source, commit, output)
        } else {
            Err(format!("its {} is another directory for this command; use -r", data_dir.display()))
        }
    };
    let note = match target.has_leader() {
        true => String::new(),
        false => format!("{name} knows no leader, so other replicas may have committed more.\n"),
    };
    Ok((summary.map_err(|cause| format!("{name}: {cause}"))?, note))
}

fn holdings(target: &Target) -> Result<Holdings, String> {
    Ok(Holdings::decode(target.fetch("/backup/holdings")?)?)
}

/// A save disturbs a host, so a new snapshot is taken only if the entries after the stored one are
/// gone, or if they cannot be set aside for a copy that cannot be repeated.
fn from_memory(
    replicas: Replicas,
    target: &Target,
    before: &Holdings,
    timeout: Duration,
    output: &mut Output,
) -> Result<Summary, String> {
    let fetch = |path: &str| target.fetch(path);
    let attempt =
        |output: &mut Output| copy(&mut MemorySource::open(&fetch)?, before.commit, output);
    let base = before.snapshot_index();
    let is_complete = base >= before.entries_after.min(before.commit);
    let mut notes = String::new();
    if is_complete && output.can_restart() {
        let result = attempt(output);
        let now = result.is_err().then(|| holdings(target).ok()).flatten();
        let was_compacted = now.is_some_and(|now| now.entries_after > base);
        if !was_compacted {
            return result;
        }
        output.restart().map_err(|error| format!("cannot write the backup: {error}"))?;
    } else if is_complete {
        match prefetched(&fetch, before.commit, &replicas.configuration.settings) {
            Ok(mut source) => return copy(&mut source, before.commit, output),
            Err(cause) => notes += &format!("\nThe entries were not fetched in advance: {cause}"),
        }
    }
    if let Err(refusal) = target.take_snapshot(replicas, timeout) {
        notes += &format!("\nA new snapshot was not taken: {}", refusal.text());
    }
    attempt(output).map_err(|cause| cause + &notes)
}

/// A source that has everything through `required`, however slowly it is read.
fn prefetched<'a>(
    fetch: Fetch<'a>,
    required: LogIndex,
    settings: &Settings,
) -> Result<MemorySource<'a>, String> {
    let mut source = MemorySource::open(fetch)?;
    if source.holdings().snapshot_index() < required {
        if settings.spill_bytes == 0 {
            return Err("raft.spill_bytes is 0; back up to a file instead".to_owned());
        }
        source.prefetch(required, &spill_directory(settings.spill_dir.as_deref())?)?;
    }
    Ok(source)
}

/// Copies at least the entries through `required`, and later ones as long as the source has them.
pub(super) fn copy(
    source: &mut dyn Source,
    required: LogIndex,
    output: impl Write,
) -> Result<Summary, String> {
    let mut holdings = source.holdings().clone();
    let base = holdings.snapshot_index();
    if base.max(holdings.commit) == LogIndex(0) {
        return Err("it has no committed entry yet; back up another replica".to_owned());
    }
    if base < holdings.entries_after.min(required) {
        return Err(format!(
            "no complete backup is possible: the Raft log is compacted up to entry {}, and no \
             stored snapshot reaches that far. The host needs snapshot callbacks; if it has them, \
             back up a replica whose database is complete",
            holdings.entries_after
        ));
    }
    holdings.commit = holdings.commit.max(base);
    let unwritable = |error| format!("cannot write the backup: {error}");
    let mut writer = Writer::new(output, &holdings).map_err(unwritable)?;
    let snapshot = holdings.snapshot.as_ref();
    let mut epoch = snapshot.map_or_else(Epoch::default, |it| it.start.epoch);
    while writer.last() < holdings.commit {
        let mut entries = match source.entries(writer.last()) {
            Err(_) if writer.last() >= required => break,
            entries => entries?,
        };
        entries.iter_mut().try_for_each(|entry| strip_control(entry, snapshot, &mut epoch))?;
        writer.entries(&entries).map_err(unwritable)?;
    }
    for partition in holdings.snapshot.iter().flat_map(|manifest| manifest.partitions()) {
        while let Some(piece) = source.piece(partition)? {
            writer.piece(partition, &piece).map_err(unwritable)?;
        }
    }
    writer.finish().map_err(unwritable)
}

/// Empties an entry about the old shard's leader or level, which must not affect a restored one.
/// An adoption changes `epoch`, and must not supersede the backup's `snapshot`.
fn strip_control(
    entry: &mut Entry,
    snapshot: Option<&Manifest>,
    epoch: &mut Epoch,
) -> Result<(), String> {
    let Some(control) = control(entry)? else { return Ok(()) };
    let next = control.epoch_after(LogIndex(entry.index), *epoch);
    if next != *epoch && !snapshot.is_some_and(|it| it.is_valid_in(next)) {
        return Err(format!(
            "no complete backup is possible: a database was adopted at entry {}, and this \
             replica does not have its snapshot yet",
            next.entry
        ));
    }
    *epoch = next;
    entry.data.clear();
    Ok(())
}
