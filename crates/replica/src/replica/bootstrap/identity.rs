//! This process's seat in a lineage: when the lineage may begin, and when the process leaves it.
//!
//! A lineage is decided in memory, and its members then write it to disk one by one. A power failure
//! in between can leave too few of them. They are *blank*: they have no term, vote or entry.
//!
//! **The first election** needs so many connected members, each with its seat on disk, that they are
//! a majority of all voter processes. That is more than Raft demands if release 0.7.0 has created the
//! lineage without some voters.
//!
//! **A blank member leaves** its lineage in two cases:
//!
//! - The leader of another lineage admits it.
//! - Every voter is connected and is either empty or blank, and those that have or may still take a
//!   seat in this lineage are too few to begin it. That must hold for [`BLANK_MS`].
//!
//! **No two lineages begin**, however many processes crash. Suppose that two did, and take the first
//! two. A majority reported each on its disk, so some process left one of them, X, for the other. It
//! was not admitted, because until the second begins only the first has a leader, and that leader
//! admits no founder. So it left by the second rule; let P be the first that did. P heard the current
//! incarnation of every voter after it took its own seat in X. It counted those that had a seat in X,
//! which they report from their start on, and those that X names. They were too few, and no other
//! process can take a seat in X before X begins. So X never began. This assumes that no message
//! between processes that crash just then is in flight for longer than [`HEARD_MS`].
//!
//! If disks or memory are lost too, a member that has voted remembers what X committed, unless a
//! majority lost their data. It never reports itself blank or empty again. Others may hold an older
//! report of it, so leaving permits nothing by itself: a process that has met a lineage bootstraps
//! only after all voters have reported since then that they are empty.

use std::collections::BTreeSet;

use crate::ids::{MemberId, ProcessId, RunId, Time};
use crate::replica::lineage::Lineage;
use crate::replica::membership::peers::Peer;
use crate::replica::membership::View;
use crate::replica::node::Node;

/// A process that was heard within this time is present. Each repeats its standing twice as often.
const HEARD_MS: u64 = 1_000;
/// Longer than [`HEARD_MS`], so that every voter has repeated its standing during the wait.
const BLANK_MS: u64 = 2_000;

/// The seat that this process has, and those that it has left.
#[derive(Default)]
pub struct Identity {
    /// Set only once it is durable. A seat that a crash takes back must not have made others give way.
    taken: Option<(Lineage, MemberId)>,
    left: BTreeSet<(u64, MemberId)>,
    /// Since when the lineage has had too few members to begin.
    hopeless_since: Option<Time>,
}

impl Identity {
    /// The seat that peers may be told of.
    pub fn taken(&self) -> Option<&(Lineage, MemberId)> {
        self.taken.as_ref()
    }

    /// Takes the seat of `node` once it is durable. Returns whether that is news.
    pub fn take(&mut self, node: &Node) -> bool {
        let is_taken = |(lineage, id): &(Lineage, MemberId)| {
            (lineage.id, *id) == (node.lineage().id, node.id())
        };
        let is_durable = node.is_seated();
        let is_new = is_durable && !self.taken().is_some_and(is_taken);
        if is_new {
            self.taken = Some((node.lineage().clone(), node.id()));
        }
        is_new
    }

    pub fn leave(&mut self, node: &Node) {
        self.left.insert((node.lineage().id, node.id()));
        (self.taken, self.hopeless_since) = (None, None);
    }

    /// Enough members are connected, each with its seat on disk, for the first election.
    pub fn are_enough_to_begin(&self, node: &Node, view: &View) -> bool {
        let lineage = node.lineage().id;
        let others = view.config.voters.iter().filter_map(|&voter| view.member_of(voter, lineage));
        let own = usize::from(self.taken().is_some_and(|(its, _)| its.id == lineage));
        own + others.count() >= view.config.founding_quorum()
    }

    /// Called on each tick of a member. True: its lineage can never begin, and it should leave.
    pub fn tick(&mut self, node: &Node, view: &View) -> bool {
        let is_hopeless = self.cannot_begin(node, view);
        self.hopeless_since = is_hopeless.then(|| self.hopeless_since.unwrap_or(view.now));
        self.hopeless_since
            .is_some_and(|since| view.ms_since(since) >= view.at_least_round_trips(4, BLANK_MS))
    }

