//! Which format the hosts of a shard may write.
//!
//! Reports alone would not keep out a process of an earlier release that returns later, so no format
//! above 0 is written before the shard has committed [`Level::HOST_FORMATS`]. Every configured process
//! counts, also one that Raft has not admitted yet, because it will have to read the logs.

use super::peers::Peer;
use super::registry::Exclusion;
use super::view::{member_processes, View};
use crate::ids::{Level, ProcessId};
use crate::replica::node::Node;
use crate::types::status::{FormatObstacle, HostFormatStatus};

const LEVEL: Level = Level::HOST_FORMATS;

/// The lowest format among the members, and what keeps it below `declared`.
pub fn lowest(view: &View, node: Option<&Node>, declared: u32) -> (u32, Option<FormatObstacle>) {
    if !view.config.levels.know(LEVEL) {
        return (0, Some(FormatObstacle::OwnLevel));
    }
    // Such a process has forgotten its peers, and would find none with an older format.
    if matches!(view.exclusion, Some(Exclusion::Removed | Exclusion::Replaced)) {
        return (0, Some(FormatObstacle::Removed));
    }
    let of_peer = |(process, peer): (ProcessId, &Peer)| match peer.levels {
        None => (0, FormatObstacle::Unheard(process)),
        Some(levels) if !levels.know(LEVEL) => (0, FormatObstacle::Level(process)),
        Some(_) => {
            let format = peer.declarations.format;
            (format, FormatObstacle::Format(process, format))
        }
    };
    // A process that only `raft.moved_from` lists counts until Raft has removed it.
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

/// `level` is the one that the shard has committed.
pub fn status(
    view: &View,
    node: Option<&Node>,
    declared: u32,
    level: Option<Level>,
) -> HostFormatStatus {
    let (writable, obstacle) = match lowest(view, node, declared) {
        (1.., _) if level < Some(LEVEL) => (0, Some(FormatObstacle::Uncommitted)),
        lowest => lowest,
    };
    HostFormatStatus { declared, writable, obstacle }
}
