//! Which directory holds the certificates of a shard.
//!
//! Mako's shards have processes of the same names, so two shards in one directory would share their
//! CA and their keys. The file `SHARD` therefore says which shard a directory belongs to.

use std::fs;
use std::path::{Path, PathBuf};

use mako_raft::config::cluster::ClusterFile;

use super::{cannot, Pair, CA};
use crate::replicas::Replicas;

const MARKER: &str = "SHARD";
const NAME: &str = "name ";

/// The directory of a shard within that of its cluster.
pub fn of_shard(parent: &Path, number: usize) -> PathBuf {
    parent.join(format!("shard{number}"))
}

/// The directory with the CA that a shard already has. A new CA would renew nothing, so it is an error
/// if the settings name one that is in none of the usual places.
pub fn find(replicas: &Replicas, default: &Path) -> Result<Option<PathBuf>, String> {
    let (owner, settings) = (Owner::of(replicas), &replicas.configuration.settings);
    let is_allowed = |directory: &Path| owner.owns(directory) != Some(false);
    let configured = settings.tls.ca.as_deref().filter(|ca| ca.parent().is_some_and(is_allowed));
    // The machine with the CA's key need not have the paths of the replicas.
    let trusted = configured.and_then(read_certificates).filter(|it| !it.is_empty());
    let has_ca = |directory: &Path| {
        let Some(found) = read_certificates(&Pair::new(directory, CA).cert) else { return false };
        trusted.as_ref().is_none_or(|trusted| found.iter().any(|it| trusted.contains(it)))
    };
    let in_cluster = settings.cluster.as_ref().and_then(|file| {
        let (_, place) = ClusterFile::of(&replicas.configuration).ok()??;
        Some(of_shard(&file.with_file_name("certs"), place.shard.into()))
    });
    let places = [in_cluster.as_deref(), Some(default), configured.and_then(Path::parent)];
    let found = places.into_iter().flatten().filter(|it| is_allowed(it) && has_ca(it));
    match (found.min_by_key(|it| !Pair::new(it, CA).key.exists()), configured) {
        (None, Some(ca)) if trusted.is_some() => Err(format!(
            "the shard uses the CA in {}, which is not in {}. Use --out with the directory of that \
             CA to renew certificates, or with a new directory to create another CA",
            ca.display(),
            default.display()
        )),
        (found, _) => Ok(found.map(Path::to_owned)),
    }
}

fn read_certificates(file: &Path) -> Option<Vec<pem::Pem>> {
    pem::parse_many(fs::read(file).ok()?).ok()
}

/// The lines by which a shard is recognised, even after its file has been edited or copied.
pub struct Owner(Vec<String>);

impl Owner {
    pub fn of(replicas: &Replicas) -> Self {
        let configuration = &replicas.configuration;
        let name = configuration.settings.shard_name.iter().map(|name| format!("{NAME}{name}"));
        let topologies = [&configuration.topology].into_iter().chain(&configuration.former);
        let fingerprints = topologies.map(|it| format!("fingerprint {:016x}", it.fingerprint));
        // Several shards may share a mode file, so only all files together identify one.
        let paths = replicas.files().iter().filter_map(|file| fs::canonicalize(file).ok());
        let files = Some(paths.collect::<Vec<_>>()).filter(|paths| !paths.is_empty());
        Self(name.chain(fingerprints).chain(files.map(|it| format!("files {it:?}"))).collect())
    }

    /// `None` if the directory belongs to no shard yet. Names decide if both sides have one.
    fn owns(&self, directory: &Path) -> Option<bool> {
        let marker = fs::read_to_string(directory.join(MARKER)).ok()?;
        let is_name = |line: &&str| line.starts_with(NAME);
        let ours = || self.0.iter().map(String::as_str);
        Some(match marker.lines().find(is_name).zip(ours().find(is_name)) {
            Some((theirs, ours)) => theirs == ours,
            None => marker.lines().any(|line| ours().any(|own| own == line)),
        })
    }

    /// `certs` beside `file`, or a directory with the file's name if another shard has that one.
    pub fn default_directory(&self, file: &Path) -> PathBuf {
        let stem = file.file_stem().unwrap_or_default().to_string_lossy();
        let [usual, own] = ["certs", &format!("certs-{stem}")].map(|it| file.with_file_name(it));
        match (self.owns(&usual), self.owns(&own)) {
            (Some(false), _) | (None, Some(true)) => own,
            (Some(true) | None, _) => usual,
        }
    }

    pub fn check(&self, directory: &Path) -> Result<(), String> {
        if self.owns(directory) != Some(false) {
            return Ok(());
        }
        Err(format!(
            "{} has the certificates of another shard, and each shard needs a CA of its own; give \
             another directory with --out. If it is the same shard, delete {MARKER} in that directory",
            directory.display()
        ))
    }

    /// Marks the directory, or brings its mark up to date.
    pub fn claim(&self, directory: &Path) -> Result<(), String> {
        let (path, text) = (directory.join(MARKER), self.0.join("\n") + "\n");
        if fs::read_to_string(&path).is_ok_and(|stored| stored == text) {
            return Ok(());
        }
        fs::write(&path, text).map_err(|error| cannot("write", &path, &error))
    }
}
