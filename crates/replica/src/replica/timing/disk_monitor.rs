//! Detects a disk that fails a leader without failing a write: it stalls, or it cannot return old
//! entries that a follower needs. In both cases another replica should lead.

use crate::ids::{LogIndex, ProcessId, Time};
use crate::storage::memory::Unread;

/// A leader steps down after its disk has stalled for this many election timeouts. One would be too
/// few: a loaded disk pauses for hundreds of milliseconds, and stepping down loses queued logs.
const STALL_TIMEOUTS: u64 = 4;
/// The interval between reads of entries that failed. Each follower message would cause one.
const READ_RETRY_MS: u64 = 1_000;

/// A connected voter, which has its own copy of the log.
#[derive(Clone, Copy, Debug)]
pub struct Voter {
    pub process: ProcessId,
    /// The last entry that it has acknowledged.
    pub matched: LogIndex,
    /// It is not shutting down, and has lost no accepted logs.
    pub may_lead: bool,
}

#[derive(Debug)]
pub struct DiskMonitor {
    tick_ms: u64,
    /// While the disk holds this member up: the last entry on it, and for how many ticks it has
    /// been the last. Ticks are counted so that a pause of the process is not blamed on the disk.
    stall: Option<(LogIndex, u64)>,
    retry_read_at: Time,
    /// This incarnation has asked for another leader because of a read error.
    has_requested_transfer: bool,
}

impl DiskMonitor {
    pub fn new(tick_ms: u64) -> Self {
        Self { tick_ms, stall: None, retry_read_at: Time(0), has_requested_transfer: false }
    }

    /// `held_up_at` is the last entry on disk, if the member is waiting for later ones.
    pub fn tick(&mut self, held_up_at: Option<LogIndex>) {
        let unchanged = self.stall.filter(|&(index, _)| Some(index) == held_up_at);
        let ticks = unchanged.map_or(0, |(_, ticks)| ticks + 1);
        self.stall = held_up_at.map(|index| (index, ticks));
    }

    /// Whether the disk has held this member up for at least `ms`.
    pub fn has_stalled_for(&self, ms: u64) -> bool {
        self.stalled_ms().is_some_and(|stalled_ms| stalled_ms >= ms)
    }

    /// The message to log if a leader must step down. Its heartbeats continue during a stall, so no
    /// follower would take over, yet raft-rs applies nothing that is not on the local disk.
    ///
    /// If only a minority is ahead, that minority may still reach voters that this leader does not.
    /// It may also need this disk to form a majority, so the leader waits `minority_ms` for it.
    pub fn reason_to_step_down(
        &self,
        election_ms: u64,
        minority_ms: Option<u64>,
    ) -> Option<String> {
        let limit_ms = minority_ms.unwrap_or(0).max(STALL_TIMEOUTS * election_ms);
        let ms = self.stalled_ms().filter(|&ms| ms >= limit_ms)?;
        let ahead = if minority_ms.is_some() { "another voter" } else { "a majority" };
        Some(format!(
            "the disk has not finished a write for {ms} ms, and {ahead} is ahead of it: stepping \
             down; check the disk of raft.data_dir"
        ))
    }

    pub fn may_retry_read(&self, now: Time) -> bool {
        now >= self.retry_read_at
    }

    /// Entries that a follower needs could not be read. Returns the one of `voters` that should
    /// lead instead, at most once: if leadership comes back, the other copies are no better.
    pub fn read_failed(
        &mut self,
        unread: &Unread,
        voters: &[Voter],
        now: Time,
    ) -> Option<ProcessId> {
        self.retry_read_at = now.plus_millis(READ_RETRY_MS);
        if unread.is_passing || self.has_requested_transfer {
            return None;
        }
        let index = LogIndex(unread.lows.last().copied().unwrap_or_default());
        let able = voters.iter().filter(|voter| voter.may_lead && voter.matched > index);
        let best = able.max_by_key(|voter| voter.matched)?;
        self.has_requested_transfer = true;
        Some(best.process)
    }

    pub fn stalled_ms(&self) -> Option<u64> {
        self.stall.map(|(_, ticks)| ticks * self.tick_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_steps_down_only_if_the_disk_makes_no_progress() {
        let mut disk = DiskMonitor::new(10);
        (0..1_000).for_each(|tick| disk.tick(Some(LogIndex(tick / 100))));
        assert!(disk.has_stalled_for(990) && disk.reason_to_step_down(300, None).is_none());
        (0..21).for_each(|_| disk.tick(Some(LogIndex(9))));
        assert!(disk.reason_to_step_down(300, None).is_some_and(|text| text.contains("1200 ms")));
        assert_eq!(disk.reason_to_step_down(300, Some(2_000)), None);
        disk.tick(None);
        assert!(!disk.has_stalled_for(0));
    }

    #[test]
    fn a_lasting_read_error_moves_leadership_once_to_a_voter_with_the_entries() {
        let voter = |process, matched, may_lead| Voter {
            process: ProcessId(process),
            matched: LogIndex(matched),
            may_lead,
        };
        let voters = [voter(1, 5, true), voter(2, 8, true), voter(3, 9, false)];
        let error = |is_passing| Unread { lows: [5].into(), error: String::new(), is_passing };
        let (mut disk, now) = (DiskMonitor::new(10), Time(0));
        assert_eq!(disk.read_failed(&error(true), &voters, now), None);
        assert!(!disk.may_retry_read(now) && disk.may_retry_read(now.plus_millis(READ_RETRY_MS)));
        assert_eq!(disk.read_failed(&error(false), &voters[..1], now), None);
        assert_eq!(disk.read_failed(&error(false), &voters, now), Some(ProcessId(2)));
        assert_eq!(disk.read_failed(&error(false), &voters, now), None);
    }
}
