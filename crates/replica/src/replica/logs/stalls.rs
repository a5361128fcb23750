//! Adds up the stalls that a member causes while the Raft log in memory is full.
//!
//! Otherwise a member that always recovers just before the timeout could stop the shard again and again.

use std::collections::BTreeMap;

use crate::ids::{LogIndex, MemberId, Time};

/// A wait without progress is a stall after this fraction of the timeout. Shorter waits only pace
/// the submitters.
const STALL_DIVISOR: u64 = 4;
/// A stall is forgotten gradually, over this many times its duration.
const MEMORY_FACTOR: u64 = 20;

/// A member that holds back compaction, and the last entry that it no longer needs.
type Holder = (MemberId, LogIndex);

/// A leader's record of the stalls.
#[derive(Debug, Default)]
pub struct Stalls {
    /// What submitters wait for, and since when.
    current: Option<(Holder, Time)>,
    /// When the earlier stalls of each member are completely forgotten.
    forgotten_at: BTreeMap<MemberId, Time>,
}

impl Stalls {
    /// Called on each tick. Returns whether `holder` stalls the shard, and has used up the timeout
    /// together with its earlier stalls.
    pub fn observe(&mut self, holder: Option<Holder>, timeout_ms: u64, now: Time) -> bool {
        self.forgotten_at.retain(|_, at| now < *at);
        let stall_ms =
            |since| Some(now.millis_since(since)).filter(|&ms| ms >= timeout_ms / STALL_DIVISOR);
        if let Some(((member, _), since)) = self.current.take_if(|(it, _)| Some(*it) != holder)
            && let Some(ms) = stall_ms(since)
        {
            let total_ms = (self.remembered_ms(member, now) + ms).min(timeout_ms);
            self.forgotten_at.insert(member, now.plus_millis(total_ms * MEMORY_FACTOR));
        }
        let Some(holder) = holder else { return false };
        let &mut ((member, _), since) = self.current.get_or_insert((holder, now));
        stall_ms(since).is_some_and(|ms| self.remembered_ms(member, now) + ms >= timeout_ms)
    }

    fn remembered_ms(&self, member: MemberId, now: Time) -> u64 {
        self.forgotten_at.get(&member).map_or(0, |at| at.millis_since(now) / MEMORY_FACTOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The log is full for `full_ms` of each period, and its holder advances every `progress_ms`.
    fn times_out(full_ms: u64, period_ms: u64, progress_ms: u64) -> bool {
        let (mut stalls, member) = (Stalls::default(), MemberId::new(2).unwrap());
        (0..100_000).step_by(10).any(|ms| {
            let holder = (ms % period_ms < full_ms).then_some((member, LogIndex(ms / progress_ms)));
            stalls.observe(holder, 1_000, Time(0).plus_millis(ms))
        })
    }

    #[test]
    fn stalls_add_up_unless_they_are_far_apart() {
        assert!(times_out(800, 4_000, u64::MAX));
        assert!(!times_out(800, 20_000, u64::MAX));
    }

    #[test]
    fn short_waits_and_waits_with_progress_are_no_stalls() {
        assert!(!times_out(200, 300, u64::MAX));
        assert!(!times_out(800, 1_000, 200));
    }
}