    /// Whether to take the seat `id` in `lineage`, which `from` offers. `node` is the present member.
    pub fn accepts(
        &self,
        from: ProcessId,
        (lineage, id): (&Lineage, MemberId),
        node: Option<&Node>,
        view: &View,
    ) -> bool {
        // The others no longer count on this process in a seat that it has left.
        let Some(node) = node else { return !self.left.contains(&(lineage.id, id)) };
        let standing = view.peers.get(from).and_then(|peer| peer.standing.as_ref());
        let has_begun =
            view.member_of(from, lineage.id).is_some() && standing.is_some_and(|its| !its.blank);
        // Another incarnation had taken this one's seat and is gone, so the leader offers a new one.
        let is_new_seat = node.lineage().id == lineage.id && id > node.id() && node.is_persisted();
        let is_blank_elsewhere = node.is_blank() && node.lineage().id != lineage.id;
        has_begun && !node.is_leader() && (is_blank_elsewhere || is_new_seat)
    }

    /// No voter has anything of any lineage, and this one's has too few members left.
    fn cannot_begin(&self, node: &Node, view: &View) -> bool {
        let lineage = node.lineage();
        let is_seated = self.taken().is_some_and(|(seat, _)| seat.id == lineage.id);
        if !is_seated || !node.is_blank() || view.is_leaving || !view.may_vote() {
            return false;
        }
        let others = view.config.voters.iter().copied().filter(|&voter| voter != view.config.me);
        others.clone().all(|voter| has_nothing(voter, view)) && !may_still_begin(node, view)
    }
}

/// The lineage has not begun, and enough connected processes have or may take a seat in it.
pub(super) fn may_still_begin(node: &Node, view: &View) -> bool {
    let others = view.config.voters.iter().copied().filter(|&voter| voter != view.config.me);
    let ours = others.filter(|&voter| {
        view.peers.get(voter).is_some_and(|peer| is_of(peer, voter, node.lineage()))
    });
    node.is_blank() && 1 + ours.count() >= view.config.founding_quorum()
}

/// `process` is present, stays, and is empty or blank.
fn has_nothing(process: ProcessId, view: &View) -> bool {
    let Some(peer) = view.peers.get(process).filter(|peer| peer.run.is_some()) else {
        return false;
    };
    let is_heard =
        peer.heard.is_some_and(|at| view.ms_since(at) <= view.at_least_round_trips(2, HEARD_MS));
    is_heard
        && peer
            .standing
            .as_ref()
            .is_some_and(|its| !its.leaving && (its.member.is_none() || its.blank))
}

/// The connected incarnation has a seat in `lineage`, or has none and is named there.
fn is_of(peer: &Peer, process: ProcessId, lineage: &Lineage) -> bool {
    let theirs = peer.standing.as_ref().and_then(|standing| standing.member.as_ref());
    let is_named = |run: RunId| lineage.member_of(process, run).is_some();
    peer.run.is_some_and(|run| {
        theirs.map_or_else(|| is_named(run), |(theirs, _)| theirs.id == lineage.id)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::membership::fixture::{lineage, member, standing, World};
    use crate::replica::message::Standing;

    fn seated(world: &World) -> (Identity, Node) {
        let (mut identity, node) = (Identity::default(), world.node(lineage(7, 2)));
        assert!(identity.take(&node) && !identity.take(&node));
        (identity, node)
    }

    #[test]
    fn the_first_election_needs_a_majority_of_all_voters_in_their_seats() {
        let mut world = World::new(0);
        let (identity, node) = seated(&world);
        world.connect(1, standing(None));
        assert!(
            !identity.are_enough_to_begin(&node, &world.view())
                && may_still_begin(&node, &world.view())
        );
        world.connect(1, standing(Some((lineage(7, 2), member(1)))));
        assert!(identity.are_enough_to_begin(&node, &world.view()));
    }

    #[test]
    fn a_blank_member_leaves_only_when_every_voter_has_had_nothing_for_a_while() {
        let mut world = World::new(0);
        let (mut identity, node) = seated(&world);
        world.connect(1, Standing { blank: true, ..standing(Some((lineage(8, 3), member(1)))) });
        let mut leaves_after = |world: &mut World, ms| {
            assert!(!identity.tick(&node, &world.view()));
            world.pass_ms(ms);
            identity.tick(&node, &world.view())
        };
        assert!(!leaves_after(&mut world, 60_000), "process 2 may hold logs");
        world.connect(2, standing(None));
        assert!(!leaves_after(&mut world, BLANK_MS - 1) && leaves_after(&mut world, 1));
    }

    #[test]
    fn a_seat_that_was_left_is_not_taken_again() {
        let world = World::new(0);
        let (mut identity, node) = seated(&world);
        identity.leave(&node);
        let accepts =
            |id| identity.accepts(ProcessId(1), (&lineage(id, 2), member(0)), None, &world.view());
        assert!(identity.taken().is_none() && !accepts(7) && accepts(8));
    }
}
