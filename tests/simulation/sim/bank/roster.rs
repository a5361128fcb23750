//! The processes that the operator runs, with their files and their software.

use std::sync::Arc;

use mako_raft::ids::{PartitionId, ProcessId, SiteId};
use mako_raft::types::members::{Address, MemberRecord, MemberTable, SiteRecord};

use super::plan::{Plan, Software};

/// The number of process ids that a run may use up.
pub const PROCESSES_MAX: u16 = 9;

pub struct Roster {
    /// The newest table that any replica has adopted. The operator starts every process with it.
    table: Arc<MemberTable>,
    /// By process.
    software: Vec<Software>,
}

pub fn address(process: u16) -> Address {
    Address { host: "host".into(), port: process + 1 }
}

impl Roster {
    pub fn new(plan: &Plan) -> Self {
        let member = |id: u16| MemberRecord {
            id: ProcessId(id),
            name: if id < plan.voters { format!("p{id}") } else { "learner".into() },
            address: address(id),
            is_leaving: false,
            sites: vec![SiteRecord {
                id: SiteId(id),
                partition: PartitionId(0),
                name: format!("s{id}"),
            }],
        };
        let next = plan.processes();
        let members = (0..next).map(member).collect();
        let table =
            MemberTable { members, next_process: next, next_site: next, ..Default::default() };
        let mut software = plan.software.clone();
        software.resize(PROCESSES_MAX.into(), Software::CURRENT);
        Self { table: Arc::new(table), software }
    }

    pub fn table(&self) -> &Arc<MemberTable> {
        &self.table
    }

    pub fn table_adopted(&mut self, table: &Arc<MemberTable>) {
        if table.version > self.table.version {
            self.table = table.clone();
        }
    }

    pub fn members(&self) -> Vec<u16> {
        self.table.members.iter().map(|member| member.id.0).collect()
    }

    pub fn voters(&self) -> Vec<u16> {
        self.members().into_iter().filter(|&id| self.is_voter(id)).collect()
    }

    pub fn is_member(&self, process: u16) -> bool {
        self.table.get(ProcessId(process)).is_some()
    }

    pub fn is_voter(&self, process: u16) -> bool {
        self.table.get(ProcessId(process)).is_some_and(MemberRecord::is_voter)
    }

    pub fn software(&self, process: u16) -> Software {
        self.software[usize::from(process)]
    }

    /// Takes effect at the next start.
    pub fn upgrade(&mut self, process: u16) {
        self.software[usize::from(process)] = Software::CURRENT;
    }
}
