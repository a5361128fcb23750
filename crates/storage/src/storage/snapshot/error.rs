//! The distinction between a damaged snapshot, which is discarded, and a failure to read it.

use std::fmt;

use rustix::io::Errno;

use crate::storage::disk::DiskError;

/// ext4 and XFS report corrupt metadata as `EBADMSG` and `EUCLEAN`.
const DAMAGE: [Errno; 5] = [Errno::NOENT, Errno::IO, Errno::ISDIR, Errno::BADMSG, Errno::UCLEAN];

/// Why a snapshot could not be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadError {
    /// A file is corrupt, truncated or missing.
    Damaged(String),
    /// The snapshot may be intact: for example, the process has no file descriptor left.
    Failed(String),
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Damaged(reason) | Self::Failed(reason)) = self;
        f.write_str(reason)
    }
}

impl std::error::Error for ReadError {}

impl From<DiskError> for ReadError {
    fn from(error: DiskError) -> Self {
        if is_damage(&error) {
            Self::Damaged(describe(error))
        } else {
            Self::Failed(describe(error))
        }
    }
}

pub(super) fn is_damage(error: &DiskError) -> bool {
    match error {
        DiskError::Corrupt { .. } => true,
        DiskError::Io { source, .. } => {
            Errno::from_io_error(source).is_some_and(|errno| DAMAGE.contains(&errno))
        }
        _ => false,
    }
}

/// Unlike `Display`, this does not ask for a restart: the replica continues and tries again.
pub(super) fn describe(error: DiskError) -> String {
    match error {
        DiskError::Corrupt { path, offset, what } => {
            format!("{} is damaged at byte {offset}: {what}", path.display())
        }
        DiskError::Full { operation, path, source } => {
            format!("cannot {operation} {}: the disk is full ({source})", path.display())
        }
        DiskError::TooLong { operation, path, source, .. } => {
            format!("cannot {operation} {}: {source}; check ulimit -f", path.display())
        }
        DiskError::Io { operation, path, source }
        | DiskError::Denied { operation, path, source, .. } => {
            format!("cannot {operation} {}: {source}", path.display())
        }
        other => other.to_string(),
    }
}
