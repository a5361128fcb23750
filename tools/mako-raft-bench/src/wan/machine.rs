//! What the figures were taken on, without naming the machine.

use std::fs;
use std::path::Path;
use std::process::Command;

fn line_of(path: &str, key: &str) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    let line = text.lines().find(|line| line.starts_with(key))?;
    Some(line.split_once(':')?.1.trim().to_owned())
}

/// Processor, cores, memory, kernel.
pub fn describe() -> String {
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let model =
        line_of("/proc/cpuinfo", "model name").unwrap_or_else(|| "unknown processor".into());
    let memory = line_of("/proc/meminfo", "MemTotal").unwrap_or_default();
    let kib: u64 = memory.split(' ').next().and_then(|kib| kib.parse().ok()).unwrap_or(0);
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let kernel = kernel.split('-').next().unwrap_or_default().trim();
    format!("{model}, {cores} cores, {} GiB of memory, Linux {kernel}", kib >> 20)
}

/// A change below these paths can change a figure.
const LIBRARY_PATHS: [&str; 6] =
    [":/crates", ":/src", ":/include", ":/tools/library", ":/Cargo.toml", ":/Cargo.lock"];

/// `None` if it fails.
fn git(directory: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").current_dir(directory).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The commit that was built, when this runs in its work tree; marked when files differ from it.
pub fn commit() -> String {
    let here = Path::new(".");
    let Some(commit) = git(here, &["rev-parse", "--short=8", "HEAD"]) else {
        return "unknown".into();
    };
    let status = [&["status", "--porcelain", "--", ":/tools/mako-raft-bench"][..], &LIBRARY_PATHS];
    if git(here, &status.concat()).is_some_and(|out| !out.is_empty()) {
        format!("{commit} and changes")
    } else {
        commit
    }
}

/// Whether the work tree around `directory` has the library of `commit`. False if that is unknown.
pub fn has_library_of(directory: &Path, commit: &str) -> bool {
    let diff = [&["diff", "--quiet", "--end-of-options", commit, "--"][..], &LIBRARY_PATHS];
    git(directory, &diff.concat()).is_some()
}

/// Today, by the system's own calendar; empty where it has none.
pub fn date() -> String {
    let output = Command::new("date").arg("+%Y-%m-%d").output().ok();
    output
        .map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_to_the_library_outdates_a_commit() {
        let tree = tempfile::tempdir().unwrap();
        let [docs, source] = ["docs", "src"].map(|it| tree.path().join(it));
        let write = |directory: &Path, text| {
            crate::wan::files::save(&directory.join("file"), text).unwrap()
        };
        write(&docs, "old");
        write(&source, "old");
        let run = |arguments| git(tree.path(), arguments).unwrap();
        run(&["init"]);
        run(&["add", "."]);
        let old = run(&["write-tree"]);
        write(&docs, "new");
        assert!(
            has_library_of(&docs, &old) && !has_library_of(&docs, &format!("{old} and changes"))
        );
        write(&source, "new");
        assert!(!has_library_of(&docs, &old));
    }
}
