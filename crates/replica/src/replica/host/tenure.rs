//! What a host with a watermark has executed, and how much of that it may acknowledge.

use std::collections::BTreeMap;

use super::notifier::Changes;
use crate::ids::PartitionId;
use crate::replica::log_start::Timestamps;
use crate::replica::payload::Chunk;

/// The time from the announcement of this host until the next takeover.
#[derive(Debug)]
struct Tenure {
    /// The gain of leadership with which it began.
    changes: Changes,
    /// The start callback has returned, so the host knows that a takeover has happened.
    has_started: bool,
    /// The watermark at the announcement.
    cut: u64,
    /// The host was told to continue above this timestamp.
    floor: u64,
    /// What the next log of each partition must exceed.
    submitted: BTreeMap<PartitionId, u64>,
    /// Only promises order the timestamps of a partition.
    is_in_cluster: bool,
}

/// The current tenure, and what outlasts it.
#[derive(Debug, Default)]
pub struct Tenures {
    tenure: Option<Tenure>,
    acknowledged: u64,
    highest_accepted: u64,
}

impl Tenures {
    pub fn begin(&mut self, changes: Changes, committed: &Timestamps) {
        let (cut, floor) = (committed.watermark(), self.highest(committed));
        let (submitted, is_in_cluster) = (BTreeMap::new(), committed.cluster().is_some());
        self.tenure =
            Some(Tenure { changes, has_started: false, cut, floor, submitted, is_in_cluster });
    }

    /// A takeover has been committed, or may have been, or the database has been given up.
    pub fn end(&mut self) {
        self.tenure = None;
    }

    /// Every transaction above the watermark was executed on this database.
    pub fn is_current(&self) -> bool {
        self.tenure.is_some()
    }

    /// The start callback of the current tenure has returned.
    pub fn has_started(&self) -> bool {
        self.tenure.as_ref().is_some_and(|it| it.has_started)
    }

    /// Returns the message for a host whose timestamps do not rise.
    pub fn accepted(&mut self, chunk: &Chunk) -> Option<String> {
        let (tenure, partition) = (self.tenure.as_mut()?, chunk.partition);
        let timestamp = chunk.timestamp()?;
        self.highest_accepted = self.highest_accepted.max(timestamp);
        let newest = tenure.submitted.entry(partition).or_insert(tenure.floor);
        let before = *newest;
        if chunk.is_promise() || !tenure.is_in_cluster {
            *newest = timestamp.max(before);
        }
        (timestamp <= before && !chunk.is_promise()).then(|| {
            format!(
                "partition {partition}: a log has timestamp {timestamp}, which is not above \
                 {before}, so a failover may leave the database inconsistent; timestamps must \
                 exceed the partition's earlier logs and promises, and the start callback's value"
            )
        })
    }

    /// The replica has promised this timestamp while the host was stopped.
    pub fn promised(&mut self, timestamp: u64) {
        self.highest_accepted = self.highest_accepted.max(timestamp);
    }

    pub fn started(&mut self, changes: Changes) {
        if let Some(tenure) = self.tenure.as_mut().filter(|it| it.changes == changes) {
            tenure.has_started = true;
        }
    }

    /// The watermark may lie above transactions that this host lost in an earlier tenure. The host
    /// gives those up in its start callback, so nothing is published before that has returned.
    pub fn committed(&mut self, watermark: u64) {
        if self.tenure.as_ref().is_some_and(|it| it.has_started && watermark > it.cut) {
            self.acknowledged = self.acknowledged.max(watermark);
        }
    }

    /// Panics unless the tenure is the latest leadership, or the one that has just ended.
    pub fn validate(&self, changes: Changes, committed: &Timestamps) {
        let Some(tenure) = &self.tenure else { return };
        assert!(tenure.changes.leads() && changes.0 - tenure.changes.0 <= 1);
        assert!(tenure.cut <= tenure.floor && tenure.cut <= committed.watermark());
        assert!(self.acknowledged <= self.highest(committed));
    }

    pub fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// A cancelled pause may still commit its clean stop, so accepted logs count too.
    pub fn highest(&self, committed: &Timestamps) -> u64 {
        self.highest_accepted.max(committed.highest())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{ProcessId, RunId};
    use crate::replica::payload::Origin;

    #[test]
    fn the_watermark_is_published_only_after_the_start_callback_of_its_tenure() {
        let mut tenures = Tenures::default();
        tenures.begin(Changes(3), &Timestamps::new([(PartitionId(0), 4)], 9));
        let origin = Origin { process: ProcessId(0), run: RunId(1) };
        tenures.accepted(&Chunk::promise(origin, PartitionId(0), 10));
        let acknowledged = [Changes(1), Changes(3)].map(|changes| {
            tenures.started(changes);
            tenures.committed(10);
            tenures.acknowledged()
        });
        assert_eq!(acknowledged, [0, 10]);
    }
}
