//! Keeps a restored process from leading for the first time while it can reach a live shard.

use std::cmp::Reverse;

use super::evidence;
use crate::ids::{ProcessId, Time};
use crate::replica::membership::View;
use crate::replica::node::Node;
use crate::types::introduction::Presence;

/// Time for peers to dial this process, and for one that starts at the same moment to hear of it.
const SETTLE_MS: u64 = 600;

/// Exists from the start of a restored process until it may lead.
#[derive(Debug, Default)]
pub struct Hold {
    clear_since: Option<Time>,
}

impl Hold {
    /// `None` unless `node` is the only member of a lineage that has nothing but inherited entries.
    pub fn of(node: &Node) -> Option<Self> {
        let lineage = node.lineage();
        let has_not_led = lineage.generation > 1
            && lineage.members.iter().all(|member| member.id == node.id())
            && node.last_index().0 == lineage.inherited;
        has_not_led.then(Self::default)
    }

    /// Returns whether the hold is over.
    pub fn tick(&mut self, node: &Node, view: &View) -> bool {
        use Presence::{EarlierRelease, OtherFiles, OtherShard, Silent};
        let unasked =
            evidence::unanswered_voter(view, &[Silent, EarlierRelease, OtherFiles, OtherShard]);
        let is_clear = unasked.is_none() && Self::cause(node, view).is_none();
        self.clear_since = is_clear.then(|| self.clear_since.unwrap_or(view.now));
        self.clear_since
            .is_some_and(|at| view.ms_since(at) >= view.at_least_round_trips(4, SETTLE_MS))
    }

    /// A member of a live shard, or else another restored process that goes first: the one with
    /// the longer log, and then the one with the lower id.
    pub fn cause(node: &Node, view: &View) -> Option<ProcessId> {
        let own = (node.log_end().1, Reverse(view.config.me), node.lineage().id);
        let mut others = view.acquaintances().filter(|it| it.details().is_on_hold);
        let first = others.find(|it| {
            it.lineage()
                .is_some_and(|theirs| (it.standing.log_end.1, Reverse(it.process), theirs.id) > own)
        });
        let live = evidence::live_rival(node.lineage(), view).map(|(process, _)| process);
        live.or_else(|| Self::leaving_rival(node, view)).or(first.map(|it| it.process))
    }

    /// A process that shuts down no longer calls itself live, but its host may still lead.
    fn leaving_rival(node: &Node, view: &View) -> Option<ProcessId> {
        view.peers.connected().find_map(|(process, peer)| {
            let (theirs, _) = peer.standing.as_ref()?.seat()?;
            (peer.is_leaving() && evidence::is_rival(node.lineage(), theirs)).then_some(process)
        })
    }
}
