//! What the intake queue of one partition may accept.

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

/// It limits the total that this incarnation has accepted, so logs that are still on their way to the
/// replica count too. The default has no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    pub limit: Amount,
    /// The logs that are applied or lost.
    pub settled: u64,
    /// This many logs may be outstanding whatever the limit is.
    pub guaranteed: u64,
    /// Receipts of committed logs that have no other space, and so still count against the queue.
    pub excess_bytes: usize,
}

impl Default for Allowance {
    fn default() -> Self {
        Self { limit: Amount::MAX, settled: 0, guaranteed: 0, excess_bytes: 0 }
    }
}

impl Allowance {
    /// Whether a log of any length may follow those that were `accepted`. The caller may know of
    /// more `settled` logs than the replica does.
    #[inline]
    pub fn admits(&self, accepted: Amount, settled: impl FnOnce() -> u64) -> bool {
        accepted.is_below(self.limit)
            || accepted.logs < self.settled.max(settled()) + self.guaranteed
    }
}
