//! Names the replicas that keep a leader from committing.

use crate::ids::ProcessId;
use crate::replica::host::Impediment;
use crate::replica::leader::Followers;
use crate::replica::lineage::Member;
use crate::replica::node::Node;
use crate::replica::output::WaitsFor;
use crate::types::disk::DiskState;
use crate::types::snapshot::{Advert, DatabaseState, Stall};

use super::view::View;
use super::waits::waits_for;

/// Commits count as stalled after this time, or four round trips if that is longer.
const STALL_MS: u64 = 250;

/// The causes of a stall, or nothing if commits proceed or this replica does not lead.
pub fn diagnose(view: &View) -> Vec<Stall> {
    let Some(Followers { node, leading, .. }) = view.followers else { return Vec::new() };
    let own = |reason| vec![Stall { process: view.shard.config.me, reason }];
    let policy = view.snapshots;
    let stalled_ms = leading.stalled_ms(view.shard.now);
    let is_at_standstill = leading.applies.standstill_ms().is_some();
    match waits_for(view) {
        _ if view.space_wait.is_some() => {
            let stall = |process| Stall { process, reason: "is short of disk space" };
            short_of_space(view).map(stall).collect()
        }
        _ if view.impediments.has(Impediment::Adopting) => {
            own("is preparing the snapshot that the others need")
        }
        _ if policy.saver.wants_pause() => own("is paused to save, because no follower can"),
        _ if policy.pause.is_active() => own("has paused its host"),
        _ if view.impediments.has(Impediment::Saving) => {
            own("was elected while it is saving a snapshot")
        }
        _ if view.impediments.has(Impediment::AwaitsSubstitute) => {
            own("is not clean and waits for a replica that is")
        }
        WaitsFor::Database => own("leads without a complete database"),
        WaitsFor::HandOver => own("is transferring leadership"),
        _ if is_at_standstill && policy.saver.is_in_callbacks() => {
            own("delivers no logs until its host has saved a snapshot")
        }
        _ if !is_at_standstill && stalled_ms < view.shard.at_least_round_trips(4, STALL_MS) => {
            Vec::new()
        }
        _ if view.impediments.has(Impediment::WrongCluster) => {
            own("has the wrong cluster file, or none")
        }
        _ if view.history.is_blocked() => own("cannot spill its backlog (raft.spill_bytes)"),
        WaitsFor::SlowMember | WaitsFor::NeededMember => {
            let holding = view.retention.holding();
            let member = holding.and_then(|holding| node.members().get(holding.member.get()));
            let usual = "has not delivered the log that fills raft.log_memory_bytes";
            member.map(|member| follower(view, member.process, usual)).into_iter().collect()
        }
        _ if node.commit_index() == node.last_index() => own("is waiting for its log callbacks"),
        _ => {
            let usual = "does not acknowledge entries; check its disk, callbacks and network";
            let mut stalls: Vec<Stall> =
                lagging_voters(node).map(|it| follower(view, it.process, usual)).collect();
            if node.next_commit_awaits_disk() {
                stalls.extend(own("is waiting for its disk"));
            }
            stalls
        }
    }
}

/// The connected voters, including this one, whose disks are short of space.
pub fn short_of_space<'a>(view: &'a View) -> impl Iterator<Item = ProcessId> + 'a {
    view.shard.config.voters.iter().copied().filter(|&voter| match view.shard.peers.get(voter) {
        Some(peer) => peer.disk.is_some_and(|it| it.state == DiskState::ShortOfSpace),
        None => view.impediments.has(Impediment::ShortOfSpace),
    })
}

fn lagging_voters(node: &Node) -> impl Iterator<Item = &Member> {
    let voters = node.log().conf_state().voters.iter().filter_map(|&id| node.members().get(id));
    voters.filter(|member| member.id != node.id() && node.matched(member.id) <= node.commit_index())
}

fn follower(view: &View, process: ProcessId, usual: &'static str) -> Stall {
    let peer = view.shard.peers.get(process).filter(|peer| peer.run.is_some());
    let health = peer.and_then(|it| it.report?.health);
    let reason = match view.snapshots.sources.get(process) {
        _ if peer.is_none() => "is not connected",
        // It has taken the entries, so a backlog is not the cause.
        _ if health.is_some_and(|it| it.waits_for_disk) => usual,
        Some(Advert { database: DatabaseState::Loading, .. }) => {
            "is loading a snapshot or replaying after it, and does not keep up with the log"
        }
        Some(Advert { backlog_after: Some(_), .. }) => {
            "is saving a snapshot or replaying after it, and cannot store more entries"
        }
        _ => usual,
    };
    Stall { process, reason }
}
