//! What a host with a watermark has executed, and how far its clean stop has come.

use std::collections::BTreeMap;

use crate::ids::{LogIndex, PartitionId};
use crate::replica::log_start::Timestamps;
use crate::replica::payload::Chunk;
use crate::types::snapshot::Job;

/// The time from the announcement of this host until the next takeover.
#[derive(Debug)]
struct Tenure {
    /// The watermark at the announcement.
    cut: u64,
    /// The host was told to continue above this timestamp.
    floor: u64,
    submitted: BTreeMap<PartitionId, u64>,
}

#[derive(Debug, Default)]
pub struct Execution {
    tenure: Option<Tenure>,
    acknowledged: u64,
    highest_accepted: u64,
    /// The pause whose stop callback has returned. It is complete once the clean stop is committed.
    pause: Option<Job>,
    /// A shutdown has asked the host to stop.
    is_retiring: bool,
    /// The host has stopped for good.
    is_retired: bool,
    /// The clean stop that follows the last accepted log.
    clean_stop: Option<LogIndex>,
}

impl Execution {
    pub fn announced(&mut self, committed: &Timestamps) {
        let (cut, floor) = (committed.watermark(), self.highest(committed));
        self.tenure = Some(Tenure { cut, floor, submitted: BTreeMap::new() });
        self.clean_stop = None;
    }

    /// A takeover has been committed, or may have been, or the database has been given up.
    pub fn end_tenure(&mut self) {
        self.tenure = None;
    }

    /// Every transaction above the watermark was executed on this database.
    pub fn has_tenure(&self) -> bool {
        self.tenure.is_some()
    }

    /// Returns the message for a host whose timestamps do not rise.
    pub fn accepted(&mut self, chunk: &Chunk) -> Option<String> {
        let (tenure, partition) = (self.tenure.as_mut()?, chunk.partition);
        if !chunk.is_promise() {
            self.clean_stop = None;
        }
        let timestamp = chunk.timestamp()?;
        self.highest_accepted = self.highest_accepted.max(timestamp);
        let newest = tenure.submitted.entry(partition).or_insert(tenure.floor);
        let before = std::mem::replace(newest, timestamp.max(*newest));
        (timestamp <= before && !chunk.is_promise()).then(|| {
            format!(
                "partition {partition}: a log has timestamp {timestamp}, which is not above \
                 {before}, so a failover may leave the database inconsistent; timestamps must \
                 exceed the partition's earlier logs and promises, and the start callback's value"
            )
        })
    }

    /// The watermark may lie above transactions that this host lost in an earlier tenure. Only a log
    /// or a promise of this tenure shows that the host has been told about the takeover.
    pub fn committed(&mut self, watermark: u64) {
        let is_own = |tenure: &Tenure| watermark > tenure.cut && !tenure.submitted.is_empty();
        if self.tenure.as_ref().is_some_and(is_own) {
            self.acknowledged = watermark;
        }
    }

    pub fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// A cancelled pause may still commit its clean stop, so accepted logs count too.
    pub fn highest(&self, committed: &Timestamps) -> u64 {
        self.highest_accepted.max(committed.highest())
    }

    // The clean stop.

    pub fn paused(&mut self, job: Job) {
        self.pause = Some(job);
    }

    pub fn begin_retiring(&mut self) {
        self.is_retiring = true;
    }

    pub fn is_retiring(&self) -> bool {
        self.is_retiring
    }

    pub fn retired(&mut self) {
        self.is_retired = true;
    }

    pub fn pause(&self) -> Option<Job> {
        self.pause
    }

    pub fn end_pause(&mut self) {
        self.pause = None;
    }

    pub fn needs_clean_stop(&self) -> bool {
        (self.pause.is_some() || self.is_retired) && self.clean_stop.is_none()
    }

    pub fn clean_stop_proposed(&mut self, index: LogIndex) {
        self.clean_stop = Some(index);
    }

    pub fn has_stopped_cleanly(&self, applied: LogIndex) -> bool {
        self.clean_stop.is_some_and(|index| index <= applied)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{ProcessId, RunId};
    use crate::replica::payload::Origin;

    #[test]
    fn a_clean_stop_acknowledges_nothing_for_a_host_that_was_never_started() {
        let mut execution = Execution::default();
        execution.announced(&Timestamps::new([(PartitionId(0), 4)], 9));
        execution.committed(9);
        assert_eq!(execution.acknowledged(), 0);

        let origin = Origin { process: ProcessId(0), run: RunId(1) };
        execution.accepted(&Chunk::promise(origin, PartitionId(0), 10));
        execution.committed(10);
        assert_eq!(execution.acknowledged(), 10);
    }
}
