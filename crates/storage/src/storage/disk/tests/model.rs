//! What a log should hold, and random writes for it.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType, HardState};

use crate::ids::{GroupId, MemberId, PartitionId, ProcessId, RunId};
use crate::types::durable::Recovered;
use crate::types::lineage::{Lineage, Member};
use crate::types::log_start::LogStart;
use crate::types::samples::sample;
use crate::types::durable::Write;
use crate::storage::disk::simulated::{Seeded, SimulatedFiles};
use crate::storage::disk::{DiskError, DiskLog, DiskOptions, Durability, Prepare};

pub const DIRECTORY: &str = "/log";

/// Small segments, so that a short test crosses many of them.
pub fn options() -> DiskOptions {
    DiskOptions {
        segment_bytes: 8 << 10,
        durability: Durability::Fsync,
        prepare: Prepare::OnDemand,
        memory_tail_bytes: 4 << 10,
        outline_bytes: 64 << 10,
        shard_fingerprint: 0xfeed_beef,
        addressed_fingerprint: 0xadd,
        moved_from: None,
        process: ProcessId(2),
        group: GroupId(1),
        partitions: vec![PartitionId(4), PartitionId(5), PartitionId(7)],
    }
}

pub fn open(files: &SimulatedFiles) -> Result<(Option<Recovered>, DiskLog), DiskError> {
    open_with(files, options())
}

pub fn open_with(
    files: &SimulatedFiles,
    options: DiskOptions,
) -> Result<(Option<Recovered>, DiskLog), DiskError> {
    DiskLog::open(Path::new(DIRECTORY), options, Arc::new(files.clone()))
}

pub fn member(id: u64) -> MemberId {
    MemberId::new(id).expect("not zero")
}

pub fn lineage(generation: u32) -> Lineage {
    let one = |process, run, id| Member { process: ProcessId(process), run: RunId(run), id: member(id) };
    Lineage {
        generation,
        id: 77 + u64::from(generation),
        ancestors: (1..generation).rev().map(|before| 77 + u64::from(before)).collect(),
        inherited: 5,
        members: vec![one(0, 10, 1), one(2, 30, 2), one(65_535, u64::MAX, 3)],
    }
}

pub fn entry(index: u64, term: u64, data: Vec<u8>) -> Entry {
    Entry { index, term, data: Bytes::from(data), ..Entry::default() }
}

pub fn entries_write(id: u64, entries: Vec<Entry>) -> Write {
    Write { id, entries, must_sync: true, ..Write::default() }
}

/// A write of nothing but a term and a vote.
pub fn vote(id: u64, term: u64, vote: u64) -> Write {
    let hard_state = Some(HardState { term, vote, ..HardState::default() });
    Write { id, hard_state, must_sync: true, ..Write::default() }
}

/// The first write of a directory.
pub fn first_write() -> Write {
    Write { id: 1, membership: Some((lineage(1), member(2))), must_sync: true, ..Write::default() }
}

/// A log start behind entry `index` of term `term`, committed through there, and entries behind it.
pub fn log_start_write(id: u64, index: u64, term: u64, entries: Vec<Entry>) -> Write {
    let hard_state = Some(HardState { term, commit: index, ..HardState::default() });
    let start = Some(Box::new(sample(index, term)));
    Write { id, start, hard_state, entries, must_sync: true, ..Write::default() }
}

/// What a log holds.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Model {
    pub membership: Option<(Lineage, MemberId)>,
    pub start: Option<LogStart>,
    pub hard_state: HardState,
    pub entries: Vec<Entry>,
}

impl Model {
    pub fn apply(&mut self, write: &Write) {
        if write.membership.is_some() {
            self.membership = write.membership.clone();
        }
        if let Some(start) = &write.start {
            self.start = Some((**start).clone());
            self.entries.clear();
        }
        if let Some(first) = write.entries.first() {
            self.entries.truncate((first.index - self.first_index()) as usize);
            self.entries.extend_from_slice(&write.entries);
        }
        if let Some(state) = &write.hard_state {
            self.hard_state = state.clone();
        }
    }

    /// Of the first entry, be it there or not.
    fn first_index(&self) -> u64 {
        self.start.as_ref().map_or(1, |start| start.index.0 + 1)
    }

    fn last_index(&self) -> u64 {
        self.first_index() + self.entries.len() as u64 - 1
    }

