//! The state of a shard in its cluster, and the entries that change it.
//!
//! ```text
//! entry:   TAG u8 | kind u8 | epoch u64 | the rest
//! join:    place
//! open:    cut u64 | floor u64 | count u32 | count x (lineage u64, seal u64)
//! release: released u64 | promised u64
//! place:   shard u16 | shards u16 | length u16 | name | 8 zero bytes
//! ```
//!
//! Numbers are little-endian. The other control entries are told apart by their lengths, so each of
//! these is longer than 20 bytes. A seal has no entry of its own: in a cluster, a takeover is an
//! ordinary seal and a clean stop is a planned one.

use std::fmt;

use bytes::{BufMut as _, Bytes};

use super::{put_text, SHARDS_MAX};
use crate::types::checksum::xxh3;
use crate::types::reader::{Malformed, Reader};

const JOIN: u8 = 1;
const OPEN: u8 = 2;
const RELEASE: u8 = 3;

/// Which shard of which cluster this is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The name of the cluster.
    pub name: String,
    /// The position in the cluster file, from 0.
    pub shard: u16,
    /// The number of shards.
    pub shards: u16,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shard {} of {} in the cluster \"{}\"", self.shard, self.shards, self.name)
    }
}

impl Place {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u16_le(self.shard);
        out.put_u16_le(self.shards);
        put_text(out, &self.name);
        out.put_u64_le(0);
    }

    pub(super) fn decode(rest: &mut Reader) -> Result<Self, Malformed> {
        let place = Self { shard: rest.u16()?, shards: rest.u16()?, name: rest.cluster_text()? };
        let is_valid = place.shard < place.shards && usize::from(place.shards) <= SHARDS_MAX;
        (is_valid && rest.u64()? == 0).then_some(place).ok_or("an impossible shard of a cluster")
    }
}

/// How an epoch has ended in one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seal {
    /// The shard's watermark, or [`Seal::PLANNED`].
    pub watermark: u64,
    /// The highest timestamp of its logs, its promises and the epoch's floor.
    pub highest: u64,
    /// Its last release.
    pub released: u64,
}

impl Seal {
    /// Everything that the shard has executed is committed, so it does not limit the cut.
    pub const PLANNED: u64 = u64::MAX;

    /// See [`Seal::PLANNED`].
    pub fn is_planned(self) -> bool {
        self.watermark == Self::PLANNED
    }

    pub(super) fn encode(seal: Option<Self>, out: &mut Vec<u8>) {
        out.put_u8(seal.is_some().into());
        for number in seal.iter().flat_map(|it| [it.watermark, it.highest, it.released]) {
            out.put_u64_le(number);
        }
    }

    pub(super) fn decode(rest: &mut Reader) -> Result<Option<Self>, Malformed> {
        rest.optional(|it| {
            Ok(Self { watermark: it.u64()?, highest: it.u64()?, released: it.u64()? })
        })
    }
}

/// One shard as it was when an epoch was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Participant {
    /// Its lineage.
    pub lineage: u64,
    /// A checksum of the seal from which the opening was computed.
    pub seal: u64,
}

impl Participant {
    /// A shard that `mako-raft restore --grow` has added, and that has not been in any epoch.
    pub const ADDED: Self = Self { lineage: 0, seal: 0 };

    /// A shard of this lineage that has sealed `epoch`.
    pub fn new(lineage: u64, epoch: u64, seal: Seal) -> Self {
        let numbers = [epoch, seal.watermark, seal.highest, seal.released];
        Self { lineage, seal: xxh3(numbers.map(u64::to_le_bytes).as_flattened()) }
    }
}

/// The start of an epoch. It is the same in every shard. The default is that of epoch 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Opening {
    /// The number of the epoch.
    pub epoch: u64,
    /// The earlier transactions above this timestamp are dropped, unless they have been released.
    pub cut: u64,
    /// The timestamps of the epoch lie above this one.
    pub floor: u64,
    /// By shard.
    pub shards: Vec<Participant>,
}

