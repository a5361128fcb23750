//! Where a store creates its files, and how much space they may take there.

use std::path::PathBuf;
use std::sync::Arc;

use crate::ids::{LogIndex, PartitionId};
use crate::storage::disk::{DiskError, Spares};
use crate::storage::lease;

use super::durable::DurableFiles;
use super::part::PartFile;
use super::temporary::{self, MemoryFile};

/// A temporary snapshot leaves its own size free, but at least this fraction of the usual reserve.
const SMALL_RESERVE_DIVISOR: u64 = 4;

pub(super) enum Location {
    DataDirectory { files: DurableFiles, spares: Spares },
    SpillDirectory(PathBuf),
    Memory,
}

impl Location {
    pub fn durable(&self) -> Option<&DurableFiles> {
        match self {
            Self::DataDirectory { files, .. } => Some(files),
            _ => None,
        }
    }

    pub fn create_part(
        &self,
        index: LogIndex,
        partition: PartitionId,
    ) -> Result<Arc<PartFile>, DiskError> {
        let name = format!("(temporary snapshot {}, partition {})", index.0, partition.0);
        match self {
            Self::DataDirectory { files, .. } => files.create_part(index, partition),
            Self::SpillDirectory(path) => {
                Ok(PartFile::temporary(temporary::spill_file(path)?, path.join(name)))
            }
            Self::Memory => Ok(PartFile::temporary(Arc::new(MemoryFile::default()), name.into())),
        }
    }

    /// Fails unless `more` bytes of entries fit after the `stored` ones. Only a newer snapshot lets
    /// them be removed, so they must leave the reserve, and space for what they add to the database.
    pub fn check_space_for_gap(&self, more: u64, stored: u64) -> Result<(), String> {
        let Self::DataDirectory { spares, .. } = self else { return Ok(()) };
        let needed = (2 * more + stored).saturating_add(spares.reserve_bytes());
        self.check_space(needed, needed)
    }

    /// Fails unless `more` bytes fit, which bring a snapshot to `total` bytes. Spares and backups
    /// give way first.
    pub fn check_space(&self, more: u64, total: u64) -> Result<(), String> {
        let (path, free, reserve, setting) = match self {
            Self::DataDirectory { files, spares } => {
                let (directory, reserve) = (files.directory(), spares.snapshot_limit());
                let needed = more.saturating_add(reserve);
                spares.free_up(needed);
                (&directory.path, directory.free_up(needed), reserve, "raft.data_dir")
            }
            Self::SpillDirectory(path) => {
                let usual = lease::reserve_bytes(path);
                let reserve = total.clamp(usual / SMALL_RESERVE_DIVISOR, usual);
                (
                    path,
                    lease::free_up(path, more.saturating_add(reserve)),
                    reserve,
                    "raft.spill_dir",
                )
            }
            Self::Memory => return Ok(()),
        };
        match free {
            Some(free) if free < more.saturating_add(reserve) => Err(format!(
                "not enough free space in {}: {free} bytes are free, {more} more are \
                 needed, and {reserve} must stay free; add space or change {setting}",
                path.display()
            )),
            _ => Ok(()),
        }
    }
}
