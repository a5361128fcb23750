//! The backup of a cluster in a directory: a part for each shard, and a manifest that is written last.
//!
//! Each part ends with the opening of one cluster epoch, and the manifest has that opening's checksum.
//! The names of the files include the epoch, so a directory can hold several backups.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};

use mako_raft::backup::{BackupFile, ClusterManifest, Output as _};

use super::{examine, Contents};
use crate::Unfinished;

pub struct BackupSet<'a> {
    directory: &'a Path,
    epoch: u64,
}

/// A part that has been read to its end.
pub struct Part {
    path: PathBuf,
    pub contents: Contents,
    /// That of the set to which it belongs.
    pub manifest: ClusterManifest,
}

impl Part {
    pub fn check_match(&self, manifest: &ClusterManifest, source: &Path) -> Result<(), String> {
        if self.manifest == *manifest {
            return Ok(());
        }
        Err(format!(
            "{} and {} are from different backups, and would restore to a halted cluster. The \
             numbers of epochs repeat after a restore, so give each backup a directory of its own.",
            self.path.display(),
            source.display()
        ))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl<'a> BackupSet<'a> {
    pub fn new(directory: &'a Path, epoch: u64) -> Self {
        Self { directory, epoch }
    }

    /// Every set of which the directory has a file, the lowest epoch first.
    pub fn all_in(directory: &'a Path) -> Result<Vec<Self>, String> {
        let files: Vec<_> = fs::read_dir(directory)
            .and_then(Iterator::collect)
            .map_err(|error| format!("cannot read {}: {error}", directory.display()))?;
        let epochs: BTreeSet<u64> =
            files.iter().filter_map(|it| epoch_of(it.file_name().to_str()?)).collect();
        Ok(epochs.into_iter().map(|epoch| Self::new(directory, epoch)).collect())
    }

    /// The set of this epoch, or else the only one.
    pub fn choose(directory: &'a Path, epoch: Option<u64>) -> Result<Self, Unfinished> {
        if let Some(epoch) = epoch {
            return Ok(Self::new(directory, epoch));
        }
        let epochs: Vec<u64> = Self::all_in(directory)?.iter().map(|it| it.epoch).collect();
        let name = directory.display();
        match epochs[..] {
            [epoch] => Ok(Self::new(directory, epoch)),
            [] => Err(format!("{name} is a directory, and has no backup of a cluster").into()),
            _ => Err(Unfinished::Arguments(format!(
                "{name} has backups of the epochs {epochs:?}; choose one with --epoch"
            ))),
        }
    }

    pub fn part_path(&self, shard: usize) -> PathBuf {
        self.directory.join(ClusterManifest::part_name(self.epoch, shard))
    }

    fn manifest_path(&self) -> PathBuf {
        self.directory.join(format!("epoch{}.manifest", self.epoch))
    }

    pub fn read_part(&self, shard: usize) -> Result<Part, String> {
        let path = self.part_path(shard);
        let contents = examine(&path)?;
        match contents.place.as_ref().zip(contents.opening.as_ref()) {
            Some((place, opening))
                if (usize::from(place.shard), opening.epoch) == (shard, self.epoch) =>
            {
                Ok(Part { path, manifest: ClusterManifest::new(place, opening), contents })
            }
            _ => Err(format!(
                "{} is not the part of shard {shard} in a backup of epoch {}",
                path.display(),
                self.epoch
            )),
        }
    }

    fn read_manifest(&self) -> Result<Option<ClusterManifest>, String> {
        let (path, mut bytes) = (self.manifest_path(), Vec::new());
        let limit = ClusterManifest::BYTES_MAX as u64 + 1;
        match File::open(&path).and_then(|file| file.take(limit).read_to_end(&mut bytes)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(format!("cannot read {}: {error}", path.display())),
            Ok(_) => ClusterManifest::parse(&bytes)
                .map(Some)
                .map_err(|cause| format!("{}: {cause}", path.display())),
        }
    }

    /// All parts must be known to match `part`. Returns whether the manifest is new.
    pub fn write_manifest(&self, part: &Part) -> Result<bool, String> {
        let path = self.manifest_path();
        if let Some(stored) = self.read_manifest()? {
            return part.check_match(&stored, &path).map(|()| false);
        }
        let mut file = BackupFile::create(&path, |_| ()).map_err(|error| error.to_string())?;
        let written =
            file.write_all(part.manifest.to_json().as_bytes()).and_then(|()| file.commit());
        written.map(|()| true).map_err(|error| format!("cannot write {}: {error}", path.display()))
    }

    /// Reads all parts, and describes them. Release 0.4.0 wrote no manifest, so without one the
    /// parts are compared with the first.
    pub fn verify(&self) -> Result<String, String> {
        let read = |shard| match self.part_path(shard) {
            path if path.exists() => self.read_part(shard),
            path => Err(format!(
                "The backup of epoch {} is not complete: {} is missing.",
                self.epoch,
                path.display()
            )),
        };
        let (stored, first) = (self.read_manifest()?, read(0)?);
        if let Some(manifest) = &stored {
            first.check_match(manifest, &self.manifest_path())?;
        }
        let mut text = first.contents.description.clone();
        for shard in 1..first.manifest.shards() {
            let part = read(shard)?;
            part.check_match(&first.manifest, &first.path)?;
            text += &part.contents.description;
        }
        Ok(format!("{text}The backup of the cluster at epoch {} is complete.\n", self.epoch))
    }

    /// The number of its parts.
    pub fn shards(&self) -> Result<usize, String> {
        match self.read_manifest()? {
            Some(manifest) => Ok(manifest.shards()),
            None => Ok(self.read_part(0)?.manifest.shards()),
        }
    }

    /// The part of `shard`, once it is known to belong to a complete set. With a manifest, the other
    /// parts need not be here.
    pub fn verified_part(&self, shard: usize) -> Result<PathBuf, String> {
        match self.read_manifest()? {
            Some(manifest) => {
                self.read_part(shard)?.check_match(&manifest, &self.manifest_path())?
            }
            None => drop(self.verify()?),
        }
        Ok(self.part_path(shard))
    }
}

fn epoch_of(file_name: &str) -> Option<u64> {
    let rest = file_name.strip_prefix("epoch")?;
    let of_part = || Some(rest.strip_suffix(".backup")?.split_once("-shard")?.0);
    rest.strip_suffix(".manifest").or_else(of_part)?.parse().ok()
}

/// `mako-raft log verify` for a directory with such sets.
pub fn verify_all(directory: &Path) -> Result<String, Unfinished> {
    let mut problems = Vec::new();
    for set in BackupSet::all_in(directory)? {
        match set.verify() {
            Ok(text) => _ = crate::print(&text),
            Err(problem) => problems.push(problem),
        }
    }
    if problems.is_empty() {
        return Ok(String::new());
    }
    Err(problems.join("\n").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Permissions do not stop root, so a missing directory causes the error.
    #[test]
    fn a_directory_that_cannot_be_listed_does_not_pass_for_an_empty_one() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("missing");
        for outcome in [BackupSet::choose(&directory, None).err(), verify_all(&directory).err()] {
            let Some(Unfinished::Failed(text)) = outcome else { panic!("it did not fail") };
            assert!(text.starts_with(&format!("cannot read {}: ", directory.display())), "{text}");
        }
        assert!(BackupSet::choose(&directory, Some(7)).is_ok(), "a given epoch needs no listing");
    }
}
