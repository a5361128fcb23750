//! The open log: its life from `open` to `close`, and the way of a write to the disk.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::Arc;

use raft::eraftpb::{Entry, HardState};

use super::appender::Appender;
use super::checkpoint::Checkpoint;
use super::directory::Directory;
use super::error::DiskError;
use super::files::{FileSystem, LockError, LockGuard, LogFile, OpenMode};
use super::growth::{self, SegmentLengths};
use super::index::LogIndex;
use super::integrity::Mark;
use super::directory::meta::{self, Meta};
use super::prepare::Preparer;
use super::directory::presence::Presence;
use super::reader::{Reader, Shared};
use super::record::{
    entry_bytes, Body, Encoder, Kind, Place, Position, BODY_MAX_BYTES, HEADER_BYTES, SPLIT_BYTES,
};
use super::room::RoomLeft;
use super::recovery::{self, Found};
use super::retained::Retained;
use super::segment::{self, Segment, RECORDS_START};
use super::spares::Spares;
use super::upkeep::Upkeep;
use super::workshop::Workshop;
use super::{DiskOptions, Durability, Prepare};
use crate::ids::{Level, MemberId, ProcessId};
use crate::types::members::ShardId;
use crate::types::durable::Recovered;
use crate::types::lineage::Lineage;
use crate::types::log_start::LogStart;
use crate::types::durable::Write;
use crate::types::host_state::KeptState;
use crate::storage::snapshot::SnapshotStore;
use crate::storage::OlderEntries;
use crate::sys::aligned::HUGE_PAGE_BYTES;

/// Left free at a segment's end for the marks that the log goes on elsewhere, or was closed.
const RESERVE_BYTES: u64 = 2 * HEADER_BYTES as u64;
/// The buffer that is kept between appends has at most this much.
const BUFFER_KEEP_BYTES: usize = 4 << 20;
/// Smaller writes gain little from direct I/O, and would first have to wait for a cached write to the same block.
const DIRECT_BYTES_MIN: u64 = 32 << 10;
/// What the system is told at once that it need not keep.
const FORGET_BYTES: u64 = 256 << 10;
/// Bounds of `DiskOptions::segment_bytes`: positions in a segment are 32 bits wide.
const SEGMENT_BYTES: std::ops::RangeInclusive<u64> = (8 << 10)..=(1 << 30);

/// The durable log of one group, open for appending. One thread appends; readers are independent.
///
/// Dropping it without [`DiskLog::close`] is what a crash of the process does: nothing that was
/// acknowledged is lost.
pub struct DiskLog {
    options: DiskOptions,
    files: Arc<dyn FileSystem>,
    shared: Arc<Shared>,
    snapshots: SnapshotStore,
    spares: Spares,
    /// Declared before the lock: their threads end before another process may open the directory.
    preparer: Preparer,
    upkeep: Upkeep,
    meta: Meta,
    /// `META` as this opening wrote it. Held open: a file that is put in its place can't get its number.
    meta_file: (PathBuf, Arc<dyn LogFile>),
    segment: Segment,
    appender: Appender,
    lengths: SegmentLengths,
    /// The length up to which the segment is used.
    capacity: u64,
    /// Where the next record goes.
    offset: u64,
    /// Everything before this is known to be synced.
    synced: Position,
    /// How far the segment in use is synced. That counts once the one before it is sealed.
    synced_offset: u32,
    /// The last position that was given to the file `SYNCED`.
    marked: Position,
    /// Written to the segment and not synced, in bytes.
    unsynced_bytes: u64,
    /// The system was told that it need not keep the segment in memory up to here.
    forgotten: u64,
    ordinal: u64,
    /// Of those that `META` counts, this one.
    opening: u32,
    recovered_level: Level,
    /// Term and vote as last written.
    hard_state: HardState,
    /// The last record is the mark of a log closed in good order.
    closed: bool,
    /// As last written: a log start repeats it.
    membership: Option<Arc<(Lineage, MemberId)>>,
    /// The places at which the log could begin, ascending.
    checkpoints: Vec<Checkpoint>,
    first_segment: u32,
    /// Of the first entry, be it there or still to come.
    first_index: u64,
    last_index: u64,
    commit: u64,
    buffer: Vec<u8>,
    poisoned: Option<String>,
    _lock: Box<dyn LockGuard>,
}

