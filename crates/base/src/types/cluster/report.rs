//! What the leader of a shard tells the leaders of the others.

use bytes::BufMut as _;

use super::epoch::{Opening, Participant, Seal};
use super::put_text;
use crate::types::reader::{Malformed, Reader};

/// A process of some shard of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct ShardMember {
    /// Its name in that shard. Processes of the same name are in the same region.
    pub name: String,
    /// Its host name or address.
    pub host: String,
    /// The port on which it replicates.
    pub port: u16,
}

impl ShardMember {
    /// The process `name`, which replicates at this host and port.
    pub fn new(name: &str, host: &str, port: u16) -> Self {
        Self { name: name.to_owned(), host: host.to_owned(), port }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_text(out, &self.name);
        put_text(out, &self.host);
        out.put_u16_le(self.port);
    }

    pub(super) fn decode(rest: &mut Reader) -> Result<Self, Malformed> {
        Ok(Self { name: rest.cluster_text()?, host: rest.cluster_text()?, port: rest.u16()? })
    }
}

/// How far a leader is with the backup that ends at the next opening.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum BackupStage {
    /// No backup has been requested in this epoch.
    #[default]
    Unrequested,
    /// It is obtaining a snapshot.
    Preparing,
    /// The epoch ends once all shards are ready.
    Ready,
    /// This shard will have no part, so the others drop theirs.
    Cancelled,
}

/// The incarnations of the leaders in the sender's epoch, given by their [tags](crate::ids::RunId::tag).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Incarnations {
    /// The sender.
    pub own: u32,
    /// By shard, once the sender executes the epoch: the leaders with which it began.
    pub partners: Vec<u32>,
    /// The sender's lineage was forced after the epoch had been opened.
    pub is_forced: bool,
    /// The sender's host accepts channels.
    pub accepts_channels: bool,
}

/// The opening, the seal and the watermark are committed, so a report may be lost, repeated or stale.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardReport {
    /// The shard's lineage.
    pub lineage: u64,
    /// The sender's Raft term.
    pub term: u64,
    /// It rises with each report of one term.
    pub number: u64,
    /// The start of the shard's epoch.
    pub opening: Opening,
    /// Its end.
    pub seal: Option<Seal>,
    /// The shard's own watermark.
    pub watermark: u64,
    /// The highest timestamp that the sender's host has used.
    pub clock: u64,
    /// The sender.
    pub leader: ShardMember,
    /// Its host is ready to execute this epoch.
    pub executes: bool,
    /// The names of the voters that could lead, in the shard's order.
    pub regions: Vec<String>,
    /// An operator has asked for all leaders to move here.
    pub requested_region: Option<String>,
    /// See [`BackupStage`].
    pub backup: BackupStage,
    /// `None` until the sender has begun to coordinate.
    pub incarnations: Option<Incarnations>,
}

impl ShardReport {
    /// The sender's incarnation, or 0 if it names none.
    pub fn incarnation(&self) -> u32 {
        self.incarnations.as_ref().map_or(0, |it| it.own)
    }

    /// See [`Incarnations::accepts_channels`].
    pub fn accepts_channels(&self) -> bool {
        self.incarnations.as_ref().is_some_and(|it| it.accepts_channels)
    }

    /// The shard as the next opening lists it, once it has sealed.
    pub fn participant(&self) -> Option<Participant> {
        self.seal.map(|seal| Participant::new(self.lineage, self.opening.epoch, seal))
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        for number in [self.lineage, self.term, self.number, self.watermark, self.clock] {
            out.put_u64_le(number);
        }
        self.opening.encode(out);
        Seal::encode(self.seal, out);
        self.leader.encode(out);
        out.put_u8(self.executes.into());
        out.put_u32_le(self.regions.len() as u32);
        for region in &self.regions {
            put_text(out, region);
        }
        out.put_u8(self.requested_region.is_some().into());
        if let Some(region) = &self.requested_region {
            put_text(out, region);
        }
        out.put_u8(self.backup as u8);
        if let Some(Incarnations { own, partners, is_forced, accepts_channels }) =
            &self.incarnations
        {
            out.put_u32_le(*own);
            out.put_u32_le(partners.len() as u32);
            partners.iter().for_each(|&it| out.put_u32_le(it));
            out.put_u8((*is_forced).into());
            out.put_u8((*accepts_channels).into());
        }
    }

    pub(super) fn decode(rest: &mut Reader) -> Result<Self, Malformed> {
        Ok(Self {
            lineage: rest.u64()?,
            term: rest.u64()?,
            number: rest.u64()?,
            watermark: rest.u64()?,
            clock: rest.u64()?,
            opening: Opening::decode(rest)?,
            seal: Seal::decode(rest)?,
            leader: ShardMember::decode(rest)?,
            executes: rest.flag()?,
            regions: rest.list(2, Reader::cluster_text)?,
            requested_region: rest.optional(Reader::cluster_text)?,
            backup: match rest.u8()? {
                0 => BackupStage::Unrequested,
                1 => BackupStage::Preparing,
                2 => BackupStage::Ready,
                3 => BackupStage::Cancelled,
                _ => return Err("an unknown stage of a backup"),
            },
            incarnations: match rest.rest() {
                [] => None,
                _ => Some(Incarnations {
                    own: rest.u32()?,
                    partners: rest.cluster_shards(Reader::u32)?,
                    is_forced: rest.flag()?,
                    accepts_channels: rest.flag()?,
                }),
            },
        })
    }
}
