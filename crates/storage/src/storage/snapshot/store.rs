//! The current snapshot, the draft, and the jobs that use them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::ids::PartitionId;
use crate::storage::disk::{Directory, DiskError, Spares};
use crate::types::host_state::KeptState;
use crate::types::snapshot::{Draft, GapTask, Job, Manifest, SnapshotEvent, SnapshotId, StoreTask};

use super::contents::{Contents, PartFiles};
use super::draft::{no_part, DraftWriter};
use super::durable::{DurableFiles, Removed};
use super::error::{describe, is_damage};
use super::location::Location;
use super::state_file::{StateFile, STATE};
use super::{GapFile, PartReader, ReadError};

/// Holds one snapshot and at most one draft. Every call does its I/O on the caller's thread.
#[derive(Clone)]
pub struct SnapshotStore {
    shared: Arc<Shared>,
}

struct Shared {
    location: Location,
    /// Also held while files are opened, renamed or removed, but not while parts are read, written,
    /// synced or freed. It is taken before the other two locks, which are never held during I/O.
    current: Mutex<Option<Arc<Current>>>,
    draft: Mutex<DraftSlot>,
    transfers: Mutex<BTreeMap<Job, Arc<Transfer>>>,
    /// Open after a scan or an append.
    gap: Mutex<Option<GapFile>>,
    is_interrupted: AtomicBool,
}

struct Current {
    state: StateFile,
    /// `None` until a snapshot of an earlier release has been verified.
    id: Option<SnapshotId>,
    /// Empty in a data directory: its files are opened by name, so that their loss is noticed.
    unlinked: PartFiles,
}

impl Current {
    fn new(state: StateFile, unlinked: PartFiles) -> Arc<Self> {
        Arc::new(Self { id: state.manifest().map(Manifest::id), state, unlinked })
    }
}

enum DraftSlot {
    Empty,
    Writing(Job, Arc<DraftWriter>),
    /// An `append` has failed, and no event has reported it yet.
    Broken(Job, String),
    Ended(Job, String),
}

/// The job of a [`StoreTask::Open`].
struct Transfer {
    id: SnapshotId,
    contents: Contents,
    readers: Mutex<BTreeMap<PartitionId, PartReader>>,
}

impl SnapshotStore {
    /// A store that ends with the process: unlinked files in a directory, or else memory.
    pub fn temporary(directory: Option<PathBuf>) -> Self {
        Self::new(directory.map_or(Location::Memory, Location::SpillDirectory), None)
    }

    /// Opens the store of a locked data directory, and removes what a crash has left there.
    pub(in crate::storage) fn recover(
        directory: Directory,
        spares: Spares,
        is_compacted: bool,
    ) -> Result<(Self, Option<KeptState>), DiskError> {
        let files = DurableFiles::new(directory);
        files.complete_commit()?;
        if is_compacted && !files.has_state_file()? {
            let path = files.directory().path_of(STATE);
            log::warn!("starting without the stored snapshot: {} is missing", path.display());
            files.write_placeholder()?;
        }
        let state = match files.state() {
            Ok(state) => {
                files.remove_unused(None, false, &mut Removed::new())?;
                state
            }
            // The parts stay until the next draft, in case the operator can restore the file.
            Err(error) if is_damage(&error) => {
                log::warn!("starting without the stored snapshot: {}", describe(error));
                None
            }
            Err(error) => return Err(error),
        };
        let summary = state.as_ref().map(|state| state.summary().clone());
        Ok((Self::new(Location::DataDirectory { files, spares }, state), summary))
    }