/// A record with a log start or entries that waits for the write to succeed.
struct Placed<'a> {
    log_start: Option<&'a LogStart>,
    is_checkpoint: bool,
    entries: &'a [Entry],
    at: Position,
    bytes: u64,
}

impl DiskLog {
    /// Opens or creates the log in `directory`, locks it, and recovers what it holds; `None` when
    /// nothing was ever written to it.
    ///
    /// Reads the whole log once: the time it takes grows with the log's length.
    ///
    /// Fails when another process has the directory open, when it belongs to another shard, process or
    /// group, or to one with other partitions, when what it holds is damaged, and when the disk refuses; it changes nothing then, except
    /// that a torn end may be erased already.
    pub fn open(
        directory: &Path,
        options: DiskOptions,
        files: Arc<dyn FileSystem>,
    ) -> Result<(Option<Recovered>, DiskLog), DiskError> {
        if !SEGMENT_BYTES.contains(&options.segment_bytes) {
            let text = format!("the segment size is {} bytes; expected 8 KiB to 1 GiB", options.segment_bytes);
            return Err(DiskError::Invalid(text));
        }
        files.check_length(options.segment_bytes).map_err(|e| DiskError::io("reserve space in", directory, e))?;
        files.create_directory(directory).map_err(|e| DiskError::io("create", directory, e))?;
        let lock = take_lock(&*files, directory)?;
        let directory = Directory::open(&*files, directory)?;
        let spares = Spares::new(directory.clone(), options.segment_bytes);
        let (meta, found) = meta_and_log(&*files, &directory, &spares, &options)?;
        if let Err(error) = directory.make_private() {
            let path = directory.path.display();
            log::warn!("durable log: cannot restrict the permissions of {path}, so other users may have access: {error}");
        }
        let opening = meta.incarnation;
        let fitting_bytes = growth::fitting_bytes(options.segment_bytes, directory.free_bytes().unwrap_or(u64::MAX));
        let workshop = Workshop {
            directory: directory.clone(),
            spares: spares.clone(),
            spare_bytes: growth::first_bytes(fitting_bytes),
            incarnation: opening,
        };
        let mut found = match found {
            Some(found) => found,
            None => first_segment(&workshop, &options, &meta)?,
        };
        let meta_file = open_meta(&directory)?;
        let recovered_level = found.committed_level();
        let mut index = std::mem::take(&mut found.index);
        let (first_index, last_index) = (index.first_index(), index.last_index());
        let retained = found.retained.take().map(|retained| retained.finish(first_index..=last_index, found.hard_state.commit));
        let (tail, outlines) = retained.unwrap_or_default();
        index.set_outlines(outlines);
        let shared = Arc::new(Shared::new(directory, index));
        let (snapshots, state) = SnapshotStore::recover(shared.directory.clone(), spares.clone(), found.is_compacted())?;
        let recovered = recovered(&found, Reader { shared: shared.clone(), room_left: spares.room_left().clone() }, state, tail)?;
        let length = |number| recovery::length(&shared.directory, &[number]);
        let lengths = SegmentLengths::recover((options.segment_bytes, fitting_bytes), (found.first_segment, found.segment.number), length)?;
        let workshop = Workshop { spare_bytes: lengths.of(found.segment.number + 1), ..workshop };
        let preparer = Preparer::start(workshop, options.prepare, found.segment.number + 1)?;
        let mut upkeep = Upkeep::start(&shared.directory, spares.clone(), options.prepare)?;
        if found.first_segment > 1 {
            upkeep.remove_before(found.first_segment, 0);
        }
        let mut appender = Appender::new(options.segment_bytes);
        appender.seek(&*found.segment.file, found.end).map_err(|e| DiskError::io("read", &found.segment.path, e))?;
        // The recovery has cached the end in large pages, and each small write would make a whole one dirty.
        found.segment.file.forget(found.end - found.end % HUGE_PAGE_BYTES as u64..found.segment.length()?);
        let log = DiskLog {
            appender,
            shared,
            snapshots,
            spares,
            preparer,
            upkeep,
            meta,
            meta_file,
            files,
            capacity: found.segment.length()?.max(lengths.of(found.segment.number)),
            lengths,
            options,
            offset: found.end,
            synced: Position { segment: found.segment.number, offset: found.end as u32 },
            marked: Position::default(),
            segment: found.segment,
            unsynced_bytes: 0,
            forgotten: page_start(found.end),
            ordinal: found.ordinal,
            opening,
            recovered_level,
            hard_state: found.hard_state,
            closed: found.closed,
            membership: found.membership.map(Arc::new),
            checkpoints: found.checkpoints,
            synced_offset: RECORDS_START as u32,
            first_segment: found.first_segment,
            first_index,
            last_index,
            commit: recovered.as_ref().map_or(0, |recovered| recovered.hard_state.commit),
            buffer: Vec::new(),
            poisoned: None,
            _lock: lock,
        };
        log.publish_size();
        Ok((recovered, log))
    }