impl Opening {
    /// The number of shards for which the data was written, if a restore has just added others.
    pub fn grown_from(&self) -> Option<usize> {
        self.shards.iter().position(|shard| *shard == Participant::ADDED)
    }

    /// Identifies the opening, because the numbers of epochs repeat after a restore.
    pub fn checksum(&self) -> u64 {
        let mut bytes = Vec::new();
        self.encode(&mut bytes);
        xxh3(&bytes)
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        for number in [self.epoch, self.cut, self.floor] {
            out.put_u64_le(number);
        }
        out.put_u32_le(self.shards.len() as u32);
        for shard in &self.shards {
            out.put_u64_le(shard.lineage);
            out.put_u64_le(shard.seal);
        }
    }

    pub(super) fn decode(rest: &mut Reader) -> Result<Self, Malformed> {
        let (epoch, cut, floor) = (rest.u64()?, rest.u64()?, rest.u64()?);
        let shards = rest.list(16, |it| Ok(Participant { lineage: it.u64()?, seal: it.u64()? }))?;
        let is_valid = cut <= floor && shards.len() <= SHARDS_MAX && epoch <= u64::MAX / 2;
        is_valid.then_some(Self { epoch, cut, floor, shards }).ok_or("an impossible cluster epoch")
    }
}

/// What the Raft log of one shard says about its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterEpoch {
    /// As it was when the shard joined.
    pub place: Place,
    /// The last one.
    pub opening: Opening,
    /// The transactions up to this timestamp are committed in every shard, and can be replayed.
    pub released: u64,
    /// Present from the end of this epoch until the next opening.
    pub seal: Option<Seal>,
}

impl ClusterEpoch {
    pub(in crate::types) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.place.encode(&mut out);
        self.opening.encode(&mut out);
        out.put_u64_le(self.released);
        Seal::encode(self.seal, &mut out);
        out
    }

    pub(in crate::types) fn decode(rest: &mut Reader) -> Result<Self, Malformed> {
        let (place, opening) = (Place::decode(rest)?, Opening::decode(rest)?);
        Ok(Self { place, opening, released: rest.u64()?, seal: Seal::decode(rest)? })
    }
}

/// A control entry that only a shard of a cluster has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterEntry {
    /// Seals epoch 0, in which the shard has had no calls from others and has followed the rules of
    /// a single shard.
    Join(Place),
    /// Decides the held logs, and begins the next epoch.
    Open(Opening),
    /// The cluster watermark has risen, or the host is paused.
    Release {
        /// The entry is void in any other epoch.
        epoch: u64,
        /// The cluster watermark.
        released: u64,
        /// A promise for all partitions, or 0.
        promised: u64,
    },
}

impl ClusterEntry {
    /// The first byte, which no member table has.
    const TAG: u8 = 0xc1;

    /// Whether the body of a control entry is one of these.
    pub fn is_encoded_in(body: &[u8]) -> bool {
        body.len() > 20 && body[0] == Self::TAG
    }

    /// The layout above.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![Self::TAG];
        match self {
            Self::Join(place) => {
                out.put_u8(JOIN);
                out.put_u64_le(0);
                place.encode(&mut out);
            }
            Self::Open(opening) => {
                out.put_u8(OPEN);
                opening.encode(&mut out);
            }
            &Self::Release { epoch, released, promised } => {
                out.put_u8(RELEASE);
                for number in [epoch, released, promised] {
                    out.put_u64_le(number);
                }
            }
        }
        out
    }

    pub(in crate::types) fn decode(body: &[u8]) -> Result<Self, Malformed> {
        let rest = &mut Reader::new(Bytes::copy_from_slice(&body[1..]));
        let entry = match rest.u8()? {
            JOIN if rest.u64()? == 0 => Self::Join(Place::decode(rest)?),
            OPEN => Self::Open(Opening::decode(rest)?),
            RELEASE => {
                Self::Release { epoch: rest.u64()?, released: rest.u64()?, promised: rest.u64()? }
            }
            _ => return Err("an unknown entry of a cluster"),
        };
        rest.ending_with(entry)
    }
}
