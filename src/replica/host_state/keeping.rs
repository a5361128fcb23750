//! The host's database on this member's own disk, and the log that it makes superfluous.
//!
//! Once the log on disk has grown by `raft.log_disk_bytes` since the last one, and by as much as that one has, a database is
//! saved there. The log is cut behind the one *before*: a member that was away for a moment goes on from the log. A log that is
//! whole is replayed at a start; one that was cut needs the database.
//!
//! A host that keeps its database in files of its own says how far they reach. Then checkpoints are set at the same distance, and
//! the log goes once the files have all that is before one.

use std::collections::{BTreeMap, VecDeque};

use crate::ids::{Level, LogIndex, PartitionId, Slot};
use crate::replica::group::Replica;
use crate::replica::lineage::Lineage;
use crate::replica::log_start::LogStart;
use crate::replica::output::{KeptState, Severity};

use super::HostState;

/// A failed save is repeated when the log has grown by this part of the usual distance. Not by the clock: each try begins a
/// segment, and would fill the disk of an idle shard.
const RETRY_DIVISOR: u64 = 8;
/// So many tries follow each other at once where a restart would find no database at all.
const URGENT_TRIES: u32 = 4;

/// What is on disk.
#[derive(Default)]
pub(super) struct Keeping {
    /// The last database that is whole there.
    state: Option<KeptState>,
    /// Saves that have begun since then, each with a checkpoint.
    pub(super) tries: u32,
    /// The log before this entry is to go.
    cut: Option<LogIndex>,
    /// What the log has taken there since its last checkpoint.
    log_bytes: u64,
    /// The write with that checkpoint. Before it is on disk, what the log has taken since is not known.
    checkpoint_write: u64,
    /// Files of the host's own have the logs of these partitions through these slots.
    host_has: BTreeMap<PartitionId, Slot>,
    /// Checkpoints that the files don't reach yet.
    marks: VecDeque<LogStart>,
}

impl Keeping {
    /// The next database is of this entry or a later one. Who saves it may be behind this member, yet not before the last one:
    /// the log is cut there.
    pub(super) fn due_from(&self) -> LogIndex {
        LogIndex(self.state.as_ref().map_or(0, |state| state.index.0 + 1))
    }

    /// By how much the log grows between two checkpoints.
    fn checkpoint_distance(&self, log_disk_bytes: u64, log_is_whole: bool) -> u64 {
        // With a mark there is nothing to hurry for: the host's files have yet to reach it.
        let can_wait = log_is_whole || self.state.is_some() || !self.marks.is_empty();
        let usual = log_disk_bytes.max(self.state.as_ref().map_or(0, |state| state.bytes));
        match self.tries {
            0..URGENT_TRIES if !can_wait => 0,
            0 => usual,
            _ => usual / RETRY_DIVISOR,
        }
    }

    fn host_has_all_before(&self, start: &LogStart, own: &[PartitionId]) -> bool {
        let mut streams = start.streams.iter().filter(|stream| own.contains(&stream.partition));
        streams.all(|stream| {
            let has = self.host_has.get(&stream.partition).copied().unwrap_or_default();
            has >= stream.last_slot
        })
    }
}

impl HostState {
    /// What a start has found. One of another shard, or of logs that were lost with a former lineage, is none.
    pub(in crate::replica) fn find_kept(&mut self, state: Option<KeptState>, lineage: &Lineage) {
        let is_ours = |state: &KeptState| {
            let is_inherited = state.index.0 <= lineage.inherited;
            state.lineage == lineage.id
                || lineage.ancestors.contains(&state.lineage) && is_inherited
        };
        self.keeping.state = state.filter(is_ours);
    }

    /// The log begins behind this entry: an earlier database is of no use.
    pub(in crate::replica) fn forget_kept_before(&mut self, index: LogIndex) {
        self.keeping.state.take_if(|state| state.index < index);
        self.keeping.tries = 0;
        self.keeping.cut.take_if(|cut| *cut <= index);
        self.keeping.marks.retain(|mark| mark.index > index);
    }
}

impl Replica {
    /// What the log has taken on disk since its last checkpoint.
    pub fn set_log_on_disk(&mut self, bytes: u64) {
        self.host_state.keeping.log_bytes = bytes;
    }

    /// Files of the host's own have the logs of `partition` through `slot`: those before are not needed here any more.
    pub fn set_persisted(&mut self, partition: PartitionId, slot: Slot) {
        self.host_state.keeping.host_has.insert(partition, slot);
    }

    /// A place at which the log can be cut once the host's files have all before. Called behind each pass, like
    /// [`Replica::save_if_due`].
    pub(in crate::replica) fn mark_log_if_due(&mut self) {
        let is_due = || self.wants_a_checkpoint() && self.streams.is_between_logs();
        if self.host_state.keeping.host_has.is_empty() || !is_due() {
            return;
        }
        let Some(start) = self.log_start() else { return };
        // A start replays what the files have.
        if start.index >= self.host_state.keeping.due_from() && self.set_checkpoint(&start) {
            self.host_state.keeping.marks.push_back(start);
        }
    }

    /// False where too much would have to be written again.
    pub(super) fn set_checkpoint(&mut self, start: &LogStart) -> bool {
        let write = self.node_mut().and_then(|node| node.checkpoint(start.clone()));
        let Some(write) = write else { return false };
        self.host_state.keeping.checkpoint_write = write.id;
        self.out.writes.push(write);
        true
    }