    /// Writes all of `writes` in order, then syncs once if one of them must be and the log's durability
    /// is [`Durability::Fsync`].
    ///
    /// After an error, every later call fails: what a failed sync left on the disk is not known, and a
    /// second one that succeeds would prove nothing. The replica must stop; what `append` acknowledged
    /// before is safe.
    ///
    /// The first write of a directory must name the membership; entries must follow each other, and
    /// those that replace others must not be at or below the commit index. A log start is synced in any durability, and the
    /// segments before it are removed then.
    pub fn append(&mut self, writes: &[Write]) -> Result<(), DiskError> {
        self.guarded(|log| log.try_append(writes))
    }

    /// Tells the system that it need not keep what is synced. Nobody reads it soon, since it is in the replica's memory;
    /// kept, it would take the host's memory bit by bit, and each write pages that were never used before. It costs
    /// some time, so do it when what was written has been acknowledged.
    pub fn forget_synced(&mut self) {
        // The last page is written to again.
        let end = if self.unsynced_bytes == 0 { page_start(self.offset) } else { 0 };
        if end.saturating_sub(self.forgotten) >= FORGET_BYTES {
            self.segment.file.forget(self.forgotten..end);
            self.forgotten = end;
        }
    }

    /// Records outside the log how far it is synced, so that a later loss of its end is noticed. Call it about once a second.
    /// It does not wait for the disk.
    pub fn mark_synced(&mut self) {
        // A segment that was extended for a large record may not have that length on the disk yet.
        let is_synced = self.synced == Position { segment: self.segment.number, offset: self.offset as u32 };
        let segment_bytes = if is_synced { self.segment.length().unwrap_or(0) } else { 0 };
        if self.poisoned.is_none() && self.ordinal > 0 && self.synced > self.marked {
            self.upkeep.mark(Mark { synced: self.synced, segment_bytes });
            self.marked = self.synced;
        }
    }

    /// How many bytes of records the segment that is being written still takes: what is appended within
    /// them waits for no other segment.
    pub fn room_bytes(&self) -> u64 {
        self.capacity.saturating_sub(self.offset + RESERVE_BYTES)
    }

    /// What was written since the last checkpoint, or since the log's beginning, in bytes.
    pub fn bytes_since_checkpoint(&self) -> u64 {
        let beginning = Position { segment: self.first_segment, offset: RECORDS_START as u32 };
        let from = self.checkpoints.last().map_or(beginning, |checkpoint| checkpoint.at);
        let earlier_bytes = u64::from(from.offset) - RECORDS_START;
        (self.lengths.total(from.segment, self.segment.number) + self.offset).saturating_sub(earlier_bytes)
    }

    /// What an acknowledged write has survived.
    pub fn durability(&self) -> Durability {
        self.options.durability
    }

    /// How much is left for it.
    pub fn room_left(&self) -> Arc<RoomLeft> {
        self.preparer.room_left().clone()
    }

    /// The level that the shard had committed, according to the log as it was opened.
    pub fn recovered_level(&self) -> Level {
        self.recovered_level
    }

    /// The store for the snapshots in this log's directory.
    pub fn snapshot_store(&self) -> SnapshotStore {
        self.snapshots.clone()
    }

    /// Reads entries, from any thread, while this log goes on appending.
    pub fn reader(&self) -> Box<dyn OlderEntries> {
        Box::new(Reader { shared: self.shared.clone(), room_left: self.room_left() })
    }

