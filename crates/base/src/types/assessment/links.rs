//! Which voters could still form a working quorum although some links are missing.

use crate::types::ids::ProcessId;

/// Two running voters do not hear each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingLink {
    /// A voter of this shard.
    pub from: ProcessId,
    /// The other end.
    pub to: LinkEnd,
}

/// The other end of a [`MissingLink`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkEnd {
    /// Another voter of this shard.
    Voter(ProcessId),
    /// The voter of another shard with this name, or without a name all its voters.
    OtherShard(u16, Option<String>),
}

/// How many of `voters` may be lost while the others still serve. `None` if they could not serve now.
///
/// The voters of a quorum must all reach each other, because only the one with the longest log can
/// win their votes. One of them must reach the other shards, which `leader` is known to do.
pub(super) fn spare_voters(
    voters: &[ProcessId],
    quorum: usize,
    links: &[MissingLink],
    leader: Option<ProcessId>,
) -> Option<usize> {
    let spare = voters.len().checked_sub(quorum)?;
    let ends = |link: &MissingLink| match link.to {
        LinkEnd::Voter(to) => {
            Some([link.from, to]).filter(|it| it.iter().all(|it| voters.contains(it)))
        }
        LinkEnd::OtherShard(..) => None,
    };
    if let Some(ends) = links.iter().find_map(ends) {
        let without = |end: ProcessId| {
            let others: Vec<ProcessId> = voters.iter().copied().filter(|&it| it != end).collect();
            spare_voters(&others, quorum, links, leader)
        };
        return ends.into_iter().filter_map(without).max();
    }
    let is_cut_off = |voter: ProcessId| {
        links.iter().any(|it| it.from == voter && matches!(it.to, LinkEnd::OtherShard(..)))
    };
    let able = voters.iter().filter(|&&it| Some(it) == leader || !is_cut_off(it)).count();
    Some(spare.min(able.checked_sub(1)?))
}
