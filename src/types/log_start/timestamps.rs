//! The watermark, as a pure function of the committed entries.

use std::collections::BTreeMap;

use crate::ids::PartitionId;

/// The newest committed timestamp of each partition. It is empty until a host uses the watermark.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timestamps {
    newest: BTreeMap<PartitionId, u64>,
    /// The minimum of `newest`, which every entry asks for.
    watermark: u64,
    highest: u64,
}

impl Timestamps {
    /// `newest` lists every partition. `highest` is raised to their maximum.
    pub fn new(newest: impl IntoIterator<Item = (PartitionId, u64)>, highest: u64) -> Self {
        let newest: BTreeMap<_, _> = newest.into_iter().collect();
        let watermark = newest.values().copied().min().unwrap_or(0);
        Self { watermark, highest: newest.values().copied().fold(highest, u64::max), newest }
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
        let (&slowest, _) = self.newest.iter().min_by_key(|(_, &newest)| newest)?;
        self.newest.values().any(|&newest| newest > self.watermark).then_some(slowest)
    }

    /// A log or a promise has been committed.
    pub fn advance(&mut self, partition: PartitionId, timestamp: u64) {
        let Some(newest) = self.newest.get_mut(&partition) else { return };
        self.highest = self.highest.max(timestamp);
        if std::mem::replace(newest, timestamp.max(*newest)) == self.watermark {
            self.watermark = self.newest.values().copied().min().unwrap_or(0);
        }
    }

    /// A takeover drops everything above the watermark. Returns that cut.
    pub fn take_over(&mut self) -> u64 {
        self.set_all(self.watermark);
        self.watermark
    }

    /// After a clean stop, everything that the leader has executed is committed.
    pub fn stop_cleanly(&mut self) {
        self.set_all(self.highest);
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
        assert_eq!((timestamps.slowest(), timestamps.take_over()), (Some(B), 4));
        assert_eq!((timestamps.slowest(), timestamps.highest()), (None, 9));
        timestamps.advance(B, 12);
        assert_eq!((timestamps.take_over(), timestamps.highest()), (4, 12));
    }

    #[test]
    fn the_watermark_never_falls_and_a_clean_stop_raises_it() {
        let mut timestamps = Timestamps::new([(A, 9), (B, 4)], 0);
        for (timestamp, watermark) in [(2, 4), (7, 7), (20, 9)] {
            timestamps.advance(B, timestamp);
            assert_eq!(timestamps.watermark(), watermark);
        }
        timestamps.stop_cleanly();
        assert_eq!(timestamps.take_over(), 20);
    }
}