    /// By what its directory is known, to be looked for without this log.
    pub fn presence(&self) -> Result<Presence, DiskError> {
        let known = |path: &PathBuf, file: &Arc<dyn LogFile>| match file.identity() {
            Ok(identity) => Ok((path.clone(), identity)),
            Err(error) => Err(DiskError::io("inspect", path, error)),
        };
        let Segment { path, file, .. } = &self.segment;
        let known = [known(&self.meta_file.0, &self.meta_file.1)?, known(path, file)?];
        let log_starts = self.shared.log_starts.load(Ordering::Acquire);
        Ok(Presence { files: self.files.clone(), shared: self.shared.clone(), known, log_starts })
    }

    /// Leaves the mark of a log that was closed in good order and releases the directory. With
    /// [`Durability::Fsync`] everything is durable then, writes that did not ask for it included.
    pub fn close(mut self) -> Result<(), DiskError> {
        self.guarded(|log| {
            log.look_at_sealed(true)?;
            if log.ordinal == 0 || log.closed {
                return Ok(());
            }
            // The mark says what was synced before it: so sync first, or it vouches for too little.
            let sync = log.options.durability == Durability::Fsync;
            log.sync_if(sync && log.unsynced_bytes > 0)?;
            log.write_mark(Kind::Closed)?;
            log.closed = true;
            log.sync_if(sync)
        })?;
        self.mark_synced();
        Ok(())
    }

    #[cfg(test)]
    pub(super) fn open_segments(&self) -> usize {
        self.shared.open_segments()
    }

    #[cfg(test)]
    pub(super) fn buffer_bytes(&self) -> usize {
        self.buffer.capacity()
    }

    fn guarded(&mut self, act: impl FnOnce(&mut Self) -> Result<(), DiskError>) -> Result<(), DiskError> {
        if let Some(cause) = &self.poisoned {
            return Err(DiskError::Poisoned { cause: cause.clone() });
        }
        let result = act(self);
        if let Err(error) = &result {
            self.poisoned = Some(error.to_string());
        }
        result
    }

    fn try_append(&mut self, writes: &[Write]) -> Result<(), DiskError> {
        self.look_at_sealed(false)?;
        let (known, mut last_index) = (self.membership.clone(), self.last_index);
        for write in writes {
            self.check(write)?;
        }
        if writes.iter().any(|write| write.start.is_some() || write.checkpoint.is_some()) {
            self.shared.log_starts.fetch_add(1, Ordering::AcqRel);
        }
        let mut encoder = Encoder::new(std::mem::take(&mut self.buffer));
        let mut placed = Vec::new();
        let mut membership = known.as_deref();
        for write in writes {
            membership = write.membership.as_ref().or(membership);
            let start_index = write.start.as_ref().map(|start| start.index.0);
            last_index = write.entries.last().map(|entry| entry.index).or(start_index).unwrap_or(last_index);
            let compaction = write.cut.map(|index| Body { index: Some(index.0), ..Body::mark(Kind::Compacted) });
            for body in bodies(write, membership, last_index).chain(compaction) {
                let at = self.place(&mut encoder, &body)?;
                let Body { log_start, is_checkpoint, entries, .. } = body;
                if log_start.is_some() || !entries.is_empty() {
                    placed.push(Placed { log_start, is_checkpoint, entries, at, bytes: body.record_bytes() });
                }
            }
        }
        self.flush(&mut encoder)?;
        self.buffer = encoder.into_buffer();
        self.buffer.shrink_to(BUFFER_KEEP_BYTES);
        let must_sync = writes.iter().any(|write| write.must_sync || write.start.is_some());
        self.sync_if(must_sync && self.options.durability == Durability::Fsync)?;
        self.look_at_sealed(false)?;
        if !placed.is_empty() {
            publish(&mut self.shared.index.write(), &mut self.checkpoints, &placed);
        }
        for record in placed.iter().filter(|record| record.log_start.is_some() && !record.is_checkpoint) {
            self.first_segment = record.at.segment;
            self.shared.close_before(self.first_segment);
            self.upkeep.remove_before(self.first_segment, 0);
        }
        writes.iter().filter_map(|write| write.cut).try_for_each(|index| self.cut(index.0))?;
        let new_bytes: u64 = placed.iter().filter(|record| record.log_start.is_none()).map(|record| record.bytes).sum();
        if new_bytes > 0 {
            self.preparer.room_left().record_write(new_bytes, self.last_index > self.commit);
        }
        self.publish_size();
        Ok(())
    }

