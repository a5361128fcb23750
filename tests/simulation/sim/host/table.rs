//! The ledger's data: one table per partition.
//!
//! A transaction reads the table's value `x` and writes `a * x + b`, where `a` and `b` follow from
//! its log. Such steps do not commute, so the result reveals every transaction that is missing,
//! repeated, uncommitted or executed out of order. They can be inverted, which an undo needs.

use super::logs::LogPrint;

const HEADER_BYTES: usize = 48;

/// The combined effect of a sequence of transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Effect {
    /// Always odd.
    factor: u64,
    offset: u64,
}

impl Default for Effect {
    fn default() -> Self {
        Self::NONE
    }
}

impl Effect {
    /// That of no transaction.
    pub const NONE: Self = Self { factor: 1, offset: 0 };

    /// That of `logs`, in order.
    pub fn of(logs: &[LogPrint]) -> Self {
        let step =
            |log: &LogPrint| Self { factor: log.digest | 1, offset: log.digest.rotate_left(29) };
        logs.iter().map(step).fold(Self::NONE, Self::then)
    }

    /// This one, followed by `next`.
    pub fn then(self, next: Self) -> Self {
        let offset = self.offset.wrapping_mul(next.factor).wrapping_add(next.offset);
        Self { factor: self.factor.wrapping_mul(next.factor), offset }
    }

    /// The effect that undoes this one.
    pub fn inverse(self) -> Self {
        // Each step of Newton's method doubles the number of correct bits.
        let refine = |it: u64, _| it.wrapping_mul(2u64.wrapping_sub(self.factor.wrapping_mul(it)));
        let factor = (0..5).fold(self.factor, refine);
        Self { factor, offset: self.offset.wrapping_mul(factor).wrapping_neg() }
    }
}

/// One partition of a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// The last slot delivered or loaded.
    pub slot: u64,
    /// Everything that was executed, replayed or loaded.
    pub state: Effect,
    /// The difference that an adoption or a last-resort save accepted: `state` is this, followed
    /// by a replay of the log.
    pub excused: Effect,
}

impl Table {
    /// What a load leaves behind until it succeeds.
    pub const GARBAGE: Self =
        Self { slot: 0, state: Effect { factor: 1, offset: 0xbad }, excused: Effect::NONE };

    /// The table as a snapshot part with `padding` further bytes.
    pub fn encode(&self, padding: usize) -> Vec<u8> {
        let Self { slot, state, excused } = *self;
        let fields =
            [slot, state.factor, state.offset, excused.factor, excused.offset, padding as u64];
        let header = fields.map(u64::to_le_bytes).concat();
        let mut part = header.repeat(2 + padding / HEADER_BYTES);
        part.truncate(HEADER_BYTES + padding);
        part
    }

    /// `None` unless `part` is exactly what [`Table::encode`] returns.
    pub fn decode(part: &[u8]) -> Option<Self> {
        let field = |at: usize| part.get(8 * at..)?.first_chunk().copied().map(u64::from_le_bytes);
        let effect = |at: usize| Some(Effect { factor: field(at)?, offset: field(at + 1)? });
        let table = Self { slot: field(0)?, state: effect(1)?, excused: effect(3)? };
        (table.encode(part.len().checked_sub(HEADER_BYTES)?) == part).then_some(table)
    }
}
