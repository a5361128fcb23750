//! Decides how many bulk connections a link uses.
//!
//! A connection carries at most its send buffer per round trip, and less after packet loss. More
//! connections help in both cases. If the path or the CPU is the limit, they only lengthen a queue.
//! So a link adds connections on trial, keeps them if the rate rises, and gives them up while the
//! round trip shows a queue.
//!
//! On a path that is shared, more connections also raise the rate, but only by taking it from the
//! other traffic. So while a queue keeps returning, a link has no more than its rate requires.
//!
//! A busy CPU looks like such a queue. Under packet loss, each connection that is given up for it
//! lowers the rate, and with that the number that seems to be required. So the round trip is ignored
//! once the rate has been seen to follow the number of connections, up or down. A full path loses
//! packets only while it has a queue, so repeated losses without one are reason enough for a trial.

#[cfg(test)]
mod tests;

use crate::ids::Time;

/// A busy link goes to this number in one step, so that the connections pass through slow start
/// together. Only a slow link with a lasting queue has fewer, because a busy CPU looks like a queue.
const BUSY_MIN: usize = 8;
/// What one connection has in flight with Linux's default buffers, at least.
const BUFFER_BYTES: u64 = 2_600_000;
/// A queue that lasts for this many periods shows that the path is full.
const FULL_PERIODS: u32 = 5;
/// That is remembered for longer than cubic needs to fill a queue again.
const FULL_US: u64 = 20_000_000;
/// The connections come back if the rate has been too low without them for this many periods.
const SLOW_PERIODS: u32 = 5;
/// Losses in this many periods, with no queue in between, are random.
const LOSS_PERIODS: u32 = 3;
/// Evidence of packet loss is trusted for this long.
const LOSSY_US: u64 = 60_000_000;
/// The intervals below count a shorter round trip as this long.
const ROUND_TRIP_US_MIN: u64 = 20_000;
/// The length of a measurement, and the time for a handshake and slow start, in round trips.
const PERIOD_ROUND_TRIPS: u64 = 4;
const RAMP_ROUND_TRIPS: u64 = 10;
/// The pause after a failed trial doubles between these bounds.
const PAUSE_US_MIN: u64 = 1_000_000;
const PAUSE_US_MAX: u64 = 32_000_000;
/// This much delay comes from scheduling, and is not a queue.
const JITTER_US: u64 = 2_000;
/// Connections that have not arrived after this time are requested again.
const RETRY_MS: u64 = 3_000;

/// The state of the link when [`Growth::request`] is called.
#[derive(Debug, Clone, Copy)]
pub struct Load {
    /// The open connections.
    pub connections: usize,
    /// Data is ready, and no connection in use has space for it.
    pub is_starved: bool,
    /// All bytes that the connections have been given.
    pub sent_bytes: u64,
    /// All segments that the open connections have sent again.
    pub retransmissions: u64,
    /// TCP's present round trip, including any queue.
    pub tcp_round_trip_us: Option<u64>,
    /// The round trip between the processes, which a proxy may hide from TCP.
    pub round_trip_ms: u64,
}

/// A measurement in progress.
#[derive(Debug, Clone, Copy, Default)]
struct Period {
    start: Time,
    sent_bytes: u64,
    retransmissions: u64,
    starved_us: u64,
    lowest_round_trip_us: Option<u64>,
}

/// What a number of connections achieved in one period.
#[derive(Debug, Clone, Copy)]
struct Measurement {
    connections: usize,
    bytes_per_ms: u64,
    round_trip_us: u64,
    has_losses: bool,
}

impl Measurement {
    /// The connections are limited by their send buffers, and not by packet loss.
    fn has_full_buffers(&self) -> bool {
        self.window_bytes() >= BUFFER_BYTES
    }

    /// The connections are limited by packet loss, which may be random or come from a full path.
    fn has_small_windows(&self) -> bool {
        self.window_bytes() < BUFFER_BYTES / 2
    }

    fn window_bytes(&self) -> u64 {
        self.bytes_per_ms * self.round_trip_us / 1_000 / self.connections.max(1) as u64
    }

    /// Whether the connections that were added `since` have brought this much of a proportional gain.
    fn has_gained(&self, eighths: u64, since: Self) -> bool {
        let (old, new) = (since.connections as u64, self.connections as u64);
        self.bytes_per_ms * 8 * old > since.bytes_per_ms * ((8 - eighths) * old + eighths * new)
    }
}

/// The link has given up connections because of a queue. If that was real, the others speed up.
#[derive(Debug)]
struct Reduction {
    before: Measurement,
    /// Rises with each period in which they have not, and falls with any other.
    slow_periods: u32,
}

impl Reduction {
    fn observe(&mut self, present: Measurement) {
        let proportional_percent = 100 * present.connections / self.before.connections;
        let expected_percent = (proportional_percent as u64 * 3 / 2).min(65);
        let is_slow = present.has_small_windows()
            && 100 * present.bytes_per_ms < expected_percent * self.before.bytes_per_ms;
        self.slow_periods = self.slow_periods.saturating_add_signed(if is_slow { 1 } else { -1 });
    }
}

