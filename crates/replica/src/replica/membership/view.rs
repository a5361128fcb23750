//! What the membership and bootstrap components read, and never change.

use std::sync::Arc;

use crate::ids::{LogIndex, MemberId, ProcessId, Time};
use crate::replica::config::{ReplicaConfig, STANDING_MS};
use crate::replica::lineage::Lineage;
use crate::replica::message::Standing;
use crate::replica::node::Node;
use crate::types::introduction::Details;
use crate::types::members::MemberTable;

use super::contacts::Contacts;
use super::peers::Peers;
use super::registry::{Exclusion, Registry};
use crate::types::snapshot::TimestampLimits;
use crate::types::status::TimestampLimit;

pub fn member_processes(node: &Node) -> Vec<ProcessId> {
    let conf = node.log().conf_state();
    node.members().processes(&[&conf.voters[..], &conf.voters_outgoing, &conf.learners].concat())
}

/// A member that is at most this many entries behind the leader keeps up, whatever the rate.
const NEAR_ENTRIES: u64 = 64;
/// A link is missing after this many standings have failed to arrive.
const SILENT_INTERVALS: u64 = 4;

/// The processes of the shard, as this one sees them at one moment.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub config: &'a ReplicaConfig,
    pub peers: &'a Peers,
    pub contacts: &'a Contacts,
    pub registry: &'a Registry,
    pub now: Time,
    pub election_ms: u64,
    /// This process is shutting down.
    pub is_leaving: bool,
    pub exclusion: Option<Exclusion>,
    /// The host's database is complete.
    pub has_database: bool,
}

/// A process that has reported its standing, on a link or in an inquiry.
#[derive(Clone, Copy)]
pub struct Acquaintance<'a> {
    pub process: ProcessId,
    pub standing: &'a Standing,
    pub table: Option<&'a Arc<MemberTable>>,
}

impl<'a> Acquaintance<'a> {
    /// Its lineage, if that has begun and the process is not shutting down.
    pub fn lineage(&self) -> Option<&'a Lineage> {
        let (lineage, _) = self.standing.member.as_ref()?;
        (!self.standing.blank && !self.standing.leaving).then_some(lineage)
    }

    pub fn details(&self) -> Details {
        self.standing.details.unwrap_or_default()
    }

    pub fn is_live(&self) -> bool {
        self.lineage().is_some() && self.details().is_live
    }

    pub fn leads(&self) -> bool {
        self.is_live() && self.details().quorum_checks.is_some()
    }
}

impl<'a> View<'a> {
    pub fn acquaintances(&self) -> impl Iterator<Item = Acquaintance<'a>> {
        let linked = self.peers.connected().filter_map(|(process, peer)| {
            let standing = peer.standing.as_ref()?;
            let table = peer.table_in(standing.seat().map(|(lineage, _)| lineage));
            Some(Acquaintance { process, standing, table })
        });
        linked.chain(self.introduced())
    }

    /// The acquaintances that are known from inquiries.
    pub fn introduced(&self) -> impl Iterator<Item = Acquaintance<'a>> {
        let introductions = self.contacts.introductions();
        introductions.map(|(process, it)| Acquaintance {
            process,
            standing: &it.standing,
            table: it.table.as_ref(),
        })
    }

    pub fn ms_since(&self, then: Time) -> u64 {
        self.now.millis_since(then)
    }

    /// `ms`, or this many round trips if they take longer.
    pub fn at_least_round_trips(&self, round_trips: u64, ms: u64) -> u64 {
        ms.max(round_trips * self.peers.round_trip_ms())
    }

    /// A connected process that has sent nothing for this long is not merely idle.
    pub fn link_silence_ms(&self) -> u64 {
        (SILENT_INTERVALS * STANDING_MS).max(self.election_ms)
    }

    /// This process has been removed from the member table.
    pub fn is_removed(&self) -> bool {
        self.exclusion == Some(Exclusion::Removed)
    }

    /// This process is configured as a voter.
    pub fn may_vote(&self) -> bool {
        self.config.voters.contains(&self.config.me)
    }

    /// The member id that the connected incarnation of `process` has in this lineage.
    pub fn member_of(&self, process: ProcessId, lineage: u64) -> Option<MemberId> {
        self.peers.get(process)?.member_in(lineage)
    }

    /// The lowest limit among the members of `node`'s configuration.
    pub fn timestamp_limit(&self, node: &Node, limits: TimestampLimits) -> TimestampLimit {
        let own = TimestampLimit { timestamp: limits.own, process: self.config.me };
        let of_peer = |process| {
            let reported = self.peers.get(process)?.declarations.timestamp_limit;
            Some(TimestampLimit { timestamp: reported.unwrap_or(limits.unreported), process })
        };
        let others = member_processes(node).into_iter().filter_map(of_peer);
        others.fold(own, |lowest, it| if it.timestamp < lowest.timestamp { it } else { lowest })
    }

    /// Whether the host of a connected process has a watermark. `None` until it has said so.
    pub fn has_watermark(&self, process: ProcessId) -> Option<bool> {
        let peer = self.peers.get(process).filter(|peer| peer.run.is_some())?;
        Some(peer.standing.as_ref()?.has_watermark)
    }
}

/// The same with the Raft state of the leader.
#[derive(Clone, Copy)]
pub struct Leader<'a> {
    pub view: View<'a>,
    pub node: &'a Node,
    /// Where the log ended a moment ago, once it has led for long enough to know.
    pub recent_end: Option<LogIndex>,
}

impl Leader<'_> {
    /// A member that has acknowledged `matched` lacks only what is in flight.
    pub fn has_the_end(&self, matched: u64) -> bool {
        matched + NEAR_ENTRIES >= self.node.last_index().0
            || self.recent_end.is_some_and(|end| matched >= end.0)
    }
}
