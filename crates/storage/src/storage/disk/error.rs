//! Why the durable log failed. Each error names the file, and the offset where there is one.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::process::{getrlimit, Resource};

/// A failure of the durable log.
#[derive(Debug)]
#[non_exhaustive]
pub enum DiskError {
    /// The operating system refused an operation.
    Io {
        /// What was attempted ("write", "sync", ...).
        operation: &'static str,
        /// On which file or directory.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
    /// The disk is full. Nothing that was acknowledged is affected.
    Full {
        /// What was attempted.
        operation: &'static str,
        /// On which file.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
    /// This process's user may not do it.
    Denied {
        /// What was attempted.
        operation: &'static str,
        /// On which file or directory.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
        /// The user.
        user: u32,
    },
    /// A file would be longer than this process may have one.
    TooLong {
        /// What was attempted.
        operation: &'static str,
        /// On which file or directory.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
        /// The process's limit in bytes, where it has one.
        limit_bytes: Option<u64>,
    },
    /// Another process has the directory open.
    Locked {
        /// The directory.
        directory: PathBuf,
        /// The other process, where it wrote its number.
        pid: Option<u32>,
    },
    /// The directory belongs to a shard with other names or partitions.
    Shard {
        /// The file that says so.
        path: PathBuf,
        /// On disk.
        found: u64,
        /// In this process's configuration.
        expected: u64,
    },
    /// The directory belongs to a shard with other hosts or ports, and no order says that it moved.
    Moved {
        /// The file that says so.
        path: PathBuf,
        /// And the names are the same. An earlier version did not keep them apart.
        names_are_known: bool,
        /// On disk.
        found: u64,
        /// In this process's configuration.
        expected: u64,
    },
    /// The directory belongs to another process or group.
    Mismatch {
        /// The file that says so.
        path: PathBuf,
        /// Which value differs.
        what: &'static str,
        /// On disk.
        found: String,
        /// In this process's configuration.
        expected: String,
    },
    /// The directory belongs to a member that was removed from the shard.
    RemovedMember {
        /// The file that says so.
        path: PathBuf,
        /// The process id on disk.
        found: u64,
        /// The name of this process.
        name: String,
    },
    /// The directory was written by a version that had the shard's partitions in other groups.
    Layout {
        /// The file that says so.
        path: PathBuf,
        /// On disk.
        found: String,
        /// In this process's configuration.
        expected: String,
    },
    /// Another version of this library wrote the directory.
    Format {
        /// The file that says so.
        path: PathBuf,
        /// On disk.
        found: u64,
        /// The latest that this version reads.
        expected: u64,
    },
    /// A later version of this library wrote something there that this one does not know.
    Later {
        /// The file.
        path: PathBuf,
        /// Where in it, in bytes.
        offset: u64,
        /// What it is.
        what: String,
    },
    /// What is on disk can't have come from a crash: something was damaged or removed.
    Corrupt {
        /// The damaged file.
        path: PathBuf,
        /// Where in it, in bytes.
        offset: u64,
        /// What is wrong, and what shows it.
        what: String,
    },
    /// The directory is not where it was opened any more: what is written now, a restart does not find.
    Gone {
        /// The directory.
        directory: PathBuf,
        /// The file that shows it.
        path: PathBuf,
        /// What is at its path.
        found: &'static str,
    },
    /// The caller asked for a write that makes no sense; nothing was written.
    Invalid(String),
    /// An earlier operation failed, and nothing is accepted since.
    Poisoned {
        /// The text of that first failure.
        cause: String,
    },
}

impl DiskError {
    /// An error of `operation` on `path`; what an operator can mend becomes a kind of its own.
    pub(in crate::storage) fn io(operation: &'static str, path: &Path, source: io::Error) -> Self {
        let path = path.to_path_buf();
        match Errno::from_io_error(&source) {
            Some(Errno::NOSPC | Errno::DQUOT) => Self::Full { operation, path, source },
            Some(Errno::ACCESS | Errno::PERM) => {
                Self::Denied { operation, path, source, user: rustix::process::geteuid().as_raw() }
            }
            Some(Errno::FBIG) => Self::TooLong { operation, path, source, limit_bytes: getrlimit(Resource::Fsize).current },
            _ => Self::Io { operation, path, source },
        }
    }

    pub(super) fn is_not_found(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::NotFound)
    }

    /// The number of the segment that this error of a read shows to be damaged or missing.
    pub(super) fn damaged_segment(&self) -> Option<u32> {
        let path = match self {
            Self::Corrupt { path, .. } => path,
            Self::Io { path, source, .. } if is_failure_of_disk(source) || self.is_not_found() => path,
            _ => return None,
        };
        super::segment::parse_name(path.file_name()?.to_str()?)
    }

    /// The system had no file handle to give: what could not be read is as it was.
    pub fn is_passing(error: &io::Error) -> bool {
        let source = match error.get_ref().and_then(|inner| inner.downcast_ref::<Self>()) {
            Some(Self::Io { source, .. }) => source,
            _ => error,
        };
        [Errno::MFILE, Errno::NFILE].map(|errno| Some(errno.raw_os_error())).contains(&source.raw_os_error())
    }

    /// Whether a segment is damaged, unreadable or missing. A backup may still be possible then.
    pub fn is_in_segment(&self) -> bool {
        let (Self::Corrupt { path, .. } | Self::Io { operation: "read", path, .. }) = self else { return false };
        path.file_name().and_then(|name| super::segment::parse_name(name.to_str()?)).is_some()
    }

    /// Its text, but for damage without the advice to rebuild the replica.
    pub fn finding(&self) -> String {
        match self {
            Self::Corrupt { path, offset, what } => format!("durable log: {} is damaged at byte {offset}: {what}", path.display()),
            _ => self.to_string(),
        }
    }

    pub(in crate::storage) fn corrupt(path: &Path, offset: u64, what: impl Into<String>) -> Self {
        Self::Corrupt { path: path.to_path_buf(), offset, what: what.into() }
    }
}

/// The system reports this with the same error as a lack of space. File systems that allocate inodes on demand count none.
fn lacks_inodes(path: &Path) -> bool {
    let system = path.ancestors().find_map(|path| rustix::fs::statvfs(path).ok());
    system.is_some_and(|system| system.f_files > 0 && system.f_favail == 0)
}

impl fmt::Display for DiskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io { operation, path, source } => {
                write!(f, "durable log: {operation} {}: {source}", path.display())
            }
            Self::Full { operation, path, source } if lacks_inodes(path) => write!(
                f,
                "durable log: {operation} {}: the file system has no inodes left ({source}); see df -i, delete unneeded files \
                 other than those of the log, and restart",
                path.display()
            ),
            Self::Full { operation, path, source } => write!(
                f,
                "durable log: {operation} {}: the disk is full ({source}); free some space without deleting any file of the \
                 log, and restart",
                path.display()
            ),
            Self::Denied { operation, path, source, user } => write!(
                f,
                "durable log: {operation} {}: {source}: this process runs as user {user}, who lacks permission. Make that user \
                 the owner of raft.data_dir and its contents (chown -R {user}); a host that drops its privileges must do so \
                 before `setup`",
                path.display()
            ),
            Self::TooLong { operation, path, source, limit_bytes } => {
                write!(f, "durable log: {operation} {}: {source}", path.display())?;
                match limit_bytes {
                    Some(bytes) => write!(
                        f,
                        ": the file size limit is {bytes} bytes (ulimit -f), which is less than a log segment; set that limit \
                         to unlimited (LimitFSIZE=infinity for systemd) and restart"
                    ),
                    None => Ok(()),
                }
            }
            Self::Locked { directory, pid } => {
                write!(f, "durable log: {} is in use by ", directory.display())?;
                match pid {
                    Some(pid) => write!(f, "process {pid} (the id inside its container, if any)")?,
                    None => write!(f, "another process")?,
                }
                write!(f, "; each replica process needs its own data directory. A forked child also holds the lock; do not \
                     remove the LOCK file")
            }
            Self::Shard { path, found, expected } => write!(
                f,
                "durable log: {} has shard fingerprint {found:016x}, but this process is configured with {expected:016x}; \
                 either raft.data_dir belongs to another shard, or the names of sites or processes, their order, or the \
                 partitions have changed (hosts and ports do not count). Correct raft.data_dir or the configuration",
                path.display()
            ),
            Self::Moved { path, names_are_known, found, expected } => {
                let check = if *names_are_known {
                    ""
                } else {
                    " (check first that the names and partitions are unchanged; an earlier version wrote the directory and did \
                     not record them)"
                };
                write!(
                    f,
                    "durable log: {} has address fingerprint {found:016x}, but this process is configured with \
                     {expected:016x}; check whether raft.data_dir belongs to another shard with the same names. If this \
                     shard's hosts or ports have changed{check}, set raft.moved_from: {found:016x}",
                    path.display()
                )
            }
            Self::Mismatch { path, what, found, expected } => write!(
                f,
                "durable log: {} has {what} {found}, but this process is configured with {expected}; check whether \
                 raft.data_dir belongs to another process or shard",
                path.display()
            ),
            Self::RemovedMember { path, found, name } => write!(
                f,
                "durable log: {} belongs to a member that was removed from the shard (process id {found}). A name that is \
                 added again is a new member and cannot use its old log; move the data directory away and start {name} \
                 with an empty one, and the other replicas will rebuild it",
                path.display()
            ),
            Self::Layout { path, found, expected } => write!(
                f,
                "durable log: {} belongs to a log of {found}, but this process is configured with {expected}: an earlier \
                 version wrote the directory with other groups (raft.grouping: partition). Stop the shard and convert one \
                 replica's directory with `mako-raft convert`: see \"Convert from several groups\" in docs/upgrading.md",
                path.display()
            ),
            Self::Format { path, found, expected } => write!(
                f,
                "durable log: {} has log format {found}, but this version of the library reads formats up to {expected}; start \
                 the version that wrote it, or move the directory away to rebuild this replica from the others",
                path.display()
            ),
            Self::Later { path, offset, what } => write!(
                f,
                "durable log: {} has {what} at byte {offset}, which this version of the library does not know; start the \
                 version that wrote it, or move the directory away to rebuild this replica from the others",
                path.display()
            ),
            Self::Corrupt { .. } => write!(
                f,
                "{}; check the disk, and move the directory away to rebuild this replica from the others. Do not use an older \
                 copy, which lacks acknowledged entries",
                self.finding()
            ),
            Self::Gone { directory, path, found } => write!(
                f,
                "durable log: {} was moved or deleted while in use ({} {found}), so a restart would not find the acknowledged \
                 entries. If it was moved, move it back before the restart, and nothing is lost. If it was deleted, a restart \
                 rebuilds this replica from the others; stop none of them until it votes again",
                directory.display(),
                path.file_name().unwrap_or_default().display()
            ),
            Self::Invalid(what) => write!(f, "durable log: refused a write: {what}"),
            Self::Poisoned { cause } => {
                write!(f, "durable log: stopped by an earlier failure: {cause}")
            }
        }
    }
}

impl std::error::Error for DiskError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Io { source, .. }
            | Self::Full { source, .. }
            | Self::Denied { source, .. }
            | Self::TooLong { source, .. } => Some(source),
            _ => None,
        }
    }
}

/// Whether the medium has failed, as opposed to a limit or a permission.
pub(super) fn is_failure_of_disk(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::IO | Errno::ROFS | Errno::UCLEAN | Errno::BADMSG))
}

impl From<DiskError> for io::Error {
    fn from(error: DiskError) -> Self {
        match error {
            DiskError::Corrupt { .. } | DiskError::Later { .. } => io::Error::new(io::ErrorKind::InvalidData, error),
            _ => io::Error::other(error),
        }
    }
}
