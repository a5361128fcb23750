//! How a replica that does not lead answers a request for a membership change.

use crate::ids::ProcessId;
use crate::replica::node::Node;
use crate::types::members::{MemberRequest, Verdict};

use super::registry::pending;
use super::View;

/// A request is refused after this many election timeouts without a majority.
const NO_QUORUM_TIMEOUTS: u64 = 4;

/// Returns the answer so far, and the leader if the request should be passed on to it.
pub fn route(
    request: &MemberRequest,
    node: Option<&Node>,
    without_quorum_ms: u64,
    view: &View,
) -> (Verdict, Option<ProcessId>) {
    let is_done = view.registry.table().is_some_and(|table| request.change.is_done(table));
    let leader = node.and_then(|node| view.peers.leader_of(node));
    let link = leader.and_then(|leader| view.peers.get(leader)).filter(|peer| peer.run.is_some());
    let verdict = match (leader, link) {
        _ if view.is_removed() && is_done => Verdict::Done,
        _ if view.exclusion.is_some() => Verdict::Refused(
            "this replica no longer belongs to the shard; run the command on another member"
                .to_owned(),
        ),
        (Some(_), Some(_)) => {
            return (view.registry.relayed_verdict(request.id, &request.change), leader);
        }
        (Some(_), None) => pending("a connection to the leader"),
        _ if view.registry.is_leaving(view.config.me) => {
            pending("news of the shard, which may have removed this replica already")
        }
        _ if without_quorum_ms >= NO_QUORUM_TIMEOUTS * view.election_ms => Verdict::Refused(
            "the shard has no quorum. Start the missing voters; if they are lost for good, use \
             mako-raft force-new-cluster on a survivor. If the change has already been proposed, it \
             may complete once the quorum returns"
                .to_owned(),
        ),
        _ if node.is_none() => pending("this replica to join the shard"),
        _ => pending("a leader"),
    };
    (verdict, None)
}
