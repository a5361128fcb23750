//! A process's data directory: the real durable log on simulated files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use mako_raft::ids::{GroupId, MemberId, PartitionId, ProcessId};
use mako_raft::replica::output::Write;
use mako_raft::replica::Recovered;
use mako_raft::storage::disk::simulated::{records_end, SimulatedFiles};
use mako_raft::storage::disk::{DiskLog, DiskOptions, Durability, FileSystem as _, Prepare};
use mako_raft::storage::memory::cost;
use mako_raft::storage::snapshot::SnapshotStore;
use mako_raft::storage::OlderEntries;
use mako_raft::types::disk::{DiskReadings, Space, SpaceDemand};
use mako_raft::types::lineage::history::HistoryRecord;
use raft::eraftpb::HardState;

use super::MachineId;
use crate::sim::checks::{Checked, Violation};
use crate::sim::host::files::HostFiles;
use crate::sim::host::logs::digest;
use crate::sim::random::Random;

const DIRECTORY: &str = "/data";
const FINGERPRINT: u64 = 0x5eed;
/// Within the first entries' records.
const DAMAGED_BYTE: u64 = 4096 + 2_000;

/// What happens to a snapshot file.
#[derive(Clone, Copy, Debug)]
pub enum Damage {
    FlippedBit,
    Truncated,
    Zeroed,
    Missing,
}

impl Damage {
    /// What is left of a file that is not empty.
    fn apply(self, mut bytes: Vec<u8>, random: &mut Random) -> Option<Vec<u8>> {
        let at = random.below(bytes.len());
        match self {
            Self::FlippedBit => bytes[at] ^= 1 << random.below(8),
            Self::Truncated => bytes.truncate(random.pick(&[0, at, at])),
            Self::Zeroed => {
                let length = random.pick(&[512, usize::MAX]).min(bytes.len());
                bytes[..length].fill(0);
            }
            Self::Missing => return None,
        }
        Some(bytes)
    }
}

/// A machine's disk, and the Raft log on it while a process runs.
#[derive(Default)]
pub struct Disk {
    /// The size of new segments. `None` varies it.
    pub segment_bytes: Option<u64>,
    files: SimulatedFiles,
    /// The size of the segments of the last process, and of the file system if that matters.
    opened_segment_bytes: u64,
    capacity_bytes: Option<u64>,
    log: Option<DiskLog>,
    /// `raft.durability: os`: what was written counts, synced or not. It survives the process, not the machine.
    os: bool,
    /// Asked for, and not handed to the log yet.
    pending: Vec<Write>,
    /// A failure was asked for and may not have struck yet.
    armed: bool,
    /// What must survive: what was written before a sync that succeeded; with `os`, what was written.
    safe: Safe,
    /// As `safe`, with what was written since, and what was tried.
    written: Safe,
    /// A digest of each entry that was written, by index.
    entries: BTreeMap<u64, u64>,
    /// The index and the digest of a leader's entry that its committed entries have contradicted.
    pub contradicted: Option<(u64, u64)>,
    /// The file beside the Raft log.
    pub history: Option<HistoryRecord>,
    pub host_files: HostFiles,
    /// The index of the stored snapshot, if that is known to be intact.
    snapshot: Option<u64>,
    /// That snapshot was saved for an adoption.
    pub holds_candidate: bool,
    /// The log was damaged, or a snapshot file that has not been replaced since.
    is_damaged: bool,
    /// How often the log was compacted.
    compactions: u64,
    /// The data of all entries that it was ever given.
    appended_bytes: u64,
}

#[derive(Clone, Default)]
struct Safe {
    member: Option<MemberId>,
    lineage: Option<u64>,
    /// What it was before, until the replica has told what it is now: it may not have heard of that yet.
    former: Option<(u64, MemberId)>,
    hard_state: HardState,
    last_index: u64,
    /// The terms of the log's entries: from which index on each.
    terms: BTreeMap<u64, u64>,
    /// How far the log has ever reached in each term: an acknowledgement of an older term may still be on
    /// its way when a later leader's entries have replaced what it speaks of.
    reached: BTreeMap<u64, u64>,
}

