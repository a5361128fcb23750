//! When the host may be given the logs that waited for the watermark, and what happens if they do
//! not fit.

use super::context::View;
use super::database::Database;
use crate::ids::PartitionId;
use crate::replica::logs::dispatcher::{Dispatcher, Release};
use crate::replica::node::Node;

/// After it has throttled, a leader commits each queue once because it is in flight, and once more
/// to stop its host.
const LEADER_QUEUES: usize = 2;
/// A follower also gets what was in flight when its leader gave up.
const FOLLOWER_QUEUES: usize = LEADER_QUEUES + 1;

/// The last resorts, if throttling has not bounded the held logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overflow {
    /// The host keeps submitting instead of stopping, so only a takeover can release them.
    DropTransactions,
    /// The leader can spill more than this follower.
    DropDatabase,
}

impl Overflow {
    pub const CAUSE: &str =
        "the logs that wait for the watermark fit neither in memory nor on disk";

    pub fn warning(self) -> String {
        let event = match self {
            Self::DropTransactions => "dropping the unacknowledged transactions",
            Self::DropDatabase => "giving up the database",
        };
        format!("{event}, because {}; free disk space or raise raft.spill_bytes", Self::CAUSE)
    }
}

/// `is_occupied`: the host is busy with its whole database.
pub fn release_rule(database: &Database, is_occupied: bool) -> Release {
    if is_occupied {
        Release::Nothing
    } else if database.uses_watermark() && !database.is_at_rest(false) {
        Release::OwnLogs
    } else {
        Release::Everything
    }
}

/// If the held logs fit nowhere, only the partitions that can release them may continue. If that
/// does not help, all wait for a clean stop.
pub fn is_throttled(dispatcher: &Dispatcher, partition: PartitionId) -> bool {
    let (held, timestamps) = (dispatcher.held(), dispatcher.head().timestamps());
    held.is_full() && (held.is_overfull() || timestamps.of(partition) >= held.awaited_timestamp())
}

/// `is_executing`: the host leads and has not stopped. The last source of a snapshot is never given
/// up, so `is_dispensable` tells whether the shard can do without this database.
pub fn overflow(
    view: &View,
    is_executing: bool,
    is_dispensable: impl FnOnce() -> bool,
) -> Option<Overflow> {
    let has_overflowed = |queues| view.dispatcher.has_overflowed(queues, view.shard.config);
    if view.node.is_some_and(Node::is_leader) {
        (is_executing && has_overflowed(LEADER_QUEUES)).then_some(Overflow::DropTransactions)
    } else {
        (has_overflowed(FOLLOWER_QUEUES) && is_dispensable()).then_some(Overflow::DropDatabase)
    }
}
