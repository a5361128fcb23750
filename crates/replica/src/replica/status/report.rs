//! The status of a replica and of its peers.

use raft::StateRole;

use crate::ids::{LogIndex, MemberId, ProcessId};
use crate::replica::bootstrap::evidence;
use crate::replica::membership::peers::Peer;
use crate::replica::membership::Exclusion;
use crate::replica::node::Node;
use crate::replica::output::{PeerView, Role, Status};
use crate::replica::phase::Phase;
use crate::replica::{membership, snapshot};
use crate::types::link::REFUSAL_MS;

use super::stalls;
use super::view::View;
use super::waits::{advice, waits_for};

pub fn report(view: &View) -> Status {
    let (shard, followers) = (&view.shard, view.followers.as_ref());
    let (snapshot, transfer) =
        snapshot::report(view.snapshots, view.history.spilled_bytes(), &view.snapshot_view);
    let assessment = followers.map(|it| it.assessment());
    let mut status = Status {
        election_ms: shard.election_ms,
        role_kind: view.role,
        role: view.role.as_str(),
        delivered: view.dispatcher.delivered_index(),
        lost_accepted: view.snapshots.database.has_lost_logs(),
        waits_for: waits_for(view),
        advice: advice(view),
        contradiction: view.fork().and_then(|it| it.report()),
        leaving: shard.is_leaving,
        restored: view.has_forced_new_cluster,
        absent: followers.map(|it| it.leading.absent.members()).unwrap_or_default(),
        is_witness: view.phase.node().is_some() && !shard.has_database,
        survives: assessment.as_ref().map(|it| it.survives()),
        assessment,
        is_recoverable: view.is_recoverable,
        transfer,
        snapshot,
        stalls: stalls::diagnose(view),
        refused_messages: shard.peers.refused_messages,
        leader_changes: shard.peers.leaders.saturating_sub(1),
        connected: shard.peers.connected_processes(),
        ..Status::default()
    };
    if let Some(node) = view.phase.node() {
        add_raft_state(&mut status, node, view);
    }
    status
}

pub fn role(
    phase: &Phase,
    exclusion: Option<Exclusion>,
    is_suspended: bool,
    has_database: bool,
) -> Role {
    let node = match phase {
        _ if exclusion == Some(Exclusion::Removed) => return Role::Removed,
        Phase::Stopped => return Role::Stopped,
        _ if exclusion == Some(Exclusion::Replaced) => return Role::Replaced,
        Phase::Bootstrapping(_) => return Role::Unformed,
        Phase::Member(node) => node,
    };
    match node.role() {
        _ if exclusion == Some(Exclusion::Superseded) => Role::Superseded,
        _ if exclusion == Some(Exclusion::Halted) => Role::Halted,
        StateRole::Leader => Role::Leader,
        _ if is_suspended => Role::Suspended,
        StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
        StateRole::Follower if !node.is_voter() => Role::Learner,
        StateRole::Follower if !has_database => Role::Witness,
        StateRole::Follower => Role::Follower,
    }
}

fn add_raft_state(status: &mut Status, node: &Node, view: &View) {
    let (shard, conf, lineage) = (&view.shard, node.log().conf_state(), node.lineage());
    let leader = if node.is_leader() { Some(shard.config.me) } else { shard.peers.leader_of(node) };
    status.term = node.term();
    status.leader = leader.filter(|_| shard.exclusion.is_none_or(|it| it == Exclusion::Superseded));
    status.commit = node.commit_index();
    status.last = node.last_index();
    status.droppable = view.retention.droppable();
    status.first_in_memory = LogIndex(node.log().first_in_memory());
    status.log_bytes = node.log().bytes();
    status.voters = node.members().processes(&conf.voters);
    status.learners = node.members().processes(&conf.learners);
    status.member = Some(node.id());
    status.voter_members = conf.voters.iter().filter_map(|&id| MemberId::new(id)).collect();
    // raft-rs keeps them in no order.
    status.voter_members.sort_unstable();
    status.changing_members =
        !conf.voters_outgoing.is_empty() || (node.is_leader() && !node.may_change_members());
    status.foreign = shard.peers.connected().filter(|(_, it)| it.is_foreign_to(lineage.id)).count();
    if shard.exclusion.is_none() && !view.is_on_hold && !node.is_blank() {
        status.rival = evidence::live_rival(lineage, shard).map(|(_, lineage)| lineage);
    }
    status.lineage = Some((lineage.generation, lineage.id));
}

/// What this process knows about each of the others.
pub fn peers(node: Option<&Node>, view: &membership::View) -> Vec<PeerView> {
    let own_leader = node.filter(|node| node.is_leader());
    let (leads, leader) = (own_leader.is_some(), node.and_then(|node| view.peers.leader_of(node)));
    let acknowledged = |process: ProcessId| {
        let (node, conf) = (own_leader?, own_leader?.log().conf_state());
        let mut members =
            conf.voters.iter().chain(&conf.learners).filter_map(|&id| node.members().get(id));
        let member = members.find(|member| member.process == process)?;
        node.progress(member.id).map(|progress| LogIndex(progress.matched))
    };
    let describe = |(process, peer): (ProcessId, &Peer)| {
        // Only a leader and its followers report to each other, so other reports are out of date.
        let report = peer.report.filter(|_| leads || leader == Some(process));
        let standing = peer.standing.as_ref().filter(|standing| standing.member.is_some());
        let is_witness = report.map(|it| it.is_witness).or(standing.map(|it| it.is_witness));
        let acknowledged = acknowledged(process);
        let refusal =
            peer.refusal.as_ref().filter(|(at, _)| view.now.millis_since(*at) < REFUSAL_MS);
        PeerView {
            process,
            is_connected: peer.run.is_some(),
            has_complete_database: is_witness.map(|is_witness| !is_witness),
            acknowledged,
            delivered: report.filter(|_| leads).map(|report| report.delivered),
            round_trips: peer.round_trips.took(),
            link: peer.link,
            refusal: refusal.map(|(_, why)| why.clone()),
            flow: peer.flow.status(leads, view.config.limits.window_bounds(), view.now),
            lag_entries: node
                .zip(acknowledged)
                .map(|(it, has)| it.last_index().0.saturating_sub(has.0)),
        }
    };
    view.peers.all().filter(|(process, _)| *process != view.config.me).map(describe).collect()
}