    /// The last checkpoint before which the host's files have all.
    pub(super) fn take_reached_mark(&mut self) -> Option<LogStart> {
        let keeping = &mut self.host_state.keeping;
        let own = &self.config.own_partitions;
        let reached =
            keeping.marks.iter().take_while(|mark| keeping.host_has_all_before(mark, own));
        let count = reached.count();
        keeping.marks.drain(..count).last()
    }

    /// The database on this disk, where the host misses it and can load it.
    pub(super) fn kept_to_load(&self) -> Option<&KeptState> {
        let state = self.host_state.keeping.state.as_ref()?;
        let is_there = !state.partitions.is_empty();
        let is_needed =
            is_there && !self.streams.is_complete() && self.streams.applied() <= state.index;
        (is_needed && self.can_load()).then_some(state)
    }

    /// The log on disk is half as long as it gets. The level that a cut needs may take a while.
    pub(in crate::replica) fn will_cut_its_log(&self) -> bool {
        self.is_log_longer_than(self.config.limits.log_disk_bytes / 2)
    }

    /// The host's database is due on disk.
    pub(super) fn wants_to_keep(&self) -> bool {
        let has_all_partitions = self.config.own_partitions.len() == self.config.partitions.len();
        let could_load_it = has_all_partitions && !self.host_state.host.partitions.is_empty();
        could_load_it && self.host_state.keeping.host_has.is_empty() && self.wants_a_checkpoint()
    }

    /// The log has grown, or begins behind logs that nothing on disk makes up for.
    fn wants_a_checkpoint(&self) -> bool {
        let Some(node) = self.node().filter(|node| node.level() >= Level::LOG_STARTS) else {
            return false;
        };
        let (keeping, log_is_whole) =
            (&self.host_state.keeping, node.log().reaches_back_to_the_start());
        let distance = keeping.checkpoint_distance(self.config.limits.log_disk_bytes, log_is_whole);
        self.is_log_longer_than(distance)
    }

    fn is_log_longer_than(&self, bytes: u64) -> bool {
        let keeping = &self.host_state.keeping;
        let can_be_cut =
            !self.host_state.host.partitions.is_empty() || !keeping.host_has.is_empty();
        let takes_part = !self.incarnation.leaving && !self.incarnation.superseded;
        let is_known = self.node().is_some_and(|node| node.has_written(keeping.checkpoint_write));
        self.config.durable && can_be_cut && takes_part && is_known && keeping.log_bytes >= bytes
    }

    /// A database is whole on disk.
    pub(super) fn keep(&mut self, state: KeptState, took_ms: u64) {
        let text = match state.partitions.is_empty() {
            true => format!("the host's own files have all logs before entry {}", state.index),
            false => format!(
                "the host's database is on disk as of entry {}: {} bytes, after {took_ms} ms",
                state.index, state.bytes
            ),
        };
        self.host_state.keeping.tries = 0;
        let former = self.host_state.keeping.state.replace(state);
        self.host_state.keeping.cut = former.map(|former| former.index);
        self.say(Severity::Info, text);
    }

    /// Cuts the log on disk, once nobody in reach needs that part.
    pub(super) fn cut_log(&mut self) {
        let is_free = |index: &LogIndex| {
            *index <= self.retention.droppable().min(self.streams.delivered_index())
                && self.others_have(*index)
        };
        let Some(index) = self.host_state.keeping.cut.filter(is_free) else { return };
        self.host_state.keeping.cut = None;
        if let Some(write) = self.node_mut().and_then(|node| node.cut_behind(index)) {
            self.out.writes.push(write);
        }
    }

    /// Of a leader: it sends this part to nobody any more who was heard lately.
    fn others_have(&self, index: LogIndex) -> bool {
        let Some(node) = self.node().filter(|node| node.is_leader()) else { return true };
        let has =
            |member| node.progress(member).is_some_and(|progress| progress.matched >= index.0);
        self.standpoints(node).iter().all(|other| !other.is_awaited || has(other.member))
    }

    /// The log begins behind logs that the host was not given.
    pub(in crate::replica) fn say_what_is_missing(&mut self, index: LogIndex) {
        let (severity, text) = match &self.host_state.keeping.state {
            Some(state) if !state.partitions.is_empty() => (
                Severity::Info,
                format!(
                    "the log on disk begins behind entry {index}: the host gets logs once it has loaded its database, which is there \
                     as of entry {}",
                    state.index
                ),
            ),
            _ if self.can_load() => (
                Severity::Warning,
                format!(
                    "this process is a witness for now: the others' log begins behind entry {index}, and its host has to load the \
                     database of another one"
                ),
            ),
            _ => (
                Severity::Warning,
                format!(
                    "this process is a witness from now on: the others' log begins behind entry {index}, so its database would miss \
                     what came before; it votes and keeps the log, its host gets no logs and never leads"
                ),
            ),
        };
        self.say(severity, text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saves_that_fail_for_ever_begin_only_a_few_segments_in_a_log_that_does_not_grow() {
        let distances = |log_is_whole| {
            let after = |tries| Keeping { tries, ..Keeping::default() };
            [0, 1, 3, 4, 1_000].map(|tries| after(tries).checkpoint_distance(800, log_is_whole))
        };
        assert_eq!(distances(true), [800, 100, 100, 100, 100]);
        assert_eq!(distances(false), [0, 0, 0, 100, 100]);
    }
}
