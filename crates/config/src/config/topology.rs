//! Who replicates what: the sites, processes and partitions of a shard, and the groups they form.
//!
//! A value of these types has been checked by [`super::load`]: every list is sorted by id,
//! every partition has a voter, no process holds a partition twice, and the voters of two partitions are the same
//! processes or have none in common.

use std::collections::HashMap;
use std::sync::Arc;

use super::fingerprint::fingerprint_of_groups;
use crate::ids::{GroupId, PartitionId, ProcessId, SiteId};
use crate::types::members::{HostAddress, MemberTable};

/// The shard as one process sees it. Equal in every process that reads the same files, but for `me`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// In the order in which they first appear among the sites. Until a member is removed, a [`ProcessId`] is an index into it.
    pub processes: Vec<Process>,
    /// In reading order across files. Until a member is removed, a [`SiteId`] is an index into it.
    pub sites: Vec<Site>,
    /// Indexed by [`PartitionId`]: the rows of `site.server`, in reading order across files.
    pub partitions: Vec<Partition>,
    /// The process named by `-P`.
    pub me: ProcessId,
    /// Equal in processes whose sites, processes, hosts and ports are equal, whatever `me` and the
    /// `raft` section are. What peers compare is made of it, and a data directory bears it: Mako's shards have the same names.
    pub fingerprint: u64,
    /// The same without hosts and ports. A data directory bears it too: with other names it is another shard's, even if that moved.
    pub names_fingerprint: u64,
    /// The member table that this was built from; `None` if it was built from the files. The fingerprints are then those that
    /// the shard had before its first membership change.
    pub table: Option<Arc<MemberTable>>,
}

/// Whether a process's replicas count in elections and quorums.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// They vote.
    Voter,
    /// They receive everything and count for nothing: the process's name begins with `learner`.
    Learner,
}

/// One process of the shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process {
    /// Its place in [`Topology::processes`].
    pub id: ProcessId,
    /// Its name in the files.
    pub name: String,
    /// The address that peers dial: a name or an IP address, as it was written.
    pub host: String,
    /// The one port that it listens on: that of its first site.
    pub listen_port: u16,
    /// Whether it votes.
    pub role: Role,
    /// Its sites in reading order; never empty.
    pub sites: Vec<SiteId>,
}

impl Process {
    /// Its host, whichever way that was written.
    pub fn host_address(&self) -> HostAddress {
        HostAddress::parse(&self.host)
    }

    /// `HOST:PORT`, where peers find it.
    pub fn peer_address(&self) -> String {
        self.host_address().with_port(self.listen_port)
    }
}

/// One replica of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site {
    /// Its place in [`Topology::sites`].
    pub id: SiteId,
    /// Its name in the files.
    pub name: String,
    /// The row that it stands in.
    pub partition: PartitionId,
    /// The column that it stands in, counted from 0.
    pub locale: u16,
    /// The process that runs it.
    pub process: ProcessId,
    /// The address of its process.
    pub host: String,
    /// The port written beside its name. Only the process's first one is listened on.
    pub port: u16,
}

/// One row of `site.server`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// Its place in [`Topology::partitions`].
    pub id: PartitionId,
    /// Its sites in locale order; never empty.
    pub sites: Vec<SiteId>,
}

/// The members-to-be of one Raft group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupLayout {
    /// Numbered in the order of the groups' first partitions.
    pub id: GroupId,
    /// Its partitions, ascending.
    pub partitions: Vec<PartitionId>,
    /// The processes that may vote, in locale order of its first partition.
    pub voters: Vec<ProcessId>,
    /// The processes that only receive, in the order in which the partitions name them. Each has a site for one partition of the group at
    /// least, and not always for all.
    pub learners: Vec<ProcessId>,
    /// The process that Mako submits on: it runs the voting site of the lowest locale. Where the
    /// group's partitions differ in that, the one whose name begins with `localhost`, else that of
    /// the first partition.
    pub designated: Option<ProcessId>,
}

impl Topology {
    /// The Raft groups, in the order of their first partitions; the same in every process. Partitions with the same voters share one,
    /// so a process votes in one group at most.
    pub fn groups(&self) -> Vec<GroupLayout> {
        let mut members: Vec<Vec<PartitionId>> = Vec::new();
        let mut group_of: HashMap<Vec<ProcessId>, usize> = HashMap::new();
        for partition in &self.partitions {
            let mut voters = self.replicas(partition, Role::Voter);
            voters.sort();
            let index = *group_of.entry(voters).or_insert(members.len());
            if index == members.len() {
                members.push(Vec::new());
            }
            members[index].push(partition.id);
        }
        members.into_iter().enumerate().map(|(id, partitions)| self.group(id, partitions)).collect()
    }

