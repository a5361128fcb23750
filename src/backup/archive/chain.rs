//! The directory of one chain. A file is opened only if its contents agree with its name.

use std::ffi::OsStr;
use std::fmt;
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};

use super::increment::IncrementReader;
use super::names::{BackupName, ChainName, FileName, IncrementName};
use crate::backup::{ReadError, Reader};
use crate::sys::descriptors;

fn foreign() -> ReadError {
    let cause = "its contents do not match its name, so it is from another archive or chain";
    ReadError::Unfit(cause.to_owned())
}

/// A file or directory that cannot be used.
#[derive(Debug)]
pub struct Damage {
    /// The file.
    pub path: PathBuf,
    /// What is wrong with it.
    pub cause: ReadError,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path.display(), self.cause)
    }
}

impl Damage {
    /// For a file that can be read, but does not have what is needed.
    pub fn unfit(path: PathBuf, cause: impl Into<String>) -> Self {
        Self { path, cause: ReadError::Unfit(cause.into()) }
    }
}

impl std::error::Error for Damage {}

impl From<Damage> for String {
    fn from(damage: Damage) -> Self {
        damage.to_string()
    }
}

/// Backups and increments of one uninterrupted history.
#[derive(Clone, Debug)]
pub struct Chain {
    name: ChainName,
    path: PathBuf,
}

impl Chain {
    /// The chain of this name in one shard's archive. It need not exist.
    pub fn new(archive: &Path, name: ChainName) -> Self {
        Self { name, path: archive.join(name.to_string()) }
    }

    /// The chains in one shard's archive, the oldest first.
    pub fn all_in(archive: &Path) -> Result<Vec<Self>, Damage> {
        let mut chains = Vec::new();
        for_each_name(archive, &mut |name| {
            chains
                .extend(name.to_str().and_then(ChainName::parse).map(|it| Self::new(archive, it)));
        })?;
        chains.sort_by_key(|chain| (chain.name.number, chain.name.id));
        Ok(chains)
    }

    /// The name of its directory.
    pub fn name(&self) -> ChainName {
        self.name
    }

    /// Its directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The path of one of its files.
    pub fn file(&self, name: &dyn fmt::Display) -> PathBuf {
        self.path.join(name.to_string())
    }

    /// Visits its files in any order, without collecting them. An unknown name comes as an error.
    pub fn for_each(&self, visit: &mut dyn FnMut(Result<FileName, &OsStr>)) -> Result<(), Damage> {
        for_each_name(&self.path, &mut |name| {
            visit(name.to_str().and_then(FileName::parse).ok_or(name));
        })
    }

    /// Reads the header of an increment.
    pub fn open_increment(
        &self,
        name: &IncrementName,
    ) -> Result<IncrementReader<BufReader<File>>, Damage> {
        self.open(name, |file| {
            let reader = IncrementReader::new(file)?;
            let header = reader.header();
            let is_ours = IncrementName::of(header) == *name && header.lineage == self.name.lineage;
            is_ours.then_some(reader).ok_or_else(foreign)
        })
    }

    /// Reads a whole increment, and returns the hash of its last entry.
    pub fn verify_increment(&self, name: &IncrementName) -> Result<u64, Damage> {
        self.open_increment(name)?.finish().map_err(|cause| self.damage(name, cause))
    }

    /// Reads the header of a backup.
    pub fn open_backup(&self, name: &BackupName) -> Result<Reader<BufReader<File>>, Damage> {
        self.open(name, |file| {
            let reader = Reader::new(file)?;
            let summary = reader.summary();
            let found = (summary.holdings.lineage, summary.first_point());
            (found == (self.name.lineage, name.first)).then_some(reader).ok_or_else(foreign)
        })
    }

    /// Reads a whole backup.
    pub fn verify_backup(&self, name: &BackupName) -> Result<(), Damage> {
        let mut reader = self.open_backup(name)?;
        while reader.next_item().map_err(|cause| self.damage(name, cause))?.is_some() {}
        if reader.summary().last != name.last {
            return Err(self.damage(name, foreign()));
        }
        Ok(())
    }

    /// Reads a whole file of either kind.
    pub fn verify(&self, name: &FileName) -> Result<(), Damage> {
        match name {
            FileName::Backup(name) => self.verify_backup(name),
            FileName::Increment(name) => self.verify_increment(name).map(drop),
        }
    }

    fn open<T>(
        &self,
        name: &dyn fmt::Display,
        read: impl FnOnce(BufReader<File>) -> Result<T, ReadError>,
    ) -> Result<T, Damage> {
        let file = descriptors::open_file(self.file(name)).map_err(ReadError::Io);
        file.map(BufReader::new).and_then(read).map_err(|cause| self.damage(name, cause))
    }

    fn damage(&self, name: &dyn fmt::Display, cause: ReadError) -> Damage {
        Damage { path: self.file(name), cause }
    }
}

fn for_each_name(directory: &Path, visit: &mut dyn FnMut(&OsStr)) -> Result<(), Damage> {
    let failed = |error| Damage { path: directory.to_owned(), cause: ReadError::Io(error) };
    for entry in descriptors::read_dir(directory).map_err(failed)? {
        visit(&entry.map_err(failed)?.file_name());
    }
    Ok(())
}
