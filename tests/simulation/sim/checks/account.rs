//! What one incarnation has promised its host: each accepted log ends once, and in order.

use std::collections::VecDeque;

use mako_raft::replica::output::{Delivery, Gate, Leadership};

use super::{ensure, Checked, Violation};
use crate::sim::host::logs::LogPrint;

#[derive(Debug, Default)]
pub struct Account {
    partitions: Vec<Books>,
    /// Its leadership was announced, and the loss of it was not.
    pub announced: bool,
    pub announcements: u64,
    /// It has known another leader since it was last announced, or ever.
    pub knew_other_leader: bool,
    /// It has accepted logs in the hope of leading, which has not happened since.
    pub queued_in_hope: bool,
    /// The highest term, commit index and delivered index in its status.
    pub term: u64,
    pub commit: u64,
    pub delivered: u64,
    pub totals: Totals,
}

/// Numbers of logs, over all partitions.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    pub accepted: u64,
    /// Given to the leader callback, and to the follower callback.
    pub own: u64,
    pub foreign: u64,
    pub lost: u64,
}

#[derive(Debug, Default)]
struct Books {
    /// Each with the time of its acceptance.
    undecided: VecDeque<(LogPrint, u64)>,
    slots: u64,
    last_foreign: u64,
    /// The last of `slots` was open at a log start, and nothing has been delivered since.
    ends_with_open_log: bool,
    queued_bytes: usize,
}

impl Account {
    pub fn new(partitions: usize) -> Self {
        Self { partitions: (0..partitions).map(|_| Books::default()).collect(), ..Self::default() }
    }

    pub fn accepted(&mut self, partition: usize, log: LogPrint, now_us: u64) {
        self.partitions[partition].undecided.push_back((log, now_us));
        self.totals.accepted += 1;
    }

    pub fn queued(&mut self, partition: usize, bytes: usize) {
        self.partitions[partition].queued_bytes += bytes;
    }

    pub fn released(&mut self, partition: usize, bytes: usize) -> Checked {
        let queued = &mut self.partitions[partition].queued_bytes;
        ensure(bytes <= *queued, "released bytes were queued", || format!("{bytes} of {queued}"))?;
        *queued -= bytes;
        Ok(())
    }

    /// The bytes that count against the bound of the queue.
    pub fn queued_bytes(&self, partition: usize) -> usize {
        self.partitions[partition].queued_bytes
    }

    pub fn undecided(&self) -> u64 {
        self.totals.accepted - self.totals.own - self.totals.lost
    }

    /// How long the oldest undecided log has waited.
    pub fn longest_wait_us(&self, partition: usize, now_us: u64) -> u64 {
        self.partitions[partition].undecided.front().map_or(0, |&(_, at_us)| now_us - at_us)
    }

    pub fn is_empty(&self) -> bool {
        self.undecided() == 0 && self.partitions.iter().all(|it| it.queued_bytes == 0)
    }

    /// The last slot that the host has loaded or been given.
    pub fn slots(&self, partition: usize) -> u64 {
        self.partitions[partition].slots
    }

    /// The same, summed over the partitions.
    pub fn logs(&self) -> u64 {
        self.partitions.iter().map(|it| it.slots).sum()
    }

    /// The last slot with a log that this host has not executed.
    pub fn last_foreign(&self, partition: usize) -> u64 {
        self.partitions[partition].last_foreign
    }

    /// The host has loaded all logs through this slot.
    pub fn continue_after(&mut self, partition: usize, slot: u64) {
        let books = &mut self.partitions[partition];
        (books.slots, books.last_foreign, books.ends_with_open_log) = (slot, slot, false);
    }

    /// Delivery continues after the log that is open at a log start, which the host's files have.
    pub fn skip_open_log(&mut self, partition: usize) {
        self.partitions[partition].ends_with_open_log = true;
    }

    /// Whether a new term has discarded that log, so that the one in the files is handed over whole.
    pub fn replaces_open_log(&mut self, partition: usize, first_slot: u64) -> bool {
        let books = &mut self.partitions[partition];
        std::mem::take(&mut books.ends_with_open_log) && first_slot == books.slots
    }

    /// Returns when the last of the logs was accepted here, or 0.
    pub fn deliver(
        &mut self,
        partition: usize,
        delivery: &Delivery,
        logs: &[LogPrint],
    ) -> Result<u64, Violation> {
        let (books, first) = (&mut self.partitions[partition], delivery.first_slot.0);
        ensure(first == books.slots + 1, "slots follow one another", || {
            format!("partition {partition}: slot {first} after {}", books.slots)
        })?;
        books.slots += logs.len() as u64;
        if !delivery.executed_here {
            books.last_foreign = books.slots;
            self.totals.foreign += logs.len() as u64;
            return Ok(0);
        }
        self.totals.own += logs.len() as u64;
        logs.iter().try_fold(0, |_, log| match books.undecided.pop_front() {
            Some((expected, at_us)) if expected == *log => Ok(at_us),
            expected => Violation::new(
                "own logs are delivered in acceptance order",
                format!("partition {partition}: {log} instead of {expected:?}"),
            ),
        })
    }

    /// Returns the logs that will never be delivered here.
    pub fn lose(&mut self, partition: usize, count: usize) -> Result<Vec<LogPrint>, Violation> {
        let undecided = &mut self.partitions[partition].undecided;
        ensure(count <= undecided.len(), "a log ends once", || {
            format!("partition {partition}: {count} of {} logs are lost", undecided.len())
        })?;
        self.totals.lost += count as u64;
        Ok(undecided.drain(..count).map(|(log, _)| log).collect())
    }

    /// `may_step_down` excuses a loss of leadership although no other leader is known.
    pub fn announce(&mut self, leadership: Leadership, may_step_down: bool) -> Checked {
        let (is_gained, text) = (leadership != Leadership::Lost, || format!("{leadership:?}"));
        ensure(is_gained != self.announced, "announcements alternate", text)?;
        let has_cause = is_gained || self.knew_other_leader || may_step_down;
        ensure(has_cause, "leadership is lost to another run", text)?;
        let is_repeated =
            leadership == Leadership::Gained { first: true } && self.announcements > 0;
        ensure(!is_repeated, "the first leadership comes once", text)?;
        self.announced = is_gained;
        if is_gained {
            self.announcements += 1;
            (self.knew_other_leader, self.queued_in_hope) = (false, false);
        }
        Ok(())
    }

    /// A host that was told that it leads is not refused, and no other finds the gate open.
    pub fn check_gate(&self, gate: Gate) -> Checked {
        let agrees = match gate {
            Gate::Open => self.announced,
            Gate::Hold { is_announced } => is_announced == self.announced,
            Gate::Closed { .. } => !self.announced,
            _ => true,
        };
        ensure(agrees, "gate agrees with announcements", || format!("{gate:?}"))
    }
}
