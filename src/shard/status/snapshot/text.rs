//! The snapshot lines of the text status.

use super::SnapshotReport;

/// A summary, followed by a line for each operation, piece of advice and stall.
pub fn lines(report: &SnapshotReport<'_>) -> Vec<String> {
    let mut lines = vec![summary(report)];
    for operation in &report.operations {
        lines.push(format!("progress: {}", operation.description()));
    }
    lines.extend(report.status.advice.map(|advice| format!("advice: {advice}")));
    for stall in &report.stalls {
        lines.push(format!("stall: {} {}", stall.process, stall.reason));
    }
    lines
}

/// Programs read this line, so a new field goes at its end.
fn summary(report: &SnapshotReport<'_>) -> String {
    let (status, counters) = (report.status, report.status.counters);
    let (index, size, age) = match status.stored {
        Some(stored) => (stored.index.0.to_string(), stored.bytes, stored.age_ms / 1_000),
        None => ("none".to_owned(), 0, 0),
    };
    format!(
        "snapshot: state {}, index {index}, size {size} B, age {age} s, backlog {}, spilled {} B, \
         sources {}, saves {}, fetches {}, loads {}, failures {}, damaged {}",
        status.database,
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
