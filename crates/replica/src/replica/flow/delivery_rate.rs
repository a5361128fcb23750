//! Estimates the rate that a peer can take from the times of its acknowledgements.
//!
//! The method is that of BBR. Each acknowledgement gives a sample over the time in which its
//! message was in flight, and the estimate is the highest recent sample.

use crate::ids::Time;

/// The estimate covers between one and two periods of this length, or of this many round trips.
const PERIOD_US: u64 = 1_000_000;
const PERIOD_ROUND_TRIPS: u64 = 8;

/// The state of the link when a message was sent.
#[derive(Debug, Clone, Copy)]
pub struct Departure {
    bytes: usize,
    at: Time,
    previous: Delivery,
    /// The sender had too little to send, so the sample may be far below the capacity.
    was_idle: bool,
}

impl Departure {
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

/// The last acknowledgement.
#[derive(Debug, Clone, Copy, Default)]
struct Delivery {
    total_bytes: u64,
    at: Time,
    /// When its message was sent.
    sent_at: Time,
}

/// The highest recent delivery rate.
#[derive(Debug, Clone, Default)]
pub struct DeliveryRate {
    last: Delivery,
    /// In bytes per second: the highest sample of this period, and of the one before.
    highest: [u64; 2],
    period_start: Time,
}

impl DeliveryRate {
    /// Notes that a message leaves. `is_first`: nothing else is in flight.
    pub fn depart(&mut self, bytes: usize, is_first: bool, was_idle: bool, now: Time) -> Departure {
        if is_first {
            (self.last.at, self.last.sent_at) = (now, now);
        }
        Departure { bytes, at: now, previous: self.last, was_idle }
    }

    /// Notes that the message has been acknowledged.
    pub fn arrive(&mut self, message: Departure, round_trip_us: u64, now: Time) {
        let total_bytes = self.last.total_bytes + message.bytes as u64;
        self.last = Delivery { total_bytes, at: now, sent_at: message.at.max(self.last.sent_at) };
        let Departure { previous, .. } = message;
        // Acknowledgements come in bursts after a retransmission, but data cannot be delivered
        // faster than it was sent.
        let sending_us = message.at.0.saturating_sub(previous.sent_at.0);
        let interval_us = now.0.saturating_sub(previous.at.0).max(sending_us).max(round_trip_us);
        let bytes = total_bytes - previous.total_bytes;
        let sample = bytes.saturating_mul(1_000_000) / interval_us.max(1);
        if message.was_idle && sample <= self.bytes_per_s() {
            return;
        }
        let period_us = PERIOD_US.max(PERIOD_ROUND_TRIPS * round_trip_us);
        if now.0.saturating_sub(self.period_start.0) >= period_us {
            (self.highest, self.period_start) = ([0, self.highest[0]], now);
        }
        self.highest[0] = self.highest[0].max(sample);
    }

    /// The estimate.
    pub fn bytes_per_s(&self) -> u64 {
        self.highest[0].max(self.highest[1])
    }

    /// For how long the messages in flight have had no acknowledgement.
    pub fn silent_us(&self, now: Time) -> u64 {
        now.0.saturating_sub(self.last.at.0)
    }

    /// All bytes that have been acknowledged.
    pub fn total_bytes(&self) -> u64 {
        self.last.total_bytes
    }
}