/// Evidence that the path, and not the number of connections, limits the rate.
#[derive(Debug, Default)]
struct Congestion {
    /// Consecutive periods with a queue.
    periods: u32,
    /// The periods with losses since the last one with a queue.
    loss_periods: u32,
    until: Time,
    /// The connections whose buffers could carry twice the rate.
    needed: usize,
    /// A round trip that has not changed since that time.
    steady: (u64, Time),
}

impl Congestion {
    fn observe(&mut self, present: Measurement, base_us: u64, now: Time) {
        let has_queue = present.round_trip_us > base_us + base_us / 8 + JITTER_US;
        self.periods = if has_queue { self.periods.saturating_add(1) } else { 0 };
        self.loss_periods = match has_queue || !present.has_small_windows() {
            true => 0,
            false => self.loss_periods.saturating_add(present.has_losses.into()),
        };
        if self.periods >= FULL_PERIODS {
            self.until = Time(now.0 + FULL_US);
        } else if self.has_random_losses() {
            self.until = now;
        }
        let in_flight = present.bytes_per_ms * base_us.max(ROUND_TRIP_US_MIN) / 1_000;
        let needed = (2 * in_flight).div_ceil(BUFFER_BYTES).max(1) as usize;
        // The effect of a smaller reduction could not be told from noise.
        self.needed = if needed <= BUSY_MIN / 2 { needed } else { BUSY_MIN };
        let has_changed = self.steady.0.abs_diff(present.round_trip_us) > self.steady.0 / 16;
        if has_changed || present.has_full_buffers() {
            self.steady = (present.round_trip_us, now);
        }
    }

    fn has_random_losses(&self) -> bool {
        self.loss_periods >= LOSS_PERIODS
    }

    /// Traffic that backs off after losses makes a queue rise and fall, so this is a longer route.
    fn is_delay_constant(&self, now: Time) -> bool {
        self.periods > 0 && now.0 >= self.steady.1 .0 + FULL_US
    }
}

/// The bulk connections of one direction.
#[derive(Debug, Default)]
pub struct Growth {
    connections_max: usize,
    target: usize,
    pending: usize,
    requested_at: Time,
    called_at: Time,
    starved_since: Option<Time>,
    /// TCP's round trip without a queue of our own.
    base_us: Option<u64>,
    congestion: Congestion,
    reduction: Option<Reduction>,
    /// Until then, small windows are put down to random loss, whatever the round trip is.
    lossy_until: Time,
    period: Period,
    /// New connections are not judged before this.
    ramp_end: Time,
    /// The measurement that the last step has to beat.
    trial: Option<Measurement>,
    pause_us: u64,
    pause_end: Time,
}

impl Growth {
    /// For at most this many connections.
    pub fn new(connections_max: usize) -> Self {
        Self { connections_max, target: connections_max.min(1), ..Self::default() }
    }

    /// How many connections get data. Any others fall idle and are retired.
    pub fn target(&self) -> usize {
        self.target
    }

    /// Returns how many connections to open now.
    pub fn request(&mut self, load: Load, now: Time) -> usize {
        let round_trip_us = (load.round_trip_ms * 1_000).max(ROUND_TRIP_US_MIN);
        self.observe(load, now);
        let (before, elapsed_us) = (self.target, now.0.saturating_sub(self.period.start.0));
        // A lost SYN must not make a step look useless.
        let is_ramping = now < self.ramp_end || self.pending > 0;
        if is_ramping || elapsed_us >= PERIOD_ROUND_TRIPS * round_trip_us {
            if !is_ramping {
                self.judge(load, elapsed_us, now);
            }
            let Load { sent_bytes, retransmissions, .. } = load;
            self.period = Period { start: now, sent_bytes, retransmissions, ..Period::default() };
        }
        if self.starved_ms(now) * 1_000 >= round_trip_us {
            self.target = self.target.max(self.minimum(now));
        }
        if self.target > before {
            self.ramp_end = Time(now.0 + RAMP_ROUND_TRIPS * round_trip_us);
        }
        if self.pending > 0 && now.millis_since(self.requested_at) < RETRY_MS {
            return 0;
        }
        if self.pending > 0 {
            // A firewall may allow no more. A link that is still busy will ask again.
            self.limit_to(load.connections);
        }
        (self.pending, self.requested_at) = (self.target.saturating_sub(load.connections), now);
        self.pending
    }

    /// The least number of connections while the link is busy.
    fn minimum(&self, now: Time) -> usize {
        let is_full = now < self.congestion.until;
        self.connections_max.min(if is_full { self.congestion.needed } else { BUSY_MIN })
    }

    fn observe(&mut self, load: Load, now: Time) {
        let previous = std::mem::replace(&mut self.called_at, now);
        if load.is_starved {
            self.period.starved_us += now.0.saturating_sub(previous.0);
        }
        self.starved_since = load.is_starved.then(|| self.starved_since.unwrap_or(now));
        if let Some(sample) = load.tcp_round_trip_us {
            for lowest in [&mut self.base_us, &mut self.period.lowest_round_trip_us] {
                *lowest = Some(lowest.map_or(sample, |us| us.min(sample)));
            }
        }
    }

