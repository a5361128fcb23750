//! The time, as the runtime has reported it.

use super::pace::Pace;
use crate::ids::Time;

/// The replica never reads a clock. It learns the time from ticks, and from the start of each turn.
pub struct Clock {
    last_tick: Time,
    /// The last tick before which anything but periodic messages came or went.
    last_activity: Time,
    pace: Pace,
}

impl Clock {
    pub fn new(now: Time, commit_wait_us: u64) -> Self {
        Self { last_tick: now, last_activity: now, pace: Pace::new(commit_wait_us) }
    }

    pub fn tick(&mut self, now: Time) {
        self.last_tick = self.last_tick.max(now);
    }

    pub fn begin_turn(&mut self, at: Time) {
        self.pace.turn(at);
    }

    pub fn last_tick(&self) -> Time {
        self.last_tick
    }

    /// The time of this turn, which advances between ticks.
    pub fn moment(&self) -> Time {
        self.last_tick.max(self.pace.now())
    }

    /// Something has happened that the next tick may have to act on.
    pub fn mark_active(&mut self) {
        self.last_activity = self.last_tick;
    }

    pub fn idle_ms(&self) -> u64 {
        self.last_tick.millis_since(self.last_activity)
    }

    pub fn logs_submitted(&mut self) {
        self.mark_active();
        self.pace.took_logs();
    }

    pub fn set_sync_us(&mut self, sync_us: u64) {
        self.pace.set_sync_us(sync_us);
    }

    /// If logs follow each other closely, the time by which the next one is expected.
    pub fn next_log_by(&self) -> Option<Time> {
        self.pace.next_log_by()
    }
}
