//! Converts between a member table and a topology.

use std::sync::Arc;

use crate::config::settings::PreferredLeader;
use crate::config::topology::{Partition, Process, Role, Site, Topology};
use crate::config::Configuration;
use crate::ids::{PartitionId, ProcessId, SiteId};
use crate::types::members::{Address, MemberRecord, MemberTable, ShardId, SiteRecord};

impl Topology {
    /// The table that this topology was built from, or else the one that its files would seed.
    pub fn member_table(&self) -> Arc<MemberTable> {
        let site = |&id: &SiteId| {
            let Site { partition, name, .. } = self.site(id);
            SiteRecord { id, partition: *partition, name: name.clone() }
        };
        let member = |process: &Process| MemberRecord {
            id: process.id,
            name: process.name.clone(),
            address: Address { host: process.host.clone(), port: process.listen_port },
            is_leaving: false,
            sites: process.sites.iter().map(site).collect(),
        };
        let seed = || MemberTable {
            shard: ShardId {
                fingerprint: self.fingerprint,
                names: self.names_fingerprint,
                handshake: self.greeted_fingerprint(),
            },
            next_process: self.processes.len() as u16,
            next_site: self.sites.len() as u16,
            members: self.processes.iter().map(member).collect(),
            ..MemberTable::default()
        };
        self.table.clone().unwrap_or_else(|| Arc::new(seed()))
    }

    /// The shard of `table` as its member `me` sees it.
    #[doc(hidden)]
    pub fn of_table(table: Arc<MemberTable>, me: ProcessId) -> Self {
        let (mut processes, mut sites) = (Vec::new(), Vec::new());
        for member in &table.members {
            let Address { host, port } = &member.address;
            processes.push(Process {
                id: member.id,
                name: member.name.clone(),
                host: host.clone(),
                listen_port: *port,
                role: if member.is_voter() { Role::Voter } else { Role::Learner },
                sites: member.sites.iter().map(|site| site.id).collect(),
            });
            sites.extend(member.sites.iter().map(|site| Site {
                id: site.id,
                name: site.name.clone(),
                partition: site.partition,
                locale: 0,
                process: member.id,
                host: host.clone(),
                port: *port,
            }));
        }
        sites.sort_by_key(|site| site.id);
        let count = sites.iter().map(|site| site.partition.0 + 1).max().unwrap_or(0);
        let empty = |id| Partition { id: PartitionId(id), sites: Vec::new() };
        let mut partitions: Vec<Partition> = (0..count).map(empty).collect();
        for site in &mut sites {
            let row = &mut partitions[site.partition.0 as usize].sites;
            site.locale = row.len() as u16;
            row.push(site.id);
        }
        let ShardId { fingerprint, names: names_fingerprint, .. } = table.shard;
        let table = Some(table);
        Self { processes, sites, partitions, me, fingerprint, names_fingerprint, table }
    }
}

impl Configuration {
    /// The same configuration with the members of `table`, as its member `me` sees them. Settings
    /// that name a process are matched by name, because the files may number it differently.
    pub fn with_members(&self, table: Arc<MemberTable>, me: ProcessId) -> Self {
        let topology = Topology::of_table(table, me);
        let same = |process: ProcessId| {
            let name = self.topology.name_of(process);
            topology.processes.iter().find(|process| process.name == name)
        };
        let mut settings = self.settings.clone();
        if let PreferredLeader::Site(site) = settings.preferred_leader {
            let process = self.topology.process_of_site(site).and_then(same);
            settings.preferred_leader =
                process.map_or(PreferredLeader::Nobody, |it| PreferredLeader::Site(it.sites[0]));
        }
        let (arguments, warnings) = (self.arguments.clone(), self.warnings.clone());
        let members_file = self.members_file.clone();
        Self { topology, former: None, settings, arguments, warnings, members_file }
    }
}
