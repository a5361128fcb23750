//! What the threads of a log have measured about its disk: the space, the probes and any damage. A log that is never
//! compacted fills the disk some day, so the operator is warned while there is time to act.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::error::DiskError;
use super::growth;
use super::write_rate::WriteRate;
use crate::types::disk::{DiskReadings, Probes, Space, SpaceDemand};

/// So long before the end, at the shard's write rate: enough to make room, or to stop one replica and move its
/// directory.
const WARN_BEFORE: Duration = Duration::from_secs(600);
/// And whatever the rate, when fewer segments than these fit.
pub(super) const SEGMENTS_FEW: u64 = 5;

const UNKNOWN: u64 = u64::MAX;

/// The measurements of a log's disk. Any thread may read them.
pub struct RoomLeft {
    full_segment_bytes: u64,
    bytes: AtomicU64,
    log_bytes: AtomicU64,
    entry_bytes: AtomicU64,
    /// What the current segment still takes, and the length of the next one if it is ready.
    open_bytes: AtomicU64,
    prepared_bytes: AtomicU64,
    rate: Mutex<WriteRate>,
    is_cut: AtomicBool,
    /// See [`SpaceDemand`].
    reserve_bytes: AtomicU64,
    is_overdue: AtomicBool,
    unwritten_bytes: AtomicU64,
    probes: AtomicU64,
    probe_us: AtomicU64,
    /// See [`DiskReadings::failures`].
    failures: Arc<AtomicU64>,
    first_segment: AtomicU32,
    /// The last segment in which damage was found, or 0.
    damaged_segment: AtomicU32,
}

impl RoomLeft {
    pub(super) fn new(segment_bytes: u64, failures: Arc<AtomicU64>) -> Self {
        Self {
            full_segment_bytes: segment_bytes,
            bytes: UNKNOWN.into(),
            log_bytes: 0.into(),
            entry_bytes: 0.into(),
            open_bytes: 0.into(),
            prepared_bytes: 0.into(),
            rate: Mutex::new(WriteRate::new(segment_bytes)),
            is_cut: false.into(),
            reserve_bytes: 0.into(),
            is_overdue: false.into(),
            unwritten_bytes: 0.into(),
            probes: 0.into(),
            probe_us: UNKNOWN.into(),
            failures,
            first_segment: 1.into(),
            damaged_segment: 0.into(),
        }
    }

    /// Everything that the replica judges its disk by. `syncs`: commits wait for the disk.
    pub fn readings(&self, syncs: bool) -> DiskReadings {
        let allocated_bytes = self.open_bytes.load(Ordering::Relaxed) + self.prepared_bytes.load(Ordering::Acquire);
        let (log_bytes, segment_bytes) = (self.entry_bytes(), self.segment_bytes());
        let count = self.probes.load(Ordering::Acquire);
        let last_us = Some(self.probe_us.load(Ordering::Relaxed)).filter(|&us| syncs && us != UNKNOWN);
        DiskReadings {
            space: self.bytes().map(|free_bytes| Space { free_bytes, allocated_bytes, log_bytes, segment_bytes }),
            probes: Some(Probes { count, last_us }),
            is_damaged: self.is_damaged(),
            failures: self.failures.load(Ordering::Relaxed),
        }
    }

    /// The length of a full segment on the disk as it is now.
    pub(super) fn segment_bytes(&self) -> u64 {
        growth::fitting_bytes(self.full_segment_bytes, self.bytes().unwrap_or(u64::MAX).saturating_add(self.log_bytes()))
    }

    /// Takes what the replica needs.
    pub fn set_demand(&self, demand: SpaceDemand) {
        self.reserve_bytes.store(demand.reserve_bytes, Ordering::Relaxed);
        self.is_overdue.store(demand.is_overdue, Ordering::Relaxed);
        self.unwritten_bytes.store(demand.unwritten_bytes, Ordering::Relaxed);
    }

    /// What a snapshot must leave free. The log stops growing by itself, so it needs only the entries that it has taken, and the
    /// segments that it makes ahead of time.
    pub(super) fn snapshot_limit(&self) -> u64 {
        2 * self.segment_bytes() + self.unwritten_bytes.load(Ordering::Relaxed)
    }

    /// Below this much free space, no spare segment is kept. Replicas that share the file system could not use it.
    pub(super) fn spare_limit(&self) -> u64 {
        (SEGMENTS_FEW * self.segment_bytes()).max(self.reserve_bytes().saturating_add(2 * self.segment_bytes()))
    }

