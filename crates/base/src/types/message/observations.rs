//! The part of a standing with the member's history, its links and its drain.
//!
//! A standing precedes every Raft message on a link, reaches all peers, and is repeated. These facts
//! therefore need no acknowledgement, and no recovery after a change of leader.

use bytes::{BufMut as _, BytesMut};

use crate::types::cluster::put_text;
use crate::types::ids::{ProcessId, Term};
use crate::types::lineage::history::TermTable;
use crate::types::reader::{Malformed, Reader};

/// What a member has observed about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observations {
    /// Its current term.
    pub term: Term,
    /// Its committed history.
    pub history: TermTable,
    /// That history contradicts a leader's, so the member takes no part in the shard.
    pub is_contradicted: bool,
    /// Its Raft log is on disk, so as a leader it does not stop at `raft.log_memory_bytes`.
    pub has_disk: bool,
    /// Its links.
    pub links: LinkReport,
    /// The operator is about to stop it.
    pub is_drained: bool,
    /// It asks to be drained, or has been, under this number.
    pub drain_request: Option<u64>,
    /// From a leader: the requests that it has granted.
    pub drain_grants: Vec<u64>,
}

/// The links of one process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkReport {
    /// The processes of its own shard that it has heard recently, in ascending order.
    pub heard: Vec<ProcessId>,
    /// Those to which its entries or snapshots have recently stalled, in ascending order.
    pub stalled: Vec<ProcessId>,
    /// The other shards, except those to whose leader and voters it has links.
    pub shards: Vec<ShardReach>,
}

impl LinkReport {
    /// Whether it has a working link to this process of its own shard.
    pub fn reaches(&self, process: ProcessId) -> bool {
        self.heard.contains(&process) && !self.stalled.contains(&process)
    }

    /// Whether stalled links would keep its entries from a majority of `voters` if `leader` vanished.
    #[inline]
    pub fn stalls_without(&self, leader: Option<ProcessId>, voters: &[ProcessId]) -> bool {
        let others = || voters.iter().copied().filter(|&it| Some(it) != leader);
        self.stalled.iter().any(|&stalled| others().any(|it| it == stalled))
            && others().filter(|&it| self.reaches(it)).count() < voters.len() / 2
    }

    /// `None` if every link to that shard works.
    pub fn reach(&self, shard: u16) -> Option<&ShardReach> {
        self.shards.iter().find(|it| it.shard == shard)
    }

    /// Whether it has a link to the voter `name` of `shard`, or without a name to any of them.
    pub fn is_linked_to(&self, shard: u16, name: Option<&str>) -> bool {
        self.reach(shard).is_none_or(|reach| {
            reach.unlinked.as_ref().is_some_and(|it| !it.iter().any(|it| Some(&**it) == name))
        })
    }

    /// Its link to the leader of `shard`.
    pub fn leader(&self, shard: u16) -> LeaderLink {
        self.reach(shard).map_or(LeaderLink::Working, |it| it.leader)
    }
}

/// What one voter can reach of another shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardReach {
    /// The other shard.
    pub shard: u16,
    /// The voters to which it has no link, whether or not they run. `None` if it has a link to none.
    pub unlinked: Option<Vec<String>>,
    /// Its link to the leader.
    pub leader: LeaderLink,
}

/// The link from one voter to the leader of another shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderLink {
    /// The two hear each other.
    Working,
    /// The shard has a leader, but the link does not work.
    Missing,
    /// The voter has not heard of a leader.
    Unknown,
}

impl Observations {
    pub(in crate::types) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.term.0);
        self.history.encode(out);
        let flags =
            [self.is_contradicted, self.has_disk, self.is_drained, self.drain_request.is_some()];
        out.put_slice(&flags.map(u8::from));
        if let Some(number) = self.drain_request {
            out.put_u64_le(number);
        }
        out.put_u32_le(self.drain_grants.len() as u32);
        for &number in &self.drain_grants {
            out.put_u64_le(number);
        }
        for processes in [&self.links.heard, &self.links.stalled] {
            out.put_u32_le(processes.len() as u32);
            for process in processes {
                out.put_u16_le(process.0);
            }
        }
        out.put_u32_le(self.links.shards.len() as u32);
        for reach in &self.links.shards {
            out.put_u16_le(reach.shard);
            out.put_slice(&[reach.leader as u8, reach.unlinked.is_some().into()]);
            if let Some(names) = &reach.unlinked {
                out.put_u32_le(names.len() as u32);
                names.iter().for_each(|name| put_text(out, name));
            }
        }
    }

    pub(in crate::types) fn decode(rest: &mut Reader) -> Result<Self, Malformed> {
        let reach = |it: &mut Reader| {
            use LeaderLink::{Missing, Unknown, Working};
            let (shard, leader) =
                (it.u16()?, [Working, Missing, Unknown].get(usize::from(it.u8()?)));
            let leader = *leader.ok_or("an unknown state of a link")?;
            Ok(ShardReach { shard, leader, unlinked: it.optional(Reader::names)? })
        };
        Ok(Self {
            term: Term(rest.u64()?),
            history: TermTable::decode(rest)?,
            is_contradicted: rest.flag()?,
            has_disk: rest.flag()?,
            is_drained: rest.flag()?,
            drain_request: rest.optional(Reader::u64)?,
            drain_grants: rest.list(8, Reader::u64)?,
            links: LinkReport {
                heard: rest.list(2, |it| it.u16().map(ProcessId))?,
                stalled: rest.list(2, |it| it.u16().map(ProcessId))?,
                shards: rest.cluster_shards(reach)?,
            },
        })
    }
}
