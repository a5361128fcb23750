//! Turns a new or compacted file into an empty segment.
//!
//! A segment is ready when its space is reserved, its header is synced under a fresh salt, and its
//! name is durable. It may then be filled with zeros, because syncing blocks that have been written
//! before needs no journal commit of the file system.

use std::io::IoSlice;

use super::directory::Directory;
use super::error::DiskError;
use super::files::OpenMode;
use super::segment::{self, Segment, RECORDS_START};
use super::spares::Spares;

/// The file that is to become a segment. An unused segment gets this name back.
pub(super) const SPARE_NAME: &str = "spare.log";
/// Zeros are written and synced in pieces of this size, so that the log waits for at most one.
pub(super) const FILL_BYTES: u64 = 1 << 20;
/// A spare that is deleted this many times in a row stops the log.
const SPARE_ATTEMPTS_MAX: usize = 100;

/// What preparing needs to know.
#[derive(Clone)]
pub(super) struct Workshop {
    pub directory: Directory,
    pub spares: Spares,
    /// The length of the segment that is made next.
    pub spare_bytes: u64,
    pub incarnation: u32,
}

/// A segment that is ready, and has no records yet.
pub(super) struct EmptySegment {
    segment: Segment,
    /// The bytes that would gain from being filled.
    unfilled: std::ops::Range<u64>,
}

impl Workshop {
    /// Makes a segment ready, without zeros. If the spare is deleted meanwhile, it is created again.
    pub fn make(&self, number: u32) -> Result<EmptySegment, DiskError> {
        for _ in 1..SPARE_ATTEMPTS_MAX {
            match self.try_make(number) {
                Err(error) if error.is_not_found() => {}
                result => return result,
            }
        }
        self.try_make(number)
    }

    /// The header is durable before the name, so a file with a segment's name always has a good
    /// one. The old records of a reused file do not count, because the salt is new.
    fn try_make(&self, number: u32) -> Result<EmptySegment, DiskError> {
        let is_reused = self.spares.take(SPARE_NAME)?;
        let file = self.directory.file(SPARE_NAME, OpenMode::CreateIfMissing)?;
        let spare = self.directory.path_of(SPARE_NAME);
        file.allocate(self.spare_bytes).map_err(|error| {
            // The file keeps whatever space it has got, which a snapshot may need.
            let _ = self.directory.remove(SPARE_NAME);
            DiskError::io("reserve space for", &spare, error)
        })?;
        let salt = u64::from(self.incarnation) << 32 | u64::from(number);
        let block = segment::header_block(number, salt);
        file.write_at(&[IoSlice::new(&block)], 0).map_err(|e| DiskError::io("write", &spare, e))?;
        file.sync().map_err(|e| DiskError::io("sync", &spare, e))?;
        self.directory.rename(SPARE_NAME, &segment::name(number))?;
        self.directory.sync()?;
        // On a file system that copies on write, zeros would use up the reserved space.
        let is_to_fill = !is_reused && file.is_overwritten_in_place();
        let path = segment::path(&self.directory.path, number);
        let segment = Segment { number, path, file, salt };
        segment.forget();
        let end = if is_to_fill { self.spare_bytes } else { RECORDS_START };
        Ok(EmptySegment { segment, unfilled: RECORDS_START..end })
    }

    /// Takes an unused segment out of the log. If that fails or is lost, the next opening does it.
    pub fn withdraw(&self, empty: &EmptySegment) {
        let _ = self.directory.rename(&segment::name(empty.segment.number), SPARE_NAME);
    }
}

impl EmptySegment {
    /// Writes and syncs one more piece of zeros. Returns false if none was needed.
    pub fn fill(&mut self) -> Result<bool, DiskError> {
        static ZEROS: [u8; FILL_BYTES as usize] = [0; FILL_BYTES as usize];
        if self.unfilled.is_empty() {
            return Ok(false);
        }
        let (Segment { file, path, .. }, start) = (&self.segment, self.unfilled.start);
        let end = (start + 1).next_multiple_of(FILL_BYTES).min(self.unfilled.end);
        let zeros = IoSlice::new(&ZEROS[..(end - start) as usize]);
        file.write_at(&[zeros], start).map_err(|e| DiskError::io("fill", path, e))?;
        self.segment.sync()?;
        // The kernel caches the piece as one large page, which each small write would make dirty.
        file.forget(start..end);
        self.unfilled.start = end;
        Ok(true)
    }

    /// Whether a restart would find it. It may have been deleted or moved while it waited.
    pub fn is_in(&self, directory: &Directory) -> bool {
        match directory.file(&segment::name(self.segment.number), OpenMode::Existing) {
            Ok(found) => found.identity().ok() == self.segment.file.identity().ok(),
            // A process that is out of descriptors can still use it.
            Err(error) => !error.is_not_found() && !self.segment.file.is_unlinked(),
        }
    }

    pub fn into_segment(self) -> Segment {
        self.segment
    }
}
