//! Tells an overload of one partition from a burst, and slows the submitters while it lasts.

use std::collections::VecDeque;

use super::half_rate::HalfRate;
use super::pacer::Pacer;
use crate::replica::amount::{Allowance, Amount};

/// After each sign of progress, this much time counts as spent on applying.
const PROGRESS_MS: u64 = 100;
/// A host that applies nothing for this long may be blocked by a lock that its submitter holds.
const BLOCKED_MS: u64 = 1_000;
/// Each such block doubles the wait after which the queue stands again, up to this many times.
const BLOCKS_MAX: u32 = 6;

/// The total of the logs that had been accepted when the clock showed `at_ms`.
struct Arrival {
    logs: u64,
    at_ms: u64,
}

/// It exists while logs of the partition wait to be proposed, and so ends once they have drained.
pub struct StandingQueue {
    /// Advances only while the shard commits and `apply` makes progress.
    clock_ms: u64,
    arrivals: VecDeque<Arrival>,
    /// The committed and the applied logs at the last sign of progress.
    progress: (u64, u64),
    quiet_ms: u64,
    /// How often the host has blocked while the limit applied.
    blocks: u32,
    /// Exists while the queue stands.
    admission: Option<HalfRate>,
    allowance: Allowance,
}

impl StandingQueue {
    pub fn new(pacer: &Pacer) -> Self {
        Self {
            clock_ms: 0,
            arrivals: VecDeque::new(),
            progress: (pacer.committed_logs(), pacer.applied().logs),
            quiet_ms: PROGRESS_MS,
            blocks: 0,
            admission: None,
            allowance: Allowance::default(),
        }
    }

    /// `accepted` is the total, of which `unproposed_logs` still wait.
    pub fn tick(
        &mut self,
        pacer: &Pacer,
        (accepted, unproposed_logs): (Amount, u64),
        elapsed_ms: u64,
        horizon_ms: u64,
    ) {
        let (committed, applied) = (pacer.committed_logs(), pacer.applied());
        let commits = committed != self.progress.0 || !pacer.has_proposals();
        if commits && applied.logs != self.progress.1 {
            (self.progress, self.quiet_ms) = ((committed, applied.logs), 0);
        }
        if self.quiet_ms < PROGRESS_MS && pacer.waits_for_apply() {
            self.clock_ms += elapsed_ms;
        }
        self.quiet_ms += elapsed_ms;
        if self.admission.is_some() && self.quiet_ms >= BLOCKED_MS {
            // The limit itself may be the cause, so it returns later each time.
            (self.admission, self.blocks) = (None, (self.blocks + 1).min(BLOCKS_MAX));
            self.arrivals.clear();
        }
        if self.admission.is_none()
            && self.oldest_wait_ms(accepted.logs, unproposed_logs) >= horizon_ms << self.blocks
        {
            self.admission = Some(HalfRate { first_limit: accepted, first_applied: applied });
        }
        self.allowance.limit = self.admission.map_or(Amount::MAX, |rate| rate.limit(applied));
    }

    pub fn allowance(&self) -> Allowance {
        self.allowance
    }

    fn oldest_wait_ms(&mut self, accepted_logs: u64, unproposed_logs: u64) -> u64 {
        let proposed =
            self.arrivals.partition_point(|it| it.logs <= accepted_logs - unproposed_logs);
        self.arrivals.drain(..proposed);
        match self.arrivals.back_mut() {
            Some(last) if last.at_ms == self.clock_ms || last.logs == accepted_logs => {
                last.logs = accepted_logs;
            }
            _ => self.arrivals.push_back(Arrival { logs: accepted_logs, at_ms: self.clock_ms }),
        }
        self.arrivals.front().map_or(0, |oldest| self.clock_ms - oldest.at_ms)
    }
}
