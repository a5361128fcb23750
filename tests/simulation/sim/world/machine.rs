//! A machine has one address, and runs processes of one name for one shard. Machines of the same
//! name are in the same region.

use std::sync::Arc;

use mako_raft::ids::ProcessId;
use mako_raft::types::lineage::introduction::LineageRecord;
use mako_raft::types::lineage::Lineage;
use mako_raft::types::members::{MemberTable, ShardId};

use super::disk::Disk;
use super::files::Name;
use super::LifeId;

/// A crash within this time of a change loses a file that is saved in the background.
pub const SAVE_US: u64 = 10_000;

/// The host with which a process is started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Software {
    /// It is a bank that can pause, writes only logs without a timestamp, and cannot replay a cut.
    pub is_old_host: bool,
}

impl Software {
    pub const CURRENT: Self = Self { is_old_host: false };
    pub const OLD_HOST: Self = Self { is_old_host: true };
}

/// What a wipe deletes. Without a data directory, only the member table is stored.
#[derive(Default)]
pub struct Storage {
    pub disk: Disk,
    /// The process to which the Raft log belongs.
    pub owner: Option<(ShardId, ProcessId)>,
    /// It is saved together with the table.
    pub name: Option<Name>,
    pub record: Option<LineageRecord>,
    pub table: Option<Arc<MemberTable>>,
    /// The table that a crash would leave, and until when.
    previous: Option<(Option<Arc<MemberTable>>, u64)>,
}

impl Storage {
    /// `at_us` is `None` for a table that is synced before the process continues.
    pub fn save_table(&mut self, table: &Arc<MemberTable>, at_us: Option<u64>) {
        let previous = self.table.replace(table.clone());
        self.previous = at_us.map(|at| (previous, at + SAVE_US));
    }

    /// A copy of the whole volume.
    pub fn copy(&self) -> Self {
        Self { disk: self.disk.copy(), table: self.table.clone(), previous: None, ..*self }
    }

    pub fn crash(&mut self, now_us: u64) {
        if let Some((table, _)) = self.previous.take().filter(|&(_, until)| now_us < until) {
            self.table = table;
        }
    }
}

/// Faults of a machine that outlast its processes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Defects {
    pub disk_delay_us: u64,
    pub is_disk_hung: bool,
    /// A reader has reported damage. The files are intact, so that the process can still restart.
    pub is_disk_damaged: bool,
    pub has_limited_space: bool,
    pub fails_next_write: bool,
    /// Replaying one entry takes up to this long.
    pub replay_us: Option<u64>,
    /// Replaces the plan's time to apply one log during an overload.
    pub log_us: Option<u64>,
    pub saves_fail: bool,
    pub saves_hang: bool,
    pub loads_fail: bool,
}

#[derive(Default)]
pub struct Machine {
    pub shard: usize,
    pub name: String,
    /// The members according to its configuration file, once it has one.
    pub file: Option<Arc<MemberTable>>,
    pub shard_name: Option<Name>,
    /// Its host calls `setup2(1, ..)`.
    pub stands_back: bool,
    /// Takes effect at the next start.
    pub software: Software,
    pub has_disk: bool,
    pub storage: Storage,
    /// An older copy of the data directory.
    pub copy: Option<Disk>,
    pub process: Option<LifeId>,
    /// An earlier incarnation that is still there.
    pub twin: Option<LifeId>,
    pub defects: Defects,
    /// When a fault last dropped a call or a reply between it and another shard.
    pub lost_call_us: Option<u64>,
    /// While no process runs, its port drops packets instead of refusing connections.
    pub drops_packets: bool,
    /// The wall clock minus the simulated time.
    pub clock_offset_ms: u64,
    /// How much of the end of its Raft log the next start reads into memory.
    pub tail_bytes: Option<u64>,
    /// A fault has plans for it, so nothing else starts it.
    pub is_held: bool,
}

impl Machine {
    pub fn is_voter(&self) -> bool {
        !self.name.starts_with("learner")
    }

    pub fn disk(&self) -> &Disk {
        &self.storage.disk
    }

    /// See [`Disk::limit_space`].
    pub fn limit_space(&mut self, free_segments: Option<u64>) {
        self.defects.has_limited_space = free_segments.is_some();
        self.storage.disk.limit_space(free_segments);
    }

    /// Whether `table` is from a lineage that its data directory has never known.
    pub fn is_foreign(&self, table: &MemberTable, lineage: &Lineage) -> bool {
        let known = lineage.ancestors.iter().chain([&lineage.id]).map(|&it| it as u32);
        let mut known = known.chain(self.storage.record.and_then(|it| it.table_owner));
        table.owner().is_some_and(|owner| known.all(|it| it != owner))
    }

    /// The table and the id of its next process, or why the library would refuse to start. The
    /// library's own rules, in `crates/config/src/config/members/resolve.rs`, work on real files.
    pub fn identity(&self, is_manual: bool) -> Result<(Arc<MemberTable>, ProcessId), &'static str> {
        let (storage, name) = (&self.storage, self.shard_name);
        if self.has_disk && storage.name.is_some() && storage.name != name {
            return Err("its data directory has another shard name");
        }
        let file = self.file.as_ref().ok_or("it has no file")?;
        let saved = storage.table.as_ref().filter(|saved| {
            let lineage = storage.record.map(|it| it.lineage as u32).or(saved.owner());
            let is_foreign = file.owner().zip(lineage).is_some_and(|(its, ours)| its != ours);
            let applies = self.has_disk || !is_manual || saved.named(&self.name).is_some();
            let belongs = match storage.name {
                Some(_) => storage.name == name,
                None => saved.shard == file.shard || file.is_seed() && saved.has_had(file.layout()),
            };
            let has_other_id = storage.name.is_some() && saved.shard != file.shard;
            let wins = saved.supersedes(file) || self.has_disk && (is_foreign || has_other_id);
            belongs && applies && wins
        });
        let table = saved.unwrap_or(file).clone();
        let me = table.named(&self.name).ok_or("its saved table lacks it")?.id;
        let owns = |it: &Arc<MemberTable>| storage.owner == Some((it.shard, me));
        if storage.disk.lineage().is_some() && !owns(&table) {
            return Err("its data directory belongs to another process");
        }
        Ok((table, me))
    }
}
