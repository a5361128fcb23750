//! The names in an archive. They say what each file holds, so that a listing opens none of them.
//!
//! ```text
//! chain-NUMBER-REASON-LINEAGE-ID/
//!     NUMBER_FIRST-LAST_TIME_ID.backup
//!     NUMBER-NUMBER_AFTER-THROUGH_FROM-TO_ID.increment
//! ```
//!
//! Times are milliseconds since 1970. The random id tells a chain's files from those of any other.

use std::fmt;

use super::increment::IncrementHeader;
use crate::backup::format::NUMBER_MAX;
use crate::ids::LogIndex;

/// Why a chain was begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The archive was empty.
    Start,
    /// No replica had the next entries any more.
    Gap,
    /// A database was adopted.
    Adoption,
    /// The shard has another lineage.
    Lineage,
    /// The shard has other entries than the archive.
    Contradiction,
    /// The archiver's clock was set back.
    Clock,
    /// The last increment could not be read.
    Damage,
}

impl Reason {
    const ALL: [Self; 7] = {
        use Reason::{Adoption, Clock, Contradiction, Damage, Gap, Lineage, Start};
        [Start, Gap, Adoption, Lineage, Contradiction, Clock, Damage]
    };

    /// As in the name of the chain.
    pub fn word(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Gap => "gap",
            Self::Adoption => "adoption",
            Self::Lineage => "lineage",
            Self::Contradiction => "contradiction",
            Self::Clock => "clock",
            Self::Damage => "damage",
        }
    }
}

/// The name of a directory with one uninterrupted history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChainName {
    /// Chains are numbered from 1.
    pub number: u64,
    /// Why it does not continue the one before.
    pub reason: Reason,
    /// The lineage of its entries.
    pub lineage: u64,
    /// A random number.
    pub id: u32,
}

impl ChainName {
    /// The reverse of `to_string`.
    pub fn parse(text: &str) -> Option<Self> {
        let ["chain", number, reason, lineage, id] = *text.split('-').collect::<Vec<_>>() else {
            return None;
        };
        let name = Self {
            number: decimal(number)?,
            reason: Reason::ALL.into_iter().find(|it| it.word() == reason)?,
            lineage: u64::from_str_radix(lineage, 16).ok()?,
            id: u32::from_str_radix(id, 16).ok()?,
        };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for ChainName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { number, reason, lineage, id } = self;
        write!(f, "chain-{number:06}-{}-{lineage:016x}-{id:08x}", reason.word())
    }
}

/// The name of an ordinary backup in a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupName {
    /// A chain's backups are numbered from 1.
    pub number: u64,
    /// The first entry at which a restore from it can stop.
    pub first: LogIndex,
    /// Its last entry.
    pub last: LogIndex,
    /// It serves every time in the chain from this one on.
    pub time: u64,
    /// The id of its chain.
    pub chain: u32,
}

impl BackupName {
    /// Whether no restore to this backup's time, or to a later one, needs that increment.
    pub fn replaces(&self, increment: &IncrementName) -> bool {
        increment.chain == self.chain && increment.through <= self.last && increment.to < self.time
    }
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { number, first, last, time, chain } = self;
        write!(f, "{number:06}_{first}-{last}_{time}_{chain:08x}.backup")
    }
}

/// The name of an increment, which summarizes its header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IncrementName {
    /// Its number twice, or the first and the last of those that it was merged from.
    pub numbers: (u64, u64),
    /// The entry before its first.
    pub after: LogIndex,
    /// Its last entry.
    pub through: LogIndex,
    /// When its first confirmation ended.
    pub from: u64,
    /// When its last confirmation ended.
    pub to: u64,
    /// The id of its chain.
    pub chain: u32,
}

impl IncrementName {
    /// The name for the increment with this header.
    pub fn of(header: &IncrementHeader) -> Self {
        let IncrementHeader { chain, numbers, after, .. } = *header;
        let (first, last) = (header.commits[0], header.last_commit());
        Self { numbers, after, through: last.index, from: first.ended, to: last.ended, chain }
    }
}

impl fmt::Display for IncrementName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { numbers: (first, last), after, through, from, to, chain } = self;
        write!(f, "{first:09}-{last:09}_{after}-{through}_{from}-{to}_{chain:08x}.increment")
    }
}

/// The name of a file in a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileName {
    /// A backup.
    Backup(BackupName),
    /// An increment.
    Increment(IncrementName),
}

impl FileName {
    /// Accepts exactly what `to_string` writes for either kind.
    pub fn parse(text: &str) -> Option<Self> {
        let (numbers, rest) = text.rsplit_once('_')?;
        let (chain, extension) = rest.split_once('.')?;
        let chain = u32::from_str_radix(chain, 16).ok()?;
        let numbers: Vec<u64> = numbers.split(['-', '_']).map(decimal).collect::<Option<_>>()?;
        match (extension, &numbers[..]) {
            ("backup", &[number, first, last, time]) if first <= last => {
                let (first, last) = (LogIndex(first), LogIndex(last));
                let name = BackupName { number, first, last, time, chain };
                (name.to_string() == text).then_some(Self::Backup(name))
            }
            ("increment", &[first, last, after, through, from, to])
                if (1..=last).contains(&first) && after <= through && from <= to =>
            {
                let (after, through) = (LogIndex(after), LogIndex(through));
                let name =
                    IncrementName { numbers: (first, last), after, through, from, to, chain };
                (name.to_string() == text).then_some(Self::Increment(name))
            }
            _ => None,
        }
    }

    /// The id of the chain to which the file belongs.
    pub fn chain(&self) -> u32 {
        match self {
            Self::Backup(name) => name.chain,
            Self::Increment(name) => name.chain,
        }
    }

    /// About when it was written.
    pub fn time(&self) -> u64 {
        match self {
            Self::Backup(name) => name.time,
            Self::Increment(name) => name.to,
        }
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Backup(name) => name.fmt(f),
            Self::Increment(name) => name.fmt(f),
        }
    }
}

fn decimal(text: &str) -> Option<u64> {
    text.parse().ok().filter(|&number| number <= NUMBER_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_names_are_accepted() {
        let chain = "chain-000002-gap-00000000000000ff-0000000a";
        assert_eq!(ChainName::parse(chain).map(|it| it.reason), Some(Reason::Gap));
        assert_eq!(ChainName::parse(&format!("{chain} (copy)")), None);
        let increment = "000000003-000000004_10-12_1000-2000_0000000a.increment";
        for name in ["000001_5-9_1000_0000000a.backup", increment] {
            assert_eq!(FileName::parse(name).map(|it| it.chain()), Some(10));
            for other in [format!("{name}.1.partial"), format!("0{name}"), name.to_uppercase()] {
                assert_eq!(FileName::parse(&other), None, "{other}");
            }
        }
        assert_eq!(FileName::parse(&increment.replace("10-12", "12-10")), None);
    }
}
