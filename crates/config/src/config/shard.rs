//! From the sections to a checked [`Topology`]: every mistake in `site`, `process` and `host` is found here.

use std::collections::HashMap;

use super::error::quoted;
use super::fingerprint::{fingerprint, fingerprint_of_names};
use super::host;
use super::nearest::nearest;
use super::sections::{name, Row, Sections};
use super::topology::{Partition, Process, Role, Site, Topology};
use super::yaml::{Node, Value};
use super::{ConfigError, Place};
use crate::ids::{PartitionId, ProcessId, SiteId};
use crate::types::members::{is_learner, Address, HostAddress};

/// A thread each; Mako's largest shards have some tens.
pub(super) const PARTITIONS_MAX: usize = 4_096;
/// Site ids travel as 16 bits in Mako's interface, where 65535 means "unknown".
const SITES_MAX: usize = 65_535;

/// The shard that the sections describe, as `me` or else its first process sees it, and a line for each thing in it that is odd.
pub(super) fn topology(sections: &Sections, me: Option<&str>) -> Result<(Topology, Vec<String>), ConfigError> {
    let mut shard = Shard::new(sections);
    if sections.rows.is_empty() {
        return Err(ConfigError::new(
            Place::CommandLine,
            "-f",
            format!("no partition in the site.server of {}", sections.files.join(", ")),
            "a file whose site.server lists the partitions, each a list of NAME:PORT",
        ));
    }
    for row in &sections.rows {
        shard.add_row(row)?;
    }
    let me = me.map_or(Ok(ProcessId(0)), |me| shard.me(me))?;
    let Shard { processes, sites, partitions, .. } = shard;
    let fingerprint = fingerprint(&processes, &sites, &partitions);
    let names_fingerprint = fingerprint_of_names(&processes, &sites, &partitions);
    let topology = Topology { processes, sites, partitions, me, fingerprint, names_fingerprint, table: None };
    let mut odd = warnings(sections, &topology);
    odd.extend(merged_partitions_warning(&sections.rows));
    Ok((topology, odd))
}

/// One shard may spread its partitions over several files, but the files of two shards look just the same.
fn merged_partitions_warning(rows: &[Row]) -> Option<String> {
    let files = rows.chunk_by(|row, next| row.file == next.file);
    let counts: Vec<String> = files.map(|rows| format!("{} in {}", rows.len(), rows[0].file)).collect();
    (counts.len() > 1).then(|| {
        format!(
            "site.server: the partitions of several files ({}) are merged into one shard; if these files describe \
             different shards, pass the files of only one shard",
            counts.join(", ")
        )
    })
}

/// One line for each process whose name is its host although others have one, which is what a mistyped name looks like, and for
/// each set of voting processes that is even.
fn warnings(sections: &Sections, topology: &Topology) -> Vec<String> {
    let mut warnings = Vec::new();
    for Process { name, .. } in topology.processes.iter().filter(|process| !sections.host.contains_key(&process.name)) {
        if let Some(near) = nearest(name, sections.host.keys().map(String::as_str)) {
            warnings.push(format!("host: process {} has no entry, so its name is used as its host; the closest match is {near}", quoted(name)));
        }
    }
    for group in topology.groups() {
        let partitions = match group.partitions.as_slice() {
            [only] => format!("partition {only}"),
            [first, .., last] => format!("{} partitions from {first} to {last}", group.partitions.len()),
            [] => continue,
        };
        let voters = group.voters.len();
        if voters % 2 == 0 {
            warnings.push(format!(
                "site.server: {partitions}: {voters} voters, an even number, have a failure tolerance of {}, the same as {}",
                voters / 2 - 1,
                voters - 1
            ));
        }
    }
    warnings
}

