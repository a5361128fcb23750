//! From a source to a backup, and the rules for a complete one.

use std::collections::VecDeque;
use std::io::Write;

use bytes::Bytes;
use raft::eraftpb::Entry;

use super::error::{BackupError, SourceError};
use super::format::{Summary, Writer};
use super::history::control;
use super::rewrite::strip_entry;
use crate::ids::{LogIndex, PartitionId};
use crate::types::backup::Holdings;
use crate::types::cluster::ClusterEntry;
use crate::types::control::Control;
use crate::types::members::ShardName;
use crate::types::snapshot::Epoch;

/// A snapshot and entries that stay consistent while they are read.
pub trait Source {
    /// Its snapshot, if any, belongs to its lineage.
    fn holdings(&self) -> &Holdings;
    /// Whether some of its entries are known to need level 7, before they have been read.
    fn has_timed_entries(&self) -> bool {
        false
    }
    /// The name of its shard, if that has one.
    fn shard_name(&self) -> Option<ShardName> {
        None
    }
    /// At least one of the entries that follow `after`.
    fn entries(&mut self, after: LogIndex) -> Result<Vec<Entry>, SourceError>;
    /// The entries through `last` will not be read again.
    fn release_through(&mut self, _last: LogIndex) {}
    /// The next piece of a part of the snapshot, or `None` at its end.
    fn piece(&mut self, partition: PartitionId) -> Result<Option<Bytes>, SourceError>;
}

/// Copies at least the entries through `required` and those that the snapshot depends on, and later
/// ones as long as the source has them.
pub fn copy(
    source: &mut dyn Source,
    required: LogIndex,
    output: impl Write,
) -> Result<Summary, BackupError> {
    copy_through(source, required, None, output)
}

/// The same, but for a cluster `epoch` the backup ends at its opening, as those of the other shards do.
pub fn copy_through(
    source: &mut dyn Source,
    required: LogIndex,
    epoch: Option<u64>,
    output: impl Write,
) -> Result<Summary, BackupError> {
    let mut copier = Copier::new(source, required, epoch, output)?;
    loop {
        if let Some(summary) = copier.step(source)? {
            return Ok(summary);
        }
    }
}

/// A copy that proceeds one record at a time.
#[derive(Clone)]
pub(super) struct Copier<W> {
    writer: Writer<W>,
    /// Entries are read until their `commit` is reached.
    holdings: Holdings,
    required: LogIndex,
    /// No later entry may be included.
    end: LogIndex,
    epoch: Epoch,
    /// The parts of the snapshot that are not complete yet.
    parts: VecDeque<PartitionId>,
}

impl<W: Write> Copier<W> {
    /// The arguments are those of [`copy_through`].
    pub fn new(
        source: &mut dyn Source,
        required: LogIndex,
        epoch: Option<u64>,
        output: W,
    ) -> Result<Self, BackupError> {
        let mut holdings = source.holdings().clone();
        let base = holdings.snapshot_index();
        let required = match epoch {
            Some(epoch) => {
                holdings.commit = find_opening(source, epoch)?;
                holdings.commit
            }
            None => required,
        };
        if base.max(holdings.commit) == LogIndex(0) {
            return Err(SourceError::Behind(
                "it has no committed entry yet; back up another replica".to_owned(),
            )
            .into());
        }
        let complete_at = holdings.complete_at();
        if complete_at > holdings.commit.max(base) {
            return Err(SourceError::Incomplete(format!(
                "the stored snapshot needs the entries through \
                 {complete_at}, and this replica has only reached entry {}; try again, or back up \
                 another replica",
                holdings.commit
            ))
            .into());
        }
        let required = required.max(complete_at);
        if base < holdings.entries_after.min(required) {
            return Err(SourceError::NoSnapshot(holdings.entries_after).into());
        }
        holdings.commit = holdings.commit.max(base);
        // The findings concern only the old shard, and earlier releases could not read them.
        let mut header = holdings.clone();
        if let Some(manifest) = &mut header.snapshot {
            (manifest.start.checks, manifest.start.origin) = Default::default();
        }
        let mut writer = Writer::new(output, &header, source.has_timed_entries());
        writer.set_shard_name(source.shard_name());
        let end = epoch.map_or(LogIndex(u64::MAX), |_| required);
        let snapshot = holdings.snapshot.as_ref();
        let epoch = snapshot.map_or_else(Epoch::default, |it| it.start.epoch);
        let parts = snapshot.iter().flat_map(|manifest| manifest.partitions()).collect();
        Ok(Self { writer, holdings, required, end, epoch, parts })
    }

    pub fn output_mut(&mut self) -> &mut W {
        self.writer.output_mut()
    }

    /// Writes at most one record. Returns the summary with the last.
    pub fn step(&mut self, source: &mut dyn Source) -> Result<Option<Summary>, BackupError> {
        if self.writer.last() < self.holdings.commit {
            return self.copy_entries(source).map(|()| None);
        }
        source.release_through(LogIndex(u64::MAX));
        let Some(&partition) = self.parts.front() else { return Ok(Some(self.writer.finish()?)) };
        match source.piece(partition)? {
            Some(piece) => self.writer.piece(partition, &piece)?,
            None => _ = self.parts.pop_front(),
        }
        Ok(None)
    }

    fn copy_entries(&mut self, source: &mut dyn Source) -> Result<(), BackupError> {
        let last = self.writer.last();
        source.release_through(last);
        let mut entries = match source.entries(last) {
            Err(_) if last >= self.required => {
                self.holdings.commit = last;
                return Ok(());
            }
            entries => entries?,
        };
        entries.retain(|entry| entry.index <= self.end.0);
        for entry in &mut entries {
            strip_entry(entry, self.holdings.snapshot.as_ref(), &mut self.epoch)?;
        }
        Ok(self.writer.entries(&entries)?)
    }
}

/// The entry that opens `epoch`, which must come after everything that the snapshot contains.
fn find_opening(source: &mut dyn Source, epoch: u64) -> Result<LogIndex, SourceError> {
    let holdings = source.holdings();
    let (mut after, commit) =
        (holdings.snapshot_index().max(holdings.entries_after), holdings.commit);
    let needed = holdings.complete_at();
    while after < commit {
        for entry in source.entries(after)? {
            after = LogIndex(entry.index);
            match control(&entry)? {
                Some(Control::Cluster(ClusterEntry::Open(it)))
                    if it.epoch == epoch && after >= needed =>
                {
                    return Ok(after);
                }
                _ => {}
            }
        }
    }
    Err(SourceError::Behind(format!(
        "this replica has no snapshot from before cluster epoch {epoch}, or has not reached that \
         epoch; begin the backup of the cluster again"
    )))
}
