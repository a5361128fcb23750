//! `mako-raft restore --grow`: gives the backup of a host with a watermark more partitions and shards.
//!
//! A new partition has no entries, so it would hold the watermark down, and a takeover would drop
//! acknowledged transactions. It therefore gets promises that follow the old watermark. They precede
//! every control entry and end the log, so each cut and each release is what it was.
//!
//! Further shards begin in an epoch that is appended to the log of every shard. Its opening marks them
//! as added, which keeps a host that cannot grow from leading.

use mako_raft::backup::{opening_in, Position};
use mako_raft::ids::{LogIndex, PartitionId, ProcessId, RunId, Slot};
use mako_raft::types::backup::Holdings;
use mako_raft::types::cluster::{ClusterEntry, Opening, Participant, Place};
use mako_raft::types::control::Control;
use mako_raft::types::log_start::{LogStart, StreamStart};
use mako_raft::types::payload::{encode_control, Chunk, Origin, Payload};
use raft::eraftpb::Entry;

#[cfg(test)]
mod tests;

/// The logs wait in memory for the promises, so one follows after this many bytes at the latest.
const HELD_BYTES_MAX: usize = 1 << 20;
/// No incarnation has this id, so none takes the added entries for its own.
const ORIGIN: Origin = Origin { process: ProcessId(0), run: RunId(0) };

/// Takes all entries of a backup in order, and gives them new indexes.
pub struct Growth {
    added: Vec<PartitionId>,
    /// The position of the old shard, and that of the new one.
    old: Position,
    new: Position,
    lineage: u64,
    /// The last entry of the backup so far, and of the new log.
    old_index: u64,
    new_index: u64,
    term: u64,
    /// Where the snapshot's live scan has ended, in the backup and in the new log.
    old_complete_at: LogIndex,
    new_complete_at: LogIndex,
    bytes_since_promises: usize,
    ends_with_opening: bool,
}

impl Growth {
    /// `partitions` are those of the new shard.
    pub fn new(backup: &Holdings, partitions: &[PartitionId]) -> Result<Self, String> {
        let Some(added) = partitions.strip_prefix(&backup.partitions[..]) else {
            return Err(format!(
                "it has {} partitions, and the shard's files have only {}; a shard cannot shrink",
                backup.partitions.len(),
                partitions.len()
            ));
        };
        let parts = backup.snapshot.as_ref().map_or(0, |snapshot| snapshot.parts.len());
        if parts > 1 && !added.is_empty() {
            return Err(format!(
                "its host saves each partition separately, so it cannot get more than {parts}"
            ));
        }
        let mut start = backup.snapshot.as_ref().map(|snapshot| snapshot.start.clone());
        let old = Position::new(start.as_ref(), &backup.partitions);
        if let Some(start) = &mut start {
            add_to(start, added);
        }
        Ok(Self {
            added: added.to_vec(),
            old,
            new: Position::new(start.as_ref(), partitions),
            lineage: backup.lineage,
            old_index: backup.snapshot_index().0,
            new_index: backup.snapshot_index().0,
            term: start.map_or(1, |start| start.term.0),
            old_complete_at: backup.complete_at(),
            new_complete_at: backup.complete_at(),
            bytes_since_promises: 0,
            ends_with_opening: false,
        })
    }

    /// Changes the log start of the backup's snapshot.
    pub fn add_partitions(&self, start: &mut LogStart) {
        add_to(start, &self.added);
    }

    /// Returns the entries of the new log that replace these.
    pub fn pass(&mut self, entries: Vec<Entry>) -> Vec<Entry> {
        let mut log = Vec::with_capacity(entries.len());
        for entry in entries {
            let is_control = matches!(Payload::parse(&entry.data), Ok(Payload::Control(_)));
            if is_control || self.bytes_since_promises >= HELD_BYTES_MAX {
                self.promise(&mut log);
            }
            self.old.advance(&entry);
            self.bytes_since_promises += entry.data.len();
            self.ends_with_opening = is_control && opening_in(&entry).is_some();
            (self.old_index, self.term) = (entry.index, entry.term);
            self.append(entry, &mut log);
            if LogIndex(self.old_index) == self.old_complete_at {
                self.promise(&mut log);
                self.new_complete_at = LogIndex(self.new_index);
            }
        }
        log
    }

    // The others follow the last entry of the backup.

