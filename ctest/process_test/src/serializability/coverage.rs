//! Counts what a history contains, because an empty one is serializable too.

use crate::history::{History, Index, Operation, Outcome, Purpose};
use crate::versions::Versions;

#[derive(Debug, Default)]
pub struct Coverage {
    pub durable: usize,
    pub dropped: usize,
    pub unknown: usize,
    /// Those of the unknown ones that turned out to have committed.
    pub unknown_committed: usize,
    /// Deleted rows that were created again.
    pub recreations: usize,
    // The others count durable transactions.
    pub writing_across_shards: usize,
    pub scanning: usize,
    pub deleting: usize,
    pub read_only: usize,
    pub throwing: usize,
}

impl Coverage {
    pub(crate) fn measure(history: &History, committed: &[Index], versions: &Versions) -> Self {
        let mut counts = Self { recreations: versions.recreations(), ..Self::default() };
        for (_, transaction) in history.iter() {
            match (transaction.outcome, transaction.purpose) {
                (Outcome::Dropped, _) => counts.dropped += 1,
                (Outcome::Unknown, _) => counts.unknown += 1,
                (Outcome::Durable { .. }, purpose) => {
                    counts.durable += 1;
                    match purpose {
                        Purpose::Ordinary => counts.add(&transaction.operations),
                        Purpose::Throws => counts.throwing += 1,
                        Purpose::FinalRead => {}
                    }
                }
            }
        }
        counts.unknown_committed = committed.len() - counts.durable;
        counts
    }

    /// The kinds of transaction of which there are fewer than `least`.
    pub fn shortfalls(&self, least: usize) -> Vec<&'static str> {
        let counts = [
            ("durable", self.durable),
            ("writing across shards", self.writing_across_shards),
            ("scanning", self.scanning),
            ("deleting", self.deleting),
            ("creating a deleted row", self.recreations),
            ("read-only", self.read_only),
            ("throwing", self.throwing),
        ];
        counts.into_iter().filter(|it| it.1 < least).map(|it| it.0).collect()
    }

    fn add(&mut self, operations: &[Operation]) {
        let has = |is_wanted: fn(&Operation) -> bool| usize::from(operations.iter().any(is_wanted));
        self.scanning += has(|it| matches!(it, Operation::Scan(..)));
        self.deleting += has(|it| matches!(it, Operation::Delete(_)));
        let mut written_shards = operations.iter().filter_map(|it| match it {
            Operation::Append(key, _) | Operation::Delete(key) => Some(key.shard),
            _ => None,
        });
        match written_shards.next() {
            None => self.read_only += 1,
            Some(first) => {
                self.writing_across_shards += usize::from(written_shards.any(|it| it != first));
            }
        }
    }
}
