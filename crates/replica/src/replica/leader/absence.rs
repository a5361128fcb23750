//! Tells the operator of members that have been silent for `raft.absent_ms`, and of their return.

use std::collections::BTreeSet;

use crate::ids::MemberId;
use crate::replica::lineage::Member;
use crate::replica::membership::View;
use crate::replica::node::Node;
use crate::replica::output::Severity;

#[derive(Debug, PartialEq, Eq)]
pub enum Change {
    /// It has been silent for this many milliseconds.
    Absent(Member, u64),
    Returned(Member),
}

impl Change {
    pub fn notice(&self, is_on_disk: bool, tolerance: usize) -> (Severity, String) {
        let (Member { id, process, .. }, silent_ms) = match self {
            Self::Absent(member, silent_ms) => (member, silent_ms),
            Self::Returned(Member { id, process, .. }) => {
                return (Severity::Info, format!("{id} of {process} is reachable again"));
            }
        };
        let replicas = if tolerance == 1 { "replica" } else { "replicas" };
        let retention = if is_on_disk {
            "the entries that it misses are kept on disk"
        } else {
            "the log is not kept for it beyond raft.log_memory_bytes"
        };
        let text = format!(
            "{id} of {process} has been silent for {silent_ms} ms (raft.absent_ms): {retention}; \
             start it, or check its machine. Failure tolerance: {tolerance} {replicas}"
        );
        (Severity::Warning, text)
    }
}

/// The members that have been reported as absent.
#[derive(Debug, Default)]
pub struct AbsentMembers(BTreeSet<MemberId>);

impl AbsentMembers {
    pub fn members(&self) -> Vec<MemberId> {
        self.0.iter().copied().collect()
    }

    /// Called on each tick.
    pub fn update(&mut self, node: &Node, view: &View) -> Vec<Change> {
        let conf = node.log().conf_state();
        let members = conf.voters.iter().chain(&conf.learners);
        let others =
            members.filter_map(|&id| node.members().get(id)).filter(|it| it.id != node.id());
        self.0.retain(|&id| others.clone().any(|member| member.id == id));
        let change = |&member: &Member| {
            let heard = view.peers.get(member.process).and_then(|peer| peer.heard);
            let silent_ms = view.ms_since(heard.unwrap_or(view.config.now));
            if silent_ms < view.config.timing.absent_ms {
                self.0.remove(&member.id).then_some(Change::Returned(member))
            } else {
                self.0.insert(member.id).then_some(Change::Absent(member, silent_ms))
            }
        };
        others.filter_map(change).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::membership::fixture::{lineage, standing, World};

    #[test]
    fn an_absence_and_a_return_are_each_reported_once() {
        let (mut world, mut absent) = (World::new(0), AbsentMembers::default());
        let (node, silent) = (world.node(lineage(7, 3)), lineage(7, 3).members[2]);
        let mut update = |world: &World| absent.update(&node, &world.view());
        world.connect(1, standing(None));
        world.pass_ms(29_999);
        assert_eq!(update(&world), []);
        world.pass_ms(1);
        assert_eq!(
            [update(&world), update(&world)],
            [vec![Change::Absent(silent, 30_000)], vec![]]
        );
        world.connect(2, standing(None));
        assert_eq!([update(&world), update(&world)], [vec![Change::Returned(silent)], vec![]]);
    }
}