    fn new(location: Location, state: Option<StateFile>) -> Self {
        let shared = Shared {
            location,
            current: Mutex::new(state.map(|state| Current::new(state, PartFiles::new()))),
            draft: Mutex::new(DraftSlot::Empty),
            transfers: Mutex::default(),
            gap: Mutex::default(),
            is_interrupted: AtomicBool::new(false),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Carries out a task, and returns its result if it has one.
    pub fn run(&self, task: StoreTask) -> Option<SnapshotEvent> {
        match task {
            StoreTask::Verify(job) => Some(match self.verify() {
                Ok(manifest) => SnapshotEvent::Verified(job, Box::new(manifest)),
                Err(error) => self.fail_read(job, error),
            }),
            StoreTask::Inspect(job) => match self.inspect() {
                Err(ReadError::Damaged(reason)) => Some(SnapshotEvent::Damaged(job, reason)),
                _ => None,
            },
            StoreTask::Create(job, draft) => {
                self.create(job, *draft).err().map(|reason| SnapshotEvent::Failed(job, reason))
            }
            StoreTask::Write(job, partition, bytes) => self.run_on_draft(job, || {
                Ok(SnapshotEvent::Written(job, partition, self.write(job, partition, &bytes)?))
            }),
            StoreTask::Pace(job, pace) => {
                self.writer(job).ok()?.set_paced(pace.is_some());
                None
            }
            StoreTask::CompleteAt(job, index) => {
                self.writer(job).ok()?.set_complete_at(index);
                None
            }
            StoreTask::Commit(job) => self
                .run_on_draft(job, || Ok(SnapshotEvent::Stored(job, Box::new(self.commit(job)?)))),
            StoreTask::Open(job, id) => self.open(job, id).err().map(|e| self.fail_read(job, e)),
            StoreTask::Read { job, partition, offset, length } => {
                let transfer = self.shared.transfers.lock().get(&job).cloned()?;
                Some(match transfer.read(partition, offset, length) {
                    Ok(bytes) => SnapshotEvent::Data(job, partition, offset, bytes),
                    Err(error) => self.fail_read(job, error),
                })
            }
            StoreTask::End(job, reason) => {
                self.close(job);
                self.end_draft(job, DraftSlot::Ended(job, reason));
                None
            }
            StoreTask::Gap(job, task) => Some(
                self.run_on_gap(job, task)
                    .unwrap_or_else(|reason| SnapshotEvent::Failed(job, reason)),
            ),
            StoreTask::Discard => {
                self.discard();
                None
            }
        }
    }

    /// Appends to a part of the job's draft. Different parts can be written in parallel.
    ///
    /// # Errors
    /// The job has ended, or the bytes cannot be written, in which case the draft is removed.
    pub fn append(&self, job: Job, partition: PartitionId, bytes: &[u8]) -> Result<(), String> {
        let written = self.write(job, partition, bytes).map(drop);
        written.inspect_err(|reason| self.end_draft(job, DraftSlot::Broken(job, reason.clone())))
    }

    /// Opens a part of the current snapshot, or of one that a job holds open. Returns `None` if the
    /// snapshot has no part for the partition.
    ///
    /// # Errors
    /// The store does not hold that snapshot, or the file cannot be opened.
    pub fn reader(
        &self,
        id: SnapshotId,
        partition: PartitionId,
    ) -> Result<Option<PartReader>, ReadError> {
        match self.open_current(id, Some(&[partition])) {
            Err(error @ ReadError::Failed(_)) => {
                let transfers = self.shared.transfers.lock();
                let holder = transfers.values().find(|transfer| transfer.id == id).ok_or(error)?;
                Ok(holder.contents.reader(partition))
            }
            contents => Ok(contents?.reader(partition)),
        }
    }

    /// Makes a running verification, and every later one, fail promptly. For shutdown.
    pub fn interrupt(&self) {
        self.shared.is_interrupted.store(true, Ordering::Relaxed);
    }

    /// Creates `STATE` if it is missing. Its presence shows that segments were removed on purpose.
    pub(in crate::storage) fn ensure_state_file(&self) -> Result<(), String> {
        let Some(files) = self.shared.location.durable() else { return Ok(()) };
        // The log writer calls this, and usually need not wait for the lock.
        if files.has_state_file().map_err(describe)? {
            return Ok(());
        }
        let current = self.shared.current.lock();
        match &*current {
            Some(current) => current.state.write(files.directory(), STATE),
            None => files.write_placeholder(),
        }
        .map_err(describe)
    }

    /// After a failure the file is closed, so that the next task starts from what it really holds.
    fn run_on_gap(&self, job: Job, task: GapTask) -> Result<SnapshotEvent, String> {
        let location = &self.shared.location;
        let directory = location.durable().ok_or("there is no data directory")?.directory();
        let mut slot = self.shared.gap.lock();
        let open = |gap: Option<GapFile>| {
            gap.map_or_else(|| GapFile::open(directory), |gap| Ok(Some(gap))).map_err(describe)
        };
        *slot = match (task, slot.take()) {
            (GapTask::Scan, _) => open(None)?,
            (GapTask::Append(lineage, entries), gap) => {
                let bytes = entries.iter().map(|entry| entry.data.len() as u64).sum();
                let continued = open(gap)?.filter(|gap| gap.is_continued_by(&entries));
                location
                    .check_space_for_gap(bytes, continued.as_ref().map_or(0, GapFile::bytes))?;
                let mut gap =
                    continued.map_or_else(|| GapFile::create(directory), Ok).map_err(describe)?;
                gap.append(lineage, &entries).map_err(describe)?;
                Some(gap)
            }
            (GapTask::Read(after), gap) => {
                let gap = open(gap)?.ok_or("the stored entries are missing")?;
                let entries = gap.read(after).map_err(describe)?;
                *slot = Some(gap);
                return Ok(SnapshotEvent::GapEntries(job, entries));
            }
            (GapTask::Remove, _) => GapFile::remove(directory).map(|()| None).map_err(describe)?,
        };
        // A scan may find what a killed process has written and not synced.
        if let Some(Err(error)) = slot.as_ref().map(GapFile::sync) {
            *slot = None;
            // After a failed sync, the system may return data that is not on the disk.
            let _ = GapFile::remove(directory);
            return Err(describe(error));
        }
        Ok(SnapshotEvent::GapStored(job, slot.as_ref().and_then(GapFile::span)))
    }

    /// Opens the current snapshot as a restart would.
    fn inspect(&self) -> Result<(Arc<Current>, Contents), ReadError> {
        let guard = self.shared.current.lock();
        let current = self.check_state_file(guard.as_ref())?;
        Ok((current.clone(), self.contents(current, None)?))
    }

    fn verify(&self) -> Result<Manifest, ReadError> {
        let (verified, contents) = self.inspect()?;
        let manifest = contents.verify(&self.shared.is_interrupted)?;
        let mut current = self.shared.current.lock();
        if verified.id.is_none() && current.as_ref().is_some_and(|c| Arc::ptr_eq(c, &verified)) {
            *current = Some(Current::new(StateFile::new(manifest.clone()), PartFiles::new()));
        }
        Ok(manifest)
    }

    /// Checks that there is a snapshot, and that a restart would find it.
    fn check_state_file<'a>(
        &self,
        current: Option<&'a Arc<Current>>,
    ) -> Result<&'a Arc<Current>, ReadError> {
        let Some(files) = self.shared.location.durable() else {
            return current.ok_or_else(|| ReadError::Damaged("no snapshot is stored".into()));
        };
        match (current, files.state()?) {
            (Some(current), Some(found)) if found.is_consistent_with(&current.state) => Ok(current),
            _ => Err(ReadError::Damaged(format!(
                "{} is missing or does not name the snapshot",
                files.directory().path_of(STATE).display()
            ))),
        }
    }

