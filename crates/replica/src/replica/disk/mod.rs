//! What a replica concludes from the measurements of its disk.
//!
//! - `judgement.rs`: whether the disk is healthy, and which voters should lead instead. The status,
//!   the impediments and the reports to the peers all follow from it. Read this first
//! - `budget.rs`: how much the Raft log may still grow
//!
//! # Design
//!
//! - A replica has one judgement of its disk. The writer, the readers and the scrubber only report
//!   measurements. The status, drains and the impediments to leading follow from the judgement,
//!   which peers exchange.
//! - Slowness is relative. Every replica times the same small write, the one of `SYNCED`, so that
//!   loads and roles do not distort the comparison. If all disks are slow, a transfer would gain
//!   nothing.
//! - The log stops while the next snapshot still fits, because only compaction frees space. That
//!   snapshot may be as large as the last one plus the log, so the reserve grows with the log. The
//!   log's size on disk stands for the logs since that snapshot: it survives a restart, and only
//!   compaction lowers it. It also counts twice until the snapshot is larger, because a young
//!   database can be much larger than its compressed logs.
//! - A leader proposes, and a follower grants credit for, only a quarter of what is left, since other
//!   replicas may share the file system. Votes and control entries are exempt, and have segments
//!   that were allocated in advance.
//! - A save may need further logs to advance the watermark, and a leader that leaves must commit its
//!   queue. Four segments of the reserve are for those. Each attempt gets half of what is left,
//!   because it may fail. A longer queue waits for the compaction.
//! - A watchdog clears `is_leader` while the event loop hangs in a write. The loop makes small
//!   writes itself on a fast disk. The watchdog cannot know who leads, so it changes nothing else,
//!   and no log is refused or lost for it.

mod budget;
mod judgement;
#[cfg(test)]
mod tests;

pub use budget::{is_control, Budget, Claim, Compaction, Slack, SnapshotSizes};
pub use judgement::{Judgement, Observation};
