//! A token bucket for `raft.link_bytes_per_s`.

use crate::ids::Time;

/// The bucket holds this much time, so a late turn of the event loop costs no bandwidth.
const BURST_US: i128 = 50_000;
/// Less than this is not worth a segment.
const STEP_US: i128 = 1_000;
const US_PER_S: i128 = 1_000_000;

/// Limits the bytes that one link sends.
#[derive(Debug)]
pub struct RateLimit {
    bytes_per_s: i128,
    /// In millionths of a byte. It is negative after a frame that exceeded the allowance.
    tokens: i128,
    filled_at: Time,
}

impl RateLimit {
    pub fn new(bytes_per_s: u64) -> Self {
        Self { bytes_per_s: bytes_per_s.into(), tokens: 0, filled_at: Time(0) }
    }

    /// The bytes that may be sent now.
    pub fn allowance(&mut self, now: Time) -> usize {
        let elapsed_us = i128::from(now.0.saturating_sub(self.filled_at.0));
        self.filled_at = self.filled_at.max(now);
        self.tokens =
            (self.tokens + elapsed_us * self.bytes_per_s).min(BURST_US * self.bytes_per_s);
        if self.is_exhausted() {
            return 0;
        }
        usize::try_from(self.tokens / US_PER_S).unwrap_or(usize::MAX)
    }

    pub fn spend(&mut self, bytes: usize) {
        self.tokens -= bytes as i128 * US_PER_S;
    }

    /// Nothing may be sent until some time has passed.
    pub fn is_exhausted(&self) -> bool {
        self.tokens < STEP_US * self.bytes_per_s
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_holds_for_any_size_of_frame_and_any_length_of_turn() {
        for (frame_bytes, turn_us) in [(100, 7), (100, 40_000), (300_000, 1_000)] {
            let (mut limit, mut sent) = (RateLimit::new(2_000_000), 0);
            for now in (0..=10_000_000).step_by(turn_us) {
                while limit.allowance(Time(now)) > 0 {
                    limit.spend(frame_bytes);
                    sent += frame_bytes;
                }
            }
            assert!((19_900_000..=20_300_000).contains(&sent), "{sent} in frames of {frame_bytes}");
        }
    }

    #[test]
    fn an_idle_link_saves_up_only_a_short_burst() {
        assert_eq!(RateLimit::new(2_000_000).allowance(Time(3_600_000_000)), 100_000);
    }
}
