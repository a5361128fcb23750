//! The readable scenarios in `transcripts/`.

use std::path::{Path, PathBuf};

use crate::sim::transcript::play;

pub fn transcripts() -> Vec<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/simulation/transcripts");
    let mut paths: Vec<_> =
        std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort_by_key(|path| path.file_name()?.to_str()?.split('-').next()?.parse::<u32>().ok());
    paths
}

/// The documentation names them by their numbers.
#[test]
fn transcripts_are_numbered_without_a_gap() {
    for (path, number) in transcripts().iter().zip(1..) {
        let name = path.file_name().unwrap().to_string_lossy();
        assert!(name.starts_with(&format!("{number:02}-")), "transcript {number} is called {name}");
    }
}

/// `MAKO_RAFT_ACCEPT=1` rewrites the files instead. Read the difference before you commit it.
#[test]
fn scenarios_come_out_as_their_transcripts_say() {
    let (paths, mut different) = (transcripts(), Vec::new());
    assert!(paths.len() >= 100, "{} transcripts", paths.len());
    for path in paths {
        let expected = std::fs::read_to_string(&path).unwrap();
        match play(&expected) {
            Ok(played) if played == expected => {}
            Ok(played) if std::env::var_os("MAKO_RAFT_ACCEPT").is_some() => {
                std::fs::write(&path, played).unwrap()
            }
            Ok(text) | Err(text) => different.push(format!("{}, now:\n{text}", path.display())),
        }
    }
    assert!(different.is_empty(), "{}", different.join("\n"));
}