    /// Ends a period.
    fn judge(&mut self, load: Load, elapsed_us: u64, now: Time) {
        let trial = self.trial.take();
        if 2 * self.period.starved_us < elapsed_us {
            return;
        }
        if self.target < self.minimum(now) {
            self.target = self.minimum(now);
            return;
        }
        let present = Measurement {
            connections: self.target,
            bytes_per_ms: (load.sent_bytes - self.period.sent_bytes) * 1_000 / elapsed_us,
            round_trip_us: self.period.lowest_round_trip_us.unwrap_or(0),
            has_losses: load.retransmissions > self.period.retransmissions,
        };
        if trial.is_some_and(|before| !self.judge_trial(before, present, now)) {
            return;
        }
        self.reduction.take_if(|it| it.before.connections <= present.connections);
        if let Some(reduction) = &mut self.reduction {
            reduction.observe(present);
        }
        if let Some(failed) = self.reduction.take_if(|it| it.slow_periods >= SLOW_PERIODS) {
            self.target = failed.before.connections;
            return self.set_lossy(now);
        }
        let is_lossy = now < self.lossy_until && present.has_small_windows();
        let may_grow = is_lossy || self.follow_queue(present, now);
        if may_grow && now >= self.pause_end {
            // Losses make the rate so uneven that the gain of a small step would not show.
            let is_uneven = is_lossy || self.congestion.has_random_losses();
            let target = if is_uneven { self.target * 4 } else { self.target * 3 / 2 };
            self.target = target.max(2).min(self.connections_max);
            self.trial = (self.target > present.connections).then_some(present);
        }
    }

    /// Returns whether the added connections stay.
    fn judge_trial(&mut self, before: Measurement, present: Measurement, now: Time) -> bool {
        // The last useful step overshoots, so an eighth of the proportional gain is enough.
        if !present.has_gained(1, before) {
            self.target = before.connections;
            self.pause_us = (2 * self.pause_us).clamp(PAUSE_US_MIN, PAUSE_US_MAX);
            self.pause_end = Time(now.0 + self.pause_us);
            // The earlier gain may have been the recovery from slow start.
            self.lossy_until = now;
            return false;
        }
        (self.pause_us, self.reduction) = (0, None);
        // If the round trip has changed, a busy CPU may have recovered during the trial.
        let change_us = before.round_trip_us.abs_diff(present.round_trip_us);
        // Without full buffers, the gain may have been taken from other traffic.
        let was_too_small = before.connections <= BUSY_MIN && before.has_full_buffers();
        if was_too_small && change_us <= before.round_trip_us / 16 {
            // The path was not full, so any delay came from a new route.
            self.set_route(before.round_trip_us.min(present.round_trip_us));
        }
        let is_proportional = before.connections >= BUSY_MIN && present.has_gained(6, before);
        if is_proportional && present.has_small_windows() {
            self.set_lossy(now);
        }
        true
    }

    /// Gives up connections while there is a queue. Returns whether more may be tried.
    fn follow_queue(&mut self, present: Measurement, now: Time) -> bool {
        self.congestion.observe(present, self.base_us.unwrap_or(0), now);
        if self.congestion.is_delay_constant(now) {
            self.set_route(present.round_trip_us);
        }
        let (base_us, minimum) = (self.base_us.unwrap_or(0), self.minimum(now));
        let queue_us = present.round_trip_us.saturating_sub(base_us + JITTER_US);
        let is_at_minimum = self.target <= minimum;
        if minimum < BUSY_MIN.min(self.connections_max) {
            if self.congestion.periods > 0 && !is_at_minimum {
                self.reduce(minimum.max(self.target * 3 / 4), present);
            }
            return is_at_minimum && present.has_full_buffers();
        }
        if queue_us > base_us / 2 && !is_at_minimum {
            self.reduce(self.target - (self.target / 8).max(1), present);
            return false;
        }
        queue_us <= base_us / 5 || is_at_minimum || present.has_small_windows()
    }

    /// Waits while the last step is in doubt.
    fn reduce(&mut self, target: usize, before: Measurement) {
        if self.reduction.get_or_insert(Reduction { before, slow_periods: 0 }).slow_periods == 0 {
            self.target = target;
        }
    }

    fn set_lossy(&mut self, now: Time) {
        (self.lossy_until, self.congestion) = (Time(now.0 + LOSSY_US), Congestion::default());
    }

    fn set_route(&mut self, round_trip_us: u64) {
        (self.base_us, self.congestion) = (Some(round_trip_us), Congestion::default());
    }

    /// A requested connection is open.
    pub fn arrived(&mut self) {
        self.pending = self.pending.saturating_sub(1);
    }

    /// Only this many connections are left, and the others should not be opened again.
    pub fn limit_to(&mut self, connections: usize) {
        if connections.max(1) < self.target {
            (self.target, self.trial) = (connections.max(1), None);
        }
    }

    /// For how long data has been waiting without a break.
    pub fn starved_ms(&self, now: Time) -> u64 {
        self.starved_since.map_or(0, |since| now.millis_since(since))
    }
}