    /// See [`SpaceDemand::reserve_bytes`].
    pub(super) fn reserve_bytes(&self) -> u64 {
        self.reserve_bytes.load(Ordering::Relaxed)
    }

    /// See [`SpaceDemand::is_overdue`].
    pub(super) fn is_overdue(&self) -> bool {
        self.is_overdue.load(Ordering::Relaxed)
    }

    /// Below this much, backups give their files up.
    pub(super) fn lease_limit(&self) -> u64 {
        if self.is_overdue() { self.spare_limit() } else { SEGMENTS_FEW * self.segment_bytes() }
    }

    /// The free space of the file system, at most a few seconds old.
    pub fn bytes(&self) -> Option<u64> {
        Some(self.bytes.load(Ordering::Relaxed)).filter(|&bytes| bytes != UNKNOWN)
    }

    /// How long the free space lasts at the shard's write rate. `None` if the log is compacted or the rate is unknown.
    pub fn seconds(&self) -> Option<u64> {
        let rate = self.rate.lock().bytes_per_second(Instant::now()).filter(|_| !self.is_cut())?;
        Some((self.bytes()? as f64 / rate) as u64)
    }

    /// The size of the segments that compaction has not released.
    pub fn log_bytes(&self) -> u64 {
        self.log_bytes.load(Ordering::Relaxed)
    }

    /// See [`Space::log_bytes`].
    pub fn entry_bytes(&self) -> u64 {
        self.entry_bytes.load(Ordering::Relaxed)
    }

    /// The log is cut from time to time, or will be: what it takes now says nothing of how long the disk lasts.
    pub fn expect_cuts(&self) {
        self.is_cut.store(true, Ordering::Relaxed);
    }

    /// Whether the host lets the log be compacted.
    pub fn is_cut(&self) -> bool {
        self.is_cut.load(Ordering::Relaxed)
    }

    /// Whether a damaged segment is still part of the log.
    pub fn is_damaged(&self) -> bool {
        self.damaged_segment.load(Ordering::Relaxed) >= self.first_segment.load(Ordering::Relaxed)
    }

    /// Takes the error of any reader of the log. It counts if it shows that a segment of the log is damaged.
    pub fn report_read_error(&self, error: &DiskError) {
        let Some(segment) = error.damaged_segment().filter(|&it| it >= self.first_segment.load(Ordering::Relaxed)) else { return };
        if self.damaged_segment.fetch_max(segment, Ordering::Relaxed) < segment {
            log::error!("this replica could not start again: {error}");
        }
    }

    /// The segments before `first` are no longer part of the log. Call it before they are removed.
    pub(super) fn set_first_segment(&self, first: u32) {
        self.first_segment.store(first, Ordering::Relaxed);
    }

    pub(super) fn record_probe(&self, duration: Duration) {
        self.probe_us.store(duration.as_micros() as u64, Ordering::Relaxed);
        self.probes.fetch_add(1, Ordering::Release);
    }

    /// Call it after the free space reflects that segment.
    pub(super) fn set_prepared_bytes(&self, bytes: u64) {
        self.prepared_bytes.store(bytes, Ordering::Release);
    }

    pub(super) fn set_free_bytes(&self, bytes: u64) {
        self.bytes.store(bytes, Ordering::Relaxed);
    }

    pub(super) fn set_log_bytes(&self, bytes: u64, entry_bytes: u64, open_bytes: u64) {
        self.entry_bytes.store(entry_bytes, Ordering::Relaxed);
        self.log_bytes.store(bytes, Ordering::Relaxed);
        self.open_bytes.store(open_bytes, Ordering::Relaxed);
    }

    /// See [`WriteRate::record`].
    pub(super) fn record_write(&self, bytes: u64, is_up_to_date: bool) {
        self.rate.lock().record(Instant::now(), bytes, is_up_to_date);
    }
}

/// What is known of it, and was said.
#[derive(Default)]
pub(super) struct Room {
    /// The log is cut behind the host's database, so what it takes now is no rate.
    pub is_cut: bool,
    /// How long it lasts was said.
    pub has_said_rate: bool,
    /// So much was free when it was said last.
    warned_at_bytes: Option<u64>,
}

