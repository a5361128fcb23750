//! The snapshots and the stalls in a report. `name` gives the name of a process.

use crate::ids::ProcessId;
use crate::replica::output::Status;
use crate::shard::report::{
    Operation, Replay, Request, RequestPhase, Snapshot, SnapshotTotals, Stall, Stored,
};
use crate::types::snapshot::{
    Activity, DatabaseState, Progress, ReplayProgress, RequestState, SnapshotCounters,
    SnapshotStatus,
};

use super::{human_age, human_size};

pub fn snapshot<'a>(status: &SnapshotStatus, name: impl Fn(ProcessId) -> &'a str) -> Snapshot {
    Snapshot {
        advice: status.advice.map(str::to_owned),
        load_error: status.load_error.clone(),
        stored: status.stored.map(|stored| Stored {
            index: stored.index.0,
            bytes: stored.bytes,
            age_seconds: seconds(stored.age_ms),
        }),
        progress: status.progress.iter().map(|it| operation(it, name(it.process))).collect(),
        replay: status.replay.map(replay),
        backlog_entries: status.backlog_entries,
        spilled_bytes: status.spilled_bytes,
        sources: status.sources,
        executed_in_term: status.executed_in.map(|term| term.0),
        conflict_index: status.conflict.map(|index| index.0),
        request: request(&status.request),
        counters: totals(&status.counters),
    }
}

pub fn stalls<'a>(status: &Status, name: impl Fn(ProcessId) -> &'a str) -> Vec<Stall> {
    let stalls = status.stalls.iter();
    stalls.map(|it| Stall { process: name(it.process).into(), reason: it.reason.into() }).collect()
}

/// The conditions that need the operator's attention, one sentence each.
pub fn problems<'a>(status: &Status, name: impl Fn(ProcessId) -> &'a str) -> Vec<String> {
    let mut problems = Vec::new();
    for stall in &status.stalls {
        problems.push(format!("Commits have stalled: {} {}.", name(stall.process), stall.reason));
    }
    if status.snapshot.database == DatabaseState::Diverged {
        problems.push("This replica's database has diverged from the log.".to_owned());
    }
    if let Some(error) = &status.snapshot.load_error {
        problems.push(format!("The last load of a snapshot failed: {error}."));
    }
    problems.extend(status.snapshot.advice.map(|advice| format!("Action needed: {advice}.")));
    problems
}

fn operation(progress: &Progress, process: &str) -> Operation {
    Operation {
        activity: progress.activity.into(),
        process: process.to_owned(),
        bytes: progress.bytes,
        total_bytes: progress.total_bytes,
        bytes_per_second: progress.bytes_per_s(),
        elapsed_seconds: seconds(progress.elapsed_ms),
        remaining_seconds: progress.remaining_ms().map(seconds),
        description: description(progress, process),
    }
}

/// For example, "fetching a snapshot from p1: 250.0 MB of 1.0 GB at 50.0 MB/s, about 15 s left".
fn description(progress: &Progress, process: &str) -> String {
    let peer = match progress.activity {
        Activity::Saving => String::new(),
        Activity::Fetching | Activity::Loading => format!(" from {process}"),
        Activity::Sending => format!(" to {process}"),
    };
    let total = progress.total_bytes.map(|total| format!(" of {}", human_size(total)));
    format!(
        "{} a snapshot{peer}: {}{} at {}/s{}",
        progress.activity,
        human_size(progress.bytes),
        total.unwrap_or_default(),
        human_size(progress.bytes_per_s()),
        progress.remaining_ms().map(time_left).unwrap_or_default()
    )
}

fn replay(ReplayProgress { index, end, remaining_ms }: ReplayProgress) -> Replay {
    let left = time_left(remaining_ms);
    Replay {
        index: index.0,
        end_index: end.0,
        remaining_seconds: seconds(remaining_ms),
        description: format!("replaying the Raft log: entry {index} of {end}{left}"),
    }
}

fn time_left(milliseconds: u64) -> String {
    format!(", about {} left", human_age(milliseconds.div_ceil(1_000)))
}

fn request(request: &RequestState) -> Request {
    let only = |phase: RequestPhase| Request { state: phase.into(), ..Request::default() };
    match request {
        RequestState::None => only(RequestPhase::None),
        RequestState::Running => only(RequestPhase::Running),
        RequestState::Done(index, bytes) => {
            Request { index: Some(index.0), bytes: Some(*bytes), ..only(RequestPhase::Done) }
        }
        RequestState::Failed(reason) => {
            Request { reason: Some(reason.clone()), ..only(RequestPhase::Failed) }
        }
    }
}

fn totals(counters: &SnapshotCounters) -> SnapshotTotals {
    SnapshotTotals {
        saves: counters.saves,
        fetches: counters.fetches,
        loads: counters.loads,
        failed_saves: counters.failed_saves,
        failed_fetches: counters.failed_fetches,
        failed_loads: counters.failed_loads,
        damaged: counters.damaged,
        last_save_seconds: seconds(counters.last_save_ms),
        last_fetch_seconds: seconds(counters.last_fetch_ms),
        last_load_seconds: seconds(counters.last_load_ms),
    }
}

fn seconds(milliseconds: u64) -> f64 {
    milliseconds as f64 / 1e3
}
