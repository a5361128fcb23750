//! Chooses between the stored snapshot and a replay, after a restart with a complete Raft log.
//!
//! Delivery waits while Raft applies the entries that are known to be committed. That shows how
//! much a replay would have to do, and whether a check has cast doubt on the snapshot. Nothing has
//! touched the database by then, so a replay remains possible until the load begins.
//!
//! # Reading the log
//!
//! The start reads the Raft log once, to verify it. It keeps the last 16 MiB in memory, and an
//! *outline* of each earlier entry: about 30 to 50 bytes, which say everything except the host's
//! bytes. Only the entries that the host replays are read again, unless they are among those 16
//! MiB. Outlines take up to an eighth of `raft.log_memory_bytes` in addition until the entries are
//! applied, and entries beyond that limit are also read again.

use raft::eraftpb::Entry;

use crate::ids::LogIndex;
use crate::replica::output::KeptState;
use crate::replica::payload::original_len;

use super::context::View;

/// How the database is rebuilt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    Replay,
    Load,
}

/// A choice that has not been made yet. [`super::Policy::restart_choice`] makes it.
#[derive(Debug)]
pub struct Restart {
    /// The snapshot contains the logs up to this entry.
    index: LogIndex,
    /// The commit index in the data directory.
    commit: LogIndex,
    /// A byte of a snapshot and a byte of a log are assumed to take the host equally long. This
    /// many more bytes of logs before the snapshot would make it the quicker way.
    missing_bytes: u64,
}

impl Restart {
    /// `None` if the snapshot depends on entries that are not known to be committed.
    ///
    /// A checkpoint shows that the Raft log had become too long to replay, even if it is small.
    pub fn new(
        snapshot: &KeptState,
        commit: LogIndex,
        savings_min: u64,
        has_checkpoint: bool,
    ) -> Option<Self> {
        let missing_bytes =
            if has_checkpoint { 0 } else { snapshot.bytes.saturating_add(savings_min) };
        (snapshot.last_needed() <= commit).then_some(Self {
            index: snapshot.index,
            commit,
            missing_bytes,
        })
    }

    pub fn entry_applied(&mut self, entry: &Entry) {
        if entry.index <= self.index.0 {
            self.missing_bytes =
                self.missing_bytes.saturating_sub(original_len(&entry.data) as u64);
        }
    }

    /// The entry up to which the snapshot contains the logs.
    pub fn index(&self) -> LogIndex {
        self.index
    }

    /// The snapshot would save too little.
    pub fn is_replay_quicker(&self, view: &View) -> bool {
        view.applied >= self.index && self.missing_bytes > 0
    }

    /// Raft has applied every entry that was committed before the restart.
    pub fn has_seen_all(&self, view: &View) -> bool {
        view.applied >= self.commit
    }
}
