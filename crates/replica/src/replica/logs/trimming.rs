//! Drops the entries that nobody needs long before the Raft log reaches its memory limit, so that
//! their memory is reused instead of new pages being touched.
//!
//! A replica trims only if something else can rebuild a member: its data directory, or a snapshot
//! that the leader could save. Trimming never gives up a member that the leader waits for, and
//! never spills. Both happen only at the limit (`retention.rs`).

use std::collections::BTreeMap;

use crate::ids::{LogIndex, ProcessId, RunId};
use crate::replica::config::Limits;
use crate::replica::membership::peers::{Peer, Peers};
use crate::replica::membership::View;
use crate::replica::node::Node;
use crate::types::snapshot::Advert;
use crate::types::snapshot::SaveAbility;

/// The log may take this fraction of its limit for members that are unlikely to return.
const UNLIKELY_SHARE: usize = 8;

/// The last entry that may be dropped, as far as the other members are concerned.
#[derive(Clone, Copy, Debug)]
pub struct Unneeded {
    by_anyone: LogIndex,
    /// Ignores the members that are unlikely to return.
    by_expected: LogIndex,
}

impl Unneeded {
    fn through(index: LogIndex) -> Self {
        Self { by_anyone: index, by_expected: index }
    }

    /// Each index up to which entries may be dropped, with the size that the log keeps anyway.
    pub fn steps(self, own: OwnNeeds, limits: &Limits) -> [(LogIndex, usize); 2] {
        let delivered = own.delivered_everywhere.min(own.delivered);
        let limit = own.kept_after.map_or(delivered, |index| index.min(delivered));
        let share = (limits.log_memory_bytes / UNLIKELY_SHARE).max(limits.log_tail_bytes);
        [(self.by_anyone.min(limit), limits.log_tail_bytes), (self.by_expected.min(limit), share)]
    }
}

/// What keeps entries in memory even if every member has stored them.
#[derive(Clone, Copy, Debug)]
pub struct OwnNeeds {
    /// What the leader allows all members to drop.
    pub delivered_everywhere: LogIndex,
    pub delivered: LogIndex,
    /// A save, a load or a stored snapshot needs the entries after this one.
    pub kept_after: Option<LogIndex>,
}

/// What a replica remembers about peers that may be away when it decides.
#[derive(Debug, Default)]
pub struct Trimmer {
    /// The last incarnation of each process that has shown snapshot callbacks.
    loaders: BTreeMap<ProcessId, RunId>,
    /// The last leader other than this replica.
    predecessor: Option<ProcessId>,
}

impl Trimmer {
    /// Called on each tick.
    pub fn observe<'a>(
        &mut self,
        node: &Node,
        peers: &Peers,
        adverts: impl Iterator<Item = (ProcessId, &'a Advert)>,
    ) {
        for (process, advert) in adverts {
            let has_callbacks = advert.ability != SaveAbility::Unable || advert.need.is_some();
            let run = peers.get(process).and_then(|peer| peer.run).filter(|_| has_callbacks);
            self.loaders.extend(run.map(|run| (process, run)));
        }
        if !node.is_leader() {
            self.predecessor = peers.leader_of(node).or(self.predecessor);
        }
    }

    pub fn predecessor(&self) -> Option<ProcessId> {
        self.predecessor
    }

    /// Every other process could be given a log start and load a snapshot.
    pub fn can_all_load(&self, peers: &Peers) -> bool {
        let can_load = |(process, peer): (ProcessId, &Peer)| {
            self.loaders.get(&process).is_some_and(|&run| peer.last_run == Some(run))
        };
        peers.all().all(can_load)
    }

    /// `None` if this replica cannot tell what the others need.
    pub fn unneeded(
        &self,
        node: &Node,
        leaders_advert: Option<&Advert>,
        view: &View,
    ) -> Option<Unneeded> {
        if node.is_leader() {
            Some(self.unneeded_by_followers(node, view))
        } else if node.log().has_older() {
            Some(Unneeded::through(node.last_index()))
        } else {
            // It may be elected, so it keeps whatever its leader keeps.
            Some(Unneeded::through(leaders_advert?.entries_after))
        }
    }

    fn unneeded_by_followers(&self, node: &Node, view: &View) -> Unneeded {
        let mut unneeded = Unneeded::through(node.last_index());
        for member in node.configured_members() {
            let Some(peer) = view.peers.get(member.process) else { continue };
            let is_recent =
                peer.was_heard_before_refusing(&member, view.now, view.config.timing.absent_ms);
            // A connected member that has been outrun needs the entries after its log start.
            let is_connected = is_recent && peer.run.is_some();
            if !is_connected && (node.log().has_older() || node.has_outrun(member.id)) {
                continue;
            }
            // This is 0 until it has answered this leader, and it may need all that is left.
            let matched = node.matched(member.id);
            // Growing the whole log for a crashed leader would slow down every failover.
            let has_crashed_as_leader = peer.has_ended
                && matched == LogIndex(0)
                && self.predecessor == Some(member.process);
            unneeded.by_anyone = unneeded.by_anyone.min(matched);
            if is_recent && !has_crashed_as_leader {
                unneeded.by_expected = unneeded.by_expected.min(matched);
            }
        }
        unneeded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps(
        everywhere: u64,
        delivered: u64,
        kept_after: Option<u64>,
        memory: usize,
    ) -> [(u64, usize); 2] {
        let unneeded = Unneeded { by_anyone: LogIndex(30), by_expected: LogIndex(60) };
        let own = OwnNeeds {
            delivered_everywhere: LogIndex(everywhere),
            delivered: LogIndex(delivered),
            kept_after: kept_after.map(LogIndex),
        };
        let limits = Limits { log_memory_bytes: memory, log_tail_bytes: 10, ..Limits::default() };
        unneeded.steps(own, &limits).map(|(index, bytes)| (index.0, bytes))
    }

    #[test]
    fn a_member_that_is_unlikely_to_return_keeps_only_a_share_of_the_memory() {
        assert_eq!(steps(99, 99, None, 800), [(30, 10), (60, 100)]);
        assert_eq!(steps(99, 99, None, 16), [(30, 10), (60, 10)]);
    }

    #[test]
    fn entries_stay_until_they_are_delivered_and_no_snapshot_needs_them() {
        for limited in
            [steps(40, 99, None, 800), steps(99, 40, None, 800), steps(99, 99, Some(40), 800)]
        {
            assert_eq!(limited, [(30, 10), (40, 100)]);
        }
        assert_eq!(steps(99, 99, Some(20), 800), [(20, 10), (20, 100)]);
    }
}
