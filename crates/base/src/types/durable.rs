//! What the log on disk is given, and what it gives back at a start.

use std::fmt;

use raft::eraftpb::{Entry, EntryType, HardState};

use super::control::Control;
use super::host_state::KeptState;
use super::ids::{Level, LogIndex, MemberId, PartitionId, Slot};
use super::lineage::Lineage;
use super::log_start::LogStart;
use super::payload::{implied_level, Payload, HEADER_BYTES};

/// One write to the durable log. All of it must be on disk before `persisted(id)`.
#[derive(Debug, Default)]
pub struct Write {
    /// Grows by one per write.
    pub id: u64,
    /// This process became this member of this lineage: the first record of a data directory.
    pub membership: Option<(Lineage, MemberId)>,
    /// The log begins anew behind this: what was written before is void, and the entries go on at its index + 1. It comes
    /// with a hard state whose commit index is at or behind it, and `must_sync`; a crash leaves all of this write or nothing.
    pub start: Option<Box<LogStart>>,
    /// The log could begin after this entry. Everything before it stays until `cut` names it. It comes with the hard state,
    /// and with no entries. A crash leaves all of this write or nothing.
    pub checkpoint: Option<Box<LogStart>>,
    /// What lies before the checkpoint at this entry is not needed any more.
    pub cut: Option<LogIndex>,
    /// Term, vote, commit index, when changed.
    pub hard_state: Option<HardState>,
    /// Entries to append. The first one's index may be at or below what was written before: it then
    /// replaces that and everything behind it.
    pub entries: Vec<Entry>,
    /// False when only the commit index changed: no sync needed before `persisted`.
    pub must_sync: bool,
}

/// The shard is at least at this level once `entry` is committed.
pub fn level_after(entry: &Entry) -> Level {
    if entry.entry_type != EntryType::EntryNormal {
        return Level(0);
    }
    if entry.data.len() == HEADER_BYTES + Control::encode_level(Level(0)).len()
        && let Ok(Payload::Control(body)) = Payload::parse(&entry.data)
        && let Ok(Control::Level(level)) = Control::decode(&body)
    {
        return level;
    }
    implied_level(&entry.data)
}

/// Reads log entries that are no longer held in memory.
pub trait OlderEntries: Send {
    /// Entries `low..high` (at least one), stopping once `max_bytes` of data are exceeded.
    fn read(&self, low: u64, high: u64, max_bytes: u64) -> std::io::Result<Vec<Entry>>;
    /// The term of the entry at `index`.
    fn term(&self, index: u64) -> std::io::Result<u64>;
    /// Like `read`, but an entry may have only its [outline](super::payload::outline), if that saves a read from disk.
    fn read_outlines(&self, low: u64, high: u64, max_bytes: u64) -> std::io::Result<Vec<Entry>> {
        self.read(low, high, max_bytes)
    }
    /// Frees the memory of the outlines.
    fn forget_outlines(&self) {}
}

/// What a durable replica finds on disk when it starts again.
pub struct Recovered {
    /// The lineage that it belongs to.
    pub lineage: Lineage,
    /// Its member id there.
    pub member: MemberId,
    /// Term, vote and commit index.
    pub hard_state: HardState,
    /// What the log begins with; `None`: with entry 1.
    pub start: Option<LogStart>,
    /// The log's last index, that of its start where it is empty. Entries from its beginning on are read through `older`.
    pub last_index: u64,
    /// Entries of the tail that are kept in memory, ending at `last_index`; may be all of them.
    pub tail: Vec<Entry>,
    /// Reads entries that are not in memory any more; where it is missing, `ReplicaConfig::older` does.
    pub older: Option<Box<dyn OlderEntries>>,
    /// The stored snapshot. Its parts have not been verified yet.
    pub state: Option<KeptState>,
    /// The checkpoints that [`Write::cut`] can name, ascending. The log may already begin at the first.
    pub checkpoints: Vec<LogIndex>,
    /// Files of the host's own have the logs of these partitions through these slots.
    pub host_has: Vec<(PartitionId, Slot)>,
}

/// Why a replica does not go on from what was recovered.
#[derive(Debug)]
pub enum NotResumed {
    /// It can't be right.
    Refused(String),
    /// More of it could not be read, for now or for good.
    Unread(String),
}

impl From<String> for NotResumed {
    fn from(reason: String) -> Self {
        Self::Refused(reason)
    }
}

impl fmt::Display for NotResumed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Refused(reason) | Self::Unread(reason)) = self;
        f.write_str(reason)
    }
}
