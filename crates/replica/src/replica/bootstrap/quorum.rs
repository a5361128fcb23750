//! Whether a member is connected to enough voters for an election, and for how long it has not been.

use crate::ids::{MemberId, ProcessId, Time};
use crate::replica::config::majority_of;
use crate::replica::membership::View;
use crate::replica::node::Node;

use super::identity::Identity;

/// Measures how long a member has had neither a leader nor a majority.
#[derive(Debug, Default)]
pub struct QuorumWatch {
    lost_at: Option<Time>,
}

impl QuorumWatch {
    pub fn tick(&mut self, node: &Node, identity: &Identity, view: &View) {
        // Without the current configuration it cannot tell what a majority is.
        let knows_voters = || {
            node.knows_the_members() && view.exclusion.is_none() && !sees_later_member(node, view)
        };
        let is_lost =
            node.leader().is_none() && knows_voters() && !sees_majority(node, identity, view);
        self.lost_at = is_lost.then(|| self.lost_at.unwrap_or(view.now));
    }

    /// The member has left its lineage.
    pub fn reset(&mut self) {
        self.lost_at = None;
    }

    pub fn is_lost(&self) -> bool {
        self.lost_at.is_some()
    }

    pub fn lost_ms(&self, now: Time) -> u64 {
        self.lost_at.map_or(0, |at| now.millis_since(at))
    }
}

/// A majority of the voters is connected, counting this member, and in a joint configuration also
/// one of the outgoing voters. The first election needs more.
pub fn sees_majority(node: &Node, identity: &Identity, view: &View) -> bool {
    if node.is_blank() && !identity.are_enough_to_begin(node, view) {
        return false;
    }
    let is_here =
        |&id: &MemberId| id == node.id() || view.peers.process_of(node.lineage().id, id).is_some();
    let conf = node.log().conf_state();
    [&conf.voters, &conf.voters_outgoing].iter().filter(|voters| !voters.is_empty()).all(|voters| {
        let here = voters.iter().filter_map(|&id| MemberId::new(id)).filter(is_here);
        here.count() >= majority_of(voters.len())
    })
}

/// This member does not vote, and a connected one was admitted after the end of its log.
pub(super) fn sees_later_member(node: &Node, view: &View) -> bool {
    let mut others = view.peers.connected().filter_map(|(_, it)| it.member_in(node.lineage().id));
    !node.is_voter() && others.any(|id| !node.members().has_admitted(id))
}

/// No leader can come, because a majority has shut down, or all voters are doing so.
pub fn is_dissolving(node: &Node, view: &View) -> bool {
    let voters = node.members().processes(&node.log().conf_state().voters);
    let is_leaving =
        |&voter: &ProcessId| view.peers.get(voter).map_or(view.is_leaving, |it| it.is_leaving());
    let remain =
        voters.iter().filter(|&&voter| view.peers.get(voter).is_none_or(|it| !it.departed));
    node.leader().is_none() && voters.iter().all(is_leaving)
        || remain.count() < majority_of(voters.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::membership::fixture::{lineage, member, standing, World};
    use crate::replica::message::Standing;

    #[test]
    fn the_quorum_is_lost_while_there_is_neither_a_leader_nor_a_majority() {
        let (mut world, mut watch) = (World::new(1), QuorumWatch::default());
        let mut node = world.follower_of(0);
        let mut lost_ms = |world: &World, node: &Node| {
            watch.tick(node, &Identity::default(), &world.view());
            watch.is_lost().then(|| watch.lost_ms(world.view().now))
        };
        assert_eq!(lost_ms(&world, &node), None);
        node.step_down();
        assert_eq!(lost_ms(&world, &node), Some(0));
        world.connect(2, standing(Some((lineage(8, 3), member(2)))));
        world.pass_ms(70);
        assert_eq!(lost_ms(&world, &node), Some(70), "another lineage does not count");
        world.connect(2, standing(Some((lineage(7, 3), member(2)))));
        assert_eq!(lost_ms(&world, &node), None);
    }

    #[test]
    fn only_voters_that_have_shut_down_dissolve_the_shard() {
        for (leaving, dissolves) in [(false, false), (true, true)] {
            let mut world = World::new(1);
            for process in [0, 2] {
                assert!(!is_dissolving(&world.follower_of(0), &world.view()));
                world.connect(process, Standing { leaving, ..standing(None) });
                world.peers.down(ProcessId(process));
            }
            assert_eq!(is_dissolving(&world.follower_of(0), &world.view()), dissolves);
        }
    }
}
