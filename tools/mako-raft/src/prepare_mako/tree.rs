//! Reads the files of a source tree, and replaces all of a set or none.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{fchown, MetadataExt};
use std::path::{Path, PathBuf};

use super::text;

/// `None` stands for a file that does not exist.
pub struct Change {
    pub path: String,
    pub old: Option<String>,
    pub new: Option<String>,
}

pub struct Tree {
    root: PathBuf,
    _lock: File,
}

impl Tree {
    /// Waits for any other run on the same tree.
    pub fn open(directory: &Path) -> io::Result<Self> {
        let root = directory.canonicalize()?;
        if !root.is_dir() {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        let lock = File::open(&root)?;
        // Some network file systems cannot lock a directory, and a single run is safe without it.
        let _ = lock.lock();
        Ok(Self { root, _lock: lock })
    }

    pub fn read(&self, path: &str) -> io::Result<String> {
        let path = self.root.join(path).canonicalize()?;
        if !path.starts_with(&self.root) || !path.is_file() {
            let problem = format!("{} is not a regular file inside the tree", path.display());
            return Err(io::Error::other(problem));
        }
        Ok(text::decode(&fs::read(path)?))
    }

    /// Writes every new file beside the old one, and only then renames them, in the given order.
    pub fn write(&self, changes: &[Change]) -> Result<(), String> {
        let failure = |change: &Change, error| format!("cannot write {}: {error}", change.path);
        let mut staged = Vec::new();
        for (index, change) in changes.iter().enumerate() {
            let file = self.stage(index, &change.path, change.new.as_deref());
            staged.push(file.map_err(|error| failure(change, error) + ". Nothing was changed")?);
        }
        for (index, file) in staged.into_iter().enumerate() {
            if let Err(error) = file.commit() {
                let state = match self.roll_back(&changes[..index]) {
                    Ok(()) => "Nothing was changed".to_owned(),
                    Err(error) => format!(
                        "The tree is partly changed, and cannot be restored: {error}. Fix the \
                         cause, and repeat the command"
                    ),
                };
                return Err(format!("{}. {state}", failure(&changes[index], error)));
            }
        }
        Ok(())
    }

    fn roll_back(&self, changes: &[Change]) -> io::Result<()> {
        for (index, change) in changes.iter().enumerate().rev() {
            self.stage(index, &change.path, change.old.as_deref())?.commit()?;
        }
        Ok(())
    }

    fn stage(&self, index: usize, path: &str, contents: Option<&str>) -> io::Result<StagedFile> {
        let target = self.root.join(path);
        // A symbolic link must remain one.
        let target = target.canonicalize().unwrap_or(target);
        let Some(contents) = contents else { return Ok(StagedFile { target, temporary: None }) };
        let temporary = target.with_file_name(format!(".mako-raft-new-{index}"));
        // An interrupted run may have left it.
        let _ = fs::remove_file(&temporary);
        let mut file = File::create_new(&temporary)?;
        let staged = StagedFile { target, temporary: Some(temporary) };
        if let Ok(old) = staged.target.metadata() {
            // Only root can keep another user as the owner.
            let _ = fchown(&file, Some(old.uid()), Some(old.gid()));
            file.set_permissions(old.permissions())?;
        }
        file.write_all(&text::encode(contents))?;
        file.sync_all()?;
        Ok(staged)
    }
}

struct StagedFile {
    target: PathBuf,
    /// `None` removes the target.
    temporary: Option<PathBuf>,
}

impl StagedFile {
    fn commit(self) -> io::Result<()> {
        match &self.temporary {
            Some(temporary) => fs::rename(temporary, &self.target),
            None => fs::remove_file(&self.target),
        }
    }
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        if let Some(temporary) = &self.temporary {
            let _ = fs::remove_file(temporary);
        }
    }
}
