//! What the membership and bootstrap components read, and never change.

use crate::ids::{Level, Levels, LogIndex, MemberId, ProcessId, Time};
use crate::replica::config::ReplicaConfig;
use crate::replica::node::Node;

use super::peers::Peers;
use super::registry::Registry;

/// A member that is at most this many entries behind the leader keeps up, whatever the rate.
const NEAR_ENTRIES: u64 = 64;

/// The processes of the shard, as this one sees them at one moment.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub config: &'a ReplicaConfig,
    pub peers: &'a Peers,
    pub registry: &'a Registry,
    pub now: Time,
    pub election_ms: u64,
    /// To the most distant connected process.
    pub round_trip_ms: u64,
    /// This process is shutting down.
    pub is_leaving: bool,
    /// A later generation of its lineage has taken over.
    pub is_superseded: bool,
    /// The host's database is complete.
    pub has_database: bool,
}

impl View<'_> {
    pub fn ms_since(&self, then: Time) -> u64 {
        self.now.millis_since(then)
    }

    /// `ms`, or this many round trips if they take longer.
    pub fn at_least_round_trips(&self, round_trips: u64, ms: u64) -> u64 {
        ms.max(round_trips * self.round_trip_ms)
    }

    /// This process has been removed from the member table.
    pub fn is_removed(&self) -> bool {
        self.registry.is_removed(self.config.me)
    }

    /// This process is configured as a voter.
    pub fn may_vote(&self) -> bool {
        self.config.voters.contains(&self.config.me)
    }

    /// The member id that the connected incarnation of `process` has in this lineage.
    pub fn member_of(&self, process: ProcessId, lineage: u64) -> Option<MemberId> {
        self.peers.get(process)?.member_in(lineage)
    }

    /// Every member of `node`'s configuration supports `level`.
    pub fn all_support(&self, node: &Node, level: Level) -> bool {
        let supports = |levels: Levels| levels.contains(level);
        // An absent process counts as what it was, because its next incarnation is no older.
        let knows = |process: &ProcessId| match self.peers.get(*process) {
            Some(peer) => peer.levels.is_some_and(supports),
            None => supports(self.config.levels),
        };
        let conf = node.log().conf_state();
        let ids = [&conf.voters[..], &conf.voters_outgoing, &conf.learners].concat();
        node.members().processes(&ids).iter().all(knows)
    }

    /// No member can be given a log start yet, although all of them support it.
    pub fn can_raise_the_level(&self, node: &Node) -> bool {
        node.level() < Level::LOG_STARTS && self.all_support(node, Level::LOG_STARTS)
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