/// The topology while it grows.
struct Shard<'a> {
    sections: &'a Sections,
    processes: Vec<Process>,
    sites: Vec<Site>,
    partitions: Vec<Partition>,
    /// Where each site is written, by its id.
    places: Vec<Place>,
    /// Where each partition's row is written, by its id.
    rows: Vec<Place>,
    /// The first partition that each process votes in.
    votes_first_in: HashMap<ProcessId, PartitionId>,
    process_ids: HashMap<String, ProcessId>,
    /// The last site of each name.
    site_ids: HashMap<String, SiteId>,
    addresses: HashMap<(String, u16), SiteId>,
}

/// One entry of a row while it is checked.
struct Entry<'a> {
    key: String,
    place: Place,
    name: &'a str,
    port: u16,
}

impl Entry<'_> {
    fn refused(&self, found: impl Into<String>, expected: impl Into<String>) -> ConfigError {
        ConfigError::new(self.place.clone(), self.key.clone(), found, expected)
    }
}

impl<'a> Shard<'a> {
    fn new(sections: &'a Sections) -> Self {
        Self {
            sections,
            processes: Vec::new(),
            sites: Vec::new(),
            partitions: Vec::new(),
            places: Vec::new(),
            rows: Vec::new(),
            votes_first_in: HashMap::new(),
            process_ids: HashMap::new(),
            site_ids: HashMap::new(),
            addresses: HashMap::new(),
        }
    }

    fn add_row(&mut self, row: &Row) -> Result<(), ConfigError> {
        let place = Place::line(&row.file, row.node.line);
        let refused =
            |found: String, expected: String| ConfigError::new(place.clone(), row.path.clone(), found, expected);
        let entries = match &row.node.value {
            Value::Sequence(entries) if !entries.is_empty() => entries,
            Value::Sequence(_) => {
                return Err(refused("an empty list".to_owned(), "at least one NAME:PORT".to_owned()))
            }
            _ => return Err(refused(row.node.described(), "a list of NAME:PORT, one partition".to_owned())),
        };
        if self.partitions.len() == PARTITIONS_MAX {
            return Err(refused("too many partitions".to_owned(), format!("at most {PARTITIONS_MAX} partitions")));
        }
        let id = PartitionId(u32::try_from(self.partitions.len()).expect("bounded by PARTITIONS_MAX"));
        self.partitions.push(Partition { id, sites: Vec::new() });
        self.rows.push(place.clone());
        for (column, node) in entries.iter().enumerate() {
            let key = format!("{}[{column}]", row.path);
            self.add_site(id, column, entry(node, Place::line(&row.file, node.line), key)?)?;
        }
        let voters = self.voters(id);
        if voters.is_empty() {
            return Err(refused(
                "only learners".to_owned(),
                "at least one site in a process whose name doesn't begin with \"learner\"".to_owned(),
            ));
        }
        if let Some(found) = self.voted_elsewhere(&voters) {
            let expected = "either the same voters as that partition or none in common: one process leads all partitions that share a voter";
            return Err(refused(found, expected.to_owned()));
        }
        for process in voters {
            self.votes_first_in.entry(process).or_insert(id);
        }
        Ok(())
    }

    fn voters(&self, partition: PartitionId) -> Vec<ProcessId> {
        let sites = self.partitions[partition.0 as usize].sites.iter();
        let processes = sites.map(|site| self.sites[usize::from(site.0)].process);
        processes.filter(|&process| self.process(process).role == Role::Voter).collect()
    }

    /// Who leads accepts logs where it leads every partition that it votes in. Where the voters of two rows differ and are not
    /// all others, the rows' leaders would each wait for the other's partition. The rows before agree, so one of them is looked at.
    fn voted_elsewhere(&self, voters: &[ProcessId]) -> Option<String> {
        let (shared, first) = voters.iter().find_map(|process| Some((*process, *self.votes_first_in.get(process)?)))?;
        let there = self.voters(first);
        let only_here = voters.iter().find(|process| !there.contains(process)).map(|process| (process, "votes only here"));
        let only_there = there.iter().find(|process| !voters.contains(process)).map(|process| (process, "votes only there"));
        let (other, place) = only_here.or(only_there)?;
        Some(format!(
            "process {} votes here and for partition {first} ({}), but process {} {place}",
            quoted(&self.process(shared).name),
            self.rows[first.0 as usize],
            quoted(&self.process(*other).name)
        ))
    }