    pub fn complete_at(&self) -> LogIndex {
        self.new_complete_at
    }

    pub fn former_place(&self) -> Option<&Place> {
        self.old.timestamps().cluster().map(|epoch| &epoch.place)
    }

    /// The last entries of a shard that the backup has, and that takes the place `ours`.
    pub fn finish(mut self, ours: Option<&Place>) -> Result<Vec<Entry>, String> {
        let mut log = Vec::new();
        if !self.added.is_empty() {
            self.require_watermark()?;
            self.promise(&mut log);
        }
        if let Some(ours) = ours.filter(|ours| ours.shards > self.former_shards()) {
            if ours.shard >= self.former_shards() {
                return Err("an added shard needs a backup, and not an archive".to_owned());
            }
            let opening = self.opening(ours)?;
            // It drops what any restore drops, and seals the epoch of a cluster.
            self.append_control(&Control::Takeover, &mut log);
            if self.former_place().is_none() {
                self.append_control(&Control::Cluster(ClusterEntry::Join(ours.clone())), &mut log);
            }
            self.append_control(&Control::Cluster(ClusterEntry::Open(opening)), &mut log);
        }
        Ok(log)
    }

    /// The whole log of a shard that the backup does not have.
    pub fn log_of_added_shard(&self, ours: &Place) -> Result<Vec<Entry>, String> {
        if ours.shard < self.former_shards() {
            return Err(format!(
                "its cluster had a shard {}; give the directory with the cluster's whole backup",
                ours.shard
            ));
        }
        let entries = [ClusterEntry::Join(ours.clone()), ClusterEntry::Open(self.opening(ours)?)];
        let number = |(index, entry)| {
            let data = encode_control(ORIGIN, &Control::Cluster(entry).encode());
            Entry { index, term: 1, data, ..Entry::default() }
        };
        Ok((1..).zip(entries).map(number).collect())
    }

    fn former_shards(&self) -> u16 {
        self.former_place().map_or(1, |place| place.shards)
    }

    fn require_watermark(&self) -> Result<(), String> {
        if self.old.timestamps().is_empty() {
            return Err("its logs have no timestamps, and only a host with a watermark can grow, \
                        such as Mako's Database. Nothing was changed"
                .to_owned());
        }
        Ok(())
    }

    /// Every shard computes the same one. If one is given another backup, the cluster halts.
    fn opening(&self, ours: &Place) -> Result<Opening, String> {
        self.require_watermark()?;
        let (epoch, floor, mut shards) = match self.old.timestamps().cluster() {
            None => {
                let only = Participant { lineage: self.lineage, seal: self.old_index };
                (0, self.old.timestamps().highest(), vec![only])
            }
            Some(last) if self.ends_with_opening => {
                (last.opening.epoch, last.opening.floor, last.opening.shards.clone())
            }
            Some(_) => {
                return Err("shards can only be added to a backup of the whole cluster; take one \
                            with mako-raft backup and the cluster file. Nothing was changed"
                    .to_owned());
            }
        };
        shards.resize(ours.shards.into(), Participant::ADDED);
        Ok(Opening { epoch: epoch + 1, cut: floor, floor, shards })
    }

    /// Lets the new shard's watermark catch up with that of the old one.
    fn promise(&mut self, log: &mut Vec<Entry>) {
        let watermark = self.old.timestamps().watermark();
        if self.new.timestamps().watermark() < watermark {
            for partition in self.added.clone() {
                let data = Chunk::promise(ORIGIN, partition, watermark).bytes;
                self.append(Entry { data, ..Entry::default() }, log);
            }
        }
        self.bytes_since_promises = 0;
    }

    fn append_control(&mut self, control: &Control, log: &mut Vec<Entry>) {
        let data = encode_control(ORIGIN, &control.encode());
        self.append(Entry { data, ..Entry::default() }, log);
    }

    fn append(&mut self, mut entry: Entry, log: &mut Vec<Entry>) {
        self.new_index += 1;
        (entry.index, entry.term) = (self.new_index, self.term);
        self.new.advance(&entry);
        log.push(entry);
    }
}

fn add_to(start: &mut LogStart, added: &[PartitionId]) {
    for &partition in added {
        start.streams.push(StreamStart { partition, last_slot: Slot(0), open: None });
        start.timestamps.add_partition(partition);
    }
}
