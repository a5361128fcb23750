//! An archive as a whole: the file `archive.json`, and the chains of one shard or of each `shard-N`.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use mako_raft::backup::archive::{Chain, Listing};
use mako_raft::backup::{sync_parent, BackupFile, Output as _};
use serde_json::{json, Value};

const MARKER: &str = "archive.json";
const MARKER_BYTES_MAX: u64 = 64 << 10;
const FORMAT: u64 = 1;

/// The shard or the cluster that an archive belongs to.
#[derive(Clone, PartialEq)]
pub struct Subject {
    /// Empty for a shard without a name.
    pub name: String,
    /// Only a cluster has this.
    pub shards: Option<u16>,
}

impl Subject {
    fn describe(&self) -> String {
        match (self.shards, &self.name) {
            (Some(shards), name) => format!("the cluster {name:?} with {shards} shards"),
            (None, name) if name.is_empty() => "a shard without a name".to_owned(),
            (None, name) => format!("the shard {name:?}"),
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
    pub fn open(path: &Path) -> Result<Self, String> {
        if !Self::is_one(path) {
            return Err(match fs::read_dir(path) {
                Err(error) if error.kind() != ErrorKind::NotADirectory => {
                    format!("cannot read {}: {error}", path.display())
                }
                _ => format!("{} is not an archive", path.display()),
            });
        }
        let subject = read_marker(path)?.unwrap_or_else(|cause| {
            // One shard of a cluster has none.
            if !path.join("..").join(MARKER).exists() {
                crate::complain(&format!("warning: {cause}"));
            }
            let shards = (0..u16::MAX).take_while(|&it| shard_path(path, it).exists()).count();
            Subject { name: String::new(), shards: (shards > 0).then_some(shards as u16) }
        });
        Ok(Self { path: path.to_owned(), subject })
    }

    /// Creates it if necessary. No other archiver can use it while the returned file is open.
    pub fn lock(path: &Path, subject: Subject) -> Result<(Self, File), String> {
        let (marker, place) = (path.join(MARKER), path.display());
        let failed = |error: io::Error| format!("cannot use {place}: {error}");
        create_directory(path).map_err(failed)?;
        if !Self::is_one(path) {
            let is_ignored = |name: &str| {
                name == "lost+found" || name.starts_with('.') || name.starts_with(MARKER)
            };
            let mut names = fs::read_dir(path).map_err(failed)?.flatten().map(|it| it.file_name());
            if let Some(name) = names.find(|it| !is_ignored(&it.to_string_lossy())) {
                return Err(format!("{place} is neither empty nor an archive: it has {name:?}"));
            }
        }
        if !marker.exists() {
            let text = json!({"format": FORMAT, "name": subject.name, "shards": subject.shards});
            let mut file = BackupFile::create(&marker, |_| ())?;
            writeln!(file, "{text}").and_then(|()| file.commit()).map_err(failed)?;
        }
        let found = read_marker(path)?.map_err(|cause| format!("{cause}; delete that file"))?;
        // A shard can be given a name later.
        if found != subject && !(found.name.is_empty() && found.shards == subject.shards) {
            return Err(format!(
                "{place} is the archive of {}, but the files describe {}; use another directory",
                found.describe(),
                subject.describe()
            ));
        }
        // NFS grants an exclusive lock only to a writer. Some file systems have no locks at all.
        let lock = File::options().write(true).open(&marker).map_err(failed)?;
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Err(format!("another archiver is writing to {place}"));
        }
        let archive = Self { path: path.to_owned(), subject };
        archive.shards().iter().try_for_each(|it| create_directory(it)).map_err(failed)?;
        Ok((archive, lock))
    }

    pub fn is_cluster(&self) -> bool {
        self.subject.shards.is_some()
    }

    /// The directory of each shard's chains.
    pub fn shards(&self) -> Vec<PathBuf> {
        match self.subject.shards {
            None => vec![self.path.clone()],
            Some(count) => (0..count).map(|shard| shard_path(&self.path, shard)).collect(),
        }
    }

    /// For each shard, its chains from the oldest on.
    pub fn list(&self) -> Result<Vec<Vec<Listing>>, String> {
        let of_shard = |path: &PathBuf| Chain::all_in(path)?.into_iter().map(Listing::of).collect();
        self.shards().iter().map(of_shard).collect()
    }
}

/// Only the owner can read it, as with a backup. It may exist already.
pub fn create_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).recursive(true).create(path)?;
    sync_parent(path)
}

fn shard_path(archive: &Path, shard: u16) -> PathBuf {
    archive.join(format!("shard-{shard}"))
}

/// The outer error means that this version must not use the archive, and the inner one damage.
fn read_marker(archive: &Path) -> Result<Result<Subject, String>, String> {
    let (path, mut text) = (archive.join(MARKER), String::new());
    let place = path.display();
    match File::open(&path).and_then(|it| it.take(MARKER_BYTES_MAX).read_to_string(&mut text)) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Ok(Err(format!("{place} is missing")))
        }
        Err(error) => return Ok(Err(format!("cannot read {place}: {error}"))),
        Ok(_) => {}
    }
    let marker: Value =
        serde_json::from_str(text.trim_start_matches('\u{feff}')).unwrap_or_default();
    let shards = marker["shards"].as_u64().and_then(|it| it.try_into().ok()).filter(|&it| it > 0);
    match (marker["format"].as_u64(), marker["name"].as_str()) {
        (Some(FORMAT), Some(name)) => Ok(Ok(Subject { name: name.to_owned(), shards })),
        (Some(format), _) if format > FORMAT => {
            Err(format!("{place} names format {format}, which needs a later version"))
        }
        _ => Ok(Err(format!("{place} is damaged"))),
    }
}
