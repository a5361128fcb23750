//! The `database_state`, `snapshot` and `stalls` fields of `/status`.

use serde_json::{json, Value};

use crate::types::snapshot::{RequestState, SnapshotCounters};

use super::{seconds, Operation, SnapshotReport};

pub fn database_state(report: &SnapshotReport<'_>) -> Value {
    report.status.database.to_string().into()
}

pub fn snapshot(report: &SnapshotReport<'_>) -> Value {
    let status = report.status;
    json!({
        "advice": status.advice,
        "stored": status.stored.map(|stored| json!({
            "index": stored.index.0,
            "bytes": stored.bytes,
            "age_seconds": seconds(stored.age_ms),
        })),
        "progress": report.operations.iter().map(operation).collect::<Value>(),
        "backlog_entries": status.backlog_entries,
        "spilled_bytes": status.spilled_bytes,
        "sources": status.sources,
        "request": request(&status.request),
        "counters": counters(&status.counters),
    })
}

pub fn stalls(report: &SnapshotReport<'_>) -> Value {
    let stalls = report.stalls.iter();
    stalls.map(|stall| json!({ "process": stall.process, "reason": stall.reason })).collect()
}

fn operation(operation: &Operation<'_>) -> Value {
    let progress = operation.progress;
    json!({
        "activity": progress.activity.to_string(),
        "process": operation.process,
        "bytes": progress.bytes,
        "total_bytes": progress.total_bytes,
        "bytes_per_second": progress.bytes_per_s(),
        "elapsed_seconds": seconds(progress.elapsed_ms),
        "description": operation.description(),
    })
}

fn request(request: &RequestState) -> Value {
    match request {
        RequestState::None => json!({ "state": "none" }),
        RequestState::Running => json!({ "state": "running" }),
        RequestState::Done(index, bytes) => {
            json!({ "state": "done", "index": index.0, "bytes": bytes })
        }
        RequestState::Failed(reason) => json!({ "state": "failed", "reason": reason }),
    }
}

fn counters(counters: &SnapshotCounters) -> Value {
    json!({
        "saves": counters.saves,
        "fetches": counters.fetches,
        "loads": counters.loads,
        "failed_saves": counters.failed_saves,
        "failed_fetches": counters.failed_fetches,
        "failed_loads": counters.failed_loads,
        "damaged": counters.damaged,
        "last_save_seconds": seconds(counters.last_save_ms),
        "last_fetch_seconds": seconds(counters.last_fetch_ms),
        "last_load_seconds": seconds(counters.last_load_ms),
    })
}
