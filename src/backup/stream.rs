//! The backup of a data directory, encoded as it is read, so that it needs no copy.

use std::collections::VecDeque;
use std::io::{self, Read};

use super::copy::{Copier, Source};
use super::directory::DirectorySource;
use super::error::{BackupError, SourceError};

/// Holds one record in memory.
pub struct DirectoryStream {
    source: DirectorySource,
    copier: Copier<VecDeque<u8>>,
    has_ended: bool,
}

impl DirectoryStream {
    /// For a cluster `epoch`, the backup ends at its opening.
    pub fn new(mut source: DirectorySource, epoch: Option<u64>) -> Result<Self, BackupError> {
        let commit = source.holdings().commit;
        let copier = Copier::new(&mut source, commit, epoch, VecDeque::new())?;
        Ok(Self { source, copier, has_ended: false })
    }

    /// Another stream with the same bytes. Call it before the first read.
    pub fn share(&self) -> Self {
        Self { source: self.source.share(), copier: self.copier.clone(), has_ended: false }
    }

    /// Its length, for which the entries are read, but not the snapshot. An error from `proceed`
    /// ends that. Call it before the first read.
    pub fn measure(&self, proceed: impl Fn() -> Result<(), String>) -> Result<u64, BackupError> {
        let (mut source, mut copier) = (self.source.share_entries(), self.copier.clone());
        let (mut bytes, mut has_ended) = (self.source.snapshot_bytes()?, false);
        while !has_ended {
            proceed().map_err(SourceError::Replica)?;
            has_ended = copier.step(&mut source)?.is_some();
            bytes += copier.output_mut().len() as u64;
            copier.output_mut().clear();
        }
        Ok(bytes)
    }
}

impl Read for DirectoryStream {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        while self.copier.output_mut().is_empty() && !self.has_ended {
            let step = self.copier.step(&mut self.source);
            self.has_ended = step.map_err(io::Error::other)?.is_some();
        }
        self.copier.output_mut().read(bytes)
    }
}