    fn open(&self, job: Job, id: SnapshotId) -> Result<(), ReadError> {
        let contents = self.open_current(id, None)?;
        let transfer = Transfer { id, contents, readers: Mutex::default() };
        self.shared.transfers.lock().insert(job, Arc::new(transfer));
        Ok(())
    }

    fn open_current(
        &self,
        id: SnapshotId,
        only: Option<&[PartitionId]>,
    ) -> Result<Contents, ReadError> {
        match &*self.shared.current.lock() {
            Some(current) if current.id == Some(id) => self.contents(current, only),
            _ => Err(ReadError::Failed(format!(
                "the snapshot at entry {} is no longer stored",
                id.index.0
            ))),
        }
    }

    fn contents(
        &self,
        Current { state, unlinked, .. }: &Current,
        only: Option<&[PartitionId]>,
    ) -> Result<Contents, ReadError> {
        Ok(match self.shared.location.durable() {
            Some(files) => files.open(state, only.unwrap_or(&state.summary().partitions))?,
            None => Contents::new(state.clone(), unlinked.clone(), "the temporary snapshot".into()),
        })
    }

    fn fail_read(&self, job: Job, error: ReadError) -> SnapshotEvent {
        self.close(job);
        match error {
            ReadError::Damaged(reason) => SnapshotEvent::Damaged(job, reason),
            ReadError::Failed(reason) => SnapshotEvent::Failed(job, reason),
        }
    }

    fn close(&self, job: Job) {
        let _closed_after_unlocking = self.shared.transfers.lock().remove(&job);
    }

    fn create(&self, job: Job, draft: Draft) -> Result<(), String> {
        self.set_draft(DraftSlot::Empty);
        self.create_files(job, draft).inspect_err(|reason| {
            self.set_draft(DraftSlot::Ended(job, reason.clone()));
            self.clean_up();
        })
    }

