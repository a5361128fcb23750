//! Why a backup failed.

use std::io;

/// Says which end of the copy failed.
#[derive(Debug)]
pub enum BackupError {
    /// The replica or its directory cannot supply a complete backup.
    Source(String),
    /// The backup cannot be written.
    Output(io::Error),
}

impl From<String> for BackupError {
    fn from(reason: String) -> Self {
        Self::Source(reason)
    }
}

impl From<io::Error> for BackupError {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

impl From<BackupError> for String {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Source(reason) => reason,
            BackupError::Output(error) => format!("cannot write the backup: {error}"),
        }
    }
}
