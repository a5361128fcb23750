//! The window of one peer, which appends, snapshots and fetched entries share.

use std::collections::VecDeque;

use super::answer::Answer;
use super::delivery_rate::{DeliveryRate, Departure};
use crate::ids::{LogIndex, PartitionId, Time};
use crate::types::message::Credit;
use crate::types::status::words;

/// The window holds what is delivered in this many round trips: one covers the path, one the
/// follower's disk, and one lets the rate grow.
const ROUND_TRIPS: u64 = 3;
/// It also covers TCP's retransmission timeout, because entries are acknowledged in order and one
/// lost packet holds up all connections. A short path needs less, since it rarely loses any.
const RETRANSMISSION_US: u64 = 250_000;
const RETRANSMISSION_ROUND_TRIPS: u64 = 5;
/// While it yields to another follower, the window holds this share of one round trip. That keeps a
/// path of its own full, and leaves the queue of a shared one to the other follower.
const YIELDING_PERCENT: u64 = 125;
/// A snapshot gets what the entries leave of the window, and at least this part of it.
const SNAPSHOT_SHARE: usize = 4;
/// A snapshot is not part of the log, so its window may grow to this even if the log is small.
const SNAPSHOT_WINDOW_BYTES: usize = 32 << 20;
/// The status shows the rate of the last period, and a limit for this long after it was seen.
const STATUS_MS: u64 = 1_000;

/// The smallest and the largest window, in bytes.
#[derive(Debug, Clone, Copy)]
pub struct WindowBounds {
    pub min: usize,
    pub max: usize,
}

/// What keeps a follower from taking entries faster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlowLimit {
    /// Nothing: it takes all that is submitted.
    Nothing,
    /// The network, or the CPU time to serve it.
    Network,
    /// Entries have arrived and wait for the follower's disk.
    FollowerDisk,
    /// The follower's memory is full of logs that its host has not taken.
    FollowerCallbacks,
}

impl FlowLimit {
    /// All of them.
    pub const ALL: [Self; 4] =
        [Self::Nothing, Self::Network, Self::FollowerDisk, Self::FollowerCallbacks];
}

words!(FlowLimit {
    Nothing => "nothing",
    Network => "network",
    FollowerDisk => "follower_disk",
    FollowerCallbacks => "follower_callbacks",
});

/// The flow to one peer, for the operator.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FlowStatus {
    /// The bytes of entries that may be unacknowledged.
    pub window_bytes: usize,
    /// The bytes of entries that are unacknowledged.
    pub in_flight_bytes: usize,
    /// The entries and snapshot data acknowledged in the last second, before compression.
    pub bytes_per_s: u64,
    /// Only a leader knows it, and only of a follower that grants credit.
    pub limit: Option<FlowLimit>,
}

/// Starts again with each connection.
#[derive(Debug, Clone, Default)]
pub struct FlowController {
    rate: DeliveryRate,
    round_trip_us: u64,
    /// The unacknowledged appends by their last index, and their total size.
    appends: VecDeque<(LogIndex, Departure)>,
    append_bytes: usize,
    /// The part of them that was waiting for the follower's disk at its last report.
    unsynced_bytes: usize,
    matched: LogIndex,
    is_yielding: bool,
    /// The unacknowledged pieces of the snapshot transfer with this number, by part and end.
    transfer: u64,
    pieces: VecDeque<((PartitionId, u64), Departure)>,
    piece_bytes: usize,
    answer: Answer,
    /// `None` for a peer that grants none.
    credit: Option<usize>,
    /// The transport has dropped an append, and nothing has been heard since.
    is_blocked: bool,
    /// Unlike `is_blocked`, this lasts until the next append.
    is_last_dropped: bool,
    limit: Option<(FlowLimit, Time)>,
    /// The start of the status period, the total then, and the rate of the period before.
    period: (Time, u64),
    bytes_per_s: u64,
}

impl FlowController {
    /// Takes the round trip of the idle path. Call it regularly.
    pub fn tick(&mut self, round_trip_us: u64, now: Time) {
        self.round_trip_us = round_trip_us;
        self.answer.expire(round_trip_us, now);
        let (elapsed_ms, total) = (now.millis_since(self.period.0), self.rate.total_bytes());
        if elapsed_ms >= STATUS_MS {
            self.bytes_per_s = (total - self.period.1) * 1_000 / elapsed_ms;
            self.period = (now, total);
        }
    }

    /// What the path needs in flight, whatever the receiver's credit is.
    pub fn window(&self, bounds: WindowBounds) -> usize {
        let stall_us = RETRANSMISSION_US.min(RETRANSMISSION_ROUND_TRIPS * self.round_trip_us);
        self.bytes_in(ROUND_TRIPS * self.round_trip_us + stall_us).clamp(bounds.min, bounds.max)
    }

