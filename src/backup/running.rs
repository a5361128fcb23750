//! The backup of a running replica, whether it is in this process or behind a control socket.

use std::ffi::OsStr;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::copy::{copy, copy_through, Source};
use super::directory::DirectorySource;
use super::error::{BackupError, SourceError};
use super::format::Summary;
use super::memory::{Fetch, MemorySource, SpoolSpace};
use super::output::Output;
use crate::config::Settings;
use crate::ids::LogIndex;
use crate::storage::snapshot::spill_directory;
use crate::types::backup::Holdings;

/// What a backup needs from a running replica.
pub trait RunningReplica {
    /// The answer to the request with this path below `/backup/`.
    fn fetch(&self, request: &str) -> Result<Bytes, SourceError>;
    /// Returns once the replica has stored a new snapshot.
    fn take_snapshot(&self) -> Result<(), SourceError>;
    /// Opens its data directory, which must have the entries through `required`.
    fn open_directory(
        &self,
        path: &Path,
        required: LogIndex,
    ) -> Result<DirectorySource, SourceError>;
}

/// The backup includes every log that the replica had delivered before this call.
pub fn from_replica(
    replica: &dyn RunningReplica,
    settings: &Settings,
    output: &mut dyn Output,
) -> Result<Summary, BackupError> {
    let (before, data_dir) = (holdings(replica)?, replica.fetch("directory")?);
    if data_dir.is_empty() {
        return from_memory(replica, &before, settings, output);
    }
    let mut source = open_complete(replica, Path::new(OsStr::from_bytes(&data_dir)))?;
    let commit = source.holdings().commit;
    copy(&mut source, commit, output)
}

/// The part that a replica in memory adds to the backup of a cluster. It ends where `epoch` opens.
///
/// The first call of `has_opened` allows the opening, which no snapshot may come after. It is
/// repeated until it returns true. Meanwhile, its entries are set aside in `space`.
pub fn from_memory_through(
    replica: &dyn RunningReplica,
    epoch: u64,
    has_opened: &dyn Fn() -> Result<bool, SourceError>,
    space: SpoolSpace,
    output: impl Write,
) -> Result<Summary, BackupError> {
    let before = holdings(replica)?;
    ensure_snapshot(replica)?;
    let fetch = |request: &str| replica.fetch(request);
    let (mut source, mut is_open) = (MemorySource::open(&fetch)?, false);
    while !is_open {
        is_open = has_opened()?;
        source.extend(holdings(replica)?.commit, space)?;
    }
    copy_through(&mut source, before.commit, Some(epoch), output)
}

/// Opens the data directory of a running replica. If its host has its own files, the Raft log is
/// compacted without a snapshot, so one is taken first.
pub fn open_complete(
    replica: &dyn RunningReplica,
    data_dir: &Path,
) -> Result<DirectorySource, SourceError> {
    let before = holdings(replica)?;
    if before.snapshot.is_some() || !before.lacks_snapshot() {
        let opened = open_directory(replica, data_dir, &before);
        let is_complete = opened.as_ref().is_ok_and(|it| !it.holdings().lacks_snapshot());
        // A compaction may have come in between.
        if is_complete || !holdings(replica)?.lacks_snapshot() {
            return opened;
        }
    }
    if let Err(refusal) = replica.take_snapshot() {
        // Only the directory tells whether it has a snapshot that must not be used, and why.
        let failure = open_directory(replica, data_dir, &before).err();
        let cause = failure.unwrap_or(SourceError::NoSnapshot(before.entries_after));
        return Err(SourceError::Noted(
            Box::new(cause),
            format!("\nA new snapshot was not taken: {refusal}"),
        ));
    }
    open_directory(replica, data_dir, &holdings(replica)?)
}

/// Takes the snapshot that a backup needs, if the replica lacks it.
pub fn ensure_snapshot(replica: &dyn RunningReplica) -> Result<(), SourceError> {
    match holdings(replica)?.lacks_snapshot() {
        true => replica.take_snapshot(),
        false => Ok(()),
    }
}

fn open_directory(
    replica: &dyn RunningReplica,
    data_dir: &Path,
    before: &Holdings,
) -> Result<DirectorySource, SourceError> {
    let source = replica.open_directory(data_dir, before.commit)?;
    if source.holdings().lineage != before.lineage {
        let path = data_dir.display();
        return Err(SourceError::Unsuitable(format!(
            "its {path} is not the directory that this command sees at that path; use -r"
        )));
    }
    Ok(source)
}

fn holdings(replica: &dyn RunningReplica) -> Result<Holdings, SourceError> {
    Holdings::decode(replica.fetch("holdings")?).map_err(SourceError::replica)
}

/// A save disturbs a host, so a new snapshot is taken only if the entries after the stored one are
/// gone, or if they cannot be set aside for a copy that cannot be repeated.
fn from_memory(
    replica: &dyn RunningReplica,
    before: &Holdings,
    settings: &Settings,
    output: &mut dyn Output,
) -> Result<Summary, BackupError> {
    let fetch = |request: &str| replica.fetch(request);
    let attempt =
        |output: &mut dyn Output| copy(&mut MemorySource::open(&fetch)?, before.commit, output);
    let base = before.snapshot_index();
    let is_complete = base >= before.entries_after.min(before.commit.max(before.complete_at()));
    let mut notes = String::new();
    if is_complete && output.can_restart() {
        let was_compacted = || holdings(replica).is_ok_and(|now| now.entries_after > base);
        match attempt(output) {
            Err(BackupError::Source(_)) if was_compacted() => output.restart()?,
            result => return result,
        }
    } else if is_complete {
        match prefetched(&fetch, before.commit, settings) {
            Ok(mut source) => return copy(&mut source, before.commit, output),
            Err(cause) => notes += &format!("\nThe entries were not fetched in advance: {cause}"),
        }
    }
    if let Err(refusal) = replica.take_snapshot() {
        notes += &format!("\nA new snapshot was not taken: {refusal}");
    }
    // Even a new snapshot may depend on entries, which a slow reader could lose.
    let source = (!output.can_restart()).then(|| prefetched(&fetch, before.commit, settings));
    let result = match source {
        Some(Ok(mut source)) => copy(&mut source, before.commit, output),
        Some(Err(_)) | None => attempt(output),
    };
    match result {
        Err(BackupError::Source(cause)) => Err(SourceError::Noted(Box::new(cause), notes).into()),
        result => result,
    }
}

/// A source that has everything through `required`, however slowly it is read.
fn prefetched<'a>(
    fetch: Fetch<'a>,
    required: LogIndex,
    settings: &Settings,
) -> Result<MemorySource<'a>, SourceError> {
    let mut source = MemorySource::open(fetch)?;
    let required = required.max(source.holdings().complete_at());
    if source.holdings().snapshot_index() < required {
        if settings.spill_bytes == 0 {
            return Err(SourceError::Spool(
                "raft.spill_bytes is 0; back up to a file instead".to_owned(),
            ));
        }
        source.prefetch(required, (&scratch_directory(settings)?, &|_| Ok(())))?;
    }
    Ok(source)
}

/// Where a backup creates temporary files. If `raft.spill_dir` is missing, the first one restores it.
pub fn scratch_directory(settings: &Settings) -> Result<PathBuf, SourceError> {
    match settings.spill_dir.as_deref() {
        Some(directory) if !directory.exists() => Ok(directory.into()),
        configured => spill_directory(configured).map_err(SourceError::Spool),
    }
}
