//! Which format the hosts of a shard may write.
//!
//! Every configured process counts, also one that Raft has not admitted yet, because it will have to
//! read the logs.

use super::peers::Peer;
use super::registry::Exclusion;
use super::view::{member_processes, View};
use crate::ids::ProcessId;
use crate::replica::node::Node;
use crate::types::status::{FormatObstacle, HostFormatStatus};

/// The lowest format among the members, and what keeps it below `declared`.
fn lowest(view: &View, node: Option<&Node>, declared: u32) -> (u32, Option<FormatObstacle>) {
    // Such a process has forgotten its peers, and would find none with an older format.
    if matches!(view.exclusion, Some(Exclusion::Removed | Exclusion::Replaced)) {
        return (0, Some(FormatObstacle::Removed));
    }
    let of_peer = |(process, peer): (ProcessId, &Peer)| match peer.last_run {
        None => (0, FormatObstacle::Unheard(process)),
        Some(_) => {
            let format = peer.declarations.format;
            (format, FormatObstacle::Format(process, format))
        }
    };
    // A process that is no longer listed counts until Raft has removed it.
    let counts = |&(process, _): &(ProcessId, &Peer)| {
        view.config.belongs(process)
            || node.is_none_or(|node| member_processes(node).contains(&process))
    };
    let oldest = view.peers.all().filter(counts).map(of_peer).min_by_key(|&(format, _)| format);
    match oldest {
        Some((format, obstacle)) if format < declared => (format, Some(obstacle)),
        _ => (declared, None),
    }
}

pub fn status(view: &View, node: Option<&Node>, declared: u32) -> HostFormatStatus {
    let (writable, obstacle) = lowest(view, node, declared);
    HostFormatStatus { declared, writable, obstacle }
}
