//! The operator's changes, and the rules that depend only on the table.

use std::fmt;

use super::table::{MemberRecord, MemberTable, SiteRecord};
use super::HostAddress;
use crate::ids::{ProcessId, SiteId};
use crate::types::checksum::xxh3;

/// Where a process listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A name or an IP address.
    pub host: String,
    /// The port for peers.
    pub port: u16,
}

impl Address {
    /// The host in a form that is equal for two spellings of one machine, as far as that shows
    /// without a name server.
    pub fn comparable_host(host: &str) -> String {
        let host = match HostAddress::parse(host) {
            HostAddress::Ip(address) => address.to_canonical().to_string(),
            host => host.to_string(),
        };
        match host.as_str() {
            "localhost" | "::1" => "127.0.0.1".to_owned(),
            _ => host,
        }
    }

    /// Whether the two differ at most in the spelling of the host.
    pub fn is_same(&self, other: &Self) -> bool {
        self.port == other.port && HostAddress::parse(&self.host) == HostAddress::parse(&other.host)
    }

    /// A hash by which a process tells its peers where it was started.
    pub fn digest(&self) -> u64 {
        xxh3(self.to_string().as_bytes())
    }

    fn collides_with(&self, other: &Self) -> bool {
        self.port == other.port
            && Self::comparable_host(&self.host) == Self::comparable_host(&other.host)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') && !self.host.starts_with('[') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// One change to the member table. Repeating it has no further effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds a process that replicates every partition.
    Add(String, Address),
    /// Gives a process another address.
    Update(String, Address),
    /// Removes a process.
    Remove(String),
}

impl MemberChange {
    /// The name of the process that it concerns.
    pub fn name(&self) -> &str {
        let (Self::Add(name, _) | Self::Update(name, _) | Self::Remove(name)) = self;
        name
    }

    /// Whether `table` shows the complete change.
    pub fn is_done(&self, table: &MemberTable) -> bool {
        let member = table.named(self.name());
        match self {
            Self::Add(_, address) | Self::Update(_, address) => {
                member.is_some_and(|member| !member.is_leaving && member.address.is_same(address))
            }
            Self::Remove(_) => member.is_none(),
        }
    }

    /// The next version of `table`. A removal only marks the member as leaving.
    ///
    /// # Errors
    /// Why the result would not be a valid table.
    pub fn apply(&self, table: &MemberTable) -> Result<MemberTable, String> {
        let name = self.name();
        if let Self::Add(_, address) | Self::Update(_, address) = self {
            let mut others = table.members.iter().filter(|member| member.name != name);
            if let Some(other) = others.find(|other| other.address.collides_with(address)) {
                return Err(format!("{address} is the address of {}", other.name));
            }
        }
        let mut next = table.next_version();
        match (self, next.members.iter_mut().find(|member| member.name == name)) {
            (_, Some(member)) if member.is_leaving => {
                return Err(format!("{name} is being removed; wait until that is complete"));
            }
            (Self::Add(..), Some(member)) => {
                return Err(format!(
                    "{name} is already a member, at {}; use mako-raft member update to move it",
                    member.address
                ));
            }
            (Self::Add(_, address), None) => add(&mut next, name, address)?,
            (Self::Update(_, address), Some(member)) => member.address = address.clone(),
            (Self::Remove(_), Some(member)) => member.is_leaving = true,
            (Self::Update(..) | Self::Remove(_), None) => {
                return Err(format!("the shard has no member {name}"));
            }
        }
        if !next.staying().any(MemberRecord::is_voter) {
            return Err(format!("{name} is the last voter"));
        }
        match next.encode().len() {
            bytes if bytes > MemberTable::BYTES_MAX => Err(format!(
                "the member table would take {bytes} bytes, and the limit is {}; the shard has too \
                 many sites",
                MemberTable::BYTES_MAX
            )),
            _ => next.check().map(|()| next).map_err(str::to_owned),
        }
    }
}

/// All sites of a new process have the name of the process.
fn add(table: &mut MemberTable, name: &str, address: &Address) -> Result<(), String> {
    // The name also selects the process's TLS files.
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    if !name.starts_with(|first: char| first.is_ascii_alphanumeric()) || !name.chars().all(is_plain)
    {
        return Err(format!(
            "{name:?} cannot name a process; use letters and digits, and after the first of them \
             also '.', '_' and '-'"
        ));
    }
    let has_site = |member: &&MemberRecord| member.sites.iter().any(|site| site.name == name);
    if let Some(owner) = table.members.iter().find(has_site) {
        return Err(format!("{name} is the name of a site of {}", owner.name));
    }
    let voter = table.members.iter().find(|member| member.is_voter());
    let partitions = voter.map_or(&[][..], |voter| &voter.sites).iter().map(|site| site.partition);
    let next_site = u16::try_from(usize::from(table.next_site) + partitions.len()).ok();
    let (next_process, next_site) = (table.next_process.checked_add(1).zip(next_site))
        .ok_or("the shard has used up its 65535 site ids; restore a backup into a new shard")?;
    let site = |(partition, id)| SiteRecord { id: SiteId(id), partition, name: name.to_owned() };
    table.members.push(MemberRecord {
        id: ProcessId(table.next_process),
        name: name.to_owned(),
        address: address.clone(),
        is_leaving: false,
        sites: partitions.zip(table.next_site..next_site).map(site).collect(),
    });
    (table.next_process, table.next_site) = (next_process, next_site);
    Ok(())
}

impl fmt::Display for MemberChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add(name, address) => write!(f, "adding {name} at {address}"),
            Self::Update(name, address) => write!(f, "moving {name} to {address}"),
            Self::Remove(name) => write!(f, "removing {name}"),
        }
    }
}
