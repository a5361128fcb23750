//! The messages on a link between processes of two shards: a kind in one byte, and then its fields.

use bytes::{BufMut as _, Bytes};

use super::epoch::Place;
use super::heartbeat::Heartbeat;
use super::report::{ShardMember, ShardReport};
use crate::types::reader::{Malformed, Reader};

const HELLO: u8 = 1;
const SUBSCRIBE: u8 = 2;
const REPORT: u8 = 3;
const HEARTBEAT: u8 = 4;

/// The first message in both directions. It is repeated after a change of members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The sender's shard, according to its cluster file.
    pub place: Place,
    /// The voters of that shard.
    pub voters: Vec<ShardMember>,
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
    /// From every voter, between processes of level 10 and later.
    Heartbeat(Heartbeat),
}

impl ClusterMessage {
    /// The bytes of the message.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(256);
        match self {
            Self::Hello(Hello { place, voters }) => {
                out.put_u8(HELLO);
                place.encode(&mut out);
                out.put_u32_le(voters.len() as u32);
                for voter in voters {
                    voter.encode(&mut out);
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
                Self::Hello(Hello { place, voters: rest.list(6, ShardMember::decode)? })
            }
            SUBSCRIBE => Self::Subscribe(rest.flag()?),
            REPORT => Self::Report(Box::new(ShardReport::decode(rest)?)),
            HEARTBEAT => Self::Heartbeat(Heartbeat::decode(rest)?),
            _ => return Err("an unknown message between shards"),
        };
        rest.ending_with(message)
    }
}
