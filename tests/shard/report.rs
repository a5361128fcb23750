//! The typed status, and its JSON across releases.

use harness::shard::Layout;
use mako_raft::shard::report::{DatabaseState, Health, Report, Role, WaitsFor};
use mako_raft::Execution;
use serde_json::{json, Value};

use super::fixture::{shut_down_all, Replica};

/// `/status` of a leader of that release, in a cluster that is loading. One voter has no data directory.
const RELEASED: &str = include_str!("../releases/status_ccefb104.json");

fn assert_includes(ours: &Value, theirs: &Value, path: &str) {
    match theirs {
        Value::Object(fields) => {
            for (key, value) in fields {
                assert_includes(ours.get(key).expect(key), value, &format!("{path}/{key}"));
            }
        }
        Value::Array(items) if !items.is_empty() => {
            for (position, item) in items.iter().enumerate() {
                assert_includes(&ours[position], item, path);
            }
        }
        _ => assert_eq!(ours, theirs, "{path}"),
    }
}

#[test]
fn every_field_of_an_earlier_release_is_read() {
    let report: Report = serde_json::from_str(RELEASED).unwrap();
    assert_includes(&json!(report), &serde_json::from_str(RELEASED).unwrap(), "");
    assert_eq!(report.role(), Some(Role::Leader));
    assert_eq!(report.database_state, DatabaseState::Speculative);
    assert_eq!(report.published["b"], "127.254.0.8:6380");
    assert_eq!(report.mixed_durability.unwrap().in_memory, ["c"]);
    assert_eq!(report.assessment.unwrap().failure_tolerance, 1);
    assert_eq!(report.watermark.unwrap().timestamp, 9);
    assert_eq!(report.host_format.unwrap().writable, 1);
    assert_eq!(report.cluster.unwrap().shards, 2);
}

#[test]
fn unknown_fields_are_ignored_and_unknown_words_are_kept() {
    let mut later: Value = serde_json::from_str(RELEASED).unwrap();
    later["zones"] = json!([{ "name": "east" }]);
    later["replica"]["lease_seconds"] = 1.5.into();
    later["replica"]["role"] = "arbiter".into();
    let report: Report = serde_json::from_value(later).unwrap();
    assert_eq!(report.role(), None);
    assert_eq!(json!(report)["replica"]["role"], "arbiter");
    assert_eq!(report.replica.unwrap().waits_for, WaitsFor::Nothing);
}

#[test]
fn the_counters_are_reported_with_and_without_an_event_loop() {
    let layout = Layout::new();
    let replicas = Replica::start_all(&layout, Execution::AfterCommit);
    replicas[0].write(1, "four").unwrap();
    let running = replicas[0].shard.report();
    assert!(running.live && running.is_leader() && running.peer("b").unwrap().connected);
    assert_eq!(running.partitions[1].submitted, 1);
    assert_eq!(serde_json::from_value::<Report>(json!(running)).unwrap(), running);

    shut_down_all(&replicas);
    let ended = replicas[0].shard.report();
    assert_eq!((ended.live, ended.reason.as_deref()), (false, Some("shutting down")));
    assert_eq!((ended.health.known(), ended.replica), (Some(Health::Unavailable), None));
    assert_eq!((ended.partitions[1].submitted, ended.partitions[1].delivered_bytes), (1, 4));
}
