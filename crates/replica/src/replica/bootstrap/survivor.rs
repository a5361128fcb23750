//! Decides whether a member may force a new cluster: continue alone, as the next generation of its
//! lineage, after more members were lost than the shard tolerates.
//!
//! The later generation wins. A member of an earlier one that meets it stops serving, because two
//! leaders would let two hosts execute. It keeps its data for the operator until it is restarted.

use crate::ids::ProcessId;
use crate::replica::config::STANDING_MS;
use crate::replica::membership::peers::Peer;
use crate::replica::membership::{Acquaintance, Exclusion, View};
use crate::replica::node::Node;

use super::identity::{may_still_begin, Identity};
use super::quorum::{sees_later_member, sees_majority, QuorumWatch};

/// A member that has been asked to force a new cluster.
pub struct Survivor<'a> {
    view: View<'a>,
    pub node: &'a Node,
    /// For how long it has seen neither a leader nor a majority.
    stuck_ms: u64,
    sees_a_majority: bool,
}

impl<'a> Survivor<'a> {
    pub fn new(node: &'a Node, identity: &Identity, quorum: &QuorumWatch, view: View<'a>) -> Self {
        let sees_a_majority = sees_majority(node, identity, &view);
        Self { view, node, stuck_ms: quorum.lost_ms(view.now), sees_a_majority }
    }

    /// The error says why it is refused.
    pub fn check(&self) -> Result<(), String> {
        self.check_state()?;
        // What the others have reported about their logs may be out of date.
        if self.stuck_ms < fresh_ms(&self.view) {
            return Err("the other members have only just become unreachable; ask again".into());
        }
        let is_silent = |peer: &Peer| {
            let is_old = self.view.ms_since(peer.standing_heard) > fresh_ms(&self.view);
            peer.standing.is_none() || peer.member_in(self.node.lineage().id).is_some() && is_old
        };
        match other_survivors(&self.view).find(|(_, peer)| is_silent(peer)) {
            Some((other, _)) => Err(format!(
                "{other} is connected but has not reported the end of its log \
                 recently; ask again, or stop it first"
            )),
            None => Ok(()),
        }
    }

    fn check_state(&self) -> Result<(), String> {
        let (view, node) = (&self.view, self.node);
        if view.is_removed() {
            return Err(
                "this process has been removed from the shard; choose another survivor".into()
            );
        }
        if !view.may_vote() {
            return Err(
                "this process is a learner, which never leads; choose a survivor that votes".into(),
            );
        }
        if view.is_leaving {
            return Err(
                "this replica is shutting down; restart it, or choose another survivor".into()
            );
        }
        if view.exclusion == Some(Exclusion::Replaced) {
            return Err("another machine has replaced this one; choose another survivor".into());
        }
        if view.exclusion == Some(Exclusion::Halted) {
            return Err("this lineage is halted; to keep it, run mako-raft resume first".into());
        }
        if view.exclusion == Some(Exclusion::Contradicted) {
            return Err("a leader has contradicted this replica's history; to keep it, run \
                 mako-raft resume first"
                .into());
        }
        if view.exclusion == Some(Exclusion::Superseded) {
            return Err(
                "another survivor has already forced a new cluster, which supersedes this \
                 one"
                .into(),
            );
        }
        if node.is_leader() || node.leader().is_some() {
            return Err("the shard has a leader, so no new cluster is needed".into());
        }
        let is_ours = |it: &Acquaintance| it.lineage().is_some_and(|it| it.id == node.lineage().id);
        if let Some(leader) = view.introduced().filter(is_ours).find(Acquaintance::leads) {
            return Err(format!("{} leads the shard, so no new cluster is needed", leader.process));
        }
        if !view.has_database {
            return Err(
                "this replica is a witness; choose a survivor with a complete database".into()
            );
        }
        if !node.knows_the_members() {
            return Err("this replica is still replaying its log, and does not know the current \
                 members; ask again"
                .into());
        }
        // This includes a replica that has just forced a new cluster and does not lead yet.
        if self.sees_a_majority {
            return Err(
                "a majority of the members is connected, so no new cluster is needed".into()
            );
        }
        if may_still_begin(node, view) {
            return Err("the processes that bootstrapped the shard with this one are connected; \
                 wait for the first election"
                .into());
        }
        if sees_later_member(node, view) {
            return Err("a connected member was admitted after the end of this log; choose that \
                 member as the survivor"
                .into());
        }
        if let Some(other) = better_survivor(node, view) {
            return Err(format!(
                "{other} is connected and has a longer log; choose it as the survivor, or stop \
                 it first"
            ));
        }
        Ok(())
    }
}

/// A standing that is younger than this is current.
fn fresh_ms(view: &View) -> u64 {
    view.at_least_round_trips(2, 2 * STANDING_MS)
}

/// A connected member whose log would win an election against this one's, and may hold committed
/// logs that this one lacks. A witness does not count, because it cannot serve.
pub fn better_survivor(node: &Node, view: &View) -> Option<ProcessId> {
    let members =
        other_survivors(view).filter(|(_, peer)| peer.member_in(node.lineage().id).is_some());
    let standings = members.filter_map(|(process, peer)| Some((peer.standing.as_ref()?, process)));
    let log_ends =
        standings.filter(|(its, _)| !its.is_witness).map(|(its, process)| (its.log_end, process));
    log_ends.filter(|&(log_end, _)| log_end > node.log_end()).max().map(|(_, process)| process)
}

fn other_survivors<'a>(view: &View<'a>) -> impl Iterator<Item = (ProcessId, &'a Peer)> {
    let voters = &view.config.voters;
    view.peers
        .connected()
        .filter(move |(process, peer)| voters.contains(process) && !peer.is_leaving())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{LogIndex, Term};
    use crate::replica::membership::fixture::{lineage, member, standing, World};
    use crate::replica::message::Standing;

    fn survivor<'a>(world: &'a World, node: &'a Node, stuck_ms: u64) -> Survivor<'a> {
        Survivor { view: world.view(), node, stuck_ms, sees_a_majority: false }
    }

    #[test]
    fn a_brief_loss_of_the_majority_is_not_enough() {
        let world = World::new(0);
        let node = world.node(lineage(7, 3));
        let is_allowed = |ms| survivor(&world, &node, ms).check().is_ok();
        assert_eq!([999, 1_000].map(is_allowed), [false, true]);
        let connected = Survivor { sees_a_majority: true, ..survivor(&world, &node, 9_000) };
        assert!(connected.check().is_err_and(|why| why.contains("majority")));
    }

    #[test]
    fn a_longer_log_wins_unless_it_is_a_witness() {
        for (is_witness, better) in [(false, Some(ProcessId(2))), (true, None)] {
            let mut world = World::new(0);
            let log_end = (Term(1), LogIndex(5));
            world.connect(
                2,
                Standing { is_witness, log_end, ..standing(Some((lineage(7, 3), member(2)))) },
            );
            assert_eq!(better_survivor(&world.node(lineage(7, 3)), &world.view()), better);
        }
    }
}