impl Safe {
    fn apply(&mut self, write: &Write) {
        if let Some((lineage, member)) = &write.membership {
            let former = self.lineage.zip(self.member);
            if self.lineage == Some(lineage.id) {
                // Another seat in the same lineage, with the same log.
                (self.member, self.former) = (Some(*member), former);
            } else {
                // What the survivor inherits it has written; others begin with nothing.
                let last_index = lineage.inherited.min(self.last_index);
                let mut terms = std::mem::take(&mut self.terms);
                terms.retain(|first, _| *first <= last_index);
                let (lineage, member) = (Some(lineage.id), Some(*member));
                *self = Safe { member, lineage, former, last_index, terms, ..Safe::default() };
            }
        }
        if let Some(start) = &write.start {
            self.last_index = start.index.0;
            self.terms = BTreeMap::from([(start.index.0, start.term.0)]);
        }
        if let Some(hard_state) = &write.hard_state {
            self.hard_state = hard_state.clone();
        }
        for entry in &write.entries {
            self.terms.split_off(&entry.index);
            if self.term_of(entry.index) != entry.term {
                self.terms.insert(entry.index, entry.term);
            }
            self.last_index = entry.index;
        }
        let reached = self.reached.entry(self.hard_state.term).or_default();
        *reached = self.last_index.max(*reached);
    }

    /// The term of the entry at `index`, which is not behind the last; 0 where that is not known.
    fn term_of(&self, index: u64) -> u64 {
        self.terms.range(..=index).next_back().map_or(0, |(_, &term)| term)
    }

    fn last_term(&self) -> u64 {
        self.term_of(self.last_index)
    }
}

impl Disk {
    /// Opens the log as a starting process does, and checks that nothing acknowledged is missing.
    /// `tail_bytes` of its end are read into memory.
    pub fn open(
        &mut self,
        process: MachineId,
        os: bool,
        tail_bytes: u64,
        random: &mut Random,
    ) -> Result<(Option<Recovered>, Box<dyn OlderEntries>), Violation> {
        self.os = os;
        let segment_bytes = self.segment_bytes.unwrap_or_else(|| random.scale(8 << 10, 64 << 10));
        // The library derives that size from the file system's.
        if self.capacity_bytes.is_none() {
            self.opened_segment_bytes = segment_bytes;
        }
        let segment_bytes = self.opened_segment_bytes;
        let options = self.options(segment_bytes, tail_bytes);
        // A quarter of the starts meet a file system that refuses direct I/O, at once or later.
        let (kind, writes) = (segment_bytes % 4, segment_bytes / 4 % 4);
        self.files.limit_direct_writes((kind == 3).then_some(writes));
        let (recovered, log) =
            DiskLog::open(Path::new(DIRECTORY), options, Arc::new(self.files.clone())).or_else(
                |error| {
                    Violation::new("a log survives its crashes", format!("p{process}: {error}"))
                },
            )?;
        self.check_survivors(process, recovered.as_ref())?;
        self.entries.split_off(&(self.safe.last_index + 1));
        Ok((recovered, self.log.insert(log).reader()))
    }

    /// The owner of the directory is checked by [`super::Machine::identity`].
    fn options(&self, segment_bytes: u64, memory_tail_bytes: u64) -> DiskOptions {
        DiskOptions {
            segment_bytes,
            durability: if self.os { Durability::Os } else { Durability::Fsync },
            prepare: Prepare::OnDemand,
            memory_tail_bytes,
            outline_bytes: 16 << 10,
            shard_fingerprint: FINGERPRINT,
            addressed_fingerprint: FINGERPRINT,
            moved_from: None,
            process: ProcessId(0),
            group: GroupId(0),
            partitions: vec![PartitionId(0)],
        }
    }

