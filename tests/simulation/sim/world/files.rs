//! Addresses, and the member tables that configuration files stand for.

use std::sync::Arc;

use mako_raft::ids::{PartitionId, ProcessId, SiteId};
use mako_raft::transport::handshake::NameTag;
use mako_raft::types::members::{Address, MemberRecord, MemberTable, ShardId, SiteRecord};

use super::{MachineId, World};

const FIRST_PORT: u16 = 7_000;

/// `raft.shard_name`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Name {
    Production,
    /// It shares the template, and stale DNS records give it some of the same addresses.
    Staging,
}

impl Name {
    pub fn tag(self) -> NameTag {
        let name = if self == Self::Production { "production" } else { "staging" };
        NameTag::of(&name.parse().expect("a valid name"))
    }
}

pub fn address_of(machine: MachineId) -> Address {
    Address { host: format!("m{machine}"), port: FIRST_PORT + machine as u16 }
}

pub fn machine_at(port: u16) -> MachineId {
    (port - FIRST_PORT).into()
}

/// The machine on which `table` expects `process`.
pub fn machine_of(table: &MemberTable, process: ProcessId) -> Option<MachineId> {
    table.get(process).map(|member| machine_at(member.address.port))
}

pub fn machines_in(table: &MemberTable) -> impl Iterator<Item = MachineId> + '_ {
    table.members.iter().map(|member| machine_at(member.address.port))
}

pub fn voters_in(table: &MemberTable) -> impl Iterator<Item = MachineId> + '_ {
    table.members.iter().filter(|it| it.is_voter()).map(|it| machine_at(it.address.port))
}

pub fn lists(table: &MemberTable, machine: MachineId) -> bool {
    machines_in(table).any(|it| it == machine)
}

/// Plain files that list these machines in this order. Each `edition` has another fingerprint.
pub fn render(listed: &[MachineId], world: &World, edition: u64) -> Arc<MemberTable> {
    let (count, partitions) = (listed.len() as u16, world.cx.plan.partitions as u16);
    let site = |process: u16, partition: u16| SiteRecord {
        id: SiteId(partition * count + process),
        partition: PartitionId(partition.into()),
        name: format!("s{process}"),
    };
    let member = |(id, &machine): (u16, &MachineId)| MemberRecord {
        id: ProcessId(id),
        name: world.machines[machine].name.clone(),
        address: address_of(machine),
        is_leaving: false,
        sites: (0..partitions).map(|partition| site(id, partition)).collect(),
    };
    let mix = |hash: u64, &machine: &MachineId| hash.wrapping_mul(251) + machine as u64 + 1;
    let fingerprint = listed.iter().fold(edition, mix);
    Arc::new(MemberTable {
        shard: ShardId { fingerprint, names: fingerprint, handshake: fingerprint },
        members: (0..).zip(listed).map(member).collect(),
        next_process: count,
        next_site: count * partitions,
        ..MemberTable::default()
    })
}
