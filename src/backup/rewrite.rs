//! What a backup and a restore change in the old shard's entries and log start. No I/O happens here.
//!
//! Logs, promises, takeovers, clean stops and the entries of a cluster are data, because they decide
//! which transactions the host replays.
//! Everything else concerns only the old shard. A restored log start has the
//! current level, and without one the first leader raises it, so no level entry is kept.

use raft::eraftpb::{ConfState, Entry, EntryType};

use super::error::{ReadError, SourceError};
use super::history::control;
use crate::ids::{Level, LogIndex, PartitionId, Slot, Term};
use crate::types::cluster::{ClusterEntry, Opening, Place};
use crate::types::control::Control;
use crate::types::lineage::Member;
use crate::types::log_start::{LogStart, StreamStart};
use crate::types::payload::{with_control_body, Payload};
use crate::types::snapshot::{Epoch, Manifest};

fn is_data(control: &Control) -> bool {
    matches!(control, Control::Takeover | Control::CleanStop | Control::Cluster(_))
}

/// Empties an entry about the old shard's members, leader or level. An adoption changes `epoch`,
/// and must not supersede the backup's `snapshot`.
pub fn strip_entry(
    entry: &mut Entry,
    snapshot: Option<&Manifest>,
    epoch: &mut Epoch,
) -> Result<(), SourceError> {
    if entry.entry_type != EntryType::EntryNormal {
        *entry = Entry { index: entry.index, term: entry.term, ..Entry::default() };
    }
    let Some(control) = control(entry)?.filter(|it| !is_data(it)) else { return Ok(()) };
    let next = control.epoch_after(LogIndex(entry.index), *epoch);
    if next != *epoch && !snapshot.is_some_and(|it| it.is_valid_in(next)) {
        return Err(SourceError::Incomplete(format!(
            "a database was adopted at entry {}, and this replica does not have its snapshot yet",
            next.entry
        )));
    }
    *epoch = next;
    entry.data.clear();
    Ok(())
}

/// Whether the entry replaces the database, so that later entries do not continue earlier ones.
pub fn is_adoption(entry: &Entry) -> bool {
    matches!(control(entry), Ok(Some(Control::Adopt(_) | Control::AdoptSnapshot(_))))
}

/// Refuses an entry that a backup for a shard with these `partitions` cannot contain.
pub fn check_restored_entry(entry: &Entry, partitions: &[PartitionId]) -> Result<(), ReadError> {
    if entry.data.is_empty() {
        return Ok(());
    }
    match Payload::parse(&entry.data).map_err(|error| ReadError::Unfit(error.to_string()))? {
        Payload::Logs { partition, .. }
        | Payload::Fragment { partition, .. }
        | Payload::Promise { partition, .. } => {
            let is_known = partitions.binary_search(&partition).is_ok();
            is_known
                .then_some(())
                .ok_or_else(|| ReadError::Unfit(format!("the shard has no partition {partition}")))
        }
        Payload::Control(body) if Control::decode(&body).is_ok_and(|it| is_data(&it)) => Ok(()),
        Payload::Control(_) => {
            Err(ReadError::Unfit("a backup cannot contain this control entry".to_owned()))
        }
    }
}

/// The place that the shard has taken in a cluster, if it did so with this entry.
pub fn joined_place(entry: &Entry) -> Option<Place> {
    match control(entry).ok()?? {
        Control::Cluster(ClusterEntry::Join(place)) => Some(place),
        _ => None,
    }
}

/// The cluster epoch that this entry opens.
pub fn opening_in(entry: &Entry) -> Option<Opening> {
    match control(entry).ok()?? {
        Control::Cluster(ClusterEntry::Open(opening)) => Some(opening),
        _ => None,
    }
}

/// If the shard has joined a cluster with this entry, it now takes this place instead.
pub fn set_place(entry: &mut Entry, place: &Place) {
    if joined_place(entry).is_some() {
        let join = ClusterEntry::Join(place.clone());
        entry.data = with_control_body(&entry.data, &Control::Cluster(join).encode());
    }
}

/// The log start of a restored snapshot, in a shard whose only member is `me`.
pub fn restored_log_start(old: &LogStart, me: Member) -> LogStart {
    LogStart {
        level: Level::CURRENT,
        configuration: ConfState { voters: vec![me.id.get()], ..ConfState::default() },
        members: vec![me],
        highest_member: me.id,
        preferred: None,
        wishes: Vec::new(),
        table: None,
        epoch: Default::default(),
        provenance: Default::default(),
        checks: Default::default(),
        origin: None,
        ..old.clone()
    }
}

/// The log start of a shard whose only member is `me`, and whose host has its own files at `slots`.
pub fn imported_log_start(slots: &[(PartitionId, Slot)], me: Member) -> LogStart {
    let stream = |&(partition, last_slot): &_| StreamStart { partition, last_slot, open: None };
    LogStart {
        index: LogIndex(1),
        term: Term(1),
        level: Level::CURRENT,
        configuration: ConfState { voters: vec![me.id.get()], ..ConfState::default() },
        members: vec![me],
        highest_member: me.id,
        streams: slots.iter().map(stream).collect(),
        preferred: None,
        wishes: Vec::new(),
        table: None,
        epoch: Default::default(),
        provenance: Default::default(),
        timestamps: Default::default(),
        complete_at: LogIndex(0),
        checks: Default::default(),
        origin: None,
    }
}
