//! The processes of a shard, with their ids and addresses.

use std::fmt;

use super::change::Address;
use crate::ids::{PartitionId, ProcessId, SiteId};
use crate::types::checksum::xxh3;

/// The fingerprints of the files that the shard had before its first membership change. They
/// identify the shard from then on, whatever its members are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardId {
    /// Names the data directories and the control sockets.
    pub fingerprint: u64,
    /// The same without addresses.
    pub names: u64,
    /// What peers compare in their handshake.
    pub handshake: u64,
}

/// Orders the tables of one shard. The default is the version of a table made from plain files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// Rises when a new lineage takes the table over, so that it outranks changes which only the
    /// old lineage has seen.
    pub epoch: u32,
    /// Rises with every change.
    pub number: u32,
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch, self.number)
    }
}

/// A process's replica of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteRecord {
    /// The id that the host sees. It never changes.
    pub id: SiteId,
    /// The partition.
    pub partition: PartitionId,
    /// The name in `site.server`.
    pub name: String,
}

/// One process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRecord {
    /// Never changes and is never reused. It is not the process's Raft id.
    pub id: ProcessId,
    /// The name that `-P` selects.
    pub name: String,
    /// Where it listens.
    pub address: Address,
    /// Its removal has begun. It keeps its links and its vote until it has left the Raft
    /// configuration, because the change may need that vote.
    pub is_leaving: bool,
    /// In ascending order of partition.
    pub sites: Vec<SiteRecord>,
}

/// Whether a process of this name never votes.
pub fn is_learner(name: &str) -> bool {
    name.starts_with("learner")
}

impl MemberRecord {
    /// It votes, or will once it has caught up.
    pub fn is_voter(&self) -> bool {
        !is_learner(&self.name)
    }
}

/// The members that a shard should have. The leader brings the Raft configuration in line with it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberTable {
    /// The shard that it describes.
    pub shard: ShardId,
    /// The higher version wins.
    pub version: Version,
    /// The id of the next process to be added.
    pub next_process: u16,
    /// The id of the next site to be added.
    pub next_site: u16,
    /// In ascending order of id.
    pub members: Vec<MemberRecord>,
    /// The [`MemberTable::layout`] of earlier versions, by which stale files are recognised. The
    /// list also holds the annotations that [`MemberTable::owner`] and similar methods read.
    pub earlier_layouts: Vec<u64>,
}

impl MemberTable {
    /// The most that a table may take when encoded. Every log start contains it.
    pub const BYTES_MAX: usize = 64 << 10;
    /// The name of the table's file in a data directory.
    pub const FILE_NAME: &str = "members.yml";
    /// The file beside it in which a replica without files describes itself to the command.
    #[doc(hidden)]
    pub const DESCRIPTION_FILE_NAME: &'static str = "DESCRIPTION";
    const EARLIER_LAYOUTS_MAX: usize = 256;

    /// No change has been made, so the files are still the authority.
    pub fn is_seed(&self) -> bool {
        self.version == Version::default()
    }

    /// The member with this id.
    pub fn get(&self, id: ProcessId) -> Option<&MemberRecord> {
        self.members.iter().find(|member| member.id == id)
    }

    /// The member with this name.
    pub fn named(&self, name: &str) -> Option<&MemberRecord> {
        self.members.iter().find(|member| member.name == name)
    }

    /// The members that are not leaving.
    pub fn staying(&self) -> impl Iterator<Item = &MemberRecord> {
        self.members.iter().filter(|member| !member.is_leaving)
    }

    /// A hash of what an operator writes into a file: the names, addresses and partitions of the
    /// members that stay, in any order.
    pub fn layout(&self) -> u64 {
        let describe = |member: &MemberRecord| {
            let partitions = member.sites.iter().map(|site| format!(" {}", site.partition));
            format!("{} {}{}\n", member.name, member.address, partitions.collect::<String>())
        };
        let mut lines: Vec<String> = self.staying().map(describe).collect();
        lines.sort();
        xxh3(lines.concat().as_bytes())
    }

    /// This version or an earlier one has that layout.
    pub fn has_had(&self, layout: u64) -> bool {
        self.layout() == layout || self.earlier_layouts.contains(&layout)
    }

    /// Whether this table replaces `other`. Two different tables of one version arise only from
    /// edited files; the encoding then decides, so that all processes choose the same.
    pub fn supersedes(&self, other: &Self) -> bool {
        !self.is_seed() && (self.version, self.encode()) > (other.version, other.encode())
    }

    /// Whether one change leads from `earlier` to this table.
    pub fn directly_follows(&self, earlier: &Self) -> bool {
        self.version == earlier.next_version().version
            && self.owner() == earlier.owner()
            && self.has_had(earlier.layout())
    }

    /// The process on which Mako submits, if the first one of the original files has been removed.
    /// Mako knows it by its name, whatever id it has been added under.
    pub fn substitute_designated(&self) -> Option<ProcessId> {
        let named = self.members.iter().find(|member| member.name.starts_with("localhost"));
        named.filter(|_| self.get(ProcessId(0)).is_none()).map(|member| member.id)
    }

    /// A copy with the next version number, to be modified by the caller.
    pub fn next_version(&self) -> Self {
        let mut next = self.clone();
        next.version.number = next.version.number.saturating_add(1);
        if !next.earlier_layouts.contains(&self.layout()) {
            next.earlier_layouts.push(self.layout());
        }
        next.renew_annotations();
        while next.earlier_layouts.len() > Self::EARLIER_LAYOUTS_MAX {
            // The original files are the most likely ones to be still around.
            next.earlier_layouts.remove(1);
        }
        next
    }

    /// The same members in the next epoch.
    pub fn next_epoch(&self) -> Self {
        let mut next = self.clone();
        next.clear_owner();
        next.version.epoch = self.version.epoch.saturating_add(1);
        next
    }

    /// The next version, which completes the removal of `process`.
    pub fn without(&self, process: ProcessId) -> Self {
        let mut next = self.next_version();
        next.members.retain(|member| member.id != process);
        next
    }
}