    fn publish_size(&self) {
        let bytes_from = |segment| self.lengths.total(segment, self.segment.number) + self.offset;
        let first = self.shared.index.read().span(self.first_index);
        let entry_bytes = first.map_or(0, |span| bytes_from(span.at.segment).saturating_sub(span.at.offset.into()));
        self.preparer.room_left().set_log_bytes(bytes_from(self.first_segment), entry_bytes, self.room_bytes());
    }

    /// The log begins with the checkpoint at this index from now on. One that is not there any more changes nothing: the next
    /// cut goes further.
    fn cut(&mut self, index: u64) -> Result<(), DiskError> {
        let Some(at) = self.checkpoints.iter().position(|checkpoint| checkpoint.index() == index) else { return Ok(()) };
        // Otherwise a power cut could leave a log without a beginning. Under load, it has long been synced.
        if self.checkpoints[at].at >= self.synced {
            self.look_at_sealed(true)?;
            self.sync_if(self.checkpoints[at].at >= self.synced)?;
        }
        self.checkpoints.drain(..at);
        let (term, segment) = (self.checkpoints[0].start.term.0, self.checkpoints[0].segment);
        (self.first_index, self.first_segment) = (index + 1, segment);
        self.shared.index.write().cut((index, term));
        self.shared.close_before(segment);
        // The next compaction is due after as many segments as lie between two checkpoints.
        let spares = self.checkpoints.get(1).map_or(0, |next| next.segment.saturating_sub(segment).max(1));
        match self.snapshots.ensure_state_file() {
            Ok(()) => self.upkeep.remove_before(segment, spares as usize),
            Err(reason) => log::warn!("old segments stay until the next compaction: {reason}"),
        }
        Ok(())
    }

    /// Gives the directory to another process or shard, before its first write for that one.
    pub fn set_owner(&mut self, shard: ShardId, process: ProcessId) -> Result<(), DiskError> {
        let meta = self.meta.clone().owned_by(shard, process);
        if meta != self.meta {
            meta.write(&self.shared.directory)?;
            (self.meta, self.meta_file) = (meta, open_meta(&self.shared.directory)?);
        }
        Ok(())
    }

    /// Refuses what could not be recovered, before anything of it is written.
    fn check(&mut self, write: &Write) -> Result<(), DiskError> {
        let refuse = |what: String| Err(DiskError::Invalid(format!("write {}: {what}", write.id)));
        if let Some(membership) = &write.membership {
            self.membership = Some(Arc::new(membership.clone()));
        }
        if self.membership.is_none() {
            return refuse("the first write must include this process's membership".into());
        }
        if let Some(start) = &write.start {
            LogStart::decode(start.encode()).map(drop).or_else(|error| refuse(error.into()))?;
            if write.hard_state.is_none() {
                return refuse("a log start without a hard state".into());
            }
            (self.first_index, self.last_index, self.commit) = (start.index.0 + 1, start.index.0, start.index.0);
        }
        if let Some(checkpoint) = &write.checkpoint {
            self.check_checkpoint(checkpoint, write).or_else(refuse)?;
        }
        if let Some(first) = write.entries.first() {
            let (begin, last) = (self.first_index, self.last_index);
            if !(begin..=last + 1).contains(&first.index) {
                return refuse(format!("the entries start at {}, but the log has {begin}..={last}", first.index));
            }
            if first.index <= self.commit && write.membership.is_none() {
                return refuse(format!("entry {} would be replaced, but {} is committed", first.index, self.commit));
            }
            for (entry, index) in write.entries.iter().zip(first.index..) {
                if entry.index != index {
                    return refuse(format!("found entry {}; expected entry {index}", entry.index));
                }
                if entry_bytes(entry) > BODY_MAX_BYTES / 2 {
                    return refuse(format!("entry {index} has {} bytes", entry.data.len()));
                }
            }
            self.last_index = first.index + write.entries.len() as u64 - 1;
        }
        if let Some(state) = &write.hard_state {
            recovery::check_follows(&self.hard_state, state, self.first_index).or_else(refuse)?;
            self.hard_state = state.clone();
            self.commit = state.commit.min(self.last_index);
        }
        Ok(())
    }

