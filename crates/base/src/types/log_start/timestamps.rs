//! The watermark, and the epoch of a shard in a cluster, as a pure function of the committed entries.

use std::collections::BTreeMap;

use crate::ids::PartitionId;
use crate::types::cluster::{ClusterEntry, ClusterEpoch, Opening, Place, Seal};
use crate::types::reader::Malformed;

/// The newest committed timestamp of each partition. It is empty until a host uses the watermark.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timestamps {
    newest: BTreeMap<PartitionId, u64>,
    /// The minimum of `newest`, which every entry asks for.
    watermark: u64,
    highest: u64,
    /// Present once the shard has joined a cluster.
    cluster: Option<Box<ClusterEpoch>>,
}

impl Timestamps {
    /// `newest` lists every partition. `highest` is raised to their maximum.
    pub fn new(newest: impl IntoIterator<Item = (PartitionId, u64)>, highest: u64) -> Self {
        let newest: BTreeMap<_, _> = newest.into_iter().collect();
        let watermark = newest.values().copied().min().unwrap_or(0);
        let highest = newest.values().copied().fold(highest, u64::max);
        Self { watermark, highest, newest, cluster: None }
    }

    pub(super) fn set_cluster(&mut self, cluster: ClusterEpoch) -> Result<(), Malformed> {
        let is_valid = !self.is_empty() && cluster.released <= self.watermark;
        self.cluster = Some(Box::new(cluster));
        is_valid.then_some(()).ok_or("a log start with an impossible release")
    }

    /// For a shard that is restored into a cluster of another name or size.
    pub fn set_place(&mut self, place: &Place) {
        if let Some(cluster) = &mut self.cluster {
            cluster.place = place.clone();
        }
    }

    /// For a shard that is restored with a further partition. That begins at the watermark.
    pub fn add_partition(&mut self, partition: PartitionId) {
        if !self.is_empty() {
            self.newest.insert(partition, self.watermark);
        }
    }

    /// `None` for a single shard, and during the initial load of a cluster.
    pub fn cluster(&self) -> Option<&ClusterEpoch> {
        self.cluster.as_deref()
    }

    /// No takeover and no opening will drop a transaction up to this timestamp.
    pub fn released(&self) -> u64 {
        self.cluster().map_or(self.watermark, |it| it.released)
    }

    /// No entry has carried a timestamp.
    pub fn is_empty(&self) -> bool {
        self.newest.is_empty()
    }

    /// No transaction up to this timestamp is missing in any partition.
    pub fn watermark(&self) -> u64 {
        self.watermark
    }

    /// The highest timestamp ever committed, including those that a takeover has dropped.
    pub fn highest(&self) -> u64 {
        self.highest
    }

    /// The newest timestamp of one partition.
    pub fn of(&self, partition: PartitionId) -> u64 {
        self.newest.get(&partition).copied().unwrap_or(0)
    }

    /// A partition that keeps the watermark below the others, if they differ.
    pub fn slowest(&self) -> Option<PartitionId> {
        let (&slowest, _) = self.newest.iter().min_by_key(|&(_, &newest)| newest)?;
        self.newest.values().any(|&newest| newest > self.watermark).then_some(slowest)
    }

    /// A log has been committed. In a cluster, an older transaction of another shard may follow it.
    pub fn add_log(&mut self, partition: PartitionId, timestamp: u64) {
        match self.cluster {
            Some(_) => self.highest = self.highest.max(timestamp),
            None => self.advance(partition, timestamp),
        }
    }

    /// A promise has been committed.
    pub fn advance(&mut self, partition: PartitionId, timestamp: u64) {
        if self.cluster().is_some_and(|it| it.seal.is_some()) {
            return;
        }
        let Some(newest) = self.newest.get_mut(&partition) else { return };
        self.highest = self.highest.max(timestamp);
        if std::mem::replace(newest, timestamp.max(*newest)) == self.watermark {
            self.watermark = self.newest.values().copied().min().unwrap_or(0);
        }
    }

    /// A takeover drops everything above the watermark, and this returns that cut. In a cluster it
    /// only seals the epoch, and the next opening has the cut.
    pub fn take_over(&mut self) -> Option<u64> {
        if self.cluster.is_some() {
            self.seal(self.watermark);
            return None;
        }
        self.set_all(self.watermark);
        Some(self.watermark)
    }

    /// After a clean stop, everything that the leader has executed is committed.
    pub fn stop_cleanly(&mut self) {
        match self.cluster {
            Some(_) => self.seal(Seal::PLANNED),
            None => self.set_all(self.highest),
        }
    }

    /// Only the first seal of an epoch counts, so a new leader can propose one before it knows.
    fn seal(&mut self, watermark: u64) {
        if let Some(cluster) = &mut self.cluster {
            let (highest, released) = (self.highest, cluster.released);
            cluster.seal.get_or_insert(Seal { watermark, highest, released });
        }
    }

