//! The committed entries between the stored snapshot and a Raft log that starts later.
//!
//! ```text
//! state-entries   blocks of: length u32 | XXH3 u64 | the entries, encoded as for a peer
//! ```
//!
//! The file ends before the first block that is torn, damaged or out of sequence. That can only
//! leave a gap, which the replica then closes. Earlier releases remove the file because of its name,
//! so it needs no level.

use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::Bytes;
use raft::eraftpb::Entry;

use crate::ids::{GroupId, LogIndex};
use crate::storage::disk::files::OpenMode;
use crate::storage::disk::{Directory, DiskError};
use crate::types::checksum::xxh3;
use crate::types::message::PeerMessage;
use crate::types::snapshot::GapSpan;
use crate::types::wire;

use super::part::PartFile;

pub(super) const NAME: &str = "state-entries";

const HEADER_BYTES: usize = 12;

/// A block ends with the entry that reaches this size.
const BLOCK_BYTES: usize = 2 << 20;

#[derive(Clone, Copy)]
struct Block {
    offset: u64,
    last: LogIndex,
}

/// An open gap file, and the position of its intact blocks.
pub struct GapFile {
    file: Arc<PartFile>,
    blocks: Vec<Block>,
    length: u64,
    span: Option<GapSpan>,
}

impl GapFile {
    /// Reads the whole file. `None` if there is none.
    pub(in crate::storage) fn open(directory: &Directory) -> Result<Option<Self>, DiskError> {
        if !directory.names()?.iter().any(|name| name == NAME) {
            return Ok(None);
        }
        let mut gap = Self::empty(directory, OpenMode::Existing)?;
        while let Some((lineage, entries, bytes)) = gap.read_block(gap.length)? {
            if gap.span.is_some() && !gap.is_continued_by(&entries) {
                break;
            }
            gap.add_block(lineage, &entries, bytes);
        }
        Ok(Some(gap))
    }

    /// Replaces the file with an empty one.
    pub(super) fn create(directory: &Directory) -> Result<Self, DiskError> {
        Self::remove(directory)?;
        let gap = Self::empty(directory, OpenMode::CreateIfMissing)?;
        directory.sync()?;
        Ok(gap)
    }

    pub(super) fn remove(directory: &Directory) -> Result<(), DiskError> {
        if !directory.names()?.iter().any(|name| name == NAME) {
            return Ok(());
        }
        let _freed_in_steps = Self::empty(directory, OpenMode::Existing)?;
        directory.remove(NAME)
    }

    fn empty(directory: &Directory, mode: OpenMode) -> Result<Self, DiskError> {
        let file = PartFile::durable(directory.file(NAME, mode)?, directory.path_of(NAME));
        Ok(Self { file, blocks: Vec::new(), length: 0, span: None })
    }

    /// The entries that are intact, if there are any.
    pub fn span(&self) -> Option<GapSpan> {
        self.span
    }

    pub(super) fn bytes(&self) -> u64 {
        self.length
    }

    /// The stored entries after `after`, up to the end of their block.
    ///
    /// # Errors
    /// The next entry is not in the file, or cannot be read.
    pub fn read(&self, after: LogIndex) -> Result<Vec<Entry>, DiskError> {
        let block = self.blocks.get(self.blocks.partition_point(|block| block.last <= after));
        let found = block.map(|block| self.read_block(block.offset)).transpose()?.flatten();
        let mut entries = found.map_or_else(Vec::new, |(_, entries, _)| entries);
        entries.retain(|entry| entry.index > after.0);
        if entries.first().is_none_or(|first| first.index != after.0 + 1) {
            let cause = io::Error::other(format!("the entry after {after} is damaged or missing"));
            return Err(self.error("read", cause));
        }
        Ok(entries)
    }

    pub(super) fn is_continued_by(&self, entries: &[Entry]) -> bool {
        self.span.zip(entries.first()).is_some_and(|(span, next)| next.index == span.through.0 + 1)
    }

    /// Appends consecutive entries. They are durable after [`GapFile::sync`].
    pub(super) fn append(&mut self, lineage: u64, mut entries: &[Entry]) -> Result<(), DiskError> {
        while !entries.is_empty() {
            let mut bytes = 0;
            let is_last = |entry: &Entry| {
                bytes += entry.data.len();
                bytes >= BLOCK_BYTES
            };
            let count = entries.iter().position(is_last).map_or(entries.len(), |last| last + 1);
            let block;
            (block, entries) = entries.split_at(count);
            let body =
                wire::encode(GroupId(0), &PeerMessage::Entries(lineage, block.to_vec())).joined();
            let (length, checksum) = ((body.len() as u32).to_le_bytes(), xxh3(&body).to_le_bytes());
            let pieces = [&length[..], &checksum, &body].map(IoSlice::new);
            self.file
                .handle()
                .write_at(&pieces, self.length)
                .map_err(|e| self.error("write", e))?;
            self.add_block(lineage, block, HEADER_BYTES + body.len());
        }
        Ok(())
    }

    pub(super) fn sync(&self) -> Result<(), DiskError> {
        self.file.handle().sync().map_err(|error| self.error("sync", error))?;
        self.file.handle().forget(0..self.length);
        Ok(())
    }

    fn add_block(&mut self, lineage: u64, entries: &[Entry], bytes: usize) {
        let Some((first, last)) = entries.first().zip(entries.last()) else { return };
        let after = self.span.map_or(LogIndex(first.index - 1), |span| span.after);
        self.span = Some(GapSpan { lineage, after, through: LogIndex(last.index) });
        self.blocks.push(Block { offset: self.length, last: LogIndex(last.index) });
        self.length += bytes as u64;
    }

    /// The lineage, the entries and the size of the block at `offset`, if it is intact.
    fn read_block(&self, offset: u64) -> Result<Option<(u64, Vec<Entry>, usize)>, DiskError> {
        let (file, failed) = (self.file.handle(), |error| self.error("read", error));
        let (mut length, mut checksum) = ([0; 4], [0; 8]);
        file.read_at(&mut length, offset).map_err(failed)?;
        file.read_at(&mut checksum, offset + 4).map_err(failed)?;
        let (start, length) = (offset + HEADER_BYTES as u64, u32::from_le_bytes(length));
        if start + u64::from(length) > file.length().map_err(failed)? {
            return Ok(None);
        }
        let mut body = Vec::new();
        file.read_onto(&mut body, length as usize, start).map_err(failed)?;
        if xxh3(&body) != u64::from_le_bytes(checksum) {
            return Ok(None);
        }
        let Ok((_, PeerMessage::Entries(lineage, entries))) = wire::decode(Bytes::from(body))
        else {
            return Ok(None);
        };
        let is_consecutive = entries.first().is_some_and(|first| first.index > 0)
            && entries.is_sorted_by(|one, next| one.index.checked_add(1) == Some(next.index));
        Ok(is_consecutive.then_some((lineage, entries, HEADER_BYTES + length as usize)))
    }

    fn error(&self, operation: &'static str, source: io::Error) -> DiskError {
        DiskError::io(operation, self.file.path(), source)
    }
}
