//! The messages on a link between processes of two shards: a kind in one byte, and then its fields.

use bytes::{BufMut as _, Bytes};

use super::epoch::Place;
use super::heartbeat::Heartbeat;
use super::put_text;
use super::report::{ShardMember, ShardReport};
use crate::types::reader::{Malformed, Reader};

const HELLO: u8 = 1;
const SUBSCRIBE: u8 = 2;
const REPORT: u8 = 3;
const HEARTBEAT: u8 = 4;
const REFUSAL: u8 = 5;
const OPEN_CHANNEL: u8 = 6;
const BACKED_UP: u8 = 7;

/// The first message in both directions. It is repeated after a change of members or lineage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The sender's shard, according to its cluster file.
    pub place: Place,
    /// The voters of that shard.
    pub voters: Vec<ShardMember>,
    /// It is optional only in the encoding.
    pub identity: Option<ShardIdentity>,
}

/// What tells a shard from one that has the same place in a copy of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardIdentity {
    /// Its `raft.shard_name`.
    pub name: Option<String>,
    /// `None` while the sender is empty.
    pub lineage: Option<u64>,
}

impl ShardIdentity {
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(self.name.is_some().into());
        if let Some(name) = &self.name {
            put_text(out, name);
        }
        out.put_u8(self.lineage.is_some().into());
        if let Some(lineage) = self.lineage {
            out.put_u64_le(lineage);
        }
    }

    fn decode(rest: &mut Reader) -> Result<Self, Malformed> {
        Ok(Self {
            name: rest.optional(Reader::cluster_text)?,
            lineage: rest.optional(Reader::u64)?,
        })
    }
}

/// Turns a new connection into a channel for the host's calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelRequest {
    /// The caller's shard.
    pub from: Place,
    /// Its lineage.
    pub lineage: u64,
    /// The shard whose leader it means to reach.
    pub to_shard: u16,
    /// The cluster epoch that it executes.
    pub epoch: u64,
    /// The host's own number for the channel.
    pub tag: u32,
}

/// The side that has dialled subscribes, and the other side reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterMessage {
    /// See [`Hello`].
    Hello(Hello),
    /// Whether the sender wants reports, which it does while it leads.
    Subscribe(bool),
    /// From a leader.
    Report(Box<ShardReport>),
    /// From every voter.
    Heartbeat(Heartbeat),
    /// Why the side that has dialled is not believed. It holds until the next heartbeat.
    Refusal(String),
    /// In place of the first hello.
    OpenChannel(ChannelRequest),
    /// All parts of a backup of the cluster have been stored.
    BackedUp,
}

impl ClusterMessage {
    /// The bytes of the message.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(256);
        match self {
            Self::Hello(Hello { place, voters, identity }) => {
                out.put_u8(HELLO);
                place.encode(&mut out);
                out.put_u32_le(voters.len() as u32);
                for voter in voters {
                    voter.encode(&mut out);
                }
                if let Some(identity) = identity {
                    identity.encode(&mut out);
                }
            }
            &Self::Subscribe(wants_reports) => out.extend([SUBSCRIBE, wants_reports.into()]),
            Self::Report(report) => {
                out.put_u8(REPORT);
                report.encode(&mut out);
            }
            Self::Heartbeat(heartbeat) => {
                out.put_u8(HEARTBEAT);
                heartbeat.encode(&mut out);
            }
            &Self::OpenChannel(ChannelRequest { ref from, lineage, to_shard, epoch, tag }) => {
                out.put_u8(OPEN_CHANNEL);
                from.encode(&mut out);
                out.put_u64_le(lineage);
                out.put_u16_le(to_shard);
                out.put_u64_le(epoch);
                out.put_u32_le(tag);
            }
            Self::BackedUp => out.put_u8(BACKED_UP),
            Self::Refusal(cause) => {
                out.put_u8(REFUSAL);
                put_text(&mut out, cause);
            }
        }
        out
    }

    /// The reverse of [`ClusterMessage::encode`].
    ///
    /// # Errors
    /// What is wrong with the bytes.
    pub fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let rest = &mut Reader::new(bytes);
        let message = match rest.u8()? {
            HELLO => {
                let place = Place::decode(rest)?;
                let voters = rest.list(6, ShardMember::decode)?;
                let identity = (!rest.rest().is_empty()).then(|| ShardIdentity::decode(rest));
                Self::Hello(Hello { place, voters, identity: identity.transpose()? })
            }
            SUBSCRIBE => Self::Subscribe(rest.flag()?),
            REPORT => Self::Report(Box::new(ShardReport::decode(rest)?)),
            HEARTBEAT => Self::Heartbeat(Heartbeat::decode(rest)?),
            OPEN_CHANNEL => Self::OpenChannel(ChannelRequest {
                from: Place::decode(rest)?,
                lineage: rest.u64()?,
                to_shard: rest.u16()?,
                epoch: rest.u64()?,
                tag: rest.u32()?,
            }),
            BACKED_UP => Self::BackedUp,
            REFUSAL => Self::Refusal(rest.cluster_text()?),
            _ => return Err("an unknown message between shards"),
        };
        rest.ending_with(message)
    }
}
