//! A host that stores the id of every log, and fails if a slot is repeated or skipped.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use mako_raft::{Host, HostError, Log};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};

/// The ids by partition and slot.
const IDS: TableDefinition<(u32, u64), u64> = TableDefinition::new("ids");

#[derive(Clone, Copy)]
pub struct Options {
    pub has_snapshots: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self { has_snapshots: true }
    }
}

/// A log of at least 8 bytes.
pub fn log(id: u64, bytes: usize) -> Vec<u8> {
    let mut log = vec![0; bytes];
    log[..8].copy_from_slice(&id.to_le_bytes());
    log
}

fn id_of(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(*bytes.first_chunk().unwrap())
}

fn last_slot(table: &impl ReadableTable<(u32, u64), u64>, partition: u32) -> u64 {
    let last = table.range((partition, 0)..(partition + 1, 0)).unwrap().next_back();
    last.map_or(0, |row| row.unwrap().0.value().1)
}

pub struct Journal {
    database: Database,
    options: Options,
    loads: AtomicUsize,
}

impl Journal {
    pub fn open(file: &Path, options: Options) -> Self {
        let database = Database::create(file).unwrap();
        let transaction = database.begin_write().unwrap();
        transaction.open_table(IDS).unwrap();
        transaction.commit().unwrap();
        Self { database, options, loads: AtomicUsize::new(0) }
    }

    pub fn ids(&self, partition: u32) -> Vec<u64> {
        let table = self.database.begin_read().unwrap().open_table(IDS).unwrap();
        let rows = table.range((partition, 0)..(partition + 1, 0)).unwrap();
        rows.map(|row| row.unwrap().1.value()).collect()
    }

    /// The number of partitions loaded since the file was opened.
    pub fn loads(&self) -> usize {
        self.loads.load(Ordering::SeqCst)
    }

    fn replace(&self, partition: u32, snapshot: &[u8]) -> Result<(), HostError> {
        let transaction = self.database.begin_write()?;
        let mut table = transaction.open_table(IDS)?;
        for slot in 1..=last_slot(&table, partition) {
            table.remove((partition, slot))?;
        }
        for (id, slot) in snapshot.chunks(8).zip(1..) {
            table.insert((partition, slot), id_of(id))?;
        }
        drop(table);
        Ok(transaction.commit()?)
    }
}

impl Host for Journal {
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        self.try_apply(log).unwrap()
    }

    fn try_apply(&self, log: Log<'_>) -> Result<Vec<u8>, HostError> {
        let transaction = self.database.begin_write()?;
        let mut table = transaction.open_table(IDS)?;
        let last = last_slot(&table, log.partition);
        if log.slot != last + 1 {
            return Err(format!("slot {} was delivered after slot {last}", log.slot).into());
        }
        table.insert((log.partition, log.slot), id_of(log.bytes))?;
        drop(table);
        transaction.commit()?;
        log.mark_persisted();
        Ok(Vec::new())
    }

    fn persisted(&self, partition: u32) -> u64 {
        last_slot(&self.database.begin_read().unwrap().open_table(IDS).unwrap(), partition)
    }

    fn save(&self, partition: u32, output: &mut dyn Write) -> io::Result<()> {
        self.ids(partition).iter().try_for_each(|id| output.write_all(&id.to_le_bytes()))
    }

    fn load(&self, partition: u32, input: &mut dyn Read) -> io::Result<()> {
        let mut snapshot = Vec::new();
        input.read_to_end(&mut snapshot)?;
        self.replace(partition, &snapshot).map_err(io::Error::other)?;
        self.loads.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    fn has_snapshots(&self) -> bool {
        self.options.has_snapshots
    }
}
