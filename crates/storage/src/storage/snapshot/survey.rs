//! Verifies or opens the snapshot of a data directory without changing it. Its replica may be running.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::AtomicBool;

use crate::ids::{LogIndex, PartitionId};
use crate::storage::disk::{Directory, DiskError};
use crate::types::snapshot::Manifest;

use super::durable::DurableFiles;
use super::state_file::{StateFile, STATE};
use super::{PartReader, ReadError};

/// A snapshot, and a reader for each of its parts.
pub type OpenSnapshot = (Manifest, BTreeMap<PartitionId, PartReader>);

/// The result of reading a whole snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotSurvey {
    /// `None` if `STATE` is damaged or missing.
    pub summary: Option<SnapshotSummary>,
    /// The first damage found, with the name of the file.
    pub damage: Option<String>,
}

/// What `STATE` says about a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotSummary {
    /// The last entry that it includes.
    pub index: LogIndex,
    /// The number of bytes that the host saved.
    pub bytes: u64,
    /// The number of parts.
    pub parts: usize,
    /// False for a snapshot of an earlier release, which has no checksums of whole parts.
    pub has_manifest: bool,
}

impl SnapshotSurvey {
    /// `None` if the directory has no snapshot. A compacted log must have a `STATE` file.
    pub(in crate::storage) fn of(
        directory: &Directory,
        is_compacted: bool,
    ) -> Result<Option<Self>, DiskError> {
        let files = DurableFiles::new(directory.clone());
        if is_compacted && !files.has_state_file()? {
            let damage = format!("{} is missing", directory.path_of(STATE).display());
            return Ok(Some(Self { summary: None, damage: Some(damage) }));
        }
        let mut previous = None;
        loop {
            let mut state = None;
            let damage = match verify(&files, &mut state) {
                Ok(()) => None,
                Err(ReadError::Damaged(reason)) => Some(reason),
                Err(ReadError::Failed(reason)) => {
                    let source = io::Error::other(reason);
                    return Err(DiskError::io("verify the snapshot in", &directory.path, source));
                }
            };
            // The replica may have replaced the snapshot meanwhile. Real damage is found twice.
            let finding = Some((state.clone(), damage.clone()));
            if damage.is_none() || finding == previous {
                let summary = state.as_ref().map(summarize);
                return Ok(
                    (summary.is_some() || damage.is_some()).then_some(Self { summary, damage })
                );
            }
            previous = finding;
        }
    }
}

/// `None` if the directory has no snapshot.
pub(in crate::storage) fn open_stored(
    directory: &Directory,
) -> Result<Option<OpenSnapshot>, ReadError> {
    let files = DurableFiles::new(directory.clone());
    let next = files.next_state()?;
    let open = |state: &StateFile| match next {
        Some(_) => files.open_next(state),
        None => files.open(state, &state.summary().partitions),
    };
    let Some(state) = next.clone().map_or_else(|| files.state(), |it| Ok(Some(it)))? else {
        return Ok(None);
    };
    let manifest = match state.manifest() {
        Some(manifest) => manifest.clone(),
        // An earlier release wrote none.
        None => open(&state)?.verify(&AtomicBool::new(false))?,
    };
    let contents = open(&StateFile::new(manifest.clone()))?;
    let parts = manifest.partitions().into_iter().filter_map(|it| Some((it, contents.reader(it)?)));
    let parts = parts.collect();
    Ok(Some((manifest, parts)))
}

/// Sets `found` even if the parts are damaged.
fn verify(files: &DurableFiles, found: &mut Option<StateFile>) -> Result<(), ReadError> {
    let contents = if let Some(next) = files.next_state()? {
        files.open_next(found.insert(next))?
    } else if let Some(state) = files.state()? {
        let state = found.insert(state);
        files.open(state, &state.summary().partitions)?
    } else {
        return Ok(());
    };
    contents.verify(&AtomicBool::new(false)).map(drop)
}

fn summarize(state: &StateFile) -> SnapshotSummary {
    let summary = state.summary();
    SnapshotSummary {
        index: summary.index,
        bytes: summary.bytes,
        parts: summary.partitions.len(),
        has_manifest: state.manifest().is_some(),
    }
}
