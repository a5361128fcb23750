//! The replica whose directory is converted, as the shard's files have it.

use std::path::PathBuf;

use mako_raft::config::topology::GroupLayout;
use mako_raft::config::{self, Topology};
use mako_raft::ids::{name_processes, GroupId, PartitionId, ProcessId};
use mako_raft::storage::disk::{self, DiskOptions, Prepare, RealFiles};

use crate::Unfinished;

/// A voting replica with its logs on disk.
pub struct Replica {
    topology: Topology,
    /// The one group in which it votes.
    pub group: GroupLayout,
    /// As it was given.
    pub data_dir: PathBuf,
    moved_from: Option<u64>,
}

/// What a data directory holds.
pub enum Found {
    /// The logs of all partitions in one group.
    Converted,
    /// Several groups, each with its partitions.
    Former(Vec<(GroupId, Vec<PartitionId>)>),
}

impl Replica {
    /// Reads the arguments, the files and the environment as the library does.
    pub fn configured(arguments: &[String]) -> Result<Self, Unfinished> {
        let wrong = |what: String| Unfinished::Arguments(what);
        let loaded = config::load(arguments, &|name| std::env::var_os(name))
            .map_err(|error| wrong(error.to_string()))?;
        loaded.warnings.iter().for_each(|warning| log::warn!("{warning}"));
        let moved_from = loaded.former_fingerprint();
        let data_dir = loaded.data_dir().map(PathBuf::from);
        let topology = loaded.topology;
        let ids = 0..=topology.processes.last().map_or(0, |process| process.id.0);
        name_processes(ids.map(|id| topology.name_of(ProcessId(id)).to_owned()).collect());
        let me = topology.process(topology.me);
        let mut groups = topology.groups().into_iter();
        let group = groups.find(|group| group.voters.contains(&me.id)).ok_or_else(|| {
            wrong(format!(
                "{} is a learner, so a shard cannot be created from its logs; convert a voting \
                 replica, and start this one with an empty data directory",
                me.name
            ))
        })?;
        let data_dir = data_dir.ok_or_else(|| {
            wrong("no data directory: give -r DIR, or set raft.data_dir".to_owned())
        })?;
        Ok(Self { topology, group, data_dir, moved_from })
    }

    /// This process.
    pub fn id(&self) -> ProcessId {
        self.topology.me
    }

    /// This process's name in the files.
    pub fn name(&self) -> &str {
        self.name_of(self.topology.me)
    }

    /// A process's name in the files.
    pub fn name_of(&self, process: ProcessId) -> &str {
        &self.topology.process(process).name
    }

    /// The process of this name that votes in the group.
    pub fn voter_named(&self, name: &str) -> Option<ProcessId> {
        self.group.voters.iter().copied().find(|voter| self.name_of(*voter) == name)
    }

    /// The group's other processes, learners too.
    pub fn others(&self) -> Vec<&str> {
        let members = self.group.voters.iter().chain(&self.group.learners);
        let others = members.filter(|process| **process != self.topology.me);
        others.map(|process| self.name_of(*process)).collect()
    }

    /// How the log of a group is opened: nothing is prepared ahead, and next to nothing kept in
    /// memory.
    pub fn options(&self, group: GroupId, partitions: Vec<PartitionId>) -> DiskOptions {
        DiskOptions {
            prepare: Prepare::OnDemand,
            memory_tail_bytes: 0,
            addressed_fingerprint: self.topology.fingerprint,
            moved_from: self.moved_from,
            partitions,
            ..DiskOptions::new(self.topology.names_fingerprint, self.id(), group)
        }
    }

    /// Looks which groups the data directory has. Several have to have all partitions together.
    pub fn find_groups(&self) -> Result<Found, Unfinished> {
        let data_dir = self.data_dir.display();
        let found = disk::logged_groups(&RealFiles, &self.data_dir);
        let found = found.map_err(|error| error.to_string())?;
        if found.is_empty() {
            return Err(Unfinished::Failed(format!("{data_dir} has no logs")));
        }
        if found == [(self.group.id, self.group.partitions.clone())] {
            return Ok(Found::Converted);
        }
        let partitions = found.iter().flat_map(|(_, partitions)| partitions);
        let mut partitions: Vec<PartitionId> = partitions.copied().collect();
        partitions.sort();
        if partitions == self.group.partitions {
            return Ok(Found::Former(found));
        }
        let listed = |partitions: &[PartitionId]| {
            partitions.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
        };
        Err(Unfinished::Failed(format!(
            "{data_dir} has the logs of partitions {}, and this replica has partitions {} in the \
             shard's files: a group's directory is missing, or the files belong to another shard",
            listed(&partitions),
            listed(&self.group.partitions)
        )))
    }
}
