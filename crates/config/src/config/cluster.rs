//! The cluster file, which names a cluster and lists the files of each of its shards.
//!
//! ```yaml
//! cluster:
//!   name: orders
//!   shards:
//!     - shard0.yml
//!     - [common.yml, shard1.yml]
//! ```

use std::collections::BTreeMap;
use std::path::Path;

use super::error::quoted;
use super::nearest::{is_slip, nearest};
use super::sections::{self, Sections};
use super::topology::Role;
use super::yaml::{Entry, Node, Value};
use super::{shard, ConfigError, Configuration, Place, Topology};
use crate::types::cluster::{self, ShardMember, SHARDS_MAX};
use crate::types::members::ShardName;

const SECTION: &str = "cluster";
/// For one shard.
const FILES_MAX: usize = 16;
const KEYS: [&str; 2] = ["name", "shards"];

/// A checked cluster file.
#[derive(Clone, Debug)]
pub struct ClusterFile {
    file: String,
    /// The name of the cluster.
    pub name: String,
    /// In the order of the file, which numbers them.
    pub shards: Vec<ListedShard>,
}

/// One shard of a cluster file.
#[derive(Clone, Debug)]
pub struct ListedShard {
    /// Its files.
    pub files: Vec<String>,
    topology: Topology,
    name: Option<ShardName>,
}

impl ListedShard {
    /// The `raft.shard_name` in its files.
    pub fn name(&self) -> Option<&str> {
        self.name.as_ref().map(ShardName::as_str)
    }

    /// The number of its partitions.
    pub fn partitions(&self) -> usize {
        self.topology.partitions.len()
    }

    /// According to its files, which may be stale.
    pub fn voters(&self) -> Vec<ShardMember> {
        voters_of(&self.topology)
    }
}

/// The voters of a shard, as the other shards get to know them.
pub fn voters_of(topology: &Topology) -> Vec<ShardMember> {
    let voters = topology.processes.iter().filter(|it| it.role == Role::Voter);
    voters.map(|it| ShardMember::new(&it.name, &it.host, it.listen_port)).collect()
}

impl ClusterFile {
    /// Whether `file` is meant as a cluster file and not as a file of a shard.
    pub fn is_one(file: &str) -> bool {
        let has = |entries: &[Entry], key: &str| entries.iter().any(|it| it.key == key);
        // A host may have a `cluster` section of its own among those of a shard.
        let is_shard = |entries: &[Entry]| sections::READ.iter().any(|key| has(entries, key));
        sections::read_file(file)
            .is_ok_and(|(_, it)| it.iter().any(is_meant_as_section) && !is_shard(&it))
    }

    /// Finds a shard's section in a file that lists shards and no sites. A replica ignores that section,
    /// unless the file is also among its own.
    ///
    /// # Errors
    /// The section, with its line.
    pub fn check_sections(file: &str) -> Result<(), ConfigError> {
        let Ok((_, entries)) = sections::read_file(file) else { return Ok(()) };
        let lists_shards = |it: &Entry| match &it.value.value {
            Value::Mapping(inner) => it.key == SECTION && inner.iter().any(|it| it.key == "shards"),
            _ => false,
        };
        let is_cluster =
            entries.iter().any(lists_shards) && entries.iter().all(|it| it.key != "site");
        match entries.iter().find(|it| is_cluster && sections::READ.contains(&it.key.as_str())) {
            Some(it) => Err(ConfigError::new(
                Place::line(file, it.line),
                &it.key,
                "a section of a shard in a cluster file",
                "it in the files of each shard, or in a common file that cluster.shards lists",
            )),
            None => Ok(()),
        }
    }

    /// Reads it, and the addresses in the files that it lists.
    ///
    /// # Errors
    /// The first mistake, with its file, line and key.
    pub fn read(file: &str) -> Result<Self, ConfigError> {
        let (_, sections) = sections::read_file(file)?;
        let expected = "a section `cluster` with a name and a list of shards";
        let missing = |key, place| ConfigError::new(place, key, "missing", expected);
        let section = sections.iter().find(|it| it.key == SECTION);
        let section =
            section.ok_or_else(|| match sections.iter().find(|it| is_meant_as_section(it)) {
                Some(it) => {
                    let found = format!("unknown key {}", quoted(&it.key));
                    ConfigError::new(Place::line(file, it.line), SECTION, found, expected)
                }
                None => missing(SECTION, Place::whole(file)),
            })?;
        let place = Place::line(file, section.line);
        let Value::Mapping(entries) = &section.value.value else {
            return Err(ConfigError::new(place, SECTION, section.value.described(), expected));
        };
        if let Some(unknown) = entries.iter().find(|it| !KEYS.contains(&it.key.as_str())) {
            let found = format!("unknown key {}", quoted(&unknown.key));
            let near = nearest(&unknown.key, KEYS).unwrap_or(KEYS[0]);
            let expected = format!("name and shards; the closest match is {near}");
            return Err(ConfigError::new(
                Place::line(file, unknown.line),
                SECTION,
                found,
                expected,
            ));
        }
        let value = |key| entries.iter().find(|it| it.key == key).map(|it| &*it.value);
        let name = value("name").ok_or_else(|| missing("cluster.name", place.clone()))?;
        let name = sections::name(name, Place::line(file, name.line), "cluster.name", "a name")?;
        let list = value("shards").ok_or_else(|| missing("cluster.shards", place.clone()))?;
        Ok(Self { file: file.to_owned(), name: name.to_owned(), shards: read_shards(file, list)? })
    }

