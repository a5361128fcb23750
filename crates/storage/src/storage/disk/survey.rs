//! Looking at a log without changing it, for the operator's command. Its replica may run meanwhile.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use raft::eraftpb::{Entry, HardState};
use rustix::fs::{Mode, OFlags};

use super::beginning;
use super::directory::meta::{Meta, FORMAT_WITH_WATERMARK};
use super::directory::pinned::PinnedDirectory;
use super::directory::read_only::{refused, ReadableDirectory};
use super::directory::Directory;
use super::error::DiskError;
use super::files::{
    list, real_file, FileIdentity, FileSystem, LockError, LockGuard, LogFile, OpenDirectory,
    RealFiles,
};
use super::integrity::Mark;
use super::progress::{Progress, Teller};
use super::reader::Shared;
use super::recovery::{self, Found};
use super::salvage;
use super::segment::{self, Segment};
use crate::ids::{GroupId, LogIndex, MemberId, ProcessId};
use crate::storage::lease::Lease;
use crate::storage::snapshot::{self, GapFile, OpenSnapshot, ReadError, SnapshotSurvey};
use crate::sys::descriptors;
use crate::types::lineage::Lineage;
use crate::types::log_start::LogStart;

/// A log as its directory has it.
pub struct Survey {
    /// Whose log it is.
    pub process: ProcessId,
    /// Of which group.
    pub group: GroupId,
    /// In ascending order. A salvaged log lists only the last.
    pub segments: Vec<SegmentSummary>,
    /// What the log begins with, unless that is entry 1.
    pub start: Option<LogStart>,
    /// The lineage, and the member's id in it.
    pub membership: Option<(Lineage, MemberId)>,
    /// Term, vote and commit index, as last written.
    pub hard_state: HardState,
    /// The index of the first entry, be it there or still to come.
    pub first_index: u64,
    /// The index of the last one.
    pub last_index: u64,
    /// Its replica closed it in good order.
    pub is_closed: bool,
    /// The records from an incomplete one on, which count as the torn end of a crash.
    pub torn_records: u64,
    /// What is wrong with it, and where. All before that is whole.
    pub damage: Option<DiskError>,
    /// The stored snapshot, if there is one and it was read.
    pub snapshot: Option<SnapshotSurvey>,
    /// Its format allows entries of level 7.
    pub is_at_watermark_level: bool,
    is_compacted: bool,
    /// The lineage of the snapshot, if damage has taken the record of the membership.
    salvaged_lineage: Option<u64>,
    entries: Shared,
    pinned: Option<Arc<PinnedDirectory>>,
}

/// One file of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentSummary {
    /// Its number.
    pub number: u32,
    /// Its length in bytes.
    pub bytes: u64,
    /// The last entry of the log at its end.
    pub last_index: u64,
}

impl Survey {
    /// Reads the whole log and the whole snapshot in the directory of a group.
    ///
    /// # Errors
    /// There is no log, or a file cannot be read. Damage is not an error.
    pub fn of(group_directory: &Path) -> Result<Survey, DiskError> {
        let mut survey = Self::of_log(group_directory)?;
        survey.snapshot = SnapshotSurvey::of(&survey.entries.directory, survey.is_compacted)?;
        Ok(survey)
    }

    /// Reads the whole log, but not the snapshot.
    ///
    /// # Errors
    /// There is no log, or it can't be read. Damage is no error.
    pub fn of_log(group_directory: &Path) -> Result<Survey, DiskError> {
        let mut before: Option<String> = None;
        loop {
            let survey = Directory::open(&ReadOnly, group_directory)
                .and_then(|directory| Self::once(Mark::read(&directory)?, directory, None));
            // Its replica may have written a record or removed a segment meanwhile. Real damage is found twice.
            let damage = survey.as_ref().map_or_else(Some, |survey| survey.damage.as_ref());
            let damage = damage.map(ToString::to_string);
            if damage.is_none() || damage == before {
                return survey;
            }
            before = damage;
        }
    }

    /// Reads the whole log from files that stay open, so that compaction cannot remove anything
    /// that [`Self::read`] and [`Self::open_snapshot`] need. If the replica is running, the record
    /// that it is writing may appear as damage.
    ///
    /// # Errors
    /// There is no log, or it cannot be read.
    pub fn pinned(group_directory: &Path) -> Result<Survey, DiskError> {
        Self::pin(group_directory, None)
    }

