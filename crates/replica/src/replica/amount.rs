//! Quantities of logs, and the limits on them.

use crate::replica::payload::{is_compressed, Chunk};

/// A quantity of logs. The cost of applying them may follow either their number or their size, so
/// both are limited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    pub logs: u64,
    /// Including the length and the NUL that each log has in an entry.
    pub bytes: u64,
}

impl Amount {
    pub(super) const MAX: Self = Self { logs: u64::MAX, bytes: u64::MAX };

    pub fn one_log(bytes: usize) -> Self {
        Self { logs: 1, bytes: bytes as u64 }
    }

    pub(super) fn of(chunk: &Chunk) -> Self {
        Self { logs: chunk.logs.into(), bytes: chunk.queued_bytes as u64 }
    }

    pub fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    pub fn minus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_sub)
    }

    pub(super) fn at_least(self, other: Self) -> Self {
        self.combine(other, u64::max)
    }

    pub(super) fn at_most(self, other: Self) -> Self {
        self.combine(other, u64::min)
    }

    pub(super) fn scaled(self, numerator: u64, denominator: u64) -> Self {
        let scale = |value: u64| {
            let scaled = u128::from(value) * u128::from(numerator) / u128::from(denominator);
            u64::try_from(scaled).unwrap_or(u64::MAX)
        };
        Self { logs: scale(self.logs), bytes: scale(self.bytes) }
    }

    pub(super) fn is_below(self, limit: Self) -> bool {
        self.logs < limit.logs && self.bytes < limit.bytes
    }

    fn combine(self, other: Self, operation: impl Fn(u64, u64) -> u64) -> Self {
        Self { logs: operation(self.logs, other.logs), bytes: operation(self.bytes, other.bytes) }
    }
}

/// What the intake of one partition may accept. The default has no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    /// For the total of this incarnation, so logs on their way to the replica count too.
    pub limit: Amount,
}

impl Default for Allowance {
    fn default() -> Self {
        Self { limit: Amount::MAX }
    }
}

impl Allowance {
    /// Whether a log of any length may follow those that were `accepted`.
    #[inline]
    pub fn admits(&self, accepted: Amount) -> bool {
        accepted.is_below(self.limit)
    }
}

/// What the outbox may propose for one partition. The default has no limit.
#[derive(Clone, Copy, Debug)]
pub struct Quota {
    pub(super) left: Amount,
    /// The size of the window that `left` is a part of.
    pub(super) window: Amount,
}

impl Default for Quota {
    fn default() -> Self {
        Self { left: Amount::MAX, window: Amount::MAX }
    }
}

impl Quota {
    pub const NONE: Self = Self { left: Amount { logs: 0, bytes: 0 }, window: Amount::MAX };
    /// Followers report only whole entries, so an entry holds at most this fraction of a window.
    const ENTRIES: u64 = 16;

    pub fn is_used_up(&self) -> bool {
        !Amount::default().is_below(self.left)
    }

    /// Counts `chunk`, after it has split off and returned the logs that are too many for one entry.
    pub fn take(&mut self, chunk: &mut Chunk) -> Option<Chunk> {
        // A compressed chunk loses its compression if it is split.
        let entries = if is_compressed(&chunk.bytes) { 1 } else { Self::ENTRIES };
        let most = Amount { logs: self.window.logs / entries, bytes: self.window.bytes / entries };
        let fits = Amount::of(chunk).is_below(most);
        let rest = if fits { None } else { chunk.split_off(most.logs, most.bytes) };
        self.left = self.left.minus(Amount::of(chunk));
        rest
    }
}
