//! The file `SYNCED` of a data directory: arbitrary, or with a right checksum. Opening the directory
//! finds the whole log, or fails and names that file.

use std::path::Path;
use std::sync::Arc;

use mako_raft::storage::disk::simulated::SimulatedFiles;
use mako_raft::storage::disk::DiskLog;

use super::disk::{options, DIRECTORY};

/// A byte of choices, then the file.
pub fn run(bytes: &[u8]) {
    let Some((&mode, fields)) = bytes.split_first() else { return };
    let files = SimulatedFiles::new();
    let open = || DiskLog::open(Path::new(DIRECTORY), options(), Arc::new(files.clone())).map(drop);
    open().expect("a new directory opens");
    let mut mark = if mode & 2 != 0 { b"MAKOSYN\x01".to_vec() } else { Vec::new() };
    mark.extend(fields);
    if mode & 1 != 0 {
        mark.extend(crc32c::crc32c(&mark).to_le_bytes());
    }
    let is_whole = mark.len() >= 28 && crc32c::crc32c(&mark[..24]).to_le_bytes() == mark[24..28];
    files.replace_contents(&Path::new(DIRECTORY).join("SYNCED"), mark);
    if let Err(error) = open() {
        assert!(is_whole && error.to_string().contains("SYNCED"), "{error}");
    }
}
