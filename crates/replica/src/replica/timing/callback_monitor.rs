//! Detects a log callback that does not return.

use crate::ids::{LogIndex, Slot};

/// Counts ticks, so that a pause of the whole process is not blamed on a callback.
#[derive(Debug, Default)]
pub struct CallbackMonitor {
    /// The position of the oldest running delivery, and for how long it has not changed.
    stall: Option<((LogIndex, Slot), u64)>,
}

impl CallbackMonitor {
    pub fn tick(&mut self, oldest: Option<(LogIndex, Slot)>, elapsed_ms: u64) {
        let unchanged = self.stall.filter(|&(position, _)| Some(position) == oldest);
        let stalled_ms = unchanged.map_or(0, |(_, ms)| ms + elapsed_ms);
        self.stall = oldest.map(|position| (position, stalled_ms));
    }

    pub fn stalled_ms(&self) -> u64 {
        self.stall.map_or(0, |(_, ms)| ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_delivered_log_and_an_empty_queue_end_a_stall() {
        let mut monitor = CallbackMonitor::default();
        let at = |slot| Some((LogIndex(5), Slot(slot)));
        for (oldest, stalled_ms) in [(at(1), 0), (at(1), 10), (at(1), 20), (at(2), 0), (None, 0)] {
            monitor.tick(oldest, 10);
            assert_eq!(monitor.stalled_ms(), stalled_ms);
        }
    }
}
