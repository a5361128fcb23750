//! Reads the files that `ctest/mako_history/recorder.h` writes and describes.

use std::fs;
use std::path::Path;

use serializability::{Key, Operation, Outcome, Purpose, Seen, Slot, Transaction, TransactionId};

const HEADER_BYTES: usize = 26;
/// The later slots of a group are never deleted, so their phase does not matter.
const SLOTS: Slot = 20;

/// Times count from `origin_ns`.
pub fn read(directory: &Path, origin_ns: u64) -> Vec<Transaction> {
    let mut transactions = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        let Some(recorder) = name.strip_suffix(".history") else { continue };
        let file = fs::read(&path).unwrap();
        let mut rest = &file[..];
        // A process that is killed at its start leaves an empty file.
        while let Some(bytes @ 1..) = rest.first_chunk().map(|it| u32::from_ne_bytes(*it)) {
            let record;
            (record, rest) = rest.split_at(bytes as usize);
            transactions.push(decode(recorder.parse().unwrap(), record, origin_ns));
        }
    }
    transactions
}

fn decode(recorder: u32, record: &[u8], origin_ns: u64) -> Transaction {
    let time = |at: usize| u64::from_ne_bytes(record[at..at + 8].try_into().unwrap()) - origin_ns;
    let attempt = u32::from_ne_bytes(record[4..8].try_into().unwrap());
    Transaction {
        id: TransactionId { recorder, attempt },
        invoked_ns: time(8),
        purpose: [Purpose::Ordinary, Purpose::Throws, Purpose::FinalRead][usize::from(record[24])],
        outcome: match record[25] {
            0 => Outcome::Unknown,
            1 => Outcome::Durable { completed_ns: time(16) },
            2 => Outcome::Dropped,
            other => panic!("a record has the ending {other}"),
        },
        operations: Steps { bytes: &record[HEADER_BYTES..], ..Steps::default() }.decode(),
    }
}

#[derive(Default)]
struct Steps<'a> {
    bytes: &'a [u8],
    shard: u8,
    group: u32,
    phase: u32,
    operations: Vec<Operation>,
}

impl Steps<'_> {
    fn decode(mut self) -> Box<[Operation]> {
        while !self.bytes.is_empty() {
            match self.number::<u8>() {
                0 => (self.shard, self.group) = (self.number(), self.number()),
                1 => self.phase = self.number(),
                4 => self.scan(),
                step => {
                    let slot = self.number();
                    let key = self.key(slot);
                    let operation = match step {
                        2 => Operation::Get(key, self.absent(slot)),
                        3 => Operation::Get(key, self.list()),
                        5 => Operation::Append(key, self.number()),
                        6 => Operation::Delete(key),
                        _ => panic!("a record has the step {step}"),
                    };
                    self.operations.push(operation);
                }
            }
        }
        self.operations.into()
    }

    /// A scan says that the keys which it has not returned are absent: up to its last row if it has
    /// reached its limit, and otherwise up to the end of its range.
    fn scan(&mut self) {
        let (from, before): (Slot, Slot) = (self.number(), self.number());
        let (limit, count): (usize, usize) = (self.number(), self.number());
        let rows: Vec<(Slot, Seen)> = (0..count).map(|_| (self.number(), self.list())).collect();
        let is_in_range = rows.iter().all(|it| (from..before).contains(&it.0));
        if count > limit || !is_in_range || !rows.is_sorted_by(|a, b| a.0 < b.0) {
            return self.operations.push(Operation::MalformedScan(self.key(from)));
        }
        let end = rows.last().filter(|_| count == limit).map_or(before, |it| it.0 + 1);
        for slot in from..end {
            let seen = rows.iter().find(|it| it.0 == slot).map_or(self.absent(slot), |it| it.1);
            self.operations.push(Operation::Scan(self.key(slot), seen));
        }
    }

    fn key(&self, slot: Slot) -> Key {
        Key { shard: self.shard, group: self.group, slot }
    }

    fn absent(&self, slot: Slot) -> Seen {
        Seen::Absent { phase: if slot < SLOTS { self.phase } else { 0 } }
    }

    fn list(&mut self) -> Seen {
        let writer = TransactionId { attempt: self.number(), recorder: self.number() };
        Seen::List { writer, digest: self.number() }
    }

    fn number<T: TryFrom<u64>>(&mut self) -> T {
        let length = 1 + self.bytes.iter().position(|it| it & 0x80 == 0).expect("a whole number");
        let digits;
        (digits, self.bytes) = self.bytes.split_at(length);
        let number = digits.iter().rfold(0, |high, it| high << 7 | u64::from(it & 0x7f));
        T::try_from(number).unwrap_or_else(|_| panic!("{number} is too large for its field"))
    }
}
