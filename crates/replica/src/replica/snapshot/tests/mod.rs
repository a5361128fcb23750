//! Tests of the components without a `Replica`. The simulator tests them together.

mod adoption;
mod candidate;
mod compaction;
mod loading;
mod saving;
mod scanning;
mod transfer;

use crate::ids::{Level, LogIndex, MemberId, PartitionId, ProcessId, Slot, Term, Time};
use crate::replica::config::Limits;
use crate::replica::log_start::{LogStart, StreamStart};

use super::context::{Action, Actions, View};

const LEADER: ProcessId = ProcessId(0);
const FIRST: ProcessId = ProcessId(1);
const SECOND: ProcessId = ProcessId(2);

/// The leader's view at this time.
fn at(ms: u64) -> View {
    View {
        now: Time(ms * 1_000),
        leader: Some(LEADER),
        applied: LogIndex(100),
        has_all_partitions: true,
        fetched_bytes_per_ms: Limits::default().fetched_bytes_per_ms,
        ..View::default()
    }
}

fn log_start(index: u64, slot: u64) -> LogStart {
    let stream = |p| StreamStart { partition: PartitionId(p), last_slot: Slot(slot), open: None };
    LogStart {
        index: LogIndex(index),
        term: Term(1),
        level: Level(1),
        configuration: Default::default(),
        members: Vec::new(),
        highest_member: MemberId::new(1).unwrap(),
        streams: vec![stream(0), stream(1)],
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

fn drain(out: &mut Actions) -> Vec<Action> {
    std::iter::from_fn(|| out.pop()).collect()
}
