//! The slots and the timestamps of a shard after some committed entry, computed without a host.

use std::collections::BTreeMap;

use raft::eraftpb::{Entry, EntryType};

use super::history::control;
use crate::ids::{PartitionId, Slot};
use crate::types::control::Control;
use crate::types::log_start::{LogStart, Timestamps};
use crate::types::payload::Payload;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Stream {
    last_slot: u64,
    /// A fragmented log has begun in the present term.
    is_open: bool,
}

/// Follows the same rules as a replica's dispatcher, which the simulator checks.
#[derive(Debug, PartialEq)]
pub struct Position {
    term: u64,
    streams: BTreeMap<PartitionId, Stream>,
    timestamps: Timestamps,
}

impl Position {
    /// The position at `start`, or else before the first entry.
    pub fn new(start: Option<&LogStart>, partitions: &[PartitionId]) -> Self {
        let mut streams: BTreeMap<_, _> =
            partitions.iter().map(|&partition| (partition, Stream::default())).collect();
        for stream in start.iter().flat_map(|start| &start.streams) {
            let (last_slot, is_open) = (stream.last_slot.0, stream.open.is_some());
            streams.insert(stream.partition, Stream { last_slot, is_open });
        }
        let timestamps = start.map(|start| start.timestamps.clone()).unwrap_or_default();
        Self { term: start.map_or(0, |start| start.term.0), streams, timestamps }
    }

    /// The watermark, and the state of the shard in its cluster.
    pub fn timestamps(&self) -> &Timestamps {
        &self.timestamps
    }

    /// The slot of the partition's next log.
    pub fn next_slot(&self, partition: PartitionId) -> Slot {
        Slot(self.streams.get(&partition).map_or(0, |stream| stream.last_slot).saturating_add(1))
    }

    /// The same for the partition of the next entry, if that has logs or a part of one.
    pub fn first_slot_in(&self, entry: &Entry) -> Option<Slot> {
        match Payload::parse(&entry.data).ok()? {
            Payload::Logs { partition, .. } | Payload::Fragment { partition, .. } => {
                Some(self.next_slot(partition))
            }
            Payload::Promise { .. } | Payload::Control(_) => None,
        }
    }

    /// Moves past the next entry. A malformed one changes nothing.
    pub fn advance(&mut self, entry: &Entry) {
        if std::mem::replace(&mut self.term, entry.term) < entry.term {
            self.streams.values_mut().for_each(|stream| stream.is_open = false);
        }
        if entry.entry_type != EntryType::EntryNormal || entry.data.is_empty() {
            return;
        }
        match Payload::parse(&entry.data) {
            Ok(Payload::Logs { partition, logs, .. }) => {
                self.add_logs(partition, logs.count(), logs.timestamp());
            }
            Ok(Payload::Fragment { partition, fragment, .. }) => {
                let stream = self.streams.entry(partition).or_default();
                let is_open = stream.is_open || fragment.first;
                stream.is_open = is_open && !fragment.last;
                if is_open && fragment.last {
                    self.add_logs(partition, 1, fragment.timestamp);
                }
            }
            Ok(Payload::Promise { partition, timestamp }) if timestamp > 0 => {
                self.used_timestamps().advance(partition, timestamp);
            }
            Ok(Payload::Control(_)) => match control(entry) {
                Ok(Some(Control::Takeover)) => _ = self.timestamps.take_over(),
                Ok(Some(Control::CleanStop)) => self.timestamps.stop_cleanly(),
                Ok(Some(Control::Cluster(entry))) => _ = self.used_timestamps().apply(&entry),
                _ => {}
            },
            Ok(Payload::Promise { .. }) | Err(_) => {}
        }
    }

    fn add_logs(&mut self, partition: PartitionId, count: u32, timestamp: u64) {
        let stream = self.streams.entry(partition).or_default();
        stream.last_slot = stream.last_slot.saturating_add(count.into());
        if timestamp > 0 {
            self.used_timestamps().add_log(partition, timestamp);
        }
    }

    fn used_timestamps(&mut self) -> &mut Timestamps {
        if self.timestamps.is_empty() {
            self.timestamps = Timestamps::new(self.streams.keys().map(|&it| (it, 0)), 0);
        }
        &mut self.timestamps
    }
}
