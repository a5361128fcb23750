//! The backup of a replica in memory, copied to a temporary file within `raft.spill_bytes`. Its
//! entries would be compacted before a remote command could fetch them.

use std::cell::Cell;
use std::io::{self, Write};
use std::path::Path;

use crate::backup::{self, BackupError, RunningReplica, SourceError};
use crate::config::Settings;
use crate::storage::lease::ScratchFile;

/// The size of the replica's own spill files is looked up again after this many bytes.
const LOOKUP_BYTES: u64 = 4 << 20;

/// A question about the replica. An error ends the backup.
type Question<'a, T> = &'a dyn Fn() -> Result<T, String>;

/// `epoch` and `has_opened` are for a cluster: see [`backup::from_memory_through`].
pub(super) fn write(
    replica: &dyn RunningReplica,
    settings: &Settings,
    epoch: Option<u64>,
    has_opened: Question<bool>,
    spilled_bytes: Question<u64>,
) -> Result<ScratchFile, String> {
    let directory = &backup::scratch_directory(settings)?;
    let unwritable =
        |error| format!("cannot write to {} (raft.spill_dir): {error}", directory.display());
    let budget =
        &Budget { spilled_bytes, limit: settings.spill_bytes, used: 0.into(), spilled: 0.into() };
    let mut output =
        Output { file: ScratchFile::create(directory).map_err(unwritable)?, directory, budget };
    let reserve = |bytes| budget.reserve(bytes);
    let written = match epoch {
        Some(epoch) => backup::from_memory_through(
            replica,
            epoch,
            &|| has_opened().map_err(SourceError::Replica),
            (directory, &reserve),
            &mut output,
        ),
        None => backup::from_replica(replica, settings, &mut output),
    };
    match written {
        Ok(_) => Ok(output.file),
        Err(BackupError::Output(error)) => Err(unwritable(error)),
        Err(BackupError::Source(cause)) => Err(cause.into()),
    }
}

/// A backup gets the space that the replica's own spill files leave.
struct Budget<'a> {
    spilled_bytes: Question<'a, u64>,
    limit: u64,
    used: Cell<u64>,
    spilled: Cell<u64>,
}

impl Budget<'_> {
    fn reserve(&self, bytes: u64) -> io::Result<()> {
        let (before, after) = (self.used.get(), self.used.get() + bytes);
        if before.div_ceil(LOOKUP_BYTES) < after.div_ceil(LOOKUP_BYTES) {
            self.spilled.set((self.spilled_bytes)().map_err(io::Error::other)?);
        }
        if after + self.spilled.get() > self.limit {
            let limit = self.limit;
            return Err(io::Error::other(format!(
                "the backup needs more than {limit} bytes; raise raft.spill_bytes"
            )));
        }
        self.used.set(after);
        Ok(())
    }
}

struct Output<'a> {
    file: ScratchFile,
    directory: &'a Path,
    budget: &'a Budget<'a>,
}

impl backup::Output for Output<'_> {
    fn can_restart(&self) -> bool {
        true
    }

    fn restart(&mut self) -> io::Result<()> {
        self.budget.used.set(self.budget.used.get() - self.file.length());
        self.file = ScratchFile::create(self.directory)?;
        Ok(())
    }
}

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.budget.reserve(bytes.len() as u64)?;
        self.file.append(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
