//! Why an archive cannot be used, or the archiver cannot continue.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use mako_raft::backup::archive::Damage;

use super::directory::Subject;
use super::records::Fingerprint;
use crate::Unfinished;

#[derive(Debug)]
pub enum Error {
    /// `action` is a verb, such as "delete".
    File {
        action: &'static str,
        path: PathBuf,
        cause: io::Error,
    },
    Damaged(Damage),
    NotAnArchive(PathBuf),
    /// The directory for a new archive has this other file.
    NotEmpty(PathBuf, OsString),
    /// The marker names this format.
    LaterFormat(PathBuf, u64),
    DamagedMarker(Damage),
    /// The path belongs to this user, and new files would not.
    OtherOwner(PathBuf, u32),
    Locked(PathBuf),
    OtherSubject {
        archive: PathBuf,
        stored: Subject,
        given: Subject,
    },
    /// The replicas belong to this shard, which is not the archive's.
    OtherShard(PathBuf, Fingerprint),
    /// Every replica has a lasting objection, such as this one.
    NoSource(String),
    Signals(io::Error),
    /// The last confirmations could not be stored at the end.
    Unsaved(String),
    Panic,
}

impl Error {
    /// For `map_err`.
    pub fn file(action: &'static str, path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |cause| Self::File { action, path: path.to_owned(), cause }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { action, path, cause } => {
                write!(f, "cannot {action} {}: {cause}", path.display())
            }
            Self::Damaged(damage) => damage.fmt(f),
            Self::NotAnArchive(path) => write!(f, "{} is not an archive", path.display()),
            Self::NotEmpty(path, name) => {
                write!(f, "{} is neither empty nor an archive: it has {name:?}", path.display())
            }
            Self::LaterFormat(path, format) => {
                write!(f, "{} names format {format}, which needs a later version", path.display())
            }
            Self::DamagedMarker(damage) => write!(f, "{damage}; delete that file"),
            Self::OtherOwner(path, user) => write!(
                f,
                "{} belongs to user {user}, who could not read this archiver's files. Run it as \
                 that user, with sudo -u '#{user}', or change the owner of the whole archive with \
                 chown -R",
                path.display()
            ),
            Self::Locked(path) => write!(f, "another archiver is writing to {}", path.display()),
            Self::OtherSubject { archive, stored, given } => write!(
                f,
                "{} is the archive of {stored}, but the files describe {given}; use another \
                 directory",
                archive.display()
            ),
            Self::OtherShard(archive, found) => write!(
                f,
                "{} is the archive of another shard; use another directory. If that shard was \
                 restored with these files, add --moved-to {found}",
                archive.display()
            ),
            Self::NoSource(cause) => write!(f, "No replica can serve the archive: {cause}"),
            Self::Signals(cause) => write!(f, "cannot handle signals: {cause}"),
            Self::Unsaved(cause) => write!(f, "the last seconds were not archived: {cause}"),
            Self::Panic => f.write_str("the archiver has met an internal error"),
        }
    }
}

impl From<Damage> for Error {
    fn from(damage: Damage) -> Self {
        Self::Damaged(damage)
    }
}

impl From<Error> for Unfinished {
    fn from(error: Error) -> Self {
        Self::Failed(error.to_string())
    }
}
