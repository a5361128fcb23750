//! Verifies the snapshot of a data directory without changing it. Its replica may be running.

use std::io;
use std::sync::atomic::AtomicBool;

use crate::ids::LogIndex;
use crate::storage::disk::{Directory, DiskError};

use super::durable::DurableFiles;
use super::state_file::{StateFile, STATE};
use super::ReadError;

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