    fn add_site(&mut self, partition: PartitionId, column: usize, entry: Entry<'_>) -> Result<(), ConfigError> {
        if self.sites.len() == SITES_MAX {
            return Err(entry.refused("too many sites", format!("at most {SITES_MAX} sites")));
        }
        let id = SiteId(u16::try_from(self.sites.len()).expect("bounded by SITES_MAX"));
        // In another partition the same name is the same process's replica there.
        let last = self.site_ids.insert(entry.name.to_owned(), id);
        if let Some(first) = last.filter(|site| self.sites[usize::from(site.0)].partition == partition) {
            return Err(entry.refused(
                format!("site {} has the same name as another site ({})", quoted(entry.name), self.written(first)),
                "a unique name for each site of a partition",
            ));
        }
        let process = self.process_of(&entry)?;
        if let Some(first) = last.filter(|site| self.is_of_another_shard(*site, &entry, process)) {
            return Err(entry.refused(
                format!(
                    "site {} has the same name as another site ({}), whose file assigns it to a different process or host",
                    quoted(entry.name),
                    self.written(first)
                ),
                "the files of one shard",
            ));
        }
        let twin = |site: &&SiteId| self.sites[usize::from(site.0)].process == process;
        if let Some(first) = self.partitions[partition.0 as usize].sites.iter().find(twin) {
            return Err(entry.refused(
                format!(
                    "site {} is in process {}, which already replicates partition {partition} ({})",
                    quoted(entry.name),
                    quoted(&self.process(process).name),
                    self.written(*first)
                ),
                "the replicas of a partition in different processes",
            ));
        }
        let host = self.process(process).host.clone();
        // A process listens on one port, which is all that a member table has of it.
        let is_shared = |site: &SiteId| self.sites[usize::from(site.0)].process == process;
        let first = self.addresses.insert((Address::comparable_host(&host), entry.port), id);
        // 127.0.0.1 and ::1 are one machine, but each has its own ports.
        let is_ipv4 = |host: &str| HostAddress::parse(host).ip().map(|ip| ip.to_canonical().is_ipv4());
        let is_other_family = |site: &SiteId| {
            is_ipv4(&host).zip(is_ipv4(&self.sites[usize::from(site.0)].host)).is_some_and(|(own, other)| own != other)
        };
        if let Some(first) = first.filter(|site| !is_shared(site) && !is_other_family(site)) {
            let address = HostAddress::parse(&host).with_port(entry.port);
            return Err(entry.refused(
                format!("{address} is the address of another site ({})", self.written(first)),
                "a unique host and port for each site",
            ));
        }
        self.partitions[partition.0 as usize].sites.push(id);
        let first = &mut self.processes[usize::from(process.0)];
        if first.sites.is_empty() {
            first.listen_port = entry.port;
        }
        first.sites.push(id);
        let locale = u16::try_from(column).expect("a row has no more columns than there are sites");
        self.sites.push(Site {
            id,
            name: entry.name.to_owned(),
            partition,
            locale,
            process,
            host,
            port: entry.port,
        });
        self.places.push(entry.place);
        Ok(())
    }

    /// The sites of Mako's shards have the same names: files of two shards, given together by mistake, must not become one.
    fn is_of_another_shard(&self, namesake: SiteId, entry: &Entry<'_>, process: ProcessId) -> bool {
        let Sections { process: processes, host, .. } = self.sections;
        let given = [processes.get(entry.name), host.get(&self.process(process).name)];
        let Place::File { file: first, .. } = &self.places[usize::from(namesake.0)] else { return false };
        let is_elsewhere = !matches!(&entry.place, Place::File { file, .. } if file == first);
        is_elsewhere && given.into_iter().flatten().any(|given| given.is_changed)
    }

