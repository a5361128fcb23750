//! An archive as a whole: the file `archive.json`, and the chains of one shard or of each `shard-N`.

use std::fmt;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use mako_raft::backup::archive::{Chain, Damage, Listing};
use mako_raft::backup::{sync_parent, BackupFile, Output as _};
use serde_json::{json, Value};

use super::error::Error;
use super::records::{Record as _, Retention};

const MARKER: &str = "archive.json";
const MARKER_BYTES_MAX: u64 = 64 << 10;
const FORMAT: u64 = 1;

/// The shard or the cluster that an archive belongs to.
#[derive(Clone, Debug, PartialEq)]
pub struct Subject {
    /// Empty for a shard without a name.
    pub name: String,
    /// Only a cluster has this.
    pub shards: Option<u16>,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.shards, &self.name) {
            (Some(shards), name) => write!(f, "the cluster {name:?} with {shards} shards"),
            (None, name) if name.is_empty() => f.write_str("a shard without a name"),
            (None, name) => write!(f, "the shard {name:?}"),
        }
    }
}

pub struct Archive {
    pub path: PathBuf,
    pub subject: Subject,
}

impl Archive {
    pub fn is_one(path: &Path) -> bool {
        let has_chains = |path: &Path| Chain::all_in(path).is_ok_and(|it| !it.is_empty());
        path.join(MARKER).exists() || has_chains(path) || has_chains(&shard_path(path, 0))
    }

    /// A restore must not depend on the marker, so the directories can stand in for it.
    pub fn open(path: &Path) -> Result<Self, Error> {
        if !Self::is_one(path) {
            return Err(match fs::read_dir(path) {
                Err(error) if error.kind() != ErrorKind::NotADirectory => {
                    Error::file("read", path)(error)
                }
                _ => Error::NotAnArchive(path.to_owned()),
            });
        }
        let subject = read_marker(path)?.unwrap_or_else(|cause| {
            if cluster_around(path).is_none() {
                crate::complain(&format!("warning: {cause}"));
            }
            let shards = (0..u16::MAX).take_while(|&it| shard_path(path, it).exists()).count();
            Subject { name: String::new(), shards: (shards > 0).then_some(shards as u16) }
        });
        Ok(Self { path: path.to_owned(), subject })
    }

    /// Creates it if necessary. No other archiver can use it while the returned file is open.
    pub fn lock(path: &Path, subject: Subject) -> Result<(Self, File), Error> {
        let (marker, failed) = (path.join(MARKER), Error::file("use", path));
        create_directory(path).map_err(failed)?;
        check_owner(path)?;
        if !Self::is_one(path) {
            let is_ignored = |name: &str| {
                name == "lost+found" || name.starts_with('.') || name.starts_with(MARKER)
            };
            let mut names = fs::read_dir(path).map_err(failed)?.flatten().map(|it| it.file_name());
            if let Some(name) = names.find(|it| !is_ignored(&it.to_string_lossy())) {
                return Err(Error::NotEmpty(path.to_owned(), name));
            }
        }
        if !marker.exists() {
            let text = json!({"format": FORMAT, "name": subject.name, "shards": subject.shards});
            let mut file = create_file(&marker).map_err(failed)?;
            writeln!(file, "{text}").and_then(|()| file.commit()).map_err(failed)?;
        }
        let stored = read_marker(path)?.map_err(Error::DamagedMarker)?;
        // A shard can be given a name later.
        if stored != subject && !(stored.name.is_empty() && stored.shards == subject.shards) {
            return Err(Error::OtherSubject { archive: path.to_owned(), stored, given: subject });
        }
        // NFS grants an exclusive lock only to a writer. Some file systems have no locks at all.
        let lock = File::options().write(true).open(&marker).map_err(failed)?;
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Err(Error::Locked(path.to_owned()));
        }
        let archive = Self { path: path.to_owned(), subject: stored };
        archive.shards().iter().try_for_each(|it| create_directory(it)).map_err(failed)?;
        Ok((archive, lock))
    }

    pub fn is_cluster(&self) -> bool {
        self.subject.shards.is_some()
    }

    pub fn retention(&self) -> Result<Retention, Error> {
        let whole = cluster_around(&self.path).unwrap_or_else(|| self.path.clone());
        Ok(Retention::read(&whole)?.unwrap_or(Retention::Forever))
    }

    /// The directory of each shard's chains.
    pub fn shards(&self) -> Vec<PathBuf> {
        match self.subject.shards {
            None => vec![self.path.clone()],
            Some(count) => (0..count).map(|shard| shard_path(&self.path, shard)).collect(),
        }
    }

    /// For each shard, its chains from the oldest on.
    pub fn list(&self) -> Result<Vec<Vec<Listing>>, Error> {
        let of_shard = |path: &PathBuf| Chain::all_in(path)?.into_iter().map(Listing::of).collect();
        Ok(self.shards().iter().map(of_shard).collect::<Result<_, Damage>>()?)
    }
}

