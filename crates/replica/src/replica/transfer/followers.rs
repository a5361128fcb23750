//! Describes the connected members as candidates for a transfer.

use crate::ids::{LogIndex, ProcessId};
use crate::replica::disk::Judgement;
use crate::replica::logs::retention::Retention;
use crate::replica::membership::peers::{Peer, Peers};
use crate::replica::membership::View;
use crate::replica::node::Node;
use crate::replica::snapshot::Sources;

use super::context::Follower;

/// `paused_for` is the target for which the host is being paused.
/// `keeps_up` tells whether a member that has delivered an index is close behind the leader.
pub fn followers(
    node: &Node,
    view: &View,
    (sources, paused_for): (&Sources, Option<ProcessId>),
    (retention, disks): (&Retention, &Judgement),
    keeps_up: impl Fn(LogIndex) -> bool,
) -> Vec<Follower> {
    let follower = |(process, peer): (ProcessId, &Peer)| {
        let member = peer.member_in(node.lineage().id)?;
        let advert = sources.get(process);
        Some(Follower {
            process,
            member,
            is_voter: node.has_voter(member),
            heard: peer.heard,
            is_shutting_down: peer.is_leaving(),
            is_being_removed: view.registry.is_leaving(process),
            is_drained: peer.is_drained(),
            has_stalled_links: peer.observations().is_some_and(|it| {
                it.links.stalls_without(Some(view.config.me), &view.config.voters)
            }),
            takes_logs: peer.disk.is_none_or(|it| it.state.takes_logs()),
            had_disk_fault: disks.is_shunned(process),
            matched: node.progress(member).map(|progress| LogIndex(progress.matched)),
            is_outrun: node.has_outrun(member),
            was_abandoned: retention.has_abandoned(member),
            report: peer.report,
            keeps_delivering: peer.report.is_some_and(|report| keeps_up(report.delivered)),
            keeps_appending: node.matched(member) >= node.commit_index()
                || keeps_up(node.matched(member)),
            has_backlog: advert.is_some_and(|advert| advert.holds_backlog()),
            has_watermark: view.has_watermark(process) == Some(true),
            is_paused_for: paused_for == Some(process),
        })
    };
    view.peers.connected().filter_map(follower).collect()
}

/// The connected peers that have not acknowledged the entries before the start of this log.
pub fn outrun_peers(node: &Node, peers: &Peers) -> Vec<ProcessId> {
    let is_outrun = |peer: &Peer| {
        let matched = peer.member_in(node.lineage().id).map_or(0, |id| node.matched(id).0);
        matched + 1 < node.log().first_kept()
    };
    peers.connected().filter(|(_, peer)| is_outrun(peer)).map(|(process, _)| process).collect()
}