    /// It changes nothing of the log: behind it stands what stood there.
    fn check_checkpoint(&self, checkpoint: &LogStart, write: &Write) -> Result<(), String> {
        LogStart::decode(checkpoint.encode()).map_err(str::to_owned)?;
        let state = write.hard_state.as_ref().ok_or("a checkpoint without a hard state")?;
        recovery::check_follows(&self.hard_state, state, checkpoint.index.0 + 1)?;
        let (index, count, indexes) = (checkpoint.index.0, write.entries.len(), self.first_index - 1..=self.last_index);
        if count > 0 || !indexes.contains(&index) {
            return Err(format!("a checkpoint at entry {index} has {count} entries; expected none, and an index in {indexes:?}"));
        }
        Ok(())
    }

    /// Adds a record to what is gathered; goes on in the next segment when this one is full, and with a log start: what is
    /// before it goes by whole segments.
    fn place<'a>(&mut self, encoder: &mut Encoder<'a>, body: &Body<'a>) -> Result<Position, DiskError> {
        let bytes = body.record_bytes() + RESERVE_BYTES;
        if body.starts_segment() || self.offset + encoder.bytes() + bytes > self.capacity {
            if self.offset + encoder.bytes() > RECORDS_START {
                self.roll(encoder)?;
            }
            self.grow_to(self.offset + bytes)?;
        }
        let offset = self.offset + encoder.bytes();
        encoder.record(self.next_place(offset), body);
        self.closed = false;
        // Otherwise the sync at the end of the append covers it.
        if body.starts_segment() && self.options.durability == Durability::Os {
            self.flush(encoder)?;
            self.sync_if(true)?;
        }
        Ok(Position { segment: self.segment.number, offset: offset as u32 })
    }

    fn next_place(&mut self, offset: u64) -> Place {
        self.ordinal += 1;
        let (salt, synced, ordinal, opening) = (self.segment.salt, self.synced, self.ordinal, self.opening);
        Place { salt, offset, synced, ordinal, opening }
    }

    /// Learns whether the segment before this one has been synced, or could not be.
    fn look_at_sealed(&mut self, waits: bool) -> Result<(), DiskError> {
        if self.preparer.is_sealed(waits)? {
            self.synced = self.synced.max(Position { segment: self.segment.number, offset: self.synced_offset });
        }
        Ok(())
    }

    /// A record that is larger than a segment gets a longer one.
    fn grow_to(&mut self, bytes: u64) -> Result<(), DiskError> {
        if bytes > self.capacity {
            self.spares.free_up(bytes - self.capacity);
            let segment = &self.segment;
            segment.file.allocate(bytes).map_err(|e| DiskError::io("reserve space for", &segment.path, e))?;
            self.capacity = bytes;
            self.lengths.resize(segment.number, bytes);
        }
        Ok(())
    }

    /// Writes what is gathered.
    fn flush(&mut self, encoder: &mut Encoder<'_>) -> Result<(), DiskError> {
        let bytes = encoder.bytes();
        if bytes == 0 {
            return Ok(());
        }
        let segment = &self.segment;
        // The threshold is lower only for the tiny segments of tests and of the simulator.
        let is_large = bytes >= DIRECT_BYTES_MIN.min(self.options.segment_bytes / 32);
        let written = if is_large && self.options.durability == Durability::Fsync {
            self.appender.append_direct(&*segment.file, &encoder.slices(), self.offset, self.capacity)
        } else {
            self.appender.append(&*segment.file, &encoder.slices(), self.offset, self.capacity)
        };
        written.map_err(|e| DiskError::io("write", &segment.path, e))?;
        encoder.clear();
        self.offset += bytes;
        self.unsynced_bytes += bytes;
        Ok(())
    }

    fn write_mark(&mut self, kind: Kind) -> Result<(), DiskError> {
        let mut encoder = Encoder::new(Vec::new());
        encoder.record(self.next_place(self.offset), &Body::mark(kind));
        self.flush(&mut encoder)
    }

    fn sync_if(&mut self, wanted: bool) -> Result<(), DiskError> {
        if !wanted {
            return Ok(());
        }
        self.segment.sync()?;
        self.preparer.wrote(self.unsynced_bytes);
        self.unsynced_bytes = 0;
        self.synced_offset = self.offset as u32;
        self.look_at_sealed(self.options.durability == Durability::Fsync)
    }

    /// Writes what is gathered, and continues in the next segment, which is durable before this one says so. The two are
    /// synced at the same time. If only the later one survives a crash, nothing in it was acknowledged.
    fn roll(&mut self, encoder: &mut Encoder<'_>) -> Result<(), DiskError> {
        self.look_at_sealed(true)?;
        let end = self.offset + encoder.bytes();
        self.lengths.forget_before(self.first_segment);
        let next = self.preparer.take(self.segment.number + 1)?;
        self.lengths.resize(next.number, next.length()?.min(self.lengths.of(next.number)));
        let spare_bytes = self.lengths.roll(self.segment.number, end, self.preparer.room_left().segment_bytes());
        encoder.record(self.next_place(end), &Body::mark(Kind::Rolled));
        self.flush(encoder)?;
        self.appender.seek(&*next.file, RECORDS_START).map_err(|e| DiskError::io("read", &next.path, e))?;
        let full = std::mem::replace(&mut self.segment, next);
        self.preparer.seal(full, spare_bytes);
        self.unsynced_bytes = 0;
        self.offset = RECORDS_START;
        (self.forgotten, self.synced_offset) = (0, RECORDS_START as u32);
        self.capacity = self.lengths.of(self.segment.number);
        Ok(())
    }
}

