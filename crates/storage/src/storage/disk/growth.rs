//! The lengths of a log's segments. The first is short, and each one that is filled doubles the
//! length, up to `segment_bytes`. So a log that is hardly used takes little space. A small disk
//! lowers that limit, because the reserves are measured in segments.
//!
//! No reader depends on the length of a segment, so this is not part of the format.

use std::collections::BTreeMap;

/// The full length is reached after this many doublings.
const DOUBLINGS: u32 = 5;
const FIRST_BYTES_MIN: u64 = 1 << 20;
const SEGMENTS_PER_DISK: u64 = 64;

/// The longest segment for a log that could take `usable_bytes` in all.
pub(super) fn fitting_bytes(full_bytes: u64, usable_bytes: u64) -> u64 {
    // A power of two, so that it rarely changes.
    full_bytes.min(1 << (usable_bytes / SEGMENTS_PER_DISK).max(FIRST_BYTES_MIN).ilog2())
}

/// The length to try if a segment of `bytes` does not fit.
pub(super) fn halved(bytes: u64) -> u64 {
    (bytes / 2).max(FIRST_BYTES_MIN).min(bytes)
}

/// The length of a new log's first segment.
pub(super) fn first_bytes(full_bytes: u64) -> u64 {
    (full_bytes >> DOUBLINGS).max(FIRST_BYTES_MIN).min(full_bytes)
}

/// The lengths of the segments up to the spare one.
pub(super) struct SegmentLengths {
    full_bytes: u64,
    /// The segments that have another length, by number.
    others: BTreeMap<u32, u64>,
}

impl SegmentLengths {
    /// For a log with the segments `first..=last`. `length` gives the length of a segment's file.
    /// The next segment has at most `fitting_bytes`.
    pub fn recover<E>(
        (full_bytes, fitting_bytes): (u64, u64),
        (first, last): (u32, u32),
        length: impl Fn(u32) -> Result<u64, E>,
    ) -> Result<Self, E> {
        let mut lengths = Self { full_bytes, others: BTreeMap::new() };
        if first_bytes(full_bytes) < full_bytes {
            for number in first..=last {
                lengths.set(number, length(number)?);
            }
            lengths.set(
                last + 1,
                (2 * lengths.of(last)).clamp(first_bytes(fitting_bytes), fitting_bytes),
            );
        }
        Ok(lengths)
    }

    pub fn of(&self, number: u32) -> u64 {
        self.others.get(&number).copied().unwrap_or(self.full_bytes)
    }

    /// The total length of the segments `from..to`.
    pub fn total(&self, from: u32, to: u32) -> u64 {
        let all_full = u64::from(to - from) * self.full_bytes;
        self.others
            .range(from..to)
            .fold(all_full, |total, (_, bytes)| total + bytes - self.full_bytes)
    }

    /// The segment `number` ends after `used_bytes`, and the spare takes its place. Returns the length
    /// of the next spare. A checkpoint can end a nearly empty segment, which is no reason to grow.
    pub fn roll(&mut self, number: u32, used_bytes: u64, fitting_bytes: u64) -> u64 {
        let factor = if used_bytes >= self.of(number) / 2 { 2 } else { 1 };
        self.set(number + 2, fitting_bytes.min(factor * self.of(number + 1)));
        self.of(number + 2)
    }

    /// The segment `number` was extended for a record that did not fit, or made shorter for lack of space.
    pub fn resize(&mut self, number: u32, bytes: u64) {
        self.others.remove(&number);
        self.set(number, bytes);
    }

    /// The segments before `first` have been compacted.
    pub fn forget_before(&mut self, first: u32) {
        self.others.retain(|&number, _| number >= first);
    }

    fn set(&mut self, number: u32, bytes: u64) {
        if bytes != self.full_bytes {
            self.others.insert(number, bytes);
        }
    }
}
