//! The snapshot in the local store, and its verification.

use crate::ids::{LogIndex, ProcessId, Time};
use crate::replica::lineage::Lineage;
use crate::replica::output::{KeptState, Severity};
use crate::types::snapshot::{
    Epoch, Job, Manifest, Provenance, SnapshotCounters, SnapshotId, StoreTask, StoredSnapshot,
};

use super::context::{Action, Actions, View};
use super::expected_size::ExpectedSize;

/// Damage should be found before the snapshot is needed.
pub const SCRUB_INTERVAL_MS: u64 = 600_000;
/// Missing files are cheap to find, and the replica could not start again without them.
const INSPECTION_INTERVAL_MS: u64 = 2_000;
const VERIFY_RETRY_MS: u64 = 1_000;

/// A snapshot that was intact when it was last read or written.
#[derive(Clone, Debug)]
pub struct Stored {
    pub id: SnapshotId,
    pub manifest: Manifest,
    /// The process that it came from, which may be this one.
    pub source: ProcessId,
    pub since: Time,
}

#[derive(Debug, Default, PartialEq)]
enum Verification {
    #[default]
    None,
    DueAt(Time),
    Running(Job),
}

/// The core's knowledge of the store.
#[derive(Debug, Default)]
pub struct Catalog {
    stored: Option<Stored>,
    verification: Verification,
    verified_at: Time,
    inspected_at: Time,
    /// The size of the snapshot's files. They take space while they are unverified or damaged too.
    file_bytes: u64,
    /// The last time that the snapshot was stored, sent or loaded.
    used_at: Time,
    damaged: u64,
    /// That of the last applied entry. It decides whether the stored snapshot may be used.
    epoch: Epoch,
    has_ever_stored: bool,
    size: ExpectedSize,
    /// The snapshot whose adoption is being prepared, if it is also valid without that.
    nominee: Option<SnapshotId>,
}

impl Catalog {
    /// The data directory names a snapshot. It is not used before it has been verified.
    pub fn found(&mut self, state: &KeptState, lineage: &Lineage) {
        self.file_bytes = state.bytes;
        if !state.partitions.is_empty() && lineage.includes(state.lineage, state.last_needed()) {
            self.verification = Verification::DueAt(Time(0));
        }
    }

    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    pub fn set_epoch(&mut self, epoch: Epoch) {
        self.epoch = self.epoch.max(epoch);
    }

    /// The stored snapshot, unless it is superseded or waits for its adoption.
    pub fn current(&self) -> Option<&Stored> {
        self.stored.as_ref().filter(|stored| match stored.manifest.start.provenance {
            Provenance::Candidate => self.epoch.adopted == Some(stored.id),
            Provenance::Clean | Provenance::Speculative => self.epoch.includes(stored.id),
        })
    }

    /// Some snapshot has been stored since this process started.
    pub fn has_ever_stored(&self) -> bool {
        self.has_ever_stored
    }

    pub fn set_nominee(&mut self, nominee: Option<SnapshotId>) {
        self.nominee = nominee;
    }

    /// The stored snapshot, whether or not it may be used.
    pub fn held(&self) -> Option<&Stored> {
        self.stored.as_ref()
    }

    /// The stored snapshot, if an adoption entry could still name it.
    pub fn candidate(&self) -> Option<SnapshotId> {
        let is_open = |stored: &&Stored| {
            (stored.manifest.start.provenance == Provenance::Candidate
                || self.nominee == Some(stored.id))
                && stored.id.index >= self.epoch.entry
        };
        self.held().filter(is_open).map(|stored| stored.id)
    }

    /// The current snapshot is marked as not clean.
    pub fn is_speculative(&self) -> bool {
        self.current().is_some_and(|it| it.manifest.start.provenance == Provenance::Speculative)
            && self.id() != self.epoch.adopted
    }

    pub fn id(&self) -> Option<SnapshotId> {
        self.current().map(|stored| stored.id)
    }

    pub fn index(&self) -> Option<LogIndex> {
        self.id().map(|id| id.index)
    }

    /// The current snapshot is usable only with the entries up to this one. 0 if it needs none.
    pub fn complete_at(&self) -> LogIndex {
        self.current().map_or(LogIndex(0), |stored| stored.manifest.start.complete_at)
    }