/// The kernel drops only whole pages from its cache, and those have up to 64 KiB on aarch64.
fn page_start(offset: u64) -> u64 {
    offset - offset % rustix::param::page_size() as u64
}

/// A write as records. Only the first has more than entries. `membership` is the one of now, for a log start: that of the
/// records before it goes with them.
fn bodies<'a>(write: &'a Write, membership: Option<&'a (Lineage, MemberId)>, last_index: u64) -> impl Iterator<Item = Body<'a>> {
    let log_start = write.start.as_deref().or(write.checkpoint.as_deref());
    let is_checkpoint = write.checkpoint.is_some();
    let (now, mut rest) = write.entries.split_at(split(&write.entries));
    let first = Body {
        kind: Kind::Write,
        membership: if log_start.is_some() { membership } else { write.membership.as_ref() },
        log_start,
        is_checkpoint,
        index: is_checkpoint.then_some(last_index),
        hard_state: write.hard_state.as_ref(),
        entries: now,
    };
    let empty = first.membership.is_none() && first.hard_state.is_none() && now.is_empty();
    let further = std::iter::from_fn(move || {
        let (now, behind) = rest.split_at(split(rest));
        rest = behind;
        (!now.is_empty()).then(|| Body::entries(now))
    });
    (!empty).then_some(first).into_iter().chain(further)
}

/// How many of `entries` go into one record.
fn split(entries: &[Entry]) -> usize {
    let mut bytes = 0;
    let fit = entries.iter().take_while(|entry| {
        bytes += entry_bytes(entry);
        bytes <= SPLIT_BYTES
    });
    fit.count().max(1).min(entries.len())
}

