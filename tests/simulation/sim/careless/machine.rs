//! A machine: its address, its files, and the process that may be running on it.

use std::sync::Arc;

use mako_raft::ids::{GroupId, Level, Levels, ProcessId, RunId, Time};
use mako_raft::replica::{Limits, ReplicaConfig, StartConfig, Timing};
use mako_raft::types::lineage::introduction::{BootstrapMode, LineageRecord};
use mako_raft::types::members::{Address, MemberTable, ShardId};

use super::disk::Disk;
use super::process::{Process, PARTITION};
use super::templates::ShardName;

/// An index into the fleet. Each machine has one address, and runs processes of one name.
pub type MachineId = usize;

const FIRST_PORT: u16 = 7_000;

pub fn address_of(machine: MachineId) -> Address {
    Address { host: format!("m{machine}"), port: FIRST_PORT + machine as u16 }
}

pub fn machine_at(address: &Address) -> MachineId {
    (address.port - FIRST_PORT).into()
}

/// The machine on which `table` expects `process`.
pub fn machine_of(table: &MemberTable, process: ProcessId) -> Option<MachineId> {
    table.get(process).map(|member| machine_at(&member.address))
}

pub fn lists(table: &MemberTable, machine: MachineId) -> bool {
    table.members.iter().any(|member| machine_at(&member.address) == machine)
}

/// The settings that all files of a run share.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub bootstrap: BootstrapMode,
    pub is_durable: bool,
    pub has_preferred_leader: bool,
}

/// What a wipe deletes.
#[derive(Default)]
pub struct Storage {
    pub disk: Disk,
    /// The process to which the Raft log belongs.
    pub owner: Option<(ShardId, ProcessId)>,
    /// It is saved together with the table.
    pub shard_name: Option<ShardName>,
    pub record: Option<LineageRecord>,
    pub table: Option<Arc<MemberTable>>,
}

#[derive(Default)]
pub struct Machine {
    pub name: String,
    /// The members according to its configuration file, once it has one.
    pub file: Option<Arc<MemberTable>>,
    /// The name in that file, which an earlier release ignores.
    pub shard_name: Option<ShardName>,
    pub storage: Storage,
    pub process: Option<Process>,
    /// The release that the next start will use.
    pub has_earlier_release: bool,
    /// While no process runs, its port drops packets instead of refusing connections.
    pub drops_packets: bool,
    /// The wall clock minus the simulated time.
    pub clock_offset_ms: u64,
    /// Machines reach each other if they are in the same zone.
    pub zone: u64,
    /// When it last changed its zone.
    pub zone_since: u64,
}

impl Machine {
    /// Its process, unless that is frozen.
    pub fn awake(&self) -> Option<&Process> {
        self.process.as_ref().filter(|process| !process.is_frozen)
    }

    pub fn awake_mut(&mut self) -> Option<&mut Process> {
        self.process.as_mut().filter(|process| !process.is_frozen)
    }

    /// The error is the reason why the library refuses to start.
    pub fn start(&mut self, settings: Settings, run: RunId, now: u64) -> Result<(), String> {
        let shard_name = self.shard_name.filter(|_| !self.has_earlier_release);
        let stored_name = self.storage.shard_name.filter(|_| settings.is_durable);
        if stored_name.is_some() && stored_name != shard_name {
            return Err("its data directory has another shard name".to_owned());
        }
        let table = self.table_at_start(settings, shard_name).ok_or("it has no file")?;
        let me = table.named(&self.name).ok_or("its saved table lacks it")?.id;
        if self.storage.disk.lineage().is_some() && self.storage.owner != Some((table.shard, me)) {
            return Err("its data directory belongs to another process".to_owned());
        }
        self.storage.owner = Some((table.shard, me));
        let ids = |votes: bool| -> Vec<ProcessId> {
            table.members.iter().filter(|it| it.is_voter() == votes).map(|it| it.id).collect()
        };
        let designated = ids(true).first().copied();
        let max = if self.has_earlier_release { Level(5) } else { Levels::OURS.max };
        let start = StartConfig {
            bootstrap: settings.bootstrap,
            inquires: true,
            unix_ms: Some(now + self.clock_offset_ms),
            record: self.storage.record,
            is_named: shard_name.is_some(),
            ..StartConfig::default()
        };
        let config = ReplicaConfig {
            group: GroupId(0),
            me,
            run,
            voters: ids(true),
            learners: ids(false),
            former: None,
            members: Some(table.clone()),
            levels: Levels { max, ..Levels::OURS },
            partitions: vec![PARTITION],
            own_partitions: vec![PARTITION],
            designated,
            preferred: designated.filter(|_| settings.has_preferred_leader),
            campaign_at_start: true,
            durable: settings.is_durable,
            older: None,
            spill: None,
            restore: None,
            cluster: None,
            start: if self.has_earlier_release { StartConfig::default() } else { start },
            timing: Timing::default(),
            limits: Limits::default(),
            seed: run.0,
            now: Time(now * 1_000),
        };
        let recovered = self.storage.disk.recovered();
        self.process = Some(Process::new(config, recovered, shard_name, self.clock_offset_ms)?);
        Ok(())
    }

    /// A table that puts the process on another host than the one it started with is not saved.
    pub fn save_table(&mut self, table: &Arc<MemberTable>) {
        let process = self.process.as_ref().expect("the machine is running");
        let [first, next] = [&process.first_table, table].map(|it| machine_of(it, process.id));
        if next.is_none() || next == first {
            self.storage.table = Some(table.clone());
            self.storage.shard_name = process.shard_name;
            self.storage.owner = Some((table.shard, process.id));
        }
    }

    /// Follows `src/config/members/resolve.rs`.
    fn table_at_start(
        &self,
        settings: Settings,
        name: Option<ShardName>,
    ) -> Option<Arc<MemberTable>> {
        let file = self.file.as_ref()?;
        let may_ask_again = !settings.is_durable && settings.bootstrap == BootstrapMode::Manual;
        let saved = self.storage.table.as_ref().filter(|saved| {
            let lineage = self.storage.record.map(|it| it.lineage as u32).or(saved.owner());
            let is_foreign = file.owner().zip(lineage).is_some_and(|(its, ours)| its != ours);
            let applies = !may_ask_again || saved.named(&self.name).is_some();
            let belongs = match self.storage.shard_name {
                Some(_) => self.storage.shard_name == name,
                None => saved.shard == file.shard || file.is_seed() && saved.has_had(file.layout()),
            };
            let has_other_id = self.storage.shard_name.is_some() && saved.shard != file.shard;
            let wins =
                saved.supersedes(file) || settings.is_durable && (is_foreign || has_other_id);
            belongs && applies && wins
        });
        Some(saved.unwrap_or(file).clone())
    }
}
