//! A temporary directory for one test or shard.

use std::fs;
use std::io::ErrorKind;
use std::ops::Deref;
use std::path::{Path, PathBuf};

const TAIL_LINES: usize = 40;

/// Dropping it removes the directory, so drop the processes that use it first. After a panic the
/// directory is kept, and the end of each `*.log` file in it is printed.
pub struct Scratch(PathBuf);

impl Scratch {
    pub fn create() -> Self {
        let parent = std::path::absolute(std::env::temp_dir()).unwrap();
        let mut number = 0;
        loop {
            let path = parent.join(format!("mako-raft-test-{}-{number}", std::process::id()));
            match fs::create_dir(&path) {
                Ok(()) => return Self(path),
                Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
                Err(error) => panic!("cannot create {}: {error}", path.display()),
            }
        }
    }

    /// Writes a file into the directory, and returns its path.
    pub fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.join(name);
        fs::write(&path, text).unwrap();
        path
    }

    fn print_logs(&self) {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let mut logs: Vec<_> = entries.map(|entry| entry.path()).collect();
        logs.retain(|path| path.extension().is_some_and(|it| it == "log"));
        logs.sort();
        for path in logs {
            eprintln!("\n== {}", path.display());
            let bytes = fs::read(path).unwrap_or_default();
            let log = String::from_utf8_lossy(&bytes);
            for line in log.lines().skip(log.lines().count().saturating_sub(TAIL_LINES)) {
                eprintln!("{line}");
            }
        }
    }
}

impl Deref for Scratch {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_logs();
            eprintln!("\nThe files are kept in {}", self.display());
        } else {
            fs::remove_dir_all(&self.0).unwrap();
        }
    }
}
