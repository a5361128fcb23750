//! Sample values for the unit tests of several crates.
//!
//! They are always compiled, because a feature would make cargo build each layer twice.

use raft::eraftpb::ConfState;

use super::lineage::Member;
use super::log_start::{LogStart, OpenLogStart, StreamStart};
use super::members::{Address, MemberChange, MemberRecord, MemberTable, SiteRecord};
use super::payload::Origin;
use crate::ids::{Level, LogIndex, MemberId, PartitionId, ProcessId, RunId, SiteId, Slot, Term};

/// A log start after entry `index` of term `term` in a group of three, whose member 2 is being replaced.
pub fn sample(index: u64, term: u64) -> LogStart {
    let origin = Origin { process: ProcessId(1), run: RunId(7) };
    let id = |raw| MemberId::new(raw).unwrap();
    let member =
        |raw: u64| Member { process: ProcessId(raw as u16 - 1), run: RunId(raw), id: id(raw) };
    let open = OpenLogStart { origin, total: 10, length: 4 };
    LogStart {
        index: LogIndex(index),
        term: Term(term),
        level: Level(1),
        configuration: ConfState {
            voters: vec![1, 3, 4],
            voters_outgoing: vec![1, 2, 3],
            learners: vec![5],
            auto_leave: true,
            ..ConfState::default()
        },
        members: (1..=5).map(member).collect(),
        highest_member: id(6),
        streams: vec![
            StreamStart { partition: PartitionId(0), last_slot: Slot(9), open: Some(open) },
            StreamStart { partition: PartitionId(3), last_slot: Slot(0), open: None },
        ],
        preferred: Some(ProcessId(2)),
        wishes: vec![(origin, 3)],
        table: None,
        epoch: Default::default(),
        provenance: Default::default(),
        timestamps: Default::default(),
        complete_at: LogIndex(0),
        checks: Default::default(),
        origin: None,
    }
}

pub fn at(port: u16) -> Address {
    Address { host: "10.0.0.1".into(), port }
}

/// The processes p0, p1 and so on, with two partitions.
pub fn seed(processes: u16) -> MemberTable {
    let member = |id: u16| {
        let site = |partition: u16| SiteRecord {
            id: SiteId(partition * processes + id),
            partition: PartitionId(partition.into()),
            name: format!("s{id}{partition}"),
        };
        let (name, sites) = (format!("p{id}"), vec![site(0), site(1)]);
        MemberRecord { id: ProcessId(id), name, address: at(7000 + id), is_leaving: false, sites }
    };
    let members = (0..processes).map(member).collect();
    MemberTable { members, next_process: processes, next_site: 2 * processes, ..Default::default() }
}

pub fn add(name: &str, port: u16) -> MemberChange {
    MemberChange::Add(name.into(), at(port))
}

pub fn remove(name: &str) -> MemberChange {
    MemberChange::Remove(name.into())
}
