//! The members whose port has refused connections. They have probably died, so nobody waits for
//! them. In case they have not, the leader spills the entries that they need (`storage/overflow.rs`)
//! until they catch up or have been silent for `raft.slow_member_ms`.

use std::collections::BTreeSet;

use raft::Storage as _;

use crate::ids::{LogIndex, MemberId};
use crate::replica::membership::View;
use crate::replica::node::Node;

/// A leader's list of such members.
#[derive(Debug, Default)]
pub struct RefusedMembers(BTreeSet<MemberId>);

impl RefusedMembers {
    /// Updates the list, and returns the index after which entries must be kept for it.
    pub fn update(&mut self, node: &Node, droppable: LogIndex, view: &View) -> Option<LogIndex> {
        let conf = node.log().conf_state();
        let members =
            conf.voters.iter().chain(&conf.learners).filter_map(|&id| node.members().get(id));
        let needs = members.filter_map(|member| {
            let peer = view.peers.get(member.process)?;
            let matched = node.matched(member.id);
            let is_behind = peer.report.map_or(LogIndex(0), |it| it.delivered) < droppable;
            let is_refused = peer.has_ended || is_behind && self.0.contains(&member.id);
            let may_return = !peer.is_leaving()
                && peer.was_heard_before_refusing(
                    member,
                    view.now,
                    view.config.timing.slow_member_ms,
                );
            (is_refused && may_return && node.log().term(matched.0).is_ok())
                .then_some((member.id, matched))
        });
        let needs: Vec<(MemberId, LogIndex)> = needs.collect();
        self.0 = needs.iter().map(|&(member, _)| member).collect();
        needs.into_iter().map(|(_, matched)| matched).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::ProcessId;
    use crate::replica::membership::fixture::{lineage, standing, World};

    #[test]
    fn entries_are_kept_from_the_refusal_until_the_member_has_been_silent_for_long() {
        let mut world = World::new(0);
        let (node, mut refused) = (world.node(lineage(7, 3)), RefusedMembers::default());
        let mut kept_after = |world: &World| refused.update(&node, LogIndex(9), &world.view());
        world.connect(2, standing(None));
        world.peers.down(ProcessId(2));
        assert_eq!(kept_after(&world), None);
        world.peers.ended(ProcessId(2));
        assert_eq!(kept_after(&world), Some(LogIndex(0)));
        world.pass_ms(world.config.timing.slow_member_ms);
        assert_eq!(kept_after(&world), None);
    }
}
