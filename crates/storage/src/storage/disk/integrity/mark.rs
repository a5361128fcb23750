//! The file `SYNCED`, which says how far the log is known to be on the disk.
//!
//! A log that has lost its end looks like one whose last write was torn, and its replica would vote
//! as if it had never acknowledged those entries. The mark tells the two apart. It is written only
//! after the sync that it describes, so it may be out of date but never ahead. Earlier releases
//! ignore the file, and only lengthen the log, so it stays true across a rollback.
//!
//! ```text
//! magic | segment u32 | offset u32 | length of that segment u64 | CRC32C u32
//! ```

use std::io::IoSlice;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};

use crate::storage::disk::directory::Directory;
use crate::storage::disk::error::DiskError;
use crate::storage::disk::files::{LogFile, OpenMode};
use crate::storage::disk::record::Position;
use crate::storage::disk::segment::{self, Segment};
use crate::types::checksum::crc32c;

pub(super) const NAME: &str = "SYNCED";
const MAGIC: &[u8; 8] = b"MAKOSYN\x01";
const BYTES: usize = 28;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::storage::disk) struct Mark {
    /// Everything before this has been synced.
    pub synced: Position,
    /// The segment of that position is at least this long.
    pub segment_bytes: u64,
}

impl Mark {
    /// `None` if the file is missing or torn, which is not damage. For a running replica, read this
    /// before the segments are listed.
    pub fn read(directory: &Directory) -> Result<Option<Self>, DiskError> {
        if !directory.names()?.iter().any(|name| name == NAME) {
            return Ok(None);
        }
        let (file, mut bytes) = (directory.file(NAME, OpenMode::Existing)?, [0; BYTES]);
        let unreadable = |error| DiskError::io("read", &directory.path_of(NAME), error);
        let length = file.read_at(&mut bytes, 0).map_err(unreadable)?;
        let mut fields = &bytes[MAGIC.len()..];
        let synced = Position { segment: fields.get_u32_le(), offset: fields.get_u32_le() };
        let mark = Self { synced, segment_bytes: fields.get_u64_le() };
        Ok((mark.encode() == bytes[..length]).then_some(mark))
    }

    fn encode(self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.put_u32_le(self.synced.segment);
        bytes.put_u32_le(self.synced.offset);
        bytes.put_u64_le(self.segment_bytes);
        bytes.put_u32_le(crc32c(&bytes));
        bytes
    }

    /// Fails if the log, whose records end at `end` in the segment `last`, is shorter than it was.
    pub fn check(
        self,
        directory: &Directory,
        last: &Segment,
        end: Position,
    ) -> Result<(), DiskError> {
        let Position { segment, offset } = self.synced;
        if end < self.synced {
            let what = format!(
                "the log ends here, but according to {NAME} it had been synced up to byte {offset} \
                 of {}",
                segment::path(&directory.path, segment).display()
            );
            return Err(DiskError::corrupt(&last.path, end.offset.into(), what));
        }
        let length = last.length()?;
        if last.number == segment && length < self.segment_bytes {
            let what = format!(
                "the file ends here, but according to {NAME} it had {} bytes",
                self.segment_bytes
            );
            return Err(DiskError::corrupt(&last.path, length, what));
        }
        Ok(())
    }
}

/// Overwrites the mark in place. A failure only widens the window in which a loss goes unnoticed.
#[derive(Default)]
pub(in crate::storage::disk) struct MarkFile {
    file: Option<Arc<dyn LogFile>>,
    has_failed: bool,
}

impl MarkFile {
    pub fn write(&mut self, directory: &Directory, mark: Mark) -> Result<(), DiskError> {
        let result = self.try_write(directory, mark);
        if let (Err(error), false) = (&result, self.has_failed) {
            log::warn!("cannot record how far the log is synced, and will try again: {error}");
        }
        self.has_failed = result.is_err();
        result
    }

    fn try_write(&mut self, directory: &Directory, mark: Mark) -> Result<(), DiskError> {
        self.file.take_if(|file| file.is_unlinked());
        let is_new = self.file.is_none();
        let open = || directory.file(NAME, OpenMode::CreateIfMissing);
        let file = self.file.take().map_or_else(open, Ok)?;
        let written = file.write_at(&[IoSlice::new(&mark.encode())], 0).and_then(|()| file.sync());
        written.map_err(|error| DiskError::io("write", &directory.path_of(NAME), error))?;
        if is_new {
            directory.sync()?;
        }
        self.file = Some(file);
        Ok(())
    }
}
