//! The snapshot lines of the text status.

use crate::ids::ProcessId;
use crate::replica::output::Status;
use crate::shard::report::{DatabaseState, Snapshot};

use super::compose;

/// A summary, followed by a line for each operation, piece of advice and stall.
pub fn lines<'a>(status: &Status, name: impl Fn(ProcessId) -> &'a str) -> Vec<String> {
    let snapshot = compose::snapshot(&status.snapshot, &name);
    let mut lines = vec![summary(status.snapshot.database, &snapshot)];
    for operation in &snapshot.progress {
        lines.push(format!("progress: {}", operation.description));
    }
    lines.extend(snapshot.replay.map(|replay| format!("progress: {}", replay.description)));
    lines.extend(snapshot.advice.map(|advice| format!("advice: {advice}")));
    for stall in compose::stalls(status, name) {
        lines.push(format!("stall: {} {}", stall.process, stall.reason));
    }
    lines
}

/// Programs read this line, so a new field goes at its end.
fn summary(database: DatabaseState, status: &Snapshot) -> String {
    let counters = &status.counters;
    let (index, size, age) = match &status.stored {
        Some(stored) => (stored.index.to_string(), stored.bytes, stored.age_seconds as u64),
        None => ("none".to_owned(), 0, 0),
    };
    format!(
        "snapshot: state {}, index {index}, size {size} B, age {age} s, backlog {}, spilled {} B, \
         sources {}, saves {}, fetches {}, loads {}, failures {}, damaged {}",
        database,
        status.backlog_entries,
        status.spilled_bytes,
        status.sources,
        counters.saves,
        counters.fetches,
        counters.loads,
        counters.failed_saves + counters.failed_fetches + counters.failed_loads,
        counters.damaged,
    )
}
