//! Why a backup could not be taken or read.

use std::error::Error;
use std::{fmt, io};

use crate::ids::LogIndex;
use crate::storage::disk::DiskError;

/// Says which end of the copy failed.
#[derive(Debug)]
pub enum BackupError {
    /// The replica or its directory cannot supply a complete backup.
    Source(SourceError),
    /// The backup cannot be written.
    Output(io::Error),
}

/// Why a replica or a data directory cannot supply a backup.
#[derive(Debug)]
pub enum SourceError {
    /// A request to the replica has failed, or its answer is malformed.
    Replica(String),
    /// Its Raft log cannot be read.
    Log(Box<DiskError>),
    /// Another of its files cannot be read, or has malformed contents.
    File(String),
    /// A temporary file cannot be used.
    Spool(String),
    /// It is not a current member, or not a data directory of a shard.
    Unsuitable(String),
    /// It has not got far enough yet.
    Behind(String),
    /// Its Raft log is compacted up to this entry, and no snapshot reaches that far.
    NoSnapshot(LogIndex),
    /// Something else that a restore would need is missing.
    Incomplete(String),
    /// An error, followed by advice, or by the remedies that have failed too.
    Noted(Box<Self>, String),
}

/// Why the contents of a backup, an increment or a manifest cannot be used.
#[derive(Debug)]
pub enum ReadError {
    /// The file cannot be opened or read, which says nothing about its contents.
    Io(io::Error),
    /// It has no bytes.
    Empty,
    /// It was copied as text.
    LineEndings,
    /// It is not a file of this kind, such as "backup".
    OtherKind(&'static str),
    /// It names an unknown version of this kind.
    LaterVersion(&'static str),
    /// A record is wrong.
    Damaged {
        /// The kind of file.
        noun: &'static str,
        /// Where the record begins.
        offset: u64,
        /// What is wrong with it.
        cause: String,
    },
    /// It is intact, but does not have what is needed.
    Unfit(String),
}

impl fmt::Display for BackupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Source(error) => error.fmt(f),
            Self::Output(error) => write!(f, "cannot write the backup: {error}"),
        }
    }
}

impl fmt::Display for SourceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log(error) => error.fmt(f),
            Self::Replica(text)
            | Self::File(text)
            | Self::Spool(text)
            | Self::Unsuitable(text)
            | Self::Behind(text) => f.write_str(text),
            Self::NoSnapshot(compacted) => write!(
                f,
                "no complete backup is possible: the Raft log is compacted up to entry \
                 {compacted}, and no stored snapshot reaches that far. Back up a running replica \
                 whose database is complete; its host needs snapshot callbacks. If only a host's \
                 own files remain, see mako-raft import"
            ),
            Self::Incomplete(cause) => write!(f, "no complete backup is possible: {cause}"),
            Self::Noted(error, notes) => write!(f, "{error}{notes}"),
        }
    }
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) => write!(f, "it cannot be read: {error}"),
            Self::Empty => f.write_str("it is empty"),
            Self::LineEndings => {
                f.write_str("its line endings were converted; copy it as a binary file")
            }
            Self::OtherKind(noun) => {
                write!(f, "it is not a mako-raft {noun}; if it is compressed, decompress it")
            }
            Self::LaterVersion(noun) => {
                write!(f, "it is damaged, or is the {noun} of a later version")
            }
            Self::Damaged { noun, offset, cause } => {
                write!(f, "the {noun} is damaged at byte {offset}: {cause}")
            }
            Self::Unfit(cause) => f.write_str(cause),
        }
    }
}

impl Error for BackupError {}
impl Error for SourceError {}
impl Error for ReadError {}

impl From<SourceError> for BackupError {
    fn from(error: SourceError) -> Self {
        Self::Source(error)
    }
}

impl From<io::Error> for BackupError {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

impl From<DiskError> for SourceError {
    fn from(error: DiskError) -> Self {
        Self::Log(Box::new(error))
    }
}

impl From<io::Error> for ReadError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

// A replica answers a request for a backup with the sentence.

impl From<SourceError> for String {
    fn from(error: SourceError) -> Self {
        error.to_string()
    }
}

impl From<BackupError> for String {
    fn from(error: BackupError) -> Self {
        error.to_string()
    }
}

impl SourceError {
    /// For `map_err`.
    pub(super) fn file(cause: impl fmt::Display) -> Self {
        Self::File(cause.to_string())
    }

    /// For `map_err`.
    pub fn replica(cause: impl fmt::Display) -> Self {
        Self::Replica(cause.to_string())
    }
}