    pub fn after<'a>(writes: impl IntoIterator<Item = &'a Write>) -> Model {
        let mut model = Model::default();
        writes.into_iter().for_each(|write| model.apply(write));
        model
    }

    /// What was recovered, read in full through the reader; its tail and terms are compared on the way.
    pub fn of(recovered: Option<&Recovered>) -> Model {
        let Some(recovered) = recovered else { return Model::default() };
        let (mut entries, start) = (Vec::new(), recovered.start.clone());
        let first = start.as_ref().map_or(1, |start| start.index.0 + 1);
        if let Some(older) = &recovered.older {
            while first + (entries.len() as u64) <= recovered.last_index {
                let next = first + entries.len() as u64;
                entries.extend(older.read(next, recovered.last_index + 1, 10_000).expect("readable"));
            }
            for entry in &entries {
                assert_eq!(older.term(entry.index).unwrap(), entry.term, "term of {}", entry.index);
            }
            assert_eq!(older.term(first - 1).unwrap(), start.as_ref().map_or(0, |start| start.term.0));
            assert!(older.read(first - 1, first, u64::MAX).is_err() && (first == 1 || older.term(first - 2).is_err()));
        }
        assert_eq!(first + entries.len() as u64, recovered.last_index + 1);
        if let Some(older) = recovered.older.as_ref().filter(|_| !entries.is_empty()) {
            // The data of these tests are no payloads, so an entry is its own outline.
            let outlines = older.read_outlines(first, recovered.last_index + 1, u64::MAX).expect("readable");
            assert_eq!(outlines, entries[..outlines.len()], "the outlines are the log's beginning");
        }
        assert_eq!(recovered.tail, entries[entries.len() - recovered.tail.len()..], "the tail is the log's end");
        assert_eq!(recovered.tail.is_empty(), entries.is_empty(), "the tail has an entry if there is one");
        Model {
            membership: Some((recovered.lineage.clone(), recovered.member)),
            start,
            hard_state: recovered.hard_state.clone(),
            entries,
        }
    }

    /// As it comes back: no commit index beyond the log.
    pub fn clamped(&self) -> Model {
        let mut model = self.clone();
        model.hard_state.commit = model.hard_state.commit.min(model.last_index());
        model
    }
}

/// Random writes as a replica could ask for them: mostly appending, sometimes replacing what is not
/// committed, from empty entries to some that are larger than a segment.
pub struct Writer {
    pub random: Seeded,
    pub model: Model,
    has_log_starts: bool,
    next_id: u64,
}

impl Writer {
    pub fn new(seed: u64) -> Self {
        Self { random: Seeded::new(seed), model: Model::default(), has_log_starts: false, next_id: 1 }
    }

    /// One whose log begins anew now and then.
    pub fn with_log_starts(seed: u64) -> Self {
        Self { has_log_starts: true, ..Self::new(seed) }
    }

    pub fn next_write(&mut self) -> Write {
        let mut write = Write { id: self.next_id, ..Write::default() };
        self.next_id += 1;
        if self.model.membership.is_none() {
            write.membership = Some((lineage(1), member(2)));
        }
        let term = self.model.hard_state.term + u64::from(self.random.below(5) == 0);
        if self.has_log_starts && self.random.below(8) == 0 {
            return self.log_start(write, term.max(1));
        }
        let commit = self.model.hard_state.commit.min(self.model.last_index());
        if self.random.below(4) != 0 {
            write.entries = self.entries(term, commit);
        }
        if self.random.below(2) == 0 || term != self.model.hard_state.term || write.entries.is_empty() {
            let last = write.entries.last().map_or(self.model.last_index(), |entry| entry.index);
            write.hard_state = Some(self.hard_state(term, commit, last));
        }
        write.must_sync = !write.entries.is_empty() || write.membership.is_some() || self.random.below(2) == 0;
        self.model.apply(&write);
        write
    }

    /// Behind something in the log that is not committed, or behind its end.
    fn log_start(&mut self, mut write: Write, term: u64) -> Write {
        let (commit, last) = (self.model.hard_state.commit, self.model.last_index());
        let index = commit.min(last) + 1 + self.random.below(last.saturating_sub(commit) + 20);
        write.start = Some(Box::new(sample(index, 1 + self.random.below(term))));
        write.entries = (index + 1..=index + self.random.below(3)).map(|index| self.entry(index, term)).collect();
        write.hard_state = Some(self.hard_state(term, index, index + write.entries.len() as u64));
        write.must_sync = true;
        self.model.apply(&write);
        write
    }

    /// Committed somewhere from `commit` to `last`.
    fn hard_state(&mut self, term: u64, commit: u64, last: u64) -> HardState {
        let voted = Some(self.model.hard_state.vote).filter(|&vote| vote != 0 && term == self.model.hard_state.term);
        let any = self.random.below(4);
        let commit = commit + self.random.below(last.saturating_sub(commit) + 1);
        HardState { term, vote: voted.unwrap_or(any), commit, ..HardState::default() }
    }

    fn entries(&mut self, term: u64, commit: u64) -> Vec<Entry> {
        let last = self.model.last_index();
        let replaced = if self.random.below(4) == 0 { self.random.below(last - commit + 1) } else { 0 };
        let first = last + 1 - replaced;
        (first..first + 1 + self.random.below(4)).map(|index| self.entry(index, term)).collect()
    }

    fn entry(&mut self, index: u64, term: u64) -> Entry {
        let bytes = match self.random.below(24) {
            0 => 9_000 + self.random.below(4_000),
            1..=3 => 2_000 + self.random.below(2_000),
            4..=6 => 0,
            _ => self.random.below(300),
        };
        let fill = self.random.next_u64() as u8;
        // Half of them are zeros: what an unwritten block looks like.
        let fill = if fill.is_multiple_of(2) { 0 } else { fill };
        let mut entry = entry(index, term, vec![fill; bytes as usize]);
        if self.random.below(8) == 0 {
            entry.context = Bytes::from(vec![7; self.random.below(3_000) as usize]);
            entry.entry_type = EntryType::EntryConfChangeV2;
        }
        entry
    }
}
