//! Compacted segments that wait to be reused, under the names `spare-NUMBER.log`.
//!
//! Overwriting a file needs no new blocks and no journal commit, and can be twice as fast as filling
//! a new one. Old records do not count, because the new segment has another salt.
//!
//! A new file is created only if there is no spare, so spares never raise the log's peak size. They
//! count as free space, and are deleted when something else needs it. Earlier releases ignore them.

use std::sync::Arc;

use parking_lot::Mutex;

use super::directory::Directory;
use super::error::DiskError;
use super::files::{LogFile, OpenMode};
use super::room::RoomLeft;
use super::segment;

/// Clones share the files.
#[derive(Clone)]
pub(in crate::storage) struct Spares {
    directory: Directory,
    room_left: Arc<RoomLeft>,
    /// The numbers that they had as segments, and their lengths. The lock is not held during I/O.
    files: Arc<Mutex<Vec<(u32, u64)>>>,
}

impl Spares {
    pub fn new(directory: Directory, segment_bytes: u64) -> Self {
        let room_left = Arc::new(RoomLeft::new(segment_bytes, directory.failures()));
        Self { directory, room_left, files: Arc::default() }
    }

    /// The measurements of the disk, which tell when spares have to go.
    pub(super) fn room_left(&self) -> &Arc<RoomLeft> {
        &self.room_left
    }

    /// The free space that a snapshot must leave for the log.
    pub fn snapshot_limit(&self) -> u64 {
        self.room_left.snapshot_limit()
    }

    /// The free space that ordinary logs leave for the next snapshot, beyond that limit.
    pub fn reserve_bytes(&self) -> u64 {
        self.room_left.reserve_bytes().saturating_sub(self.snapshot_limit())
    }

    /// Finds the spares of an earlier process. One that is not older than the log belongs to a
    /// directory that was overwritten with an old copy, so its salt could be used again.
    pub(super) fn recover(&self, first_segment: u32) -> Result<(), DiskError> {
        for number in self.directory.names()?.iter().filter_map(|it| segment::parse_spare_name(it))
        {
            let name = segment::spare_name(number);
            match (number < first_segment).then(|| self.open_if_suitable(&name)).flatten() {
                Some((_, bytes)) => self.files.lock().push((number, bytes)),
                None => self.delete(number),
            }
        }
        self.keep_reserve();
        Ok(())
    }

    /// Deletes one spare if there are more than `wanted`, and returns whether it has.
    pub(super) fn delete_excess(&self, wanted: usize) -> bool {
        let has_excess = self.files.lock().len() > wanted;
        has_excess && self.pop().inspect(|&(number, _)| self.delete(number)).is_some()
    }

    /// Takes an obsolete segment out of the log, and keeps it if there are fewer than `wanted` spares.
    pub(super) fn retire(&self, number: u32, wanted: usize) -> Result<(), DiskError> {
        let (name, count) = (segment::name(number), self.files.lock().len());
        let is_wanted = count < wanted && !self.lacks(self.room_left.spare_limit());
        let suitable = is_wanted.then(|| self.open_if_suitable(&name)).flatten();
        let rename = |_: &u64| self.directory.rename(&name, &segment::spare_name(number)).is_ok();
        let Some(bytes) = suitable.map(|(_, bytes)| bytes).filter(rename) else {
            return self.remove(&name);
        };
        self.files.lock().push((number, bytes));
        Ok(())
    }

    /// Gives a spare this name. Returns false if there is none.
    pub(super) fn take(&self, name: &str) -> Result<bool, DiskError> {
        while let Some((number, bytes)) = self.pop() {
            // After a power cut, the file must not return as its former segment with other contents.
            // Another thread may have retired it just now.
            self.directory.sync().inspect_err(|_| self.files.lock().push((number, bytes)))?;
            let spare = segment::spare_name(number);
            // Only now, because no reader can open it any more.
            let is_free = self.open_if_suitable(&spare).is_some_and(|(file, _)| file.is_unshared());
            if is_free && self.directory.rename(&spare, name).is_ok() {
                return Ok(true);
            }
            self.delete(number);
        }
        Ok(false)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.files.lock().iter().map(|&(_, bytes)| bytes).sum()
    }

    /// Deletes spares until the file system has this much free space, or none is left.
    pub fn free_up(&self, bytes: u64) {
        while self.bytes() > 0 && self.lacks(bytes) {
            if let Some((number, _)) = self.pop() {
                self.delete(number);
            }
        }
    }

    /// Other programs cannot delete spares, so none is kept while space is low. Call it regularly.
    pub(super) fn keep_reserve(&self) {
        self.free_up(self.room_left.spare_limit());
    }

    fn pop(&self) -> Option<(u32, u64)> {
        self.files.lock().pop()
    }

    fn lacks(&self, bytes: u64) -> bool {
        self.directory.free_bytes().is_some_and(|free| free < bytes)
    }

    /// The file and its length, if it is as long as a full segment is now. On a file system that
    /// copies on write, an old file would not reserve any space.
    fn open_if_suitable(&self, name: &str) -> Option<(Arc<dyn LogFile>, u64)> {
        let file = self.directory.file(name, OpenMode::Existing).ok()?;
        let bytes = file.length().ok().filter(|&it| it == self.room_left.segment_bytes())?;
        file.is_overwritten_in_place().then_some((file, bytes))
    }

    fn delete(&self, number: u32) {
        if let Err(error) = self.remove(&segment::spare_name(number)) {
            log::warn!("a spare segment remains until the next start: {error}");
        }
    }

    /// Frees the space in steps. Otherwise a run of removals keeps the disk from the log's syncs.
    fn remove(&self, name: &str) -> Result<(), DiskError> {
        // A process that is out of descriptors can still remove the file in one step.
        let file = self.directory.file(name, OpenMode::Existing).ok();
        match self.directory.remove(name) {
            // An operator may have deleted it already.
            Err(error) if error.is_not_found() => {}
            removed => removed?,
        }
        if let Some(file) = file {
            file.shrink_if_unused();
        }
        Ok(())
    }
}