fn publish(index: &mut LogIndex, checkpoints: &mut Vec<Checkpoint>, placed: &[Placed<'_>]) {
    for record in placed {
        if let Some(start) = record.log_start.filter(|_| !record.is_checkpoint) {
            *index = LogIndex::behind((start.index.0, start.term.0));
            checkpoints.clear();
        }
        index.add(record.entries.iter().map(|e| (e.index, e.term)), record.at, record.bytes);
        if let Some(start) = record.log_start.filter(|_| record.is_checkpoint) {
            Checkpoint::new(start.clone(), record.at, index).add_to(checkpoints);
        }
    }
}

fn open_meta(directory: &Directory) -> Result<(PathBuf, Arc<dyn LogFile>), DiskError> {
    Ok((directory.path_of(meta::NAME), directory.file(meta::NAME, OpenMode::Existing)?))
}

pub(super) fn take_lock(files: &dyn FileSystem, directory: &Path) -> Result<Box<dyn LockGuard>, DiskError> {
    let path = directory.join("LOCK");
    files.lock(&path).map_err(|error| match error {
        LockError::Held { pid } => DiskError::Locked { directory: directory.to_path_buf(), pid },
        LockError::Io(error) => DiskError::io("lock", &path, error),
    })
}

/// Checks whose directory this is, reads the log, and counts this opening. For a new directory `META` says that
/// it was never opened, until its first segment is there.
fn meta_and_log(
    files: &dyn FileSystem,
    directory: &Directory,
    spares: &Spares,
    options: &DiskOptions,
) -> Result<(Meta, Option<Found>), DiskError> {
    let expected = Meta::expected(options);
    let meta = Meta::read(directory)?;
    if let Some(meta) = &meta {
        meta.check(options, &directory.path)?;
        if meta.fingerprint != expected.fingerprint {
            log::warn!(
                "durable log: {}: the address fingerprint has changed from {:016x} to {:016x} because of raft.moved_from; \
                 remove that setting",
                directory.path.display(),
                meta.fingerprint,
                expected.fingerprint
            );
        }
    }
    let found = recovery::recover(directory, Retained::new(options))?;
    if meta.is_none() && found.is_some() {
        let path = directory.path_of(meta::NAME);
        return Err(DiskError::corrupt(&path, 0, "it is missing, but there are segments"));
    }
    let counted = meta.as_ref().map_or(0, |meta| meta.incarnation);
    // Records never say more than META did before them, unless it was put back from a copy.
    let before = counted.max(found.as_ref().map_or(0, |found| found.opening));
    if before > 0 && found.is_none() {
        // A replica that began anew would vote as if it had never acknowledged anything.
        let what = format!("it is missing with all other segments, and META says that the directory was opened {before} times");
        return Err(DiskError::corrupt(&segment::path(&directory.path, 1), 0, what));
    }
    // Counted anew from 0, records of long ago could be taken for new ones.
    let incarnation = before.checked_add(1).ok_or_else(|| {
        DiskError::corrupt(&directory.path_of(meta::NAME), 0, "it says that the directory was opened 4294967295 times")
    })?;
    if meta.is_none() {
        // Or a power cut takes the directory with everything that was synced in it. An opening that was cut short may have
        // created it: so not only by who creates it, but by whoever begins the log.
        let path = &directory.path;
        files.sync_parents(path).map_err(|e| DiskError::io("sync the parent directories of", path, e))?;
    }
    let opened = Meta { incarnation, ..expected.clone() };
    let written = if found.is_some() { &opened } else { &expected };
    spares.recover(found.as_ref().map_or(1, |found| found.first_segment))?;
    written.write(directory)?;
    Ok((opened, found))
}

/// The log of a new directory, and `META` as it is from then on.
fn first_segment(workshop: &Workshop, options: &DiskOptions, meta: &Meta) -> Result<Found, DiskError> {
    let filled = options.durability == Durability::Fsync && options.prepare == Prepare::InBackground;
    let mut empty = workshop.make(1)?;
    while filled && empty.fill()? {}
    meta.write(&workshop.directory)?;
    Ok(Found::nothing(empty.into_segment()))
}

/// What the replica is told.
fn recovered(
    found: &Found,
    reader: Reader,
    state: Option<KeptState>,
    tail: Vec<Entry>,
) -> Result<Option<Recovered>, DiskError> {
    if found.ordinal == 0 {
        return Ok(None);
    }
    let Some((lineage, member)) = found.membership.clone() else {
        let what = "the log has no membership record for this process";
        return Err(DiskError::corrupt(&found.segment.path, found.end, what));
    };
    let last_index = reader.shared.index.read().last_index();
    let mut hard_state = found.hard_state.clone();
    // The commit index is written along with, or before, entries that the crash may have taken.
    hard_state.commit = hard_state.commit.min(last_index);
    let older = (last_index > 0).then(|| Box::new(reader) as Box<dyn OlderEntries>);
    let start = found.log_start.clone();
    let checkpoints = found.checkpoints.iter().map(|checkpoint| checkpoint.start.index).collect();
    let host_has = Vec::new();
    Ok(Some(Recovered { lineage, member, hard_state, start, last_index, tail, older, state, checkpoints, host_has }))
}
