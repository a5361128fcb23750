//! Where a store creates its files, and how much space they may take there.

use std::path::PathBuf;
use std::sync::Arc;

use crate::ids::{LogIndex, PartitionId};
use crate::storage::disk::{DiskError, Spares};
use crate::storage::lease;

use super::durable::DurableFiles;
use super::part::PartFile;
use super::temporary::{self, MemoryFile};

/// The least that a temporary snapshot leaves for other users of its file system.
const TEMPORARY_RESERVE_BYTES: u64 = 64 << 20;
/// The reserve grows with the snapshot, up to this multiple of its minimum. A large snapshot takes
/// longer, during which the log grows. A small one must still fit on a disk that needs compaction.
const RESERVE_GROWTH: u64 = 4;

pub(super) enum Location {
    DataDirectory { files: DurableFiles, spares: Spares, segment_bytes: u64 },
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

    /// Fails unless `more` bytes fit, which bring a snapshot to `total` bytes. Spares and backups
    /// give way first.
    pub fn check_space(&self, more: u64, total: u64) -> Result<(), String> {
        let reserve = |least: u64| total.clamp(least, RESERVE_GROWTH * least);
        let needed = |least| more.saturating_add(reserve(least));
        let (path, free, least, setting) = match self {
            Self::DataDirectory { files, spares, segment_bytes } => {
                spares.free_up(more.saturating_add(RESERVE_GROWTH * segment_bytes));
                let directory = files.directory();
                let free = directory.free_up(needed(*segment_bytes));
                (&directory.path, free, *segment_bytes, "raft.data_dir")
            }
            Self::SpillDirectory(path) => {
                let free = lease::free_up(path, needed(TEMPORARY_RESERVE_BYTES));
                (path, free, TEMPORARY_RESERVE_BYTES, "raft.spill_dir")
            }
            Self::Memory => return Ok(()),
        };
        let reserve = reserve(least);
        match free {
            Some(free) if free < more.saturating_add(reserve) => Err(format!(
                "not enough free space in {}: {free} bytes are free, the snapshot needs {more} \
                 more, and {reserve} must stay free; add space or change {setting}",
                path.display()
            )),
            _ => Ok(()),
        }
    }
}