impl Room {
    /// Returns a warning if `free_bytes`, which last for `seconds_left`, are too few: once, and again each time that half of them
    /// are gone.
    pub fn look(&mut self, free_bytes: u64, segment_bytes: u64, seconds_left: Option<u64>) -> Option<String> {
        let lasts = seconds_left.is_none_or(|seconds| seconds >= WARN_BEFORE.as_secs());
        if free_bytes / segment_bytes >= SEGMENTS_FEW && lasts {
            // Where the rate goes up and down it is said once, unless much room was made.
            self.warned_at_bytes = self.warned_at_bytes.filter(|&warned| free_bytes <= warned.saturating_mul(2));
            return None;
        }
        // Nothing is half of nothing: at 0 the last word has been said.
        if self.warned_at_bytes.is_some_and(|warned| warned == 0 || free_bytes > warned / 2) {
            return None;
        }
        self.warned_at_bytes = Some(free_bytes);
        let lasts = seconds_left.map_or_else(String::new, |seconds| format!(", enough for {seconds} s at the present rate"));
        let never_cut = if self.is_cut { "" } else { "; the log is not being compacted" };
        Some(format!(
            "{} MB are left for the log{lasts}{never_cut}. This replica takes no logs once the disk is nearly full; free some space without \
             deleting any file of the log",
            free_bytes / 1_000_000
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT_BYTES: u64 = 64 << 20;
    const GB: u64 = 1_000_000_000;

    #[test]
    fn too_little_room_is_said_once_and_again_when_half_of_it_is_gone() {
        let mut room = Room::default();
        let mut after = |seconds_left, free_gb| room.look(free_gb * GB, SEGMENT_BYTES, Some(seconds_left));
        assert_eq!(after(610, 61), None);
        let said = after(295, 59).expect("less than ten minutes");
        assert!(said.starts_with("59000 MB are left for the log, enough for 295 s at the present rate"), "{said}");
        assert_eq!([after(580, 58), after(57_000, 57), after(11, 30)], [None, None, None]);
        assert!(after(290, 29).is_some());
        assert_eq!(after(1_000, 100), None, "room was made");
        assert!(after(10, 50).is_some(), "and is gone again");
    }

    #[test]
    fn a_disk_that_comes_to_its_end_is_said_a_few_times_and_at_0_no_more() {
        let mut room = Room::default();
        let halves = std::iter::successors(Some(4 * SEGMENT_BYTES), |free| (*free > 0).then_some(free / 2));
        let said = halves.filter_map(|free| room.look(free, SEGMENT_BYTES, None)).count();
        assert!((10..40).contains(&said), "{said}");
        let seconds = None;
        assert_eq!([0; 3].map(|free| room.look(free, SEGMENT_BYTES, seconds)), [None, None, None]);
        assert_eq!(room.look(100 * GB, SEGMENT_BYTES, seconds), None, "room was made");
        assert!(room.look(0, SEGMENT_BYTES, seconds).is_some(), "and is gone again");
    }

    #[test]
    fn segments_follow_the_space_that_the_log_could_take_now() {
        let left = RoomLeft::new(SEGMENT_BYTES, Arc::default());
        let mib_with = |free_mib: u64, log_mib: u64| {
            left.set_free_bytes(free_mib << 20);
            left.set_log_bytes(log_mib << 20, 0, 0);
            left.readings(true).space.unwrap().segment_bytes >> 20
        };
        assert_eq!([mib_with(9_000, 0), mib_with(1_100, 0), mib_with(100, 1_000), mib_with(100, 0), mib_with(0, 0)], [64, 16, 16, 1, 1]);
    }

    #[test]
    fn what_a_log_that_is_cut_takes_at_the_moment_is_no_reason_to_warn() {
        let left = RoomLeft::new(SEGMENT_BYTES, Arc::default());
        left.set_free_bytes(GB);
        left.record_write(GB, true);
        left.record_write(GB, true);
        assert!(left.seconds().is_some());
        left.expect_cuts();
        assert_eq!(left.seconds(), None);
        let mut room = Room { is_cut: true, ..Room::default() };
        let said = room.look(4 * SEGMENT_BYTES, SEGMENT_BYTES, None).expect("four segments");
        assert!(said.starts_with("268 MB are left for the log. This replica takes no logs"), "{said}");
    }

    #[test]
    fn a_few_segments_are_too_little_at_any_rate() {
        let mut room = Room::default();
        assert_eq!(room.look(5 * SEGMENT_BYTES, SEGMENT_BYTES, None), None);
        let said = room.look(5 * SEGMENT_BYTES - 1, SEGMENT_BYTES, None).expect("four segments");
        assert!(said.starts_with("335 MB are left for the log; the log is not being compacted"), "{said}");
    }
}
