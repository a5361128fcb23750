//! Decides which of two contradicting histories of one lineage yields.
//!
//! Copies from before a change of members can elect a leader by themselves, so a leader proves
//! nothing against a history that has changed its members since the fork. Each member needs to know
//! that only of its own history:
//!
//! - If it has changed its members, the member never yields. If both have, the operator chooses.
//! - Otherwise a member without a leader yields to the other history's leader.
//! - A leader yields once the other has a quorum too. With the same members that is impossible, so
//!   the other history has changed them.
//!
//! A member that has yielded is excluded until the operator resumes it. It keeps its data.

use std::collections::BTreeMap;

use super::histories::Histories;
use super::seniority::QUORUM_CHECKS;
use crate::ids::{LogIndex, ProcessId, Term};
use crate::replica::membership::{Acquaintance, View};
use crate::replica::message::Standing;
use crate::replica::node::Node;
use crate::replica::output::Contradiction;
use crate::types::introduction::Introduction;
use crate::types::members::MemberTable;

/// The leaders of other histories that this member has met while it led.
#[derive(Debug, Default)]
pub struct RivalLeaders {
    /// The terms of both leaders, and the quorum checks that the other had made when they met.
    met: BTreeMap<ProcessId, ([Term; 2], u64)>,
}

impl RivalLeaders {
    /// Whether a member whose history has kept its members yields to `from`, which has another
    /// history and has just sent `standing`.
    pub fn must_yield(&mut self, node: &Node, from: ProcessId, standing: &Standing) -> bool {
        let checks = standing.details.and_then(|it| it.quorum_checks);
        let Some((checks, (_, member))) = checks.zip(standing.seat()) else { return false };
        if !node.is_leader() {
            // A replay may still reveal a change of members.
            return node.leader().is_none() && node.knows_the_members();
        }
        // A voter of this history may just not know yet that it was deposed.
        let terms = [node.term(), standing.log_end.0];
        let first = self.met.get(&from).filter(|it| it.0 == terms).map_or(checks, |it| it.1);
        self.met.insert(from, (terms, first));
        !node.has_voter(member) || checks.saturating_sub(first) >= QUORUM_CHECKS
    }
}

/// What a member knows about other histories, from links and from inquiries.
pub struct Fork<'a> {
    pub histories: &'a Histories,
    pub node: &'a Node,
    pub view: View<'a>,
}

impl Fork<'_> {
    /// The first entry at which the history in `introduction` is known to differ from this one.
    pub fn contradiction_of(&self, introduction: &Introduction) -> Option<LogIndex> {
        introduction.standing.seat().filter(|(lineage, _)| *lineage == self.node.lineage().id)?;
        introduction.history.as_ref()?.contradiction(&self.histories.table(self.node))
    }

    /// Whether `process`, which is no peer, can make this member yield. A removed process has no say.
    /// A later member has, because every voter that this history knows may be down or an old copy too.
    pub fn heeds_stranger(&self, process: ProcessId) -> bool {
        self.view.registry.current().is_some_and(|it| process.0 >= it.next_process)
    }

    /// For the status.
    pub fn report(&self) -> Option<Contradiction> {
        let excluded_at = self.histories.contradicted_at();
        let mut others: Vec<String> = self.others().map(|it| it.name).collect();
        others.sort();
        others.dedup();
        let index = self.others().map(|it| it.index).chain(excluded_at).min()?;
        Some(Contradiction { index, others, is_excluded: excluded_at.is_some() })
    }

    /// The operator may choose this history only once no other has a leader or can elect one.
    pub fn check_choice(&self) -> Result<(), String> {
        self.others().find(|it| it.is_live).map_or(Ok(()), |Other { name, .. }| {
            Err(format!(
                "another history of this shard is still alive on {name}; back it up, stop all of \
                 its processes, and repeat the command after a few seconds"
            ))
        })
    }

    fn others(&self) -> impl Iterator<Item = Other> + '_ {
        let peers = self.histories.contradictions().filter_map(|(process, index)| {
            let standing = self.view.peers.get(process)?.standing.as_ref();
            let table = self.view.registry.current().map(|it| &**it);
            Some(Other::new(process, index, standing, table))
        });
        let introduced = self.view.contacts.introductions().filter_map(|(process, it)| {
            let index = self.contradiction_of(it)?;
            Some(Other::new(process, index, Some(&it.standing), it.table.as_deref()))
        });
        peers.chain(introduced)
    }
}

/// A process with another history.
struct Other {
    name: String,
    index: LogIndex,
    is_live: bool,
}

impl Other {
    fn new(
        process: ProcessId,
        index: LogIndex,
        standing: Option<&Standing>,
        table: Option<&MemberTable>,
    ) -> Self {
        let record = table.and_then(|it| it.get(process));
        let is_live = |standing| Acquaintance { process, standing, table: None }.is_live();
        Self {
            name: record.map_or_else(|| process.name(), |it| it.name.clone()),
            index,
            is_live: standing.is_some_and(is_live),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::membership::fixture::{lineage, member, standing, World};
    use crate::types::introduction::Details;

    /// The verdict after each standing of a rival that has the member id of `seat`.
    fn yields<const N: usize>(node: &Node, seat: u16, checks: [Option<u64>; N]) -> [bool; N] {
        let mut rivals = RivalLeaders::default();
        checks.map(|quorum_checks| {
            let details = Some(Details { quorum_checks, ..Details::default() });
            let theirs = Standing { details, ..standing(Some((lineage(7, 3), member(seat)))) };
            rivals.must_yield(node, ProcessId(2), &theirs)
        })
    }

    #[test]
    fn a_follower_yields_to_a_leader_only_if_it_has_none() {
        let mut node = World::new(1).follower_of(0);
        assert_eq!(yields(&node, 2, [Some(0), Some(9)]), [false, false]);
        node.step_down();
        assert_eq!(yields(&node, 2, [None, Some(0)]), [false, true]);
    }

    #[test]
    fn a_leader_yields_to_a_later_member_or_to_a_confirmed_quorum() {
        let node = World::new(0).lone_leader();
        assert_eq!(yields(&node, 2, [None, Some(0)]), [false, true]);
        assert_eq!(yields(&node, 0, [90, 92, 93].map(Some)), [false, false, true]);
    }
}