    fn create_files(&self, job: Job, draft: Draft) -> Result<(), String> {
        let location = &self.shared.location;
        self.remove_unused().map_err(describe)?;
        location.check_space(draft.expected_bytes, draft.expected_bytes)?;
        let _names = self.shared.current.lock();
        let mut files = PartFiles::new();
        for &partition in &draft.partitions {
            let file = location.create_part(draft.start.index, partition).map_err(describe)?;
            files.insert(partition, file);
        }
        self.set_draft(DraftSlot::Writing(job, Arc::new(DraftWriter::new(draft, files))));
        Ok(())
    }

    /// Ignores a job that has ended, and ends one that fails.
    fn run_on_draft(
        &self,
        job: Job,
        task: impl FnOnce() -> Result<SnapshotEvent, String>,
    ) -> Option<SnapshotEvent> {
        if !self.shared.draft.lock().is_pending(job) {
            return None;
        }
        Some(task().unwrap_or_else(|reason| {
            self.end_draft(job, DraftSlot::Ended(job, reason.clone()));
            SnapshotEvent::Failed(job, reason)
        }))
    }

    fn writer(&self, job: Job) -> Result<Arc<DraftWriter>, String> {
        match &*self.shared.draft.lock() {
            DraftSlot::Writing(owner, writer) if *owner == job => Ok(writer.clone()),
            DraftSlot::Broken(owner, reason) | DraftSlot::Ended(owner, reason) if *owner == job => {
                Err(reason.clone())
            }
            _ => Err("the snapshot is no longer being written".into()),
        }
    }

    fn write(&self, job: Job, partition: PartitionId, bytes: &[u8]) -> Result<u64, String> {
        self.writer(job)?.append(partition, bytes, |more, total| {
            // One call may bring gigabytes, and the job may end meanwhile.
            self.writer(job)?;
            self.shared.location.check_space(more, total)
        })
    }

    fn commit(&self, job: Job) -> Result<Manifest, String> {
        let (manifest, mut parts) = self.writer(job)?.finish()?;
        let state = StateFile::new(manifest.clone());
        let mut removed = Removed::new();
        let mut current = self.shared.current.lock();
        // Another thread may have ended the job while its parts were synced.
        self.writer(job)?;
        if let Some(files) = self.shared.location.durable() {
            parts.clear();
            let former = current.as_ref().map(|current| &current.state);
            files.commit(&state, former, &mut removed).map_err(describe)?;
        }
        let _freed_after_unlocking = current.replace(Current::new(state, parts));
        self.set_draft(DraftSlot::Empty);
        drop(current);
        self.clean_up();
        Ok(manifest)
    }

    fn set_draft(&self, slot: DraftSlot) {
        let _closed_after_unlocking = std::mem::replace(&mut *self.shared.draft.lock(), slot);
    }

    fn end_draft(&self, job: Job, ended: DraftSlot) {
        let mut draft = self.shared.draft.lock();
        if draft.is_pending(job) {
            let _closed_after_unlocking = std::mem::replace(&mut *draft, ended);
            drop(draft);
            self.clean_up();
        }
    }

    fn discard(&self) {
        let mut current = self.shared.current.lock();
        let _freed_after_unlocking = current.take();
        let discarded = self.shared.location.durable().map_or(Ok(()), DurableFiles::discard);
        drop(current);
        if let Err(error) = discarded {
            log::warn!("could not discard the stored snapshot: {}", describe(error));
        }
        self.clean_up();
    }

    /// A failure only costs space, until the next draft or the next start.
    fn clean_up(&self) {
        if let Err(error) = self.remove_unused() {
            log::warn!("could not remove unused snapshot files: {}", describe(error));
        }
    }

    fn remove_unused(&self) -> Result<(), DiskError> {
        let Some(files) = self.shared.location.durable() else { return Ok(()) };
        let mut removed = Removed::new();
        let current = self.shared.current.lock();
        let has_draft = matches!(*self.shared.draft.lock(), DraftSlot::Writing(..));
        files.remove_unused(current.as_ref().map(|c| &c.state), has_draft, &mut removed)
    }
}

impl DraftSlot {
    /// Whether the core still expects a result from this job.
    fn is_pending(&self, job: Job) -> bool {
        matches!(self, Self::Writing(owner, _) | Self::Broken(owner, _) if *owner == job)
    }
}

impl Transfer {
    fn read(&self, partition: PartitionId, offset: u64, length: usize) -> Result<Bytes, ReadError> {
        let reader = self.readers.lock().remove(&partition);
        let reader = reader.or_else(|| self.contents.reader(partition));
        let mut reader = reader.ok_or_else(|| ReadError::Failed(no_part(partition)))?;
        let bytes = reader.read_exact(offset, length)?;
        self.readers.lock().insert(partition, reader);
        Ok(bytes)
    }
}