    /// The index of the current snapshot, unless it depends on entries that are not applied yet.
    pub fn completed_index(&self, view: &View) -> Option<LogIndex> {
        self.index().filter(|_| self.complete_at() <= view.applied)
    }

    pub fn bytes(&self) -> u64 {
        self.stored.as_ref().map_or(0, |stored| stored.manifest.bytes())
    }

    pub fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    pub fn size(&self) -> &ExpectedSize {
        &self.size
    }

    pub fn size_mut(&mut self) -> &mut ExpectedSize {
        &mut self.size
    }

    /// The snapshot and all later entries are available here.
    pub fn is_usable(&self, view: &View) -> bool {
        self.index().is_some_and(|index| index >= view.entries_after)
    }

    /// A damaged snapshot has not been replaced yet.
    pub fn needs_replacement(&self) -> bool {
        self.stored.is_none() && self.damaged > 0
    }

    pub fn is_verifying(&self) -> bool {
        matches!(self.verification, Verification::Running(_) | Verification::DueAt(Time(0)))
    }

    pub fn ms_since_verified(&self, view: &View) -> u64 {
        view.ms_since(self.verified_at)
    }

    pub fn ms_since_used(&self, view: &View) -> u64 {
        view.ms_since(self.used_at)
    }

    pub fn mark_used(&mut self, view: &View) {
        self.used_at = view.now;
    }

    /// Requests a verification of the stored snapshot, if there is one.
    pub fn verify(&mut self) {
        if self.stored.is_some() && self.verification == Verification::None {
            self.verification = Verification::DueAt(Time(0));
        }
    }

    pub fn poll(&mut self, view: &View, out: &mut Actions) {
        if self.ms_since_verified(view) >= SCRUB_INTERVAL_MS {
            self.verify();
        }
        if matches!(self.verification, Verification::DueAt(at) if view.now >= at) {
            let job = out.new_job();
            self.verification = Verification::Running(job);
            out.store(StoreTask::Verify(job));
        }
        let is_due =
            view.ms_since(self.inspected_at.max(self.verified_at)) >= INSPECTION_INTERVAL_MS;
        if is_due
            && view.is_durable
            && self.stored.is_some()
            && self.verification == Verification::None
        {
            self.inspected_at = view.now;
            let job = out.new_job();
            out.store(StoreTask::Inspect(job));
        }
    }

    pub fn owns(&self, job: Job) -> bool {
        self.verification == Verification::Running(job)
    }

    pub fn verified(&mut self, manifest: Manifest, view: &View) {
        if self.held().is_none_or(|held| held.id != manifest.id()) {
            self.replace(manifest, view.me, view);
        }
        (self.verification, self.verified_at) = (Verification::None, view.now);
    }

    pub fn verification_failed(&mut self, reason: &str, view: &View, out: &mut Actions) {
        self.verification = Verification::DueAt(view.now.plus_millis(VERIFY_RETRY_MS));
        out.warn("verify", format!("cannot verify the stored snapshot: {reason}; retrying"));
    }

    pub fn replace(&mut self, manifest: Manifest, source: ProcessId, view: &View) {
        self.file_bytes = manifest.bytes();
        self.size.measured(manifest.bytes());
        self.stored = Some(Stored { id: manifest.id(), manifest, source, since: view.now });
        (self.verification, self.has_ever_stored) = (Verification::None, true);
        (self.verified_at, self.used_at) = (view.now, view.now);
    }

    /// Stops using the snapshot. Its files stay for the operator until another replaces them.
    pub fn damaged(&mut self, reason: &str, out: &mut Actions) {
        (self.stored, self.verification) = (None, Verification::None);
        self.damaged += 1;
        let text = format!(
            "the stored snapshot is damaged and will be replaced: {reason}; check the disk"
        );
        out.push(Action::Log(Severity::Warning, text));
    }

    pub fn discard(&mut self, out: &mut Actions) {
        (self.stored, self.verification, self.file_bytes) = (None, Verification::None, 0);
        out.store(StoreTask::Discard);
    }

    pub fn count(&self, counters: &mut SnapshotCounters) {
        counters.damaged = self.damaged;
    }

    pub fn summary(&self, view: &View) -> Option<StoredSnapshot> {
        self.current().map(|stored| StoredSnapshot {
            index: stored.id.index,
            bytes: stored.manifest.bytes(),
            age_ms: view.ms_since(stored.since),
        })
    }
}
