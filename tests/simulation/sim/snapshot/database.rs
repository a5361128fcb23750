//! The host's data: one table per partition, reduced to the sum of its transactions' digests.
//!
//! A sum reveals every missing, repeated or uncommitted transaction. Other invariants check order.

use std::num::Wrapping;

use crate::sim::load::LogPrint;

/// The combined effect of some transactions.
pub type Sum = Wrapping<u64>;

const HEADER_BYTES: usize = 32;

/// The combined effect of `logs`.
pub fn sum_of(logs: &[LogPrint]) -> Sum {
    logs.iter().map(|log| Wrapping(log.digest)).sum()
}

/// One partition of a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// The last slot delivered or loaded.
    pub slot: u64,
    /// Everything that was executed, replayed or loaded.
    pub sum: Sum,
    /// The part of `sum` that an adoption or a last-resort save accepted without a log.
    pub excused: Sum,
}

impl Table {
    /// What a load leaves behind until it succeeds.
    pub const GARBAGE: Self = Self { slot: 0, sum: Wrapping(0xbad), excused: Wrapping(0) };

    /// The table as a snapshot part with `padding` further bytes.
    pub fn encode(&self, padding: usize) -> Vec<u8> {
        let fields = [self.slot, self.sum.0, self.excused.0, padding as u64];
        let header = fields.map(u64::to_le_bytes).concat();
        let mut part = header.repeat(2 + padding / HEADER_BYTES);
        part.truncate(HEADER_BYTES + padding);
        part
    }

    /// `None` unless `part` is exactly what [`Table::encode`] returns.
    pub fn decode(part: &[u8]) -> Option<Self> {
        let field = |at: usize| part.get(8 * at..)?.first_chunk().copied().map(u64::from_le_bytes);
        let table =
            Self { slot: field(0)?, sum: Wrapping(field(1)?), excused: Wrapping(field(2)?) };
        (table.encode(part.len().checked_sub(HEADER_BYTES)?) == part).then_some(table)
    }
}