    /// Opens a copy of the directory as a power failure would leave it now. With `os`, only the process fails.
    pub fn open_after_power_failure(
        &self,
        seed: u64,
    ) -> Result<(Option<Recovered>, DiskLog), String> {
        let copy = self.files.fork();
        copy.set_capacity(None);
        if !self.os {
            copy.crash(seed);
        }
        DiskLog::open(Path::new(DIRECTORY), self.options(8 << 10, 1), Arc::new(copy))
            .map_err(|error| error.to_string())
    }

    /// The term of the entry that was written at `index`, if that is known.
    pub fn written_term(&self, index: u64) -> Option<u64> {
        (index <= self.written.last_index).then(|| self.written.term_of(index))
    }

    /// See [`Disk::damage_snapshot`].
    pub fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    fn check_survivors(&mut self, process: MachineId, found: Option<&Recovered>) -> Checked {
        let member = found.map(|found| found.member);
        let (term, last) = found.map_or((0, 0), |found| (found.hard_state.term, found.last_index));
        let safe = &self.safe;
        let same_term = term == safe.hard_state.term;
        let vote = found.map_or(0, |found| found.hard_state.vote);
        let forgot_vote = same_term && safe.hard_state.vote != 0 && vote != safe.hard_state.vote;
        // A later membership may be there too: a write that failed can have reached the disk.
        let is_known = member == safe.member || member == self.written.member;
        if (safe.member.is_some() && !is_known) || term < safe.hard_state.term || forgot_vote {
            let text = format!(
                "p{process}: {member:?} term {term} vote {vote}, not {:?} {:?}",
                safe.member, safe.hard_state
            );
            return Violation::new("what was synced survives a crash", text);
        }
        let last_term = found.and_then(|found| found.tail.last()).map_or(0, |entry| entry.term);
        // An unsynced write may have replaced the end of the log. A later term or one of its
        // entries shows that it has reached the disk.
        let is_replaced =
            last_term != safe.term_of(last) && self.written_term(last) == Some(last_term);
        if last < safe.last_index && same_term && !is_replaced {
            let text = format!("p{process}: entries through {last} of {}", safe.last_index);
            return Violation::new("what was synced survives a crash", text);
        }
        let hard_state = found.map(|f| f.hard_state.clone()).unwrap_or_default();
        let lineage = found.map(|found| found.lineage.id);
        let reached = BTreeMap::from([(hard_state.term, last)]);
        let mut terms = std::mem::take(&mut self.written.terms);
        terms.split_off(&(last + 1));
        if terms.values().next_back() != Some(&last_term) {
            // Something in between what was synced and what was written last: of its beginning nothing is known.
            terms = BTreeMap::from([(last, last_term)]);
        }
        self.safe =
            Safe { member, lineage, former: None, reached, hard_state, last_index: last, terms };
        self.written = self.safe.clone();
        Ok(())
    }

    /// The snapshot store beside the log.
    pub fn snapshot_store(&self) -> Option<SnapshotStore> {
        self.log.as_ref().map(DiskLog::snapshot_store)
    }

    /// The index of the stored snapshot, if that is known to be intact.
    pub fn snapshot(&self) -> Option<u64> {
        self.snapshot
    }

    /// The store has committed, verified or discarded a snapshot.
    pub fn set_snapshot(&mut self, index: Option<u64>) {
        self.snapshot = index.filter(|_| self.log.is_some());
        self.is_damaged &= index.is_none();
    }

    /// Damages one file of an intact snapshot, and returns its path.
    pub fn damage_snapshot(&mut self, damage: Damage, random: &mut Random) -> Option<PathBuf> {
        let index = self.snapshot.take()?;
        self.is_damaged = true;
        let mut paths = self.paths("STATE");
        paths.extend(self.paths(&format!("state-{index}-")));
        assert!(paths.len() > 1, "snapshot {index} is not among {:?}", self.files.paths());
        let path = paths.swap_remove(random.below(paths.len()));
        match damage.apply(self.files.contents(&path).filter(|bytes| !bytes.is_empty())?, random) {
            Some(bytes) => self.files.replace_contents(&path, bytes),
            None => {
                let directory =
                    self.files.open_directory(Path::new(DIRECTORY)).expect("the directory exists");
                directory
                    .remove(path.file_name()?.to_str()?)
                    .and_then(|()| directory.sync())
                    .ok()?;
            }
        }
        Some(path)
    }