    /// The cluster of a replica and its place there, or `None` if `raft.cluster` is not set.
    ///
    /// # Errors
    /// As [`ClusterFile::read`], or the file does not list this shard.
    pub fn of(
        configuration: &Configuration,
    ) -> Result<Option<(Self, cluster::Place)>, ConfigError> {
        let Some(path) = &configuration.settings.cluster else { return Ok(None) };
        let cluster = Self::read(&path.to_string_lossy())?;
        let place = cluster.place_of(configuration)?;
        Ok(Some((cluster, place)))
    }

    /// Commands find a replica by the name of its shard, so they would confuse two of one name. A start
    /// only warns, because such a cluster works for as long as its shards share no machine.
    ///
    /// # Errors
    /// The two shards.
    pub fn check_names(&self) -> Result<(), ConfigError> {
        let mut owners = BTreeMap::new();
        for (number, name) in
            self.shards.iter().enumerate().filter_map(|(at, it)| Some((at, it.name()?)))
        {
            if let Some(other) = owners.insert(name, number) {
                let found = format!("shards {other} and {number} are both named {}", quoted(name));
                let expected = "a raft.shard_name of its own for each shard";
                return Err(ConfigError::new(
                    Place::whole(&self.file),
                    "cluster.shards",
                    found,
                    expected,
                ));
            }
        }
        Ok(())
    }

    /// A listed file may be from before a change of members, so one common address is enough.
    ///
    /// # Errors
    /// The file does not list this shard.
    pub fn place_of(&self, configuration: &Configuration) -> Result<cluster::Place, ConfigError> {
        let topology = &configuration.topology;
        let refused = |found: String, expected: &str| {
            ConfigError::new(Place::whole(&self.file), "cluster.shards", found, expected)
        };
        if topology.groups().len() > 1 {
            let found = "this shard's partitions have different voters".to_owned();
            return Err(refused(found, "shards whose partitions all have the same voters"));
        }
        let own = || [topology].into_iter().chain(&configuration.former);
        let has_fingerprint =
            |it: &ListedShard| own().any(|own| own.fingerprint == it.topology.fingerprint);
        let has_address = |it: &ListedShard| {
            let mut addresses = own().flat_map(|own| &own.processes).map(|it| it.peer_address());
            addresses.any(|own| it.topology.processes.iter().any(|it| it.peer_address() == own))
        };
        let shards = || self.shards.iter();
        let Some(shard) =
            shards().position(has_fingerprint).or_else(|| shards().position(has_address))
        else {
            let address = topology.process(topology.me).peer_address();
            let found = format!("no shard has a process at {address}, or at that of its peers");
            return Err(refused(found, "this shard's files among them"));
        };
        let (name, shards) = (self.name.clone(), self.shards.len() as u16);
        Ok(cluster::Place { name, shard: shard as u16, shards })
    }
}

/// The section, a misspelling of it, or its list of shards at the top level.
fn is_meant_as_section(entry: &Entry) -> bool {
    let is_list = |it: &Entry| it.key == "shards" && matches!(it.value.value, Value::Sequence(_));
    let has_keys = |inner: &[Entry]| inner.iter().any(|it| KEYS.contains(&it.key.as_str()));
    let is_misspelled = is_slip(&entry.key.to_lowercase(), SECTION)
        && matches!(&entry.value.value, Value::Mapping(inner) if has_keys(inner));
    entry.key == SECTION || is_misspelled || is_list(entry)
}

fn read_shards(file: &str, list: &Node) -> Result<Vec<ListedShard>, ConfigError> {
    let refused = |node: &Node, found: String, expected: String| {
        ConfigError::new(Place::line(file, node.line), "cluster.shards", found, expected)
    };
    let expected = || format!("a list of 2 to {SHARDS_MAX} shards, each a file or a list of files");
    let nodes = match &list.value {
        Value::Sequence(nodes) if (2..=SHARDS_MAX).contains(&nodes.len()) => nodes,
        Value::Sequence(nodes) => {
            return Err(refused(list, format!("a list of {}", nodes.len()), expected()))
        }
        _ => return Err(refused(list, list.described(), expected())),
    };
    let directory = Path::new(file).parent().unwrap_or(Path::new(""));
    let path = |node: &Node| match &node.value {
        Value::Scalar(name) => Ok(directory.join(name).to_string_lossy().into_owned()),
        _ => Err(refused(node, node.described(), "the name of a file".to_owned())),
    };
    let (mut shards, mut owners) = (Vec::new(), BTreeMap::new());
    for (number, node) in nodes.iter().enumerate() {
        let files: Vec<String> = match &node.value {
            Value::Sequence(files) if (1..=FILES_MAX).contains(&files.len()) => {
                files.iter().map(|it| path(it)).collect::<Result<_, _>>()?
            }
            _ => vec![path(node)?],
        };
        let sections = Sections::read(&files)?;
        let (topology, _) = shard::topology(&sections, None)?;
        let name = match sections.raft.get("shard_name").map(|it| &it.node.value) {
            Some(Value::Scalar(name)) => name.parse().ok(),
            _ => None,
        };
        for address in topology.processes.iter().map(|it| it.peer_address()) {
            if let Some(other) = owners.insert(address.clone(), number) {
                let found = format!("shards {other} and {number} both have a process at {address}");
                return Err(refused(node, found, "each shard once, with its own ports".to_owned()));
            }
        }
        shards.push(ListedShard { files, topology, name });
    }
    Ok(shards)
}
