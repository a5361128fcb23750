//! The metrics for the database state, snapshots, checks and stalls.

use crate::shard::report::{Checks, DatabaseState, Operation, Report, Snapshot, Stall};
use crate::shard::status::metrics::{label, Metrics};

pub(in crate::shard::status) fn write(metrics: &mut Metrics, report: &Report) {
    let Some(snapshot) = &report.snapshot else { return };
    database(metrics, report, snapshot);
    stored(metrics, snapshot);
    totals(metrics, snapshot);
    progress(metrics, snapshot);
    if let Some(status) = &report.checks {
        checks(metrics, status);
    }
    stalls(metrics, report.stalls.as_deref().unwrap_or_default());
}

fn database(metrics: &mut Metrics, report: &Report, status: &Snapshot) {
    metrics.labelled(
        "database_state",
        "1 for the present state of the host's database, 0 for the others.",
        DatabaseState::ALL
            .map(|state| (format!("state=\"{state}\""), u8::from(report.database_state == state))),
    );
    metrics.one(
        "snapshot_needs_operator",
        "1 if the replica cannot recover or compact by itself; the status says what to do.",
        Some(u8::from(status.advice.is_some())),
    );
    metrics.one(
        "snapshot_sources",
        "Connected replicas, including this one, that can save or serve a snapshot.",
        Some(status.sources),
    );
    metrics.one(
        "snapshot_backlog_entries",
        "Committed entries that wait for a save or a load, or for the replay after it.",
        Some(status.backlog_entries),
    );
    metrics.one(
        "snapshot_spilled_bytes",
        "The size of the entries in the spill file.",
        Some(status.spilled_bytes),
    );
}

fn stored(metrics: &mut Metrics, snapshot: &Snapshot) {
    let Some(stored) = &snapshot.stored else { return };
    metrics.one("snapshot_index", "The last entry in the stored snapshot.", Some(stored.index));
    metrics.one("snapshot_size_bytes", "The size of the stored snapshot.", Some(stored.bytes));
    metrics.one(
        "snapshot_age_seconds",
        "The time since this process stored its snapshot, or found it at its start.",
        Some(stored.age_seconds),
    );
}

fn totals(metrics: &mut Metrics, snapshot: &Snapshot) {
    let counters = &snapshot.counters;
    let labels = || ["save", "fetch", "load"].map(|it| format!("operation=\"{it}\"")).into_iter();
    let completed = [counters.saves, counters.fetches, counters.loads];
    metrics.labelled(
        "snapshot_operations_total",
        "Completed snapshot operations.",
        labels().zip(completed),
    );
    metrics.labelled(
        "snapshot_failures_total",
        "Snapshot operations that failed or were abandoned.",
        labels().zip([counters.failed_saves, counters.failed_fetches, counters.failed_loads]),
    );
    let durations =
        [counters.last_save_seconds, counters.last_fetch_seconds, counters.last_load_seconds];
    let durations = labels().zip(durations).zip(completed);
    metrics.labelled(
        "snapshot_last_duration_seconds",
        "The duration of the last completed operation of each kind.",
        durations.filter_map(|(sample, completed)| (completed > 0).then_some(sample)),
    );
    metrics.one(
        "snapshot_damaged_total",
        "Stored snapshots that were found to be damaged.",
        Some(counters.damaged),
    );
}

fn progress(metrics: &mut Metrics, snapshot: &Snapshot) {
    let sample = |Operation { activity, process, bytes, .. }: &Operation| {
        let labels = format!("activity=\"{}\",process=\"{}\"", activity, label(process));
        (labels, *bytes)
    };
    metrics.labelled(
        "snapshot_progress_bytes",
        "The bytes done by each operation in progress; process is its source or receiver.",
        snapshot.progress.iter().map(sample),
    );
    metrics.one(
        "replay_remaining_seconds",
        "The estimated time to apply the committed entries, while the host is too far behind.",
        snapshot.replay.as_ref().map(|replay| replay.remaining_seconds),
    );
}

fn checks(metrics: &mut Metrics, checks: &Checks) {
    metrics.one(
        "databases_differ",
        "1 from a check that finds a difference until one agrees or a database is adopted.",
        Some(u8::from(checks.difference_index.is_some() || checks.in_doubt)),
    );
    let Checks { equal, different, incomplete, .. } = *checks;
    let results = [("equal", equal), ("different", different), ("incomplete", incomplete)];
    metrics.labelled(
        "checks_total",
        "Comparisons of the databases that this process has led.",
        results.map(|(result, count)| (format!("result=\"{result}\""), count)),
    );
}

fn stalls(metrics: &mut Metrics, stalls: &[Stall]) {
    metrics.one(
        "commits_stalled",
        "1 on a leader whose commits have stalled.",
        Some(u8::from(!stalls.is_empty())),
    );
    metrics.labelled(
        "commit_stall_cause",
        "1 for each replica that keeps this leader from committing.",
        stalls.iter().map(|stall| {
            (
                format!(
                    "process=\"{}\",reason=\"{}\"",
                    label(&stall.process),
                    label(&stall.reason)
                ),
                1,
            )
        }),
    );
}
