//! The files in which a ledger keeps its tables. Each is replaced atomically and durably.

use std::collections::BTreeMap;

use mako_raft::ids::{PartitionId, Slot};

use super::table::Table;
use crate::sim::plan::{partition_id, position};

#[derive(Clone, Debug, Default)]
pub struct HostFiles(BTreeMap<usize, Table>);

impl HostFiles {
    pub fn write(&mut self, partition: usize, table: Table) {
        self.0.insert(partition, table);
    }

    pub fn tables(&self) -> impl Iterator<Item = (usize, Table)> + '_ {
        self.0.iter().map(|(&partition, &table)| (partition, table))
    }

    pub fn slot(&self, partition: PartitionId) -> Slot {
        Slot(self.0.get(&position(partition)).map_or(0, |table| table.slot))
    }

    /// What the host claims at its start.
    pub fn slots(&self) -> Vec<(PartitionId, Slot)> {
        let written = self.tables().filter(|(_, table)| table.slot > 0);
        written.map(|(partition, table)| (partition_id(partition), Slot(table.slot))).collect()
    }
}
