//! Files that are rendered from a template, and what the handshake makes of them.
//!
//! The rules follow `src/transport/handshake/`, which has its own tests.

use std::sync::Arc;

use mako_raft::ids::{ProcessId, SiteId};
use mako_raft::types::lineage::introduction::Presence;
use mako_raft::types::members::{MemberRecord, MemberTable, ShardId, SiteRecord};

use super::machine::{address_of, Machine, MachineId};
use super::process::{Process, PARTITION};

/// The sender of a greeting whose id means nothing to the receiver.
pub const ANYONE: ProcessId = ProcessId(u16::MAX);

/// `raft.shard_name`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardName {
    Production,
    /// It shares the template, and stale DNS records give it some of the same addresses.
    Staging,
}

/// Plain files that list these machines in this order.
pub fn render(listed: &[MachineId], machines: &[Machine]) -> Arc<MemberTable> {
    let member = |(id, &machine): (u16, &MachineId)| MemberRecord {
        id: ProcessId(id),
        name: machines[machine].name.clone(),
        address: address_of(machine),
        is_leaving: false,
        sites: vec![SiteRecord { id: SiteId(id), partition: PARTITION, name: format!("s{id}") }],
    };
    let fingerprint = listed.iter().fold(0, |hash, &machine| hash * 251 + machine as u64 + 1);
    let count = listed.len() as u16;
    Arc::new(MemberTable {
        shard: ShardId { fingerprint, names: fingerprint, handshake: fingerprint },
        members: (0..).zip(listed).map(member).collect(),
        next_process: count,
        next_site: count,
        ..MemberTable::default()
    })
}

/// How two processes judge each other's greetings.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Match {
    SameFiles,
    /// They answer inquiries, but get no link.
    SameName,
    OtherFiles,
    OtherName,
}

pub fn compare(one: &Process, other: &Process) -> Match {
    let has_same_files = one.table.shard == other.table.shard;
    let is_empty_and_nameless = |it: &Process| it.shard_name.is_none() && !it.may_have_lineage();
    match (one.shard_name, other.shard_name) {
        (Some(its), Some(theirs)) if its != theirs => Match::OtherName,
        (Some(_), Some(_)) if !has_same_files => Match::SameName,
        (Some(_), None) if is_empty_and_nameless(other) => Match::OtherFiles,
        (None, Some(_)) if is_empty_and_nameless(one) => Match::OtherFiles,
        _ if has_same_files => Match::SameFiles,
        _ => Match::OtherFiles,
    }
}

/// What the asker concludes if `process` refuses its inquiry.
pub fn presence_of_refuser(process: &Process) -> Presence {
    match process.replica.has_lineage() {
        _ if process.is_earlier_release() => Presence::OtherFiles,
        true => Presence::OtherShard,
        false => Presence::Absent,
    }
}
