//! The snapshot files of a data directory.
//!
//! ```text
//! STATE                    names the current snapshot
//! state-<index>-p<n>       its part for partition n
//! state-<index>-p<n>.new   a part of the draft
//! state-entries            the entries between it and the Raft log (`gap_file.rs`)
//! state-next               the next STATE, while a snapshot replaces one with the same index
//! ```
//!
//! A crash leaves the old snapshot or the new one. Usually the parts get their final names first,
//! and replacing `STATE` commits them. If the old snapshot has those names, writing `state-next`
//! is the commit, and the renames that follow are repeated after a crash. Earlier releases remove
//! every `state-*` file that `STATE` does not name, so a rollback leaves nothing stale.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::ids::{LogIndex, PartitionId};
use crate::storage::disk::files::OpenMode;
use crate::storage::disk::{Directory, DiskError};

use super::contents::{Contents, PartFiles};
use super::error::is_damage;
use super::gap_file;
use super::part::PartFile;
use super::state_file::{StateFile, STATE};

const PREFIX: &str = "state-";
const DRAFT_SUFFIX: &str = ".new";
const NEXT_STATE: &str = "state-next";

/// Whether this is a file of a snapshot, other than `STATE` and the draft.
pub(in crate::storage) fn is_snapshot_file(name: &str) -> bool {
    name.starts_with(PREFIX) && !name.ends_with(DRAFT_SUFFIX) && name != gap_file::NAME
}

/// Removed files. Dropping them frees their space, which is slow, so it is done without a lock.
pub(super) type Removed = Vec<Arc<PartFile>>;

/// The caller makes one change at a time.
pub(super) struct DurableFiles {
    directory: Directory,
}

impl DurableFiles {
    pub fn new(directory: Directory) -> Self {
        Self { directory }
    }

    pub fn directory(&self) -> &Directory {
        &self.directory
    }

    pub fn state(&self) -> Result<Option<StateFile>, DiskError> {
        StateFile::read(&self.directory, STATE)
    }

    /// The snapshot that is committed but whose files may still have the names of a draft.
    pub fn next_state(&self) -> Result<Option<StateFile>, DiskError> {
        unless_damaged(StateFile::read(&self.directory, NEXT_STATE))
    }

    pub fn has_state_file(&self) -> Result<bool, DiskError> {
        Ok(self.directory.names()?.iter().any(|name| name == STATE))
    }

    pub fn write_placeholder(&self) -> Result<(), DiskError> {
        StateFile::placeholder().write(&self.directory, STATE)
    }

    /// Makes `STATE` name no snapshot.
    pub fn discard(&self) -> Result<(), DiskError> {
        self.complete_commit()?;
        self.write_placeholder().or_else(|_| {
            // The disk may be full. A restart must not find the snapshot intact in any case.
            for name in self.directory.names()?.iter().filter(|name| is_snapshot_file(name)) {
                self.directory.remove(name)?;
            }
            self.directory.sync()?;
            self.write_placeholder()
        })
    }

    pub fn create_part(
        &self,
        index: LogIndex,
        partition: PartitionId,
    ) -> Result<Arc<PartFile>, DiskError> {
        self.file(&draft_name(&part_name(index, partition)), OpenMode::CreateIfMissing)
    }

    /// Opens the parts of these partitions.
    pub fn open(&self, state: &StateFile, wanted: &[PartitionId]) -> Result<Contents, DiskError> {
        self.open_with(state, wanted, |name| self.file(name, OpenMode::Existing))
    }

    /// Opens the snapshot of [`DurableFiles::next_state`].
    pub fn open_next(&self, state: &StateFile) -> Result<Contents, DiskError> {
        self.open_with(state, &state.summary().partitions, |name| {
            let draft = self.file(&draft_name(name), OpenMode::Existing);
            draft.or_else(|_| self.file(name, OpenMode::Existing))
        })
    }