/// Only the owner can read it, as with a backup. It may exist already.
pub fn create_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).recursive(true).create(path)?;
    sync_parent(path)
}

/// It gets its name when it is committed.
pub fn create_file(path: &Path) -> io::Result<BackupFile> {
    BackupFile::create(path, |_| ()).map_err(io::Error::other)
}

/// Only their owner can read an archive's files, so they must all have the same one.
fn check_owner(archive: &Path) -> Result<(), Error> {
    let (marker, user) = (archive.join(MARKER), rustix::process::geteuid());
    // An ordinary user may begin an archive in a directory that another has opened to them.
    let model = if marker.exists() || !user.is_root() { &marker } else { archive };
    let Ok(owner) = model.metadata().map(|metadata| metadata.uid()) else { return Ok(()) };
    // Some file systems give new files another owner than the process has.
    let owner_of_new_file = || {
        let probe = archive.join(format!(".owner-{}", std::process::id()));
        let metadata = File::create_new(&probe).ok()?.metadata();
        let _ = fs::remove_file(probe);
        Some(metadata.ok()?.uid())
    };
    if owner == user.as_raw() || owner_of_new_file() == Some(owner) {
        return Ok(());
    }
    Err(Error::OtherOwner(model.to_owned(), owner))
}

/// The archive of the cluster, if this is the directory of one of its shards, which has no marker.
fn cluster_around(path: &Path) -> Option<PathBuf> {
    let parent = path.join("..");
    (!path.join(MARKER).exists() && parent.join(MARKER).exists()).then_some(parent)
}

fn shard_path(archive: &Path, shard: u16) -> PathBuf {
    archive.join(format!("shard-{shard}"))
}

/// The outer error means that this version must not use the archive, and the inner one damage.
fn read_marker(archive: &Path) -> Result<Result<Subject, Damage>, Error> {
    let (path, mut text) = (archive.join(MARKER), String::new());
    let damaged = |cause: &str| Ok(Err(Damage::unfit(path.clone(), cause)));
    match File::open(&path).and_then(|it| it.take(MARKER_BYTES_MAX).read_to_string(&mut text)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return damaged("it is missing"),
        Err(error) => return damaged(&format!("cannot read it: {error}")),
        Ok(_) => {}
    }
    let marker: Value =
        serde_json::from_str(text.trim_start_matches('\u{feff}')).unwrap_or_default();
    let shards = marker["shards"].as_u64().and_then(|it| it.try_into().ok()).filter(|&it| it > 0);
    match (marker["format"].as_u64(), marker["name"].as_str()) {
        (Some(FORMAT), Some(name)) => Ok(Ok(Subject { name: name.to_owned(), shards })),
        (Some(format), _) if format > FORMAT => Err(Error::LaterFormat(path, format)),
        _ => damaged("it is damaged"),
    }
}
