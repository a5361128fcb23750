//! From a source to a backup, and the rules for a complete one.

use std::io::Write;

use bytes::Bytes;
use raft::eraftpb::Entry;

use super::error::BackupError;
use super::format::{Summary, Writer};
use super::history::control;
use crate::ids::{LogIndex, PartitionId};
use crate::types::backup::Holdings;
use crate::types::snapshot::{Epoch, Manifest};

/// A snapshot and entries that stay consistent while they are read.
pub trait Source {
    /// Its snapshot, if any, belongs to its lineage.
    fn holdings(&self) -> &Holdings;
    /// At least one of the entries that follow `after`.
    fn entries(&mut self, after: LogIndex) -> Result<Vec<Entry>, String>;
    /// The next piece of a part of the snapshot, or `None` at its end.
    fn piece(&mut self, partition: PartitionId) -> Result<Option<Bytes>, String>;
}

/// Copies at least the entries through `required`, and later ones as long as the source has them.
pub fn copy(
    source: &mut dyn Source,
    required: LogIndex,
    output: impl Write,
) -> Result<Summary, BackupError> {
    let mut holdings = source.holdings().clone();
    let base = holdings.snapshot_index();
    if base.max(holdings.commit) == LogIndex(0) {
        return Err("it has no committed entry yet; back up another replica".to_owned().into());
    }
    if base < holdings.entries_after.min(required) {
        return Err(format!(
            "no complete backup is possible: the Raft log is compacted up to entry {}, and no \
             stored snapshot reaches that far. The host needs snapshot callbacks; if it has them, \
             back up a replica whose database is complete",
            holdings.entries_after
        )
        .into());
    }
    holdings.commit = holdings.commit.max(base);
    let mut writer = Writer::new(output, &holdings)?;
    let snapshot = holdings.snapshot.as_ref();
    let mut epoch = snapshot.map_or_else(Epoch::default, |it| it.start.epoch);
    while writer.last() < holdings.commit {
        let mut entries = match source.entries(writer.last()) {
            Err(_) if writer.last() >= required => break,
            entries => entries?,
        };
        entries.iter_mut().try_for_each(|entry| strip_control(entry, snapshot, &mut epoch))?;
        writer.entries(&entries)?;
    }
    for partition in holdings.snapshot.iter().flat_map(|manifest| manifest.partitions()) {
        while let Some(piece) = source.piece(partition)? {
            writer.piece(partition, &piece)?;
        }
    }
    Ok(writer.finish()?)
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
