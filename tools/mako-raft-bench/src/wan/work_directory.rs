//! A directory that is removed even if the benchmark is interrupted or killed, because it can hold many gigabytes.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::scratch::Scratch;

/// The second attempt covers a replica that created a file just before it died.
const REMOVE_AT_END_OF_INPUT: &str =
    r#"read -r _; rm -rf -- "$1" 2>/dev/null || { sleep 1; rm -rf -- "$1"; }"#;

pub struct WorkDirectory {
    scratch: Scratch,
    cleaner: Child,
}

impl WorkDirectory {
    pub fn new(parent: Option<&Path>) -> Result<Self, String> {
        let scratch = Scratch::new(parent)?;
        let cleaner = Command::new("sh")
            .args(["-c", REMOVE_AT_END_OF_INPUT, "sh"])
            .arg(scratch.path())
            .stdin(Stdio::piped())
            // Ctrl-C reaches only the terminal's process group.
            .process_group(0)
            .spawn()
            .map_err(|error| format!("cannot start sh: {error}"))?;
        Ok(Self { scratch, cleaner })
    }

    pub fn path(&self) -> &Path {
        self.scratch.path()
    }
}

impl Drop for WorkDirectory {
    fn drop(&mut self) {
        // `wait` closes the cleaner's input first.
        let _ = self.cleaner.wait();
    }
}
