//! Writes the Raft log and the snapshot of a new shard's first replica.
//!
//! That replica is the only member of a new lineage, as after `force-new-cluster`, and admits the
//! others when they start empty. The lineage names a random ancestor and not the old shard, so the
//! two are unrelated and never exchange logs or snapshots.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::Arc;

use mako_raft::backup::{check_restored_entry, imported_log_start, restored_log_start};
use mako_raft::ids::{LogIndex, MemberId, PartitionId, RunId, Slot};
use mako_raft::replica::lineage::{Lineage, Member};
use mako_raft::replica::output::Write;
use mako_raft::storage::disk::{DiskLog, DiskOptions, RealFiles};
use mako_raft::storage::snapshot::SnapshotStore;
use mako_raft::types::log_start::LogStart;
use mako_raft::types::snapshot::{Draft, Job, Manifest, SnapshotEvent, StoreTask};
use raft::eraftpb::{Entry, HardState};

const JOB: Job = Job(1);
/// The lower half of the id of every lineage that begins here. Other lineages have random ids.
const RESTORED: u32 = u32::from_be_bytes(*b"seed");

/// Whether a restore or an import has begun this lineage. Those of release 0.7.0 and earlier are
/// not recognised. The id tells that, because it is all that an archive knows of a lineage.
pub fn is_restored(lineage: u64) -> bool {
    lineage as u32 == RESTORED
}

pub fn restored_lineage() -> u64 {
    random() << 32 | u64::from(RESTORED)
}

fn random() -> u64 {
    RandomState::new().hash_one(()).max(1)
}

/// The log and the snapshot of the new shard's first member.
pub struct Seed {
    log: DiskLog,
    store: SnapshotStore,
    partitions: Vec<PartitionId>,
    /// Its `inherited` is the last entry so far.
    lineage: Lineage,
    term: u64,
    writes: u64,
}

impl Seed {
    pub fn create(directory: &Path, options: DiskOptions) -> Result<Self, String> {
        let id = MemberId::new(1).expect("1 is a member id");
        let members = vec![Member { process: options.process, run: RunId(random()), id }];
        let ancestors = vec![random()];
        let lineage =
            Lineage { generation: 2, id: restored_lineage(), ancestors, inherited: 0, members };
        let partitions = options.partitions.clone();
        let opened = DiskLog::open(directory, options, Arc::new(RealFiles));
        let (_, log) = opened.map_err(|error| error.to_string())?;
        let store = log.snapshot_store();
        let mut seed = Self { store, log, partitions, lineage, term: 1, writes: 0 };
        seed.write(Write::default()).map(|()| seed)
    }

    /// The log begins after the snapshot, and both name only the new shard's member.
    pub fn begin_snapshot(&mut self, old: &Manifest) -> Result<(), String> {
        let start = restored_log_start(&old.start, self.lineage.members[0]);
        if !start.streams.iter().map(|stream| &stream.partition).eq(&self.partitions) {
            return Err("its snapshot has other partitions than the shard's files".to_owned());
        }
        self.begin_at(start.clone())?;
        let new = Manifest { lineage: self.lineage.id, start, parts: old.parts.clone() };
        let (partitions, expected_bytes) = (new.partitions(), new.bytes());
        let Manifest { lineage, start, .. } = new;
        let draft = Draft { lineage, start, partitions, expected_bytes, expected_id: None };
        self.run(StoreTask::Create(JOB, Box::new(draft)))
    }

    /// The log begins after the host's own files, which are at these slots.
    pub fn begin_after_files(&mut self, slots: &[(PartitionId, Slot)]) -> Result<(), String> {
        self.begin_at(imported_log_start(slots, self.lineage.members[0]))?;
        // This records that the directory lacks a snapshot on purpose.
        self.run(StoreTask::Discard)
    }

    fn begin_at(&mut self, start: LogStart) -> Result<(), String> {
        (self.lineage.inherited, self.term) = (start.index.0, start.term.0);
        self.write(Write { start: Some(Box::new(start)), ..Write::default() })
    }

    pub fn append_piece(&self, partition: PartitionId, bytes: &[u8]) -> Result<(), String> {
        self.store.append(JOB, partition, bytes)
    }

    pub fn append(&mut self, entries: Vec<Entry>) -> Result<(), String> {
        for entry in &entries {
            check_restored_entry(entry, &self.partitions)
                .map_err(|cause| format!("entry {}: {cause}", LogIndex(entry.index)))?;
            (self.lineage.inherited, self.term) = (entry.index, entry.term);
        }
        self.write(Write { entries, ..Write::default() })
    }

    /// `snapshot` is that of [`Self::begin_snapshot`], whose `complete_at` may have moved since.
    pub fn finish(mut self, snapshot: Option<&Manifest>) -> Result<(), String> {
        if let Some(expected) = snapshot {
            self.run(StoreTask::CompleteAt(JOB, expected.start.complete_at))?;
            match self.store.run(StoreTask::Commit(JOB)) {
                Some(SnapshotEvent::Stored(_, stored)) if stored.parts == expected.parts => {}
                Some(SnapshotEvent::Failed(_, cause)) => return Err(cause),
                _ => return Err("the snapshot does not match its manifest".to_owned()),
            }
        }
        self.term += 1;
        self.write(Write::default())?;
        self.log.close().map_err(|error| error.to_string())
    }

    /// Everything is committed, since the only member has it.
    fn write(&mut self, write: Write) -> Result<(), String> {
        self.writes += 1;
        let (term, commit) = (self.term, self.lineage.inherited);
        let write = Write {
            id: self.writes,
            membership: Some((self.lineage.clone(), self.lineage.members[0].id)),
            hard_state: Some(HardState { term, commit, ..HardState::default() }),
            must_sync: write.entries.is_empty(),
            ..write
        };
        self.log.append(&[write]).map_err(|error| error.to_string())
    }

    fn run(&self, task: StoreTask) -> Result<(), String> {
        match self.store.run(task) {
            Some(SnapshotEvent::Failed(_, cause)) => Err(cause),
            _ => Ok(()),
        }
    }
}