    /// The process that a site is mapped to, new at its first site.
    fn process_of(&mut self, entry: &Entry<'_>) -> Result<ProcessId, ConfigError> {
        let name = match self.sections.process.get(entry.name) {
            Some(given) => {
                name(&given.node, given.place(), &format!("process.{}", entry.name), "the name of a process")?
            }
            // Mako's oldest files name the host of a site and no process: the site is a process of its own.
            None if self.sections.host.contains_key(entry.name) => entry.name,
            None => {
                return Err(entry.refused(
                    format!("site {} is not assigned to a process", quoted(entry.name)),
                    format!("a line \"{}: PROCESS\" in the section process", entry.name),
                ))
            }
        };
        if let Some(id) = self.process_ids.get(name) {
            return Ok(*id);
        }
        let id = ProcessId(u16::try_from(self.processes.len()).expect("no more processes than sites"));
        self.process_ids.insert(name.to_owned(), id);
        let role = if is_learner(name) { Role::Learner } else { Role::Voter };
        let host = self.host_of(name, entry)?;
        self.processes.push(Process { id, name: name.to_owned(), host, listen_port: 0, role, sites: Vec::new() });
        Ok(id)
    }

    fn host_of(&self, process: &str, entry: &Entry<'_>) -> Result<String, ConfigError> {
        let Some(given) = self.sections.host.get(process) else {
            return match host::check(process) {
                Ok(()) => Ok(process.to_owned()),
                Err(_) => Err(entry.refused(
                    format!("process {} has no host, and its name is not a valid host name", quoted(process)),
                    format!("a line \"{process}: ADDRESS\" in the section host"),
                )),
            };
        };
        let key = format!("host.{process}");
        let host = name(&given.node, given.place(), &key, "an address")?;
        host::check(host).map_err(|(found, expected)| ConfigError::new(given.place(), key, found, expected))?;
        Ok(host.to_owned())
    }

    fn me(&self, name: &str) -> Result<ProcessId, ConfigError> {
        if let Some(id) = self.process_ids.get(name) {
            return Ok(*id);
        }
        let near = nearest(name, self.processes.iter().map(|process| process.name.as_str()));
        Err(ConfigError::new(
            Place::CommandLine,
            "-P",
            format!("no site is assigned to process {}", quoted(name)),
            format!("the name of a process, such as {}", quoted(near.unwrap_or_default())),
        ))
    }

    fn process(&self, id: ProcessId) -> &Process {
        &self.processes[usize::from(id.0)]
    }

    /// "s101 at file:line" of a site that was added before.
    fn written(&self, site: SiteId) -> String {
        let index = usize::from(site.0);
        format!("{} at {}", self.sites[index].name, self.places[index])
    }
}

/// `NAME:PORT`.
fn entry<'a>(node: &'a Node, place: Place, key: String) -> Result<Entry<'a>, ConfigError> {
    let refused = |found: String, expected: &str| ConfigError::new(place.clone(), key.clone(), found, expected);
    let Value::Scalar(text) = &node.value else {
        return Err(refused(node.described(), "NAME:PORT"));
    };
    let blank = |c: char| c.is_whitespace() || c.is_control();
    let Some((name, port)) = text.rsplit_once(':') else {
        return Err(refused(format!("no port in {}", quoted(text)), "NAME:PORT"));
    };
    if name.is_empty() || name.len() > 255 || name.contains(blank) {
        return Err(refused(quoted(text), "NAME:PORT, with a name of 1 to 255 bytes without whitespace"));
    }
    // Mako takes blanks around the port.
    match port.trim().parse::<u16>() {
        // `parse` would take a sign as well.
        Ok(number) if number > 0 && !port.contains('+') => Ok(Entry { key, place, name, port: number }),
        _ => Err(refused(format!("port {} in {}", quoted(port), quoted(text)), "a port from 1 to 65535")),
    }
}
