//! The open parts of a complete snapshot, and their verification.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;

use crate::ids::PartitionId;
use crate::types::log_start::LogStart;
use crate::types::snapshot::{Manifest, Part};

use super::part::{PartFile, PieceScanner};
use super::state_file::StateFile;
use super::{PartReader, ReadError};

pub(super) type PartFiles = BTreeMap<PartitionId, Arc<PartFile>>;

/// A snapshot that stays readable whatever happens to the names of its files.
pub(super) struct Contents {
    state: StateFile,
    files: PartFiles,
    /// For messages that concern all parts.
    location: PathBuf,
}

impl Contents {
    pub fn new(state: StateFile, files: PartFiles, location: PathBuf) -> Self {
        Self { state, files, location }
    }

    pub fn reader(&self, partition: PartitionId) -> Option<PartReader> {
        Some(PartReader::new(self.files.get(&partition)?.clone(), *self.expected(partition)?))
    }

    /// Reads every part. A snapshot of an earlier release gets its manifest this way.
    pub fn verify(&self, is_interrupted: &AtomicBool) -> Result<Manifest, ReadError> {
        let mut parts = Vec::with_capacity(self.files.len());
        for (&partition, file) in &self.files {
            let mut scanner = PieceScanner::new(file.clone());
            while scanner.next_piece()?.is_some() {
                if is_interrupted.load(Ordering::Relaxed) {
                    return Err(ReadError::Failed("the replica is shutting down".into()));
                }
            }
            if let Some(expected) = self.expected(partition) {
                scanner.check_against(expected)?;
            }
            parts.push(scanner.part(partition));
        }
        let summary = self.state.summary();
        let start = LogStart::decode(summary.start.clone()).map_err(|what| self.damaged(what))?;
        let manifest = Manifest { lineage: summary.lineage, start, parts };
        let (found, saved) = (manifest.bytes(), summary.bytes);
        if found != saved {
            return Err(self.damaged(&format!("the parts have {found} bytes instead of {saved}")));
        }
        Ok(manifest)
    }

    fn expected(&self, partition: PartitionId) -> Option<&Part> {
        self.state.manifest()?.parts.iter().find(|part| part.partition == partition)
    }

    fn damaged(&self, what: &str) -> ReadError {
        ReadError::Damaged(format!("{} is damaged: {what}", self.location.display()))
    }
}