    /// The same, but the files are closed if `lease` is revoked.
    ///
    /// # Errors
    /// As [`Self::pinned`].
    pub fn leased(group_directory: &Path, lease: &Lease) -> Result<Survey, DiskError> {
        Self::pin(group_directory, Some(lease))
    }

    fn pin(group_directory: &Path, lease: Option<&Lease>) -> Result<Survey, DiskError> {
        let directory = Directory::open(&ReadOnly, group_directory)?;
        let mark = Mark::read(&directory)?;
        let (view, files) = directory.pinned(lease)?;
        Self::once(mark, view, Some(files))
    }

    /// Like [`Self::leased`], but only for the part of the log after its last damage. The inner
    /// error says why that part does not continue the snapshot.
    ///
    /// # Errors
    /// There is no log, or it cannot be read, or it has lost its end.
    pub fn salvaged(
        group_directory: &Path,
        lease: &Lease,
    ) -> Result<Result<Survey, String>, DiskError> {
        let directory = Directory::open(&ReadOnly, group_directory)?;
        let mark = Mark::read(&directory)?;
        let (directory, files) = directory.pinned(Some(lease))?;
        let meta = read_meta(&directory)?;
        let snapshot = match snapshot::open_stored(&directory) {
            Ok(Some((manifest, _))) => manifest,
            Ok(None) => return Ok(Err("there is no snapshot".to_owned())),
            Err(error) => return Ok(Err(error.to_string())),
        };
        let numbers = salvage::last_segments(&directory)?;
        let run = salvage::last_run(&directory, &numbers, &mut progress(&directory, &numbers)?)?;
        let Some((run, torn_records)) = run else {
            return Ok(Err("the damage reaches the end of the Raft log".to_owned()));
        };
        run.check_mark(&directory, mark)?;
        if let Err(reason) = salvage::check_continues(&run, &snapshot) {
            return Ok(Err(reason));
        }
        let segments = vec![summarize(&run)?];
        let survey = Self::new(&meta, directory, run, Some(files));
        Ok(Ok(Survey {
            segments,
            torn_records,
            salvaged_lineage: Some(snapshot.lineage),
            ..survey
        }))
    }

    /// The id of the log's lineage, unless its replica never joined a shard.
    pub fn lineage_id(&self) -> Option<u64> {
        self.membership.as_ref().map(|(lineage, _)| lineage.id).or(self.salvaged_lineage)
    }

    /// See [`Lineage::includes`].
    pub fn includes(&self, lineage: u64, index: LogIndex) -> bool {
        match &self.membership {
            Some((own, _)) => own.includes(lineage, index),
            None => self.salvaged_lineage == Some(lineage),
        }
    }

    /// Closes every pinned file but the segments with the entries after `index`. A snapshot or a gap
    /// file that has been opened stays readable.
    pub fn release_through(&mut self, index: u64) {
        let next = self.entries.index.read().span(index.saturating_add(1).max(self.first_index));
        let first = next.map_or(u32::MAX, |span| span.at.segment);
        self.entries.close_before(first);
        if let Some(files) = &self.pinned {
            files.retain(|name| segment::parse_name(name) >= Some(first));
        }
    }

    /// The stored snapshot, if there is one.
    ///
    /// # Errors
    /// It is damaged or cannot be opened.
    pub fn open_snapshot(&self) -> Result<Option<OpenSnapshot>, ReadError> {
        snapshot::open_stored(&self.entries.directory)
    }

    /// The committed entries between the snapshot and a log that starts later, if the replica has
    /// stored any. They count only if [`Lineage::includes`] the end of their span.
    ///
    /// # Errors
    /// The file cannot be read. Damage only shortens its span.
    pub fn open_gap_file(&self) -> Result<Option<GapFile>, DiskError> {
        GapFile::open(&self.entries.directory)
    }

    fn once(
        mark: Option<Mark>,
        directory: Directory,
        pinned: Option<Arc<PinnedDirectory>>,
    ) -> Result<Survey, DiskError> {
        let meta = read_meta(&directory)?;
        let numbers = beginning::segment_numbers(&directory)?;
        let first = *numbers.first().ok_or_else(|| no_log(&directory.path))?;
        let mut found = Found::nothing(Segment::open(&directory, first)?);
        let mut segments = Vec::with_capacity(numbers.len());
        let read = read_log(&directory, &numbers, &mut found, &mut segments);
        let torn_records = *read.as_ref().unwrap_or(&0);
        let mut damage = read.and_then(|_| found.check_mark(&directory, mark)).err();
        if let Some(error) = damage.take_if(|_| !found.has_beginning()) {
            return Err(error);
        }
        // `STATE` must exist before a segment is removed, but not before a compaction is recorded.
        let is_compacted = found.is_compacted();
        // A pinned segment still grows, and may record a compaction beyond the pinned snapshot.
        if pinned.is_none() && damage.is_none() {
            damage = found.apply_compaction().err();
        }
        let survey = Self::new(&meta, directory, found, pinned);
        Ok(Survey { segments, torn_records, is_compacted, damage, ..survey })
    }

