//! What a process reveals about its lineage, also to processes with which it has no link.
//!
//! An *inquiry* is a short connection on which two processes exchange an [`Introduction`]. It works
//! in either direction, and between processes that do not list each other.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use bytes::{BufMut as _, BytesMut};

use crate::types::lineage::history::TermTable;
use crate::types::members::MemberTable;
use crate::types::message::Standing;
use crate::types::reader::{Malformed, Reader};
use crate::types::status::words;

/// `raft.bootstrap`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BootstrapMode {
    /// The voters create the shard once all of them are connected and empty.
    #[default]
    Auto,
    /// Only `mako-raft init` creates the shard.
    Manual,
}

words!(BootstrapMode {
    Auto => "auto",
    Manual => "manual",
});

/// How an inquiry ended. Of the results for several addresses, the highest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Presence {
    /// No process of this shard can be reached at the address.
    Absent,
    /// The connection stayed open without an answer, as with a frozen process.
    Silent,
    /// The process has other files. Either it has this shard's name, or its release does not say
    /// whether it has a lineage.
    OtherFiles,
    /// A process of this shard refused, because its release knows no inquiries.
    EarlierRelease,
    /// The process has sent its introduction.
    Introduced,
    /// The process has a lineage, but another fingerprint or another shard name.
    OtherShard,
}

/// What each side of an inquiry sends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Introduction {
    /// Its lineage, and its part in it.
    pub standing: Standing,
    /// The members of that lineage. A process without a lineage sends none.
    pub table: Option<Arc<MemberTable>>,
    /// The committed history of a member. Releases up to 0.5.0 neither send nor read it.
    pub history: Option<TermTable>,
}

/// Whether a lineage may serve. Its members adopt the highest value that any of them has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mandate {
    /// It was bootstrapped automatically, so it may be an accident.
    Automatic,
    /// It has met an older lineage that is alive, and accepts no logs.
    Halted,
    /// An operator has created, restored, forced or resumed it. It is never halted.
    Commanded,
}

impl Mandate {
    const WORDS: [(Self, &str); 3] =
        [(Self::Automatic, "automatic"), (Self::Halted, "halted"), (Self::Commanded, "commanded")];
}

/// How and when a lineage was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Creation {
    /// Whether it may serve.
    pub mandate: Mandate,
    /// By the wall clock of the process that created it.
    pub unix_ms: u64,
    /// By monotonic clocks. This is a lower bound, because it stops while all members are down.
    pub age_ms: u64,
}

/// The part of a standing that earlier releases lack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Details {
    /// The [digest](crate::types::members::Address::digest) of the address at which it was started.
    pub address: Option<u64>,
    /// The operator has asked this empty process to create the shard.
    pub has_init: bool,
    /// It is a configured voter, and has not been removed, replaced, superseded or halted.
    pub is_active_voter: bool,
    /// It has a leader, or is connected to enough voters to elect one.
    pub is_live: bool,
    /// It has been restored, and is waiting before it leads for the first time.
    pub is_on_hold: bool,
    /// This empty process can itself reach a voter of a lineage, or a shard with other files at a
    /// listed address.
    pub reaches_voter: bool,
    /// On a leader: the election timeouts for which it has kept its quorum in this term.
    pub quorum_checks: Option<u64>,
    /// `None` if an earlier release created the lineage.
    pub creation: Option<Creation>,
}

impl Details {
    /// The same without the values that grow with time.
    pub fn timeless(self) -> Self {
        let creation = self.creation.map(|creation| Creation { age_ms: 0, ..creation });
        Self { creation, quorum_checks: self.quorum_checks.map(|_| 0), ..self }
    }

    pub(in crate::types) fn encode(&self, out: &mut BytesMut) {
        let flags = [
            self.has_init,
            self.is_active_voter,
            self.is_live,
            self.is_on_hold,
            self.reaches_voter,
        ];
        out.put_slice(&flags.map(u8::from));
        for number in [self.address, self.quorum_checks] {
            out.put_u8(number.is_some().into());
            if let Some(number) = number {
                out.put_u64_le(number);
            }
        }
        out.put_u8(self.creation.is_some().into());
        if let Some(creation) = self.creation {
            out.put_u8(creation.mandate as u8);
            out.put_u64_le(creation.unix_ms);
            out.put_u64_le(creation.age_ms);
        }
    }

