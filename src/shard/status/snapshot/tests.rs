use serde_json::json;

use crate::ids::{LogIndex, ProcessId};
use crate::replica::output::Status;
use crate::shard::status::metrics::Metrics;
use crate::shard::Report;
use crate::types::snapshot::{
    Activity, DatabaseState, Progress, ReplayProgress, RequestState, SnapshotCounters,
    SnapshotStatus, Stall, StoredSnapshot,
};

use super::*;

/// The last name needs escaping in both HTML and metric labels.
const NAMES: [&str; 3] = ["localhost", "p1", "<p\"2>"];

fn name(process: ProcessId) -> &'static str {
    NAMES[usize::from(process.0)]
}

fn report(status: &Status) -> Report {
    Report {
        database_state: status.snapshot.database.into(),
        snapshot: Some(compose::snapshot(&status.snapshot, name)),
        stalls: Some(compose::stalls(status, name)),
        ..Report::default()
    }
}

fn busy_replica() -> Status {
    let progress = |activity, process, total_bytes| Progress {
        activity,
        process: ProcessId(process),
        bytes: 250_000_000,
        total_bytes,
        elapsed_ms: 5_000,
    };
    let snapshot = SnapshotStatus {
        database: DatabaseState::Diverged,
        advice: Some("restart this process"),
        load_error: None,
        executed_in: None,
        conflict: None,
        stored: Some(StoredSnapshot { index: LogIndex(1_234), bytes: 9_000, age_ms: 61_500 }),
        progress: vec![
            progress(Activity::Fetching, 1, Some(1_000_000_000)),
            progress(Activity::Sending, 2, None),
        ],
        replay: Some(ReplayProgress {
            index: LogIndex(40),
            end: LogIndex(900),
            remaining_ms: 7_500,
        }),
        backlog_entries: 17,
        spilled_bytes: 4_096,
        sources: 2,
        request: RequestState::Done(LogIndex(1_234), 9_000),
        counters: SnapshotCounters {
            saves: 3,
            fetches: 4,
            failed_saves: 5,
            failed_fetches: 6,
            failed_loads: 7,
            damaged: 8,
            last_save_ms: 1_500,
            last_fetch_ms: 250,
            ..SnapshotCounters::default()
        },
    };
    let stalls = vec![Stall { process: ProcessId(2), reason: "is not connected" }];
    Status { snapshot, stalls, ..Status::default() }
}

fn metrics_of(status: &Status) -> String {
    let mut page = Metrics::default();
    metrics::write(&mut page, &report(status));
    page.into_text()
}

#[test]
fn json_gives_exact_figures_and_process_names() {
    let status = busy_replica();
    let snapshot = json!(report(&status).snapshot);
    assert_eq!(snapshot["stored"], json!({ "index": 1234, "bytes": 9000, "age_seconds": 61.5 }));
    assert_eq!(snapshot["request"], json!({ "state": "done", "index": 1234, "bytes": 9000 }));
    assert_eq!(snapshot["progress"][0]["process"], "p1");
    assert_eq!(snapshot["progress"][0]["bytes_per_second"], 50_000_000);
    assert_eq!(
        snapshot["progress"][0]["description"],
        "fetching a snapshot from p1: 250.0 MB of 1.0 GB at 50.0 MB/s, about 15 s left"
    );
    let replay = "replaying the Raft log: entry 40 of 900, about 8 s left";
    assert_eq!(snapshot["replay"]["description"], replay);
    assert_eq!(snapshot["counters"]["last_fetch_seconds"], 0.25);
    let stalls = json!([{ "process": NAMES[2], "reason": "is not connected" }]);
    assert_eq!(json!(report(&status).stalls), stalls);
}

#[test]
fn the_page_escapes_names_and_warns_only_if_something_is_wrong() {
    let status = busy_replica();
    let page = html::details(&report(&status)).unwrap();
    assert!(!page.contains(NAMES[2]), "{page}");
    assert!(page.contains("<progress value=\"250000000\" max=\"1000000000\">"), "{page}");
    assert_eq!(
        compose::problems(&status, name),
        [
            "Commits have stalled: <p\"2> is not connected.",
            "This replica's database has diverged from the log.",
            "Action needed: restart this process.",
        ]
    );
    assert!(compose::problems(&Status::default(), name).is_empty());
}

#[test]
fn metrics_have_the_right_types_units_and_labels() {
    let page = metrics_of(&busy_replica());
    for line in [
        r#"mako_raft_database_state{state="clean"} 0"#,
        r#"mako_raft_database_state{state="diverged"} 1"#,
        "mako_raft_snapshot_needs_operator 1",
        "mako_raft_snapshot_age_seconds 61.5",
        "mako_raft_snapshot_size_bytes 9000",
        "# TYPE mako_raft_snapshot_last_duration_seconds gauge",
        r#"mako_raft_snapshot_last_duration_seconds{operation="save"} 1.5"#,
        "# TYPE mako_raft_snapshot_failures_total counter",
        r#"mako_raft_snapshot_failures_total{operation="load"} 7"#,
        r#"mako_raft_snapshot_progress_bytes{activity="fetching",process="p1"} 250000000"#,
        "mako_raft_replay_remaining_seconds 7.5",
        "mako_raft_commits_stalled 1",
        r#"mako_raft_commit_stall_cause{process="<p\"2>",reason="is not connected"} 1"#,
    ] {
        assert!(page.lines().any(|written| written == line), "no {line:?} in\n{page}");
    }
}

#[test]
fn figures_that_do_not_exist_yet_are_omitted_instead_of_being_zero() {
    let page = metrics_of(&Status::default());
    for name in ["age_seconds", "size_bytes", "last_duration", "progress_bytes", "stall_cause"] {
        assert!(!page.contains(name), "{name} in\n{page}");
    }
}

#[test]
fn the_dashboard_and_the_alerts_use_snapshot_metrics_that_exist() {
    let page = metrics_of(&busy_replica());
    for file in ["tools/grafana/mako-raft.json", "tools/prometheus/alerts.yml"] {
        let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
        let text = std::fs::read_to_string(path).unwrap();
        let is_ours = |name: &&str| {
            name.starts_with("mako_raft_")
                && ["snapshot", "stall", "database_state"].iter().any(|part| name.contains(part))
        };
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let names: Vec<&str> = words.filter(is_ours).collect();
        assert!(!names.is_empty(), "{file}");
        for name in names {
            assert!(page.contains(&format!("# TYPE {name} ")), "{file} uses {name}");
        }
    }
}

#[test]
fn sizes_and_ages_use_a_readable_unit() {
    let sizes = [999, 1_000, 999_999, 1_500_000_000].map(human_size);
    assert_eq!(sizes, ["999 B", "1.0 kB", "1.0 MB", "1.5 GB"]);
    assert_eq!([119, 120, 7_200, 200_000].map(human_age), ["119 s", "2 min", "2 h", "2 days"]);
}