    fn new(
        meta: &Meta,
        directory: Directory,
        found: Found,
        pinned: Option<Arc<PinnedDirectory>>,
    ) -> Survey {
        Survey {
            process: ProcessId(meta.process as u16),
            group: GroupId(meta.group as u16),
            segments: Vec::new(),
            snapshot: None,
            is_at_watermark_level: meta.format >= FORMAT_WITH_WATERMARK,
            is_compacted: found.is_compacted(),
            salvaged_lineage: None,
            start: found.log_start,
            membership: found.membership,
            hard_state: found.hard_state,
            first_index: found.index.first_index(),
            last_index: found.index.last_index(),
            is_closed: found.closed,
            torn_records: 0,
            damage: None,
            entries: Shared::new(directory, found.index),
            pinned,
        }
    }

    /// Entries through here are committed, as far as the log says.
    pub fn commit_index(&self) -> u64 {
        self.hard_state.commit
    }

    /// Entries `low..high` (at least one), as many as hold at most `max_bytes` of data.
    ///
    /// # Errors
    /// One of them is not in the log, or can't be read.
    pub fn read(&self, low: u64, high: u64, max_bytes: u64) -> io::Result<Vec<Entry>> {
        self.entries.read(low, high, max_bytes)
    }
}

/// As a start does (`recovery.rs`), but for what it writes. Returns the number of torn records.
fn read_log(
    directory: &Directory,
    numbers: &[u32],
    found: &mut Found,
    segments: &mut Vec<SegmentSummary>,
) -> Result<u64, DiskError> {
    let later = found.replay(directory, numbers, &mut progress(directory, numbers)?, |found| {
        segments.push(summarize(found)?);
        Ok(())
    })?;
    found.check_end(directory, later).map(|(here, elsewhere)| here + elsewhere)
}

fn progress<'a>(directory: &'a Directory, numbers: &[u32]) -> Result<Progress<'a>, DiskError> {
    let teller = Teller { now: &Instant::now, say: &|line| log::info!("{line}") };
    Ok(Progress::new(teller, &directory.path, recovery::length(directory, numbers)?))
}

/// The segment that was read last.
fn summarize(found: &Found) -> Result<SegmentSummary, DiskError> {
    let (number, last_index) = (found.segment.number, found.index.last_index());
    Ok(SegmentSummary { number, bytes: found.segment.length()?, last_index })
}

fn read_meta(directory: &Directory) -> Result<Meta, DiskError> {
    Meta::read(directory)?.ok_or_else(|| no_log(&directory.path_of("META")))
}

fn no_log(path: &Path) -> DiskError {
    let source = io::Error::new(io::ErrorKind::NotFound, "no mako-raft log was found");
    DiskError::io("read", path, source)
}

/// Files that can be read and nothing else.
struct ReadOnly;

struct ReadOnlyDirectory(std::fs::File);

impl FileSystem for ReadOnly {
    fn check_length(&self, _bytes: u64) -> io::Result<()> {
        refused()
    }

    fn create_directory(&self, _directory: &Path) -> io::Result<()> {
        refused()
    }

    fn sync_parents(&self, _directory: &Path) -> io::Result<()> {
        refused()
    }

    fn lock(&self, _path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        refused().map_err(LockError::Io)
    }

    fn open_directory(&self, directory: &Path) -> io::Result<Box<dyn OpenDirectory>> {
        Ok(Box::new(ReadOnlyDirectory(descriptors::open(|| std::fs::File::open(directory))?)))
    }

    fn identity(&self, path: &Path) -> io::Result<FileIdentity> {
        RealFiles.identity(path)
    }
}

impl ReadableDirectory for ReadOnlyDirectory {
    fn open_file(&self, name: &str) -> io::Result<Arc<dyn LogFile>> {
        let flags = OFlags::RDONLY | OFlags::CLOEXEC;
        let file =
            descriptors::open(|| Ok(rustix::fs::openat(&self.0, name, flags, Mode::empty())?))?;
        Ok(real_file(file))
    }

    fn names(&self) -> io::Result<Vec<String>> {
        list(&self.0)
    }
}