    pub(in crate::types) fn decode(rest: &mut Reader) -> Result<Self, Malformed> {
        let number = |rest: &mut Reader| rest.flag()?.then(|| rest.u64()).transpose();
        let creation = |rest: &mut Reader| -> Result<Creation, Malformed> {
            let known = Mandate::WORDS.get(usize::from(rest.u8()?)).ok_or("an unknown mandate")?;
            Ok(Creation { mandate: known.0, unix_ms: rest.u64()?, age_ms: rest.u64()? })
        };
        Ok(Self {
            has_init: rest.flag()?,
            is_active_voter: rest.flag()?,
            is_live: rest.flag()?,
            is_on_hold: rest.flag()?,
            reaches_voter: rest.flag()?,
            address: number(rest)?,
            quorum_checks: number(rest)?,
            creation: rest.flag()?.then(|| creation(rest)).transpose()?,
        })
    }
}

/// What a data directory holds about its lineage besides the Raft log. Earlier releases ignore it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LineageRecord {
    /// The record is void if the Raft log belongs to another lineage.
    pub lineage: u64,
    /// As it was when the record was stored.
    pub creation: Creation,
    /// The [owner](MemberTable::owner) of the table with which this member began.
    pub table_owner: Option<u32>,
}

impl LineageRecord {
    /// The name of the record's file in a data directory.
    pub const FILE_NAME: &str = "LINEAGE";
}

impl fmt::Display for LineageRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Creation { mandate, unix_ms, age_ms } = self.creation;
        writeln!(
            f,
            "lineage {:016x}\nmandate {}",
            self.lineage,
            Mandate::WORDS[mandate as usize].1
        )?;
        writeln!(f, "created_unix_ms {unix_ms}\nage_ms {age_ms}")?;
        self.table_owner.map_or(Ok(()), |owner| writeln!(f, "table_owner {owner:08x}"))
    }
}

impl FromStr for LineageRecord {
    type Err = String;

    /// Unknown keys are ignored, so that a later release can add some.
    fn from_str(text: &str) -> Result<Self, String> {
        let value = |key: &str| text.lines().find_map(|it| it.strip_prefix(key)?.strip_prefix(' '));
        let invalid = |key: &str| format!("the value of {key} is missing or not valid");
        let number = |key: &str, radix: u32| {
            value(key)
                .and_then(|it| u64::from_str_radix(it, radix).ok())
                .ok_or_else(|| invalid(key))
        };
        let mandate = Mandate::WORDS.into_iter().find(|(_, word)| value("mandate") == Some(word));
        let owner = value("table_owner").map(|digits| u32::from_str_radix(digits, 16));
        Ok(Self {
            lineage: number("lineage", 16)?,
            creation: Creation {
                mandate: mandate.ok_or_else(|| invalid("mandate"))?.0,
                unix_ms: number("created_unix_ms", 10)?,
                age_ms: number("age_ms", 10)?,
            },
            table_owner: owner.transpose().map_err(|_| invalid("table_owner"))?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::GroupId;
    use crate::types::samples::seed;
    use crate::types::wire::{decode_introduction, encode_introduction};

    const CREATION: Creation = Creation { mandate: Mandate::Halted, unix_ms: 17, age_ms: 5 };

    #[test]
    fn a_record_has_a_stable_text() {
        let text = "lineage 00000000000000ab\nmandate halted\ncreated_unix_ms 17\nage_ms 5\n\
                    table_owner 0000000c\n";
        let record = LineageRecord { lineage: 0xab, creation: CREATION, table_owner: Some(12) };
        assert_eq!(record.to_string(), text);
        assert_eq!(format!("{text}later 1\n").parse(), Ok(record));
        assert!(text[..40]
            .parse::<LineageRecord>()
            .is_err_and(|it| it.contains("created_unix_ms")));
    }

    #[test]
    fn an_introduction_survives_the_wire_and_no_part_of_it_passes_for_the_whole() {
        let (address, creation) = (Some(9), Some(CREATION));
        let details = Details { address, creation, is_live: true, ..Details::default() };
        let standing = Standing { details: Some(details), ..Standing::default() };
        let introduction = Introduction { standing, table: Some(Arc::new(seed(3))), history: None };
        let bytes = encode_introduction(GroupId(2), &introduction);
        assert_eq!(decode_introduction(bytes.clone()), Ok((GroupId(2), introduction.clone())));
        assert!((0..bytes.len()).all(|end| decode_introduction(bytes.slice(..end)).is_err()));

        let extended = Introduction { history: Some(TermTable::default()), ..introduction };
        let longer = encode_introduction(GroupId(2), &extended);
        assert!(longer.starts_with(&bytes), "an earlier release reads only this part");
        assert_eq!(decode_introduction(longer), Ok((GroupId(2), extended)));
    }
}