    /// Makes the draft current. Its parts must be synced.
    pub fn commit(
        &self,
        state: &StateFile,
        former: Option<&StateFile>,
        removed: &mut Removed,
    ) -> Result<(), DiskError> {
        let present: BTreeSet<String> = self.directory.names()?.into_iter().collect();
        if !part_names(state).any(|name| present.contains(&name)) {
            for name in part_names(state) {
                self.directory.rename(&draft_name(&name), &name)?;
            }
            self.directory.sync()?;
            return state.write(&self.directory, STATE).inspect_err(|_| {
                // Only the last sync may have failed. If this fails too, both snapshots are kept.
                let _ = former.unwrap_or(&StateFile::placeholder()).write(&self.directory, STATE);
            });
        }
        for name in part_names(state) {
            // `complete_commit` would take a part that was deleted for one that was renamed.
            self.directory.file(&draft_name(&name), OpenMode::Existing)?;
            removed.extend(self.file(&name, OpenMode::Existing));
        }
        self.directory.sync()?;
        let written = state.write(&self.directory, NEXT_STATE);
        written.and_then(|()| self.complete_commit()).or_else(|error| {
            // Once `state-next` exists there is no way back, so try once more to go forward.
            self.complete_commit()?;
            self.directory.sync()?;
            let has_draft = self
                .directory
                .names()?
                .iter()
                .any(|name| name.starts_with(PREFIX) && name.ends_with(DRAFT_SUFFIX));
            if has_draft {
                Err(error)
            } else {
                Ok(())
            }
        })
    }

    /// Does the renames that `state-next` calls for, if it exists.
    pub fn complete_commit(&self) -> Result<(), DiskError> {
        let Some(state) = self.next_state()? else { return Ok(()) };
        // A process that was killed may not have synced the name `state-next`.
        self.directory.sync()?;
        let present: BTreeSet<String> = self.directory.names()?.into_iter().collect();
        for name in part_names(&state).filter(|name| present.contains(&draft_name(name))) {
            self.directory.rename(&draft_name(&name), &name)?;
        }
        self.directory.sync()?;
        self.directory.rename(NEXT_STATE, STATE)?;
        self.directory.sync()
    }

    /// Removes the files that belong to neither `current`, nor the snapshot that `STATE` names, nor
    /// a draft in progress. The first two can differ after a commit has failed.
    pub fn remove_unused(
        &self,
        current: Option<&StateFile>,
        has_draft: bool,
        removed: &mut Removed,
    ) -> Result<(), DiskError> {
        self.complete_commit()?;
        let named = unless_damaged(self.state())?;
        let used: BTreeSet<String> = named.iter().chain(current).flat_map(part_names).collect();
        let mut unused = self.directory.names()?;
        unused.retain(|name| {
            name.starts_with(PREFIX) && !used.contains(name) && name != gap_file::NAME
        });
        unused.retain(|name| !(has_draft && name.ends_with(DRAFT_SUFFIX)));
        if unused.iter().any(|name| is_snapshot_file(name)) {
            // Otherwise a power failure could bring back a `STATE` that names them.
            self.directory.sync()?;
        }
        for name in unused {
            removed.extend(self.file(&name, OpenMode::Existing));
            self.directory.remove(&name)?;
        }
        Ok(())
    }

    fn open_with(
        &self,
        state: &StateFile,
        wanted: &[PartitionId],
        open: impl Fn(&str) -> Result<Arc<PartFile>, DiskError>,
    ) -> Result<Contents, DiskError> {
        let summary = state.summary();
        let mut files = PartFiles::new();
        for &partition in summary.partitions.iter().filter(|p| wanted.contains(p)) {
            files.insert(partition, open(&part_name(summary.index, partition))?);
        }
        let location = match summary.partitions[..] {
            [only] => part_name(summary.index, only),
            _ => format!("{PREFIX}{}-p*", summary.index.0),
        };
        Ok(Contents::new(state.clone(), files, self.directory.path_of(&location)))
    }

    fn file(&self, name: &str, mode: OpenMode) -> Result<Arc<PartFile>, DiskError> {
        Ok(PartFile::durable(self.directory.file(name, mode)?, self.directory.path_of(name)))
    }
}

fn unless_damaged<T>(read: Result<Option<T>, DiskError>) -> Result<Option<T>, DiskError> {
    read.or_else(|error| if is_damage(&error) { Ok(None) } else { Err(error) })
}

fn part_name(index: LogIndex, partition: PartitionId) -> String {
    format!("{PREFIX}{}-p{}", index.0, partition.0)
}

fn part_names(state: &StateFile) -> impl Iterator<Item = String> + '_ {
    let summary = state.summary();
    summary.partitions.iter().map(|&partition| part_name(summary.index, partition))
}

fn draft_name(part_name: &str) -> String {
    format!("{part_name}{DRAFT_SUFFIX}")
}