    /// What peers compare when they meet: the fingerprint, with which earlier versions greet as well. Those have a group for each
    /// set of learners, so where learners differ within a group it is another number, and they are refused.
    pub fn greeted_fingerprint(&self) -> u64 {
        if let Some(table) = &self.table {
            return table.shard.handshake;
        }
        let groups = self.groups();
        let has_all_learners = |group: &GroupLayout| {
            let mut partitions = group.partitions.iter().map(|partition| self.partition(*partition));
            partitions.all(|partition| self.replicas(partition, Role::Learner).len() == group.learners.len())
        };
        if groups.iter().all(has_all_learners) {
            return self.fingerprint;
        }
        fingerprint_of_groups(self.fingerprint, &groups)
    }

    fn group(&self, id: usize, partitions: Vec<PartitionId>) -> GroupLayout {
        let mut learners = Vec::new();
        for process in partitions.iter().flat_map(|partition| self.replicas(self.partition(*partition), Role::Learner)) {
            if !learners.contains(&process) {
                learners.push(process);
            }
        }
        GroupLayout {
            id: GroupId(u16::try_from(id).expect("there are no more groups than partitions, which load bounds")),
            voters: self.replicas(self.partition(partitions[0]), Role::Voter),
            learners,
            designated: self.designated(&partitions),
            partitions,
        }
    }

    /// The processes of a partition with this role, in locale order.
    fn replicas(&self, partition: &Partition, role: Role) -> Vec<ProcessId> {
        let processes = partition.sites.iter().map(|site| self.site(*site).process);
        processes.filter(|process| self.process(*process).role == role).collect()
    }

    fn designated(&self, partitions: &[PartitionId]) -> Option<ProcessId> {
        if let Some(process) = self.table.as_ref().and_then(|table| table.substitute_designated()) {
            return Some(process);
        }
        let candidates: Vec<ProcessId> = partitions
            .iter()
            .filter_map(|partition| self.replicas(self.partition(*partition), Role::Voter).first().copied())
            .collect();
        candidates
            .iter()
            .copied()
            .find(|process| self.process(*process).name.starts_with("localhost"))
            .or_else(|| candidates.first().copied())
    }

    /// The names of this process's sites, the last site of the file first: what `setup` returns. One for each partition, so
    /// a name that the partitions share comes as often.
    pub fn my_site_names(&self) -> Vec<String> {
        let me = self.process(self.me);
        me.sites.iter().rev().map(|site| self.site(*site).name.clone()).collect()
    }

    /// The process with this id, which must come from this topology.
    pub fn process(&self, id: ProcessId) -> &Process {
        &self.processes[self.processes.binary_search_by_key(&id, |process| process.id).expect("a process of this topology")]
    }

    /// The name of a process.
    pub fn name_of(&self, id: ProcessId) -> &str {
        self.processes.iter().find(|process| process.id == id).map_or("unknown", |process| &process.name)
    }

    /// The site with this id, which must come from this topology.
    pub fn site(&self, id: SiteId) -> &Site {
        self.find_site(id).expect("a site of this topology")
    }

    fn find_site(&self, id: SiteId) -> Option<&Site> {
        self.sites.binary_search_by_key(&id, |site| site.id).ok().map(|index| &self.sites[index])
    }

    /// The partition with this id, which must come from this topology.
    pub fn partition(&self, id: PartitionId) -> &Partition {
        &self.partitions[id.0 as usize]
    }

    /// The process that runs a site; `None` for an id that names no site.
    pub fn process_of_site(&self, site: SiteId) -> Option<ProcessId> {
        self.find_site(site).map(|site| site.process)
    }

    /// The site that replicates `partition` in `process`; `None` where it holds no replica of it, or
    /// where either id names nothing.
    pub fn site_of(&self, partition: PartitionId, process: ProcessId) -> Option<SiteId> {
        let sites = &self.partitions.get(partition.0 as usize)?.sites;
        sites.iter().copied().find(|site| self.site(*site).process == process)
    }

    /// The first site with this name. All that have it are the same process's, each in its own partition.
    pub fn site_named(&self, name: &str) -> Option<&Site> {
        self.sites.iter().find(|site| site.name == name)
    }
}
