//! The bank's data, and the formats of its logs and snapshots.
//!
//! A log carries the new balances, as Mako's carries the new rows, and a replay keeps the newest
//! version of each account. It is therefore idempotent, and independent of the order among the
//! partitions. Replaying a transfer without one that it has read from creates or destroys money.

use std::collections::BTreeSet;
use std::fmt;

use bytes::{Buf, BufMut};

use crate::sim::host::logs::{digest, NAME_BYTES};

const ACCOUNTS_PER_TABLE: usize = 4;
const OPENING_BALANCE: i64 = 1_000_000;
/// A row of the journal that no transaction has written.
const WRONG_ROW: TransactionId = TransactionId::MAX;

/// Numbers the transactions of a whole run, from 0.
pub type TransactionId = u32;

#[derive(Clone, Copy)]
pub struct Transaction {
    pub id: TransactionId,
    /// 0 for a note, which touches no account and only appears in the journal.
    pub timestamp: u64,
    /// Two accounts and their new balances.
    pub writes: [(usize, i64); 2],
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}@{}", self.id, self.timestamp)
    }
}

/// What follows the name of a log.
pub fn encode_batch(transactions: &[Transaction]) -> Vec<u8> {
    let mut log = Vec::new();
    log.put_u32_le(transactions.len() as u32);
    for transaction in transactions {
        log.put_u32_le(transaction.id);
        log.put_u64_le(transaction.timestamp);
        for (account, balance) in transaction.writes {
            log.put_u16_le(account as u16);
            log.put_i64_le(balance);
        }
    }
    log
}

pub fn decode_log(mut log: &[u8]) -> Vec<Transaction> {
    log.advance(NAME_BYTES);
    let count = log.get_u32_le();
    let decode = |_| Transaction {
        id: log.get_u32_le(),
        timestamp: log.get_u64_le(),
        writes: [(); 2].map(|()| (usize::from(log.get_u16_le()), log.get_i64_le())),
    };
    (0..count).map(decode).collect()
}

/// A saved table without the row of [`Database::corrupt`], which no entry could supply.
pub fn logged_rows(part: &[u8]) -> &[u8] {
    part.strip_suffix(&WRONG_ROW.to_le_bytes()).unwrap_or(part)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account {
    pub balance: i64,
    pub timestamp: u64,
    pub writer: Option<TransactionId>,
}

/// What one partition saves. The logs of every partition write to every table.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Table {
    accounts: [Account; ACCOUNTS_PER_TABLE],
    /// One row for each transaction, so that a later transfer cannot hide a missing one.
    journal: BTreeSet<TransactionId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Database {
    tables: Vec<Table>,
}

impl Database {
    pub fn new(partitions: usize) -> Self {
        let account = Account { balance: OPENING_BALANCE, timestamp: 0, writer: None };
        let table = Table { accounts: [account; ACCOUNTS_PER_TABLE], journal: BTreeSet::new() };
        Self { tables: vec![table; partitions] }
    }

    pub fn account_count(&self) -> usize {
        self.tables.len() * ACCOUNTS_PER_TABLE
    }

    pub fn account(&self, number: usize) -> Account {
        self.tables[number / ACCOUNTS_PER_TABLE].accounts[number % ACCOUNTS_PER_TABLE]
    }

    pub fn accounts(&self) -> impl Iterator<Item = Account> + '_ {
        self.tables.iter().flat_map(|table| table.accounts)
    }

    pub fn apply(&mut self, &Transaction { id, timestamp, writes }: &Transaction) {
        for (number, balance) in writes {
            let table = &mut self.tables[number / ACCOUNTS_PER_TABLE];
            let account = &mut table.accounts[number % ACCOUNTS_PER_TABLE];
            if timestamp > account.timestamp {
                *account = Account { balance, timestamp, writer: Some(id) };
            }
        }
        let table = id as usize % self.tables.len();
        self.tables[table].journal.insert(id);
    }

    /// `before` has the two accounts as the transaction found them.
    pub fn revert(&mut self, transaction: &Transaction, before: [Account; 2]) {
        for ((number, _), account) in transaction.writes.into_iter().zip(before) {
            self.tables[number / ACCOUNTS_PER_TABLE].accounts[number % ACCOUNTS_PER_TABLE] =
                account;
        }
        let table = transaction.id as usize % self.tables.len();
        self.tables[table].journal.remove(&transaction.id);
    }

    pub fn contains(&self, id: TransactionId) -> bool {
        self.tables[id as usize % self.tables.len()].journal.contains(&id)
    }

    pub fn journal(&self) -> impl Iterator<Item = TransactionId> + '_ {
        self.tables.iter().flat_map(|table| &table.journal).copied().filter(|&id| id != WRONG_ROW)
    }

    /// A faulty replay writes a row that only a digest reveals. Snapshots pass it on.
    pub fn corrupt(&mut self) {
        self.tables[0].journal.insert(WRONG_ROW);
    }

    pub fn is_wrong(&self) -> bool {
        self.tables[0].journal.contains(&WRONG_ROW)
    }

    /// The money that has been created, or destroyed if it is negative.
    pub fn surplus(&self) -> i64 {
        self.accounts().map(|account| account.balance - OPENING_BALANCE).sum()
    }

    pub fn save(&self, partition: usize) -> Vec<u8> {
        let (table, mut part) = (&self.tables[partition], Vec::new());
        for account in table.accounts {
            part.put_i64_le(account.balance);
            part.put_u64_le(account.timestamp);
            part.put_u32_le(account.writer.map_or(0, |id| id + 1));
        }
        for &id in &table.journal {
            part.put_u32_le(id);
        }
        part
    }

    pub fn load(&mut self, partition: usize, mut part: &[u8]) {
        let accounts = [(); ACCOUNTS_PER_TABLE].map(|()| Account {
            balance: part.get_i64_le(),
            timestamp: part.get_u64_le(),
            writer: part.get_u32_le().checked_sub(1),
        });
        let journal = part.chunks(4).map(|mut id| id.get_u32_le()).collect();
        self.tables[partition] = Table { accounts, journal };
    }

    pub fn digest(&self, partition: usize) -> u64 {
        digest(&self.save(partition))
    }
}