    fn bytes_in(&self, us: u64) -> usize {
        let bytes = self.rate.bytes_per_s().saturating_mul(us) / 1_000_000;
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// So many bytes in flight do not fit on the path, so some of them are queueing.
    fn is_saturated(&self, in_flight: usize, bounds: WindowBounds) -> bool {
        in_flight >= self.bytes_in(2 * self.round_trip_us).clamp(bounds.min / 2, bounds.max / 2)
    }

    fn entries_window(&self, bounds: WindowBounds) -> usize {
        let window = self.window(bounds).min(self.credit.unwrap_or(usize::MAX));
        if self.is_yielding {
            let on_path = self.bytes_in(self.round_trip_us * YIELDING_PERCENT / 100);
            window.min(on_path.saturating_add(self.unsynced_bytes).max(bounds.min))
        } else {
            window
        }
    }

    /// Whether this follower may be taking `other`'s share of a bottleneck, such as the leader's
    /// uplink: both links are full and comparably fast, and `other` is falling behind.
    /// A yielding link soon stops counting as full, and so measures its capacity again.
    pub fn should_yield_to(&self, other: &Self, bounds: WindowBounds, now: Time) -> bool {
        let lead = other.appends.iter().take_while(|(last, _)| *last <= self.matched);
        [self, other].iter().all(|flow| flow.limit(now) == FlowLimit::Network)
            && other.rate.silent_us(now) < ROUND_TRIPS * other.round_trip_us
            && 2 * other.capacity() >= self.capacity()
            && 2 * lead.map(|(_, it)| it.bytes()).sum::<usize>() >= other.window(bounds)
    }

    /// Applies the result of [`Self::should_yield_to`].
    pub fn set_yielding(&mut self, is_yielding: bool) {
        self.is_yielding = is_yielding;
    }

    /// The unacknowledged bytes that a snapshot transfer may have.
    pub fn snapshot_window(&self, bounds: WindowBounds) -> usize {
        let max = bounds.max.max(SNAPSHOT_WINDOW_BYTES);
        let window = self.window(WindowBounds { max, ..bounds });
        window.saturating_sub(self.append_bytes).max(window / SNAPSHOT_SHARE)
    }

    /// Whether one more append may be sent. It may exceed the window.
    pub fn may_send(&self, bounds: WindowBounds) -> bool {
        !self.is_blocked && self.append_bytes < self.entries_window(bounds)
    }

    /// The transport has dropped the last append, and no earlier one is on its way.
    pub fn has_dropped_all(&self) -> bool {
        self.is_last_dropped && self.appends.is_empty()
    }

    /// The receiver wants no entries for now.
    pub fn is_paused(&self) -> bool {
        self.credit == Some(0)
    }

    fn depart(&mut self, bytes: usize, bounds: WindowBounds, now: Time) -> Departure {
        let in_flight = self.append_bytes + self.piece_bytes + self.answer.bytes();
        let was_idle = !self.is_saturated(in_flight + bytes, bounds);
        self.rate.depart(bytes, in_flight == 0, was_idle, now)
    }

    /// An append with the entries `first..=last` leaves. It replaces any that carried them before.
    pub fn sent(
        &mut self,
        (first, last): (LogIndex, LogIndex),
        bytes: usize,
        bounds: WindowBounds,
        now: Time,
    ) {
        self.is_last_dropped = false;
        self.forget_from(first);
        let departure = self.depart(bytes, bounds, now);
        self.appends.push_back((last, departure));
        self.append_bytes += bytes;
    }

    /// The appends with entries from `first` on will not be acknowledged.
    pub fn forget_from(&mut self, first: LogIndex) {
        while let Some(&(_, lost)) = self.appends.back().filter(|(last, _)| *last >= first) {
            self.append_bytes -= lost.bytes();
            self.appends.pop_back();
        }
    }

    /// The transport had no space for the append that began with `first`.
    pub fn dropped(&mut self, first: LogIndex) {
        self.forget_from(first);
        (self.is_blocked, self.is_last_dropped) = (true, true);
    }

    /// The peer has the log through `matched`.
    pub fn acknowledged(&mut self, matched: LogIndex, now: Time) {
        self.matched = matched;
        while let Some(&(_, append)) = self.appends.front().filter(|(last, _)| *last <= matched) {
            self.rate.arrive(append, self.round_trip_us, now);
            self.append_bytes -= append.bytes();
            self.appends.pop_front();
            self.is_blocked = false;
        }
    }

    /// A piece of the snapshot transfer with this number leaves. `end` is its part and end offset.
    pub fn sent_piece(
        &mut self,
        (transfer, end): (u64, (PartitionId, u64)),
        bytes: usize,
        bounds: WindowBounds,
        now: Time,
    ) {
        if std::mem::replace(&mut self.transfer, transfer) != transfer {
            self.end_transfer();
        }
        let departure = self.depart(bytes, bounds, now);
        self.pieces.push_back((end, departure));
        self.piece_bytes += bytes;
    }

    /// The peer has stored a part of the snapshot up to `offset`.
    pub fn acknowledged_piece(&mut self, transfer: u64, part: PartitionId, offset: u64, now: Time) {
        let is_stored = |&((its, end), _): &_| its == part && end <= offset;
        let last = self.pieces.iter().rposition(is_stored).filter(|_| transfer == self.transfer);
        // Pieces arrive in order, so the earlier ones of other parts have arrived too.
        for (_, piece) in self.pieces.drain(..last.map_or(0, |last| last + 1)) {
            self.rate.arrive(piece, self.round_trip_us, now);
            self.piece_bytes -= piece.bytes();
        }
    }

    /// No more pieces will be acknowledged.
    pub fn end_transfer(&mut self) {
        self.pieces.clear();
        self.piece_bytes = 0;
    }

    /// The peer fetches the entries after `after`, which acknowledges the last answer.
    pub fn entries_requested(&mut self, after: LogIndex, now: Time) {
        for batch in self.answer.acknowledge(after) {
            self.rate.arrive(batch, self.round_trip_us, now);
        }
    }

    /// Whether the answer may have one more batch. It shares the window of a snapshot, but always
    /// gets one batch, because an empty answer is a refusal.
    pub fn may_answer(&self, bounds: WindowBounds) -> bool {
        self.answer.batches() == 0
            || self.answer.bytes() + self.piece_bytes < self.snapshot_window(bounds)
    }

    /// A batch of the answer leaves, with the entries through `last`.
    pub fn sent_batch(&mut self, last: LogIndex, bytes: usize, bounds: WindowBounds, now: Time) {
        let departure = self.depart(bytes, bounds, now);
        self.answer.sent(last, departure, now);
    }

    pub fn answered_batches(&self) -> usize {
        self.answer.batches()
    }

    /// The index after which an unfinished answer continues.
    pub fn answer_cursor(&self) -> Option<LogIndex> {
        self.answer.cursor()
    }

    pub fn set_answer_cursor(&mut self, after: Option<LogIndex>) {
        self.answer.set_cursor(after);
    }

    /// Takes a follower's report. `holds_log`: the leader's memory is full of entries that this
    /// follower has and its host has not taken.
    pub fn reported(
        &mut self,
        credit: Option<Credit>,
        holds_log: bool,
        bounds: WindowBounds,
        now: Time,
    ) {
        self.is_blocked = false;
        self.credit = credit.map(|credit| usize::try_from(credit.bytes).unwrap_or(usize::MAX));
        let Some(credit) = credit else { return };
        let arrived = self.appends.iter().take_while(|(last, _)| *last <= credit.received);
        self.unsynced_bytes = arrived.map(|(_, it)| it.bytes()).sum();
        let limit = if holds_log || self.append_bytes as u64 >= credit.bytes {
            FlowLimit::FollowerCallbacks
        } else if !self.is_saturated(self.append_bytes, bounds) {
            return;
        } else if 2 * self.unsynced_bytes > self.append_bytes {
            FlowLimit::FollowerDisk
        } else {
            FlowLimit::Network
        };
        self.limit = Some((limit, now));
    }

    /// The network is the limit, and it carries at least a sixteenth of what `fastest` does.
    /// Packet loss alone makes TCP's rates on two equal links differ by a factor of four and more.
    pub fn is_close_behind(&self, fastest: &Self, now: Time) -> bool {
        self.limit(now) == FlowLimit::Network && 16 * self.capacity() >= fastest.capacity()
    }

    /// The estimated rate of the path in bytes per second. A light load does not lower it.
    pub fn capacity(&self) -> u64 {
        self.rate.bytes_per_s()
    }

    /// What has limited the flow in the last second.
    pub fn limit(&self, now: Time) -> FlowLimit {
        let recent = self.limit.filter(|&(_, at)| now.millis_since(at) < STATUS_MS);
        recent.map_or(FlowLimit::Nothing, |(limit, _)| limit)
    }

    pub fn status(&self, is_leader: bool, bounds: WindowBounds, now: Time) -> FlowStatus {
        FlowStatus {
            window_bytes: if is_leader { self.entries_window(bounds) } else { self.window(bounds) },
            in_flight_bytes: self.append_bytes,
            bytes_per_s: self.bytes_per_s,
            limit: (is_leader && self.credit.is_some()).then(|| self.limit(now)),
        }
    }
}
