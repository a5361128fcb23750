//! Blocks of spilled entries, and the files that hold them.
//!
//! A block is a sequence of length-delimited protobuf entries. The files end with the process, so
//! the position and the checksum of a block are kept in memory only.

use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use protobuf::{CodedInputStream, Message as _};
use raft::eraftpb::Entry;

use crate::storage::disk::files::LogFile;
use crate::storage::disk::DiskError;
use crate::storage::lease;
use crate::storage::snapshot::error::describe;
use crate::storage::snapshot::temporary::spill_file;
use crate::types::checksum::xxh3;

/// A full spill has about this many files. More would free space sooner, but cost descriptors.
const FILES: u64 = 64;
const FILE_BYTES_MIN: u64 = 1 << 20;
const FILE_BYTES_MAX: u64 = 1 << 30;

/// Consecutive entries in a file.
#[derive(Clone)]
pub(super) struct Block {
    file: Arc<dyn LogFile>,
    offset: u64,
    length: usize,
    checksum: u64,
    last_index: u64,
}

impl Block {
    pub fn last_index(&self) -> u64 {
        self.last_index
    }

    pub fn read(&self) -> io::Result<Vec<Entry>> {
        let mut bytes = Vec::new();
        self.file.read_onto(&mut bytes, self.length, self.offset)?;
        if bytes.len() < self.length || xxh3(&bytes) != self.checksum {
            let reason = format!("the block that ends with entry {} is damaged", self.last_index);
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        let bytes = Bytes::from(bytes);
        let mut input = CodedInputStream::from_carllerche_bytes(&bytes);
        let mut entries = Vec::new();
        while !input.eof()? {
            entries.push(input.read_message()?);
        }
        Ok(entries)
    }
}

/// Writes blocks. It keeps a reference to every file, so dropping a block never closes one.
pub(super) struct BlockFiles {
    directory: PathBuf,
    file_bytes: u64,
    /// With their lengths, oldest first.
    files: Vec<(Arc<dyn LogFile>, u64)>,
    buffer: Vec<u8>,
}

impl BlockFiles {
    pub fn new(directory: PathBuf, max_bytes: u64) -> Self {
        let file_bytes = (max_bytes / FILES).clamp(FILE_BYTES_MIN, FILE_BYTES_MAX);
        Self { directory, file_bytes, files: Vec::new(), buffer: Vec::new() }
    }

    pub fn write(&mut self, entries: &[Entry]) -> Result<Block, String> {
        self.buffer.clear();
        let mut last_index = 0;
        for entry in entries {
            entry.write_length_delimited_to_vec(&mut self.buffer).map_err(|e| e.to_string())?;
            last_index = entry.index;
        }
        let length = self.buffer.len();
        let reserve = lease::reserve_bytes(&self.directory);
        let needed = length as u64 + reserve;
        if lease::free_up(&self.directory, needed).is_some_and(|free| free < needed) {
            let (path, reserve) = (self.directory.display(), reserve.div_ceil(1 << 20));
            return Err(format!("not enough free space in {path}: {reserve} MiB must stay free"));
        }
        if self.files.last().is_none_or(|&(_, end)| end >= self.file_bytes) {
            self.files.push((spill_file(&self.directory).map_err(describe)?, 0));
        }
        let (file, end) = self.files.last_mut().expect("a file was just added if there was none");
        let offset = *end;
        file.write_at(&[IoSlice::new(&self.buffer)], offset)
            .map_err(|e| describe(DiskError::io("write a spill file in", &self.directory, e)))?;
        *end += length as u64;
        Ok(Block { file: file.clone(), offset, length, checksum: xxh3(&self.buffer), last_index })
    }

    pub fn has_unused(&self) -> bool {
        self.files.iter().any(|(file, _)| Arc::strong_count(file) == 1)
    }

    /// Frees the space of the files to which no block refers.
    pub fn close_unused(&mut self) {
        self.files.retain(|(file, _)| Arc::strong_count(file) > 1);
    }
}
