//! The snapshot parts of the status page.

use crate::shard::report::{DatabaseState, Operation, Report};
use crate::shard::status::overview::{escaped, grouped};

use super::{human_age, human_size};

/// The database state, the stored snapshot and the operations in progress.
pub fn details(report: &Report) -> Option<String> {
    let (status, database) = (report.snapshot.as_ref()?, report.database_state.known()?);
    let counters = &status.counters;
    let stored = status.stored.as_ref().map_or("none".to_owned(), |stored| {
        let (size, age) = (human_size(stored.bytes), human_age(stored.age_seconds as u64));
        format!("through entry {}, {size}, {age} old", grouped(stored.index))
    });
    let (backlog, spilled) = (grouped(status.backlog_entries), human_size(status.spilled_bytes));
    let totals = |completed: u64, failed: u64| format!("{completed} completed, {failed} failed");
    let rows = [
        ("state", format!("{database}: {}", explanation(database))),
        ("snapshot", stored),
        ("sources", status.sources.to_string()),
        ("backlog", format!("{backlog} entries, {spilled} spilled")),
        ("saves", totals(counters.saves, counters.failed_saves)),
        ("fetches", totals(counters.fetches, counters.failed_fetches)),
        ("loads", totals(counters.loads, counters.failed_loads)),
        ("found damaged", counters.damaged.to_string()),
    ];
    let rows = rows.map(|(name, value)| format!("<dt>{name}</dt><dd>{value}</dd>")).concat();
    let mut operations: String = status.progress.iter().map(progress_bar).collect();
    operations
        .extend(status.replay.iter().map(|it| format!("<p>{}</p>", escaped(&it.description))));
    Some(format!("<h2>Database and snapshots</h2>{operations}<dl>{rows}</dl>"))
}

fn explanation(state: DatabaseState) -> &'static str {
    match state {
        DatabaseState::Clean => "it holds exactly the delivered logs",
        DatabaseState::Speculative => "the host has led or submitted, and may be ahead of the log",
        DatabaseState::Diverged => "one of its logs was lost or refused",
        DatabaseState::Missing => "it lacks logs",
        DatabaseState::Loading => "a snapshot and the entries after it are being applied",
    }
}

fn progress_bar(progress: &Operation) -> String {
    // Without a value, the browser draws an indeterminate bar.
    let range = progress
        .total_bytes
        .map_or_else(String::new, |total| format!(" value=\"{}\" max=\"{total}\"", progress.bytes));
    let description = escaped(&progress.description);
    format!("<p><label>{description}<progress{range}></progress></label></p>")
}
