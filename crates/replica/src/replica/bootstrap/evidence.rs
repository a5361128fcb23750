//! Signs that the shard exists, or may exist, among the processes that this one can reach.

use crate::ids::ProcessId;
use crate::replica::lineage::Lineage;
use crate::replica::membership::{Acquaintance, View};
use crate::types::introduction::Presence;

/// A voter of a lineage that has begun. It counts even if the files of this process lack it.
pub fn reachable_voter(view: &View) -> Option<ProcessId> {
    // A process that was down during its removal or replacement still considers itself a voter.
    let is_outdated = |it: &Acquaintance| {
        view.registry.table().is_some_and(|table| {
            table.get(it.process).is_none() && it.process.0 < table.next_process
                || table.has_replaced(it.process, it.standing.address(), it.standing.seat())
        })
    };
    let counts = |it: &Acquaintance| {
        it.lineage().is_some() && it.details().is_active_voter && (it.is_live() || !is_outdated(it))
    };
    view.acquaintances().find(counts).map(|it| it.process)
}

/// This process can reach members of a lineage, and none of them has seen its first election.
pub fn are_all_members_blank(view: &View) -> bool {
    let mut members = view.acquaintances().filter(|it| it.lineage().is_some()).peekable();
    members.peek().is_some() && members.all(|it| it.standing.blank)
}

/// An empty peer that can reach such a voter, or has a [`peer_in_other_shard`]. Peers never pass this
/// on, so it ends with that process.
pub fn peer_beside_voter(view: &View) -> Option<ProcessId> {
    view.peers.connected().find_map(|(process, peer)| {
        peer.standing.as_ref()?.details?.reaches_voter.then_some(process)
    })
}

/// A listed peer whose address answers with a lineage, but with other files or another shard name.
/// That may be this very shard, before someone edited the files.
pub fn peer_in_other_shard(view: &View) -> Option<ProcessId> {
    let mut peers = view.peers.all().map(|(process, _)| process);
    peers.find(|&peer| view.contacts.presence(peer) == Some(Presence::OtherShard))
}

/// No link shows what runs at the address of `peer`. A process of that name may have dialled in from
/// another machine.
pub fn is_unknown(peer: ProcessId, view: &View) -> bool {
    let is_elsewhere = |address: u64| {
        view.registry.current().is_some_and(|it| it.address_digest(peer) != Some(address))
    };
    view.peers.get(peer).is_some_and(|it| {
        it.standing.as_ref().is_none_or(|its| its.address().is_some_and(is_elsewhere))
    })
}

/// A voter that has neither reported its lineage nor been found absent. The result of an inquiry
/// also settles the question if it is among `accepted`.
pub fn unanswered_voter(view: &View, accepted: &[Presence]) -> Option<ProcessId> {
    let is_settled = |presence: Presence| {
        matches!(presence, Presence::Absent | Presence::Introduced) || accepted.contains(&presence)
    };
    view.config.voters.iter().copied().filter(|_| view.config.start.inquires).find(|&voter| {
        is_unknown(voter, view) && !view.contacts.presence(voter).is_some_and(is_settled)
    })
}

/// An ancestor is no rival, because it gives way when the two meet.
pub fn is_rival(ours: &Lineage, theirs: u64) -> bool {
    theirs != ours.id && !ours.ancestors.contains(&theirs)
}

/// A process of a rival lineage that has a leader or can elect one, and the id of that lineage.
pub fn live_rival(ours: &Lineage, view: &View) -> Option<(ProcessId, u64)> {
    view.acquaintances().find_map(|it| {
        let theirs = it.lineage()?.id;
        (it.is_live() && is_rival(ours, theirs)).then_some((it.process, theirs))
    })
}