    fn paths(&self, prefix: &str) -> Vec<PathBuf> {
        let matches = |path: &PathBuf| {
            path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix))
        };
        self.files.paths().into_iter().filter(matches).collect()
    }

    /// How often the log was compacted.
    pub fn compactions(&self) -> u64 {
        self.compactions
    }

    pub fn appended_bytes(&self) -> u64 {
        self.appended_bytes
    }

    /// What the log has taken since its last checkpoint.
    pub fn log_bytes(&self) -> u64 {
        self.log.as_ref().map_or(0, DiskLog::bytes_since_checkpoint)
    }

    /// Leaves this many segments free, beside the directory and the writes that are under way. `None` lifts the limit.
    pub fn limit_space(&mut self, free_segments: Option<u64>) {
        let free_bytes =
            free_segments.filter(|_| self.log.is_some()).map(|it| it * self.opened_segment_bytes);
        let pending: usize = self.pending.iter().flat_map(|it| &it.entries).map(cost).sum();
        self.capacity_bytes =
            free_bytes.map(|free| self.files.used_bytes() + pending as u64 + free);
        self.files.set_capacity(self.capacity_bytes);
    }

    /// The size of a segment, if the space is limited.
    pub fn segment_if_small(&self) -> Option<u64> {
        self.capacity_bytes.map(|_| self.opened_segment_bytes)
    }

    pub fn capacity_bytes(&self) -> Option<u64> {
        self.capacity_bytes
    }

    pub fn set_demand(&self, demand: SpaceDemand) {
        self.log.iter().for_each(|log| log.room_left().set_demand(demand));
    }

    /// What the threads of the log would have measured, apart from their probes.
    pub fn readings(&self) -> DiskReadings {
        let Some(log) = &self.log else { return DiskReadings::default() };
        let room_left = log.room_left();
        let space = self.capacity_bytes.map(|capacity| {
            let spares = self.paths("spare-").len() as u64 * self.opened_segment_bytes;
            Space {
                free_bytes: capacity.saturating_sub(self.files.used_bytes()) + spares,
                allocated_bytes: log.room_bytes(),
                log_bytes: room_left.entry_bytes(),
                segment_bytes: self.opened_segment_bytes,
            }
        });
        DiskReadings { space, probes: None, ..room_left.readings(false) }
    }

    /// Takes a write; it is not on disk before [`Disk::append`].
    pub fn write(&mut self, write: Write) {
        self.pending.push(write);
    }

    /// A failure was asked for, and may have struck.
    pub fn is_armed(&self) -> bool {
        self.armed
    }

    /// A failure stays pending if the batch that was to fail needed no write or no sync.
    pub fn cancel_failures(&self) {
        self.files.cancel_failures();
    }

    /// The first entry that this disk knows to be committed, and that `other` has with other contents.
    pub fn contradicts(&self, other: &Disk) -> Option<u64> {
        let committed = self.entries.range(..=self.safe.hard_state.commit);
        let differs =
            |(index, print): &(&u64, &u64)| other.entries.get(index).is_some_and(|it| it != *print);
        committed
            .filter(|_| self.lineage() == other.lineage())
            .find(differs)
            .map(|(&index, _)| index)
    }

    pub fn digest_at(&self, index: u64) -> Option<u64> {
        self.entries.get(&index).copied()
    }

    /// The index and the digest of each entry that it has written and knows to be committed.
    pub fn committed_entries(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        self.entries().take_while(|it| it.0 <= self.written.hard_state.commit)
    }

    /// The same for all entries, including those that were compacted into its snapshot.
    pub fn entries(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        self.entries.iter().map(|(&index, &digest)| (index, digest))
    }

    /// The log writer appends everything through this write. Returns the number of compactions, or the disk's error.
    pub fn append(
        &mut self,
        through: u64,
        fails: bool,
        random: &mut Random,
    ) -> Result<u64, String> {
        let count = self.pending.partition_point(|write| write.id <= through);
        let batch: Vec<Write> = self.pending.drain(..count).collect();
        self.armed |= fails;
        // Without a sync there is none that fails.
        if fails && random.chance(500) && !self.os {
            self.files.fail_sync(1);
        } else if fails {
            self.files.fail_write(1);
        }
        let known = self.begin_writing(&batch);
        let log = self.log.as_mut().expect("a running process has its log open");
        log.append(&batch).map_err(|error| error.to_string())?;
        // The real writer does this once a second.
        if through.is_multiple_of(16) && !self.armed {
            log.mark_synced();
        }
        self.entries.extend(known);
        let compactions = batch.iter().filter(|write| write.cut.is_some()).count() as u64;
        self.compactions += compactions;
        let entries = batch.iter().flat_map(|write| &write.entries);
        self.appended_bytes += entries.map(|entry| entry.data.len() as u64).sum::<u64>();
        if self.os || batch.iter().any(|write| write.must_sync) {
            self.safe = self.written.clone();
        }
        Ok(compactions)
    }

    /// Forgets the entries that `batch` replaces or discards, even if it fails. Returns the digests
    /// of those that are in the log if it succeeds.
    fn begin_writing(&mut self, batch: &[Write]) -> BTreeMap<u64, u64> {
        let mut added = BTreeMap::new();
        for write in batch {
            // A log start discards the uncommitted entries, and then commits their indexes.
            let uncommitted = write.start.as_ref().map(|_| self.written.hard_state.commit + 1);
            self.written.apply(write);
            let replaced = write.entries.first().map_or(self.written.last_index + 1, |it| it.index);
            let first = uncommitted.map_or(replaced, |it| it.min(replaced));
            self.entries.split_off(&first);
            added.split_off(&first);
            added.extend(write.entries.iter().map(|it| (it.index, digest(&it.data) ^ it.term)));
        }
        added
    }

    /// True when the log through `index` survives a crash; in an older term, when it once did.
    pub fn has_synced(&self, term: u64, index: u64) -> bool {
        let safe = &self.safe;
        let replaced = term < safe.hard_state.term
            && safe.reached.get(&term).is_some_and(|&reached| index <= reached);
        index <= safe.last_index || replaced
    }

    /// The last index that survives a crash.
    pub fn synced_last(&self) -> u64 {
        self.safe.last_index
    }

    /// True when a process that starts now knows of `term`.
    pub fn remembers_term(&self, term: u64) -> bool {
        self.safe.hard_state.term >= term
    }

    /// True when a vote for `candidate` in `term`, or something newer, survives a crash.
    pub fn remembers_vote(&self, term: u64, candidate: u64) -> bool {
        let hard_state = &self.safe.hard_state;
        hard_state.term > term || (hard_state.term == term && hard_state.vote == candidate)
    }

    /// The replica tells that it is this member of this lineage. True when a new process would be that, or would have been before
    /// what is on disk now, of which nothing was told yet.
    pub fn tells(&mut self, lineage: u64, member: MemberId) -> bool {
        let (told, now) = (Some((lineage, member)), self.safe.lineage.zip(self.safe.member));
        if told == now {
            (self.safe.former, self.written.former) = (None, None);
        }
        told == now || told == self.safe.former
    }

    /// The member that a new process would continue.
    pub fn member(&self) -> Option<MemberId> {
        self.safe.member
    }

    /// The lineage that a new process would continue.
    pub fn lineage(&self) -> Option<u64> {
        self.safe.lineage
    }

    /// Whether the last entry that `other` has written is on this disk, and so are all before it.
    pub fn has_all_of(&self, other: &Disk) -> bool {
        let (mine, theirs) = (&self.safe, &other.written);
        let reaches = mine.lineage == theirs.lineage && mine.last_index >= theirs.last_index;
        reaches && mine.term_of(theirs.last_index) == theirs.last_term()
    }

    /// The term that a process with this disk is in, when its last entry is of that term.
    pub fn settled_term(&self) -> Option<u64> {
        let written = &self.written;
        (written.hard_state.term == written.last_term()).then_some(written.hard_state.term)
    }

    /// The process stops, or without `os` the whole machine does. It may be in the middle of a write.
    pub fn crash(&mut self, random: &mut Random) {
        // A failure that did not strike is forgotten by the next boot only.
        let mut power_fails = std::mem::take(&mut self.armed) || random.chance(700);
        let batch = std::mem::take(&mut self.pending);
        if let Some(log) = self.log.take().as_mut()
            && !batch.is_empty()
            && random.chance(500)
        {
            power_fails = true;
            self.files.stop_at(random.within(1, 4));
            self.begin_writing(&batch);
            // How far it came is for the crash to say.
            let _ = log.append(&batch);
        }
        if power_fails && !self.os {
            self.lose_unsynced(random);
        } else {
            // It was meant for the process that has ended, and would strike the next start instead.
            self.cancel_failures();
            self.files.kill_process();
        }
    }

    /// A file system does not give out the space of a file whose removal a crash could undo. The
    /// simulated one does, so it grows by what comes back.
    fn lose_unsynced(&mut self, random: &mut Random) {
        let used_bytes = self.files.used_bytes();
        self.files.crash(random.number());
        if let Some(capacity) = &mut self.capacity_bytes {
            *capacity += self.files.used_bytes().saturating_sub(used_bytes);
            self.files.set_capacity(self.capacity_bytes);
        }
    }

    /// None of the writes that are under way reaches the disk. A crash must follow.
    pub fn drop_pending(&mut self) {
        self.pending.clear();
    }

    /// The power of the machine fails while the process doesn't run. With `os` that may take all that it had written.
    pub fn cut_power(&mut self, random: &mut Random) {
        self.lose_unsynced(random);
        if self.os {
            self.safe = Safe::default();
            self.snapshot = None;
        }
    }

    /// The process ends in good order.
    pub fn close(&mut self) {
        if let Some(log) = self.log.take() {
            // Without the mark of an orderly end the next start only looks closer.
            let _ = log.close();
        }
        self.pending.clear();
        self.files.kill_process();
    }

    /// A bit of the log's beginning goes bad; the process finds that when it reads there.
    pub fn damage(&mut self) {
        self.is_damaged = true;
        self.files.flip_bit(&Path::new(DIRECTORY).join("segment-0000000001.log"), 8 * DAMAGED_BYTE);
    }

    /// Cuts the newest segment short, or zeroes its end, somewhere among its records. Returns whether a start refuses the
    /// directory as damaged, or `None` if that segment has no records.
    pub fn lose_tail(&mut self, random: &mut Random) -> Option<bool> {
        let path = self.paths("segment-").into_iter().max()?;
        let mut bytes = self.files.contents(&path)?;
        let last = bytes.iter().take(records_end(&bytes)).rposition(|&byte| byte != 0);
        let (length, end) = (bytes.len(), last.filter(|&end| end > 4096)?);
        bytes.truncate(random.within(4096, end as u64) as usize);
        if random.chance(500) {
            bytes.resize(length, 0);
        }
        self.files.replace_contents(&path, bytes);
        let opened = DiskLog::open(
            Path::new(DIRECTORY),
            self.options(8 << 10, 1),
            Arc::new(self.files.fork()),
        );
        Some(matches!(opened, Err(mako_raft::storage::disk::DiskError::Corrupt { .. })))
    }

    /// A copy of the data directory, whatever the process is doing.
    pub fn copy(&self) -> Self {
        let files = self.files.copy();
        files.set_capacity(None);
        Self {
            files,
            os: self.os,
            safe: self.safe.clone(),
            written: self.written.clone(),
            entries: self.entries.clone(),
            history: self.history.clone(),
            host_files: self.host_files.clone(),
            is_damaged: self.is_damaged,
            ..Self::default()
        }
    }
}
