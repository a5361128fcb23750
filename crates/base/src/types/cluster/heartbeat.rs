//! What every voter tells the voters of another shard, so that both know which links work.

use bytes::BufMut as _;

use super::put_text;
use crate::types::reader::{Malformed, Reader};

/// A heartbeat is sent after each change, and repeated at this interval.
pub const HEARTBEAT_MS: u64 = 500;

/// The link names the sender.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Heartbeat {
    /// The sender's Raft term.
    pub term: u64,
    /// The leader of its shard, if it knows one.
    pub leader: Option<String>,
    /// The voters of its shard.
    pub voters: Vec<String>,
    /// The voters of the receiver's shard that it hears.
    pub hears: Vec<String>,
}

impl Heartbeat {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.term);
        out.put_u8(self.leader.is_some().into());
        if let Some(leader) = &self.leader {
            put_text(out, leader);
        }
        for names in [&self.voters, &self.hears] {
            out.put_u32_le(names.len() as u32);
            names.iter().for_each(|name| put_text(out, name));
        }
    }

    pub(super) fn decode(rest: &mut Reader) -> Result<Self, Malformed> {
        Ok(Self {
            term: rest.u64()?,
            leader: rest.optional(Reader::cluster_text)?,
            voters: rest.names()?,
            hears: rest.names()?,
        })
    }
}
