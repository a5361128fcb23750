//! Builds the leader's view of the members, by which it judges changes of the member table.

use crate::ids::{LogIndex, MemberId, ProcessId};
use crate::replica::node::Node;
use crate::types::assessment::{Assessment, StopRefusal};

use super::registry::LeaderView;
use super::safety::MemberHealth;
use super::Leader;

/// The leader's own state.
#[derive(Clone, Copy)]
pub struct Own {
    pub applied: LogIndex,
    /// The first entry of its term.
    pub first_index: LogIndex,
    pub led_ms: u64,
    /// The log is in memory, and only a follower can save a clean snapshot.
    pub needs_follower: bool,
}

pub fn leader_view(leader: &Leader, own: Own, assessment: &Assessment) -> LeaderView {
    let Leader { node, view, .. } = leader;
    let conf = node.log().conf_state();
    let processes = view.config.voters.iter().chain(&view.config.learners);
    LeaderView {
        me: view.config.me,
        term: node.term(),
        applied: own.applied,
        is_settled: own.applied >= own.first_index
            && node.may_change_members()
            && conf.voters_outgoing.is_empty(),
        knows_health: own.led_ms >= view.election_ms,
        lineage: node.lineage().id,
        is_successor: node.lineage().generation > 1,
        needs_follower: own.needs_follower,
        inherited: LogIndex(node.lineage().inherited),
        members: processes.map(|&process| member_health(leader, assessment, process)).collect(),
    }
}

/// The member of `process` that is removed first: a learner, if it has one.
pub fn member_of(node: &Node, process: ProcessId) -> Option<MemberId> {
    let conf = node.log().conf_state();
    let ids = [&conf.learners[..], &conf.voters].concat();
    node.members().of_process(&ids, process, None).next()
}

fn member_health(leader: &Leader, assessment: &Assessment, process: ProcessId) -> MemberHealth {
    let Leader { node, view, .. } = leader;
    let conf = node.log().conf_state();
    let voter = node.members().of_process(&conf.voters, process, None).next();
    let member = voter.or(node.members().of_process(&conf.learners, process, None).next());
    let assessed = assessment.voters.iter().find(|voter| voter.process == process);
    let seat = if view.config.voters.contains(&process) { voter } else { member };
    let own = MemberHealth {
        seat,
        address: view.registry.first().and_then(|table| table.address_digest(process)),
        process,
        is_configured: member.is_some(),
        votes: voter.is_some(),
        is_reachable: true,
        keeps_up: true,
        is_witness: !view.has_database,
        shortfall: assessed.and_then(|voter| voter.shortfall),
        is_drained: assessed.is_some_and(|voter| voter.is_drained),
        is_needed_for_links: assessment.can_stop(&[process]) == Err(StopRefusal::Links),
    };
    let Some(peer) = view.peers.get(process) else { return own };
    let matched = member.and_then(|id| node.progress(id)).map(|progress| progress.matched);
    MemberHealth {
        is_reachable: member.is_some()
            && peer.member_in(node.lineage().id) == member
            && peer.heard.is_some_and(|heard| view.ms_since(heard) < view.election_ms)
            && !peer.is_leaving(),
        address: peer.standing.as_ref().and_then(|standing| standing.address()),
        keeps_up: matched.is_some_and(|matched| {
            leader.has_the_end(matched) && view.registry.is_covered_by(LogIndex(matched))
        }),
        is_witness: peer.report.is_some_and(|it| it.is_witness),
        ..own
    }
}
