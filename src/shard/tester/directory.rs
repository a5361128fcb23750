//! The temporary directory of the host that is being tested.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{symlink, DirBuilderExt};
use std::path::{Path, PathBuf};

use crate::shard::run_id;
use crate::sys::descriptors;

/// It is removed when this is dropped.
pub struct Directory {
    root: PathBuf,
}

impl Directory {
    pub fn create() -> io::Result<Self> {
        let root = std::env::temp_dir().join(format!("mako-raft-test-{:016x}", run_id::random()));
        DirBuilder::new().mode(0o700).create(&root)?;
        let directory = Self { root };
        fs::create_dir(directory.path())?;
        Ok(directory)
    }

    /// The host's directory.
    pub fn path(&self) -> PathBuf {
        self.root.join("host")
    }

    /// Leaves the files as they are now, as a kill would, whatever `stop` then writes to them.
    pub fn preserve_through(&self, stop: impl FnOnce()) -> io::Result<()> {
        let copy = self.root.join("copy");
        copy_tree(&self.path(), &copy)?;
        stop();
        fs::remove_dir_all(self.path())?;
        fs::rename(copy, self.path())
    }

    pub fn clear(&self) -> io::Result<()> {
        fs::remove_dir_all(self.path())?;
        fs::create_dir(self.path())
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // What is left lies where temporary files are expected.
        let _ = fs::remove_dir_all(&self.root);
    }
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in descriptors::read_dir(from)? {
        let entry = entry?;
        let (kind, from, to) = (entry.file_type()?, entry.path(), to.join(entry.file_name()));
        if kind.is_dir() {
            copy_tree(&from, &to)?;
        } else if kind.is_symlink() {
            symlink(fs::read_link(from)?, to)?;
        } else if kind.is_file() {
            let mut copy = descriptors::open(|| fs::File::create_new(&to))?;
            io::copy(&mut descriptors::open_file(from)?, &mut copy)?;
        }
    }
    Ok(())
}