    /// Returns the cut if the entry opens an epoch. An entry that does not fit the state is void.
    pub fn apply(&mut self, entry: &ClusterEntry) -> Option<u64> {
        match (entry, &mut self.cluster) {
            (ClusterEntry::Join(place), None) => {
                self.stop_cleanly();
                let (place, opening, released) = (place.clone(), Opening::default(), self.highest);
                self.cluster =
                    Some(Box::new(ClusterEpoch { place, opening, released, seal: None }));
                self.seal(Seal::PLANNED);
            }
            (ClusterEntry::Open(opening), Some(cluster))
                if cluster.seal.is_some() && opening.epoch > cluster.opening.epoch =>
            {
                let cut = opening.cut.max(cluster.released);
                let floor = opening.floor.max(cut);
                (cluster.opening, cluster.released, cluster.seal) = (opening.clone(), floor, None);
                self.highest = self.highest.max(floor);
                self.set_all(floor);
                return Some(cut);
            }
            (&ClusterEntry::Release { epoch, released, promised }, Some(cluster))
                if cluster.seal.is_none() && epoch == cluster.opening.epoch =>
            {
                for newest in self.newest.values_mut() {
                    *newest = promised.max(*newest);
                }
                (self.watermark, self.highest) =
                    (self.watermark.max(promised), self.highest.max(promised));
                cluster.released = cluster.released.max(released.min(self.watermark));
            }
            _ => {}
        }
        None
    }

    fn set_all(&mut self, timestamp: u64) {
        self.watermark = timestamp;
        for newest in self.newest.values_mut() {
            *newest = timestamp;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: PartitionId = PartitionId(0);
    const B: PartitionId = PartitionId(1);

    #[test]
    fn a_dropped_timestamp_does_not_count_towards_the_next_cut() {
        let mut timestamps = Timestamps::new([(A, 9), (B, 4)], 0);
        assert_eq!((timestamps.slowest(), timestamps.take_over()), (Some(B), Some(4)));
        assert_eq!((timestamps.slowest(), timestamps.highest()), (None, 9));
        timestamps.advance(B, 12);
        assert_eq!((timestamps.take_over(), timestamps.highest()), (Some(4), 12));
    }

    #[test]
    fn the_watermark_never_falls_and_a_clean_stop_raises_it() {
        let mut timestamps = Timestamps::new([(A, 9), (B, 4)], 0);
        for (timestamp, watermark) in [(2, 4), (7, 7), (20, 9)] {
            timestamps.advance(B, timestamp);
            assert_eq!(timestamps.watermark(), watermark);
        }
        timestamps.stop_cleanly();
        assert_eq!(timestamps.take_over(), Some(20));
    }

    fn open(epoch: u64, cut: u64, floor: u64) -> ClusterEntry {
        ClusterEntry::Open(Opening { epoch, cut, floor, shards: Vec::new() })
    }

    fn in_epoch_1() -> Timestamps {
        let mut timestamps = Timestamps::new([(A, 9), (B, 4)], 0);
        let place = crate::types::cluster::Place { name: "c".into(), shard: 0, shards: 2 };
        timestamps.apply(&ClusterEntry::Join(place));
        assert_eq!(timestamps.apply(&open(1, 10, 10)), Some(10));
        timestamps
    }

    #[test]
    fn in_a_cluster_only_promises_move_the_watermark_and_only_releases_free_logs() {
        let mut timestamps = in_epoch_1();
        for partition in [A, B] {
            timestamps.add_log(partition, 30);
            timestamps.advance(partition, 20);
        }
        assert_eq!((timestamps.watermark(), timestamps.released()), (20, 10));
        for (epoch, released) in [(0, 10), (1, 15)] {
            timestamps.apply(&ClusterEntry::Release { epoch, released: 15, promised: 0 });
            assert_eq!(timestamps.released(), released);
        }
    }

    #[test]
    fn the_first_seal_counts_and_only_a_sealed_epoch_can_be_followed() {
        let mut timestamps = in_epoch_1();
        timestamps.add_log(A, 30);
        assert_eq!((timestamps.apply(&open(2, 10, 30)), timestamps.take_over()), (None, None));
        timestamps.stop_cleanly();
        timestamps.advance(A, 40);
        let seal = timestamps.cluster().unwrap().seal;
        assert_eq!(seal, Some(Seal { watermark: 10, highest: 30, released: 10 }));
        assert_eq!(timestamps.apply(&open(2, 0, 35)), Some(10), "a release is never taken back");
        assert_eq!((timestamps.watermark(), timestamps.released()), (35, 35));
    }
}
