//! The typed status, and its JSON across releases.

use harness::shard::Layout;
use mako_raft::shard::report::{DatabaseState, Health, Report, RequestPhase, Role, WaitsFor, Word};
use mako_raft::Execution;
use serde_json::{json, Value};

use super::fixture::{shut_down_all, Replica};

/// `/status` of a leader of that release.
const RELEASED: &str = include_str!("../releases/status_d6cc33e.json");
/// The same of release ee264b32, whose host has a watermark and a digest.
const WITH_WATERMARK: &str = include_str!("../releases/status_ee264b32.json");
/// The same of release 3ac14c7c, in a named shard of a cluster.
const IN_CLUSTER: &str = include_str!("../releases/status_3ac14c7c.json");
/// The same of release 9b1a0a26, whose host has declared a format.
const WITH_HOST_FORMAT: &str = include_str!("../releases/status_9b1a0a26.json");
/// The same of release 32ddbe0b, whose members have published addresses. One has no data directory.
const WITH_PUBLISHED_TEXTS: &str = include_str!("../releases/status_32ddbe0b.json");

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
    assert_eq!((report.role(), report.leader()), (Some(Role::Leader), Some("a")));
    assert_eq!((report.assessment, report.bootstrap), (None, Word::Absent));
    assert_eq!(report.database_state, DatabaseState::Clean);
    assert_eq!(report.snapshot.unwrap().request.state, RequestPhase::Done);
}

#[test]
fn every_field_of_a_release_with_a_watermark_is_read() {
    let report: Report = serde_json::from_str(WITH_WATERMARK).unwrap();
    assert_includes(&json!(report), &serde_json::from_str(WITH_WATERMARK).unwrap(), "");
    assert_eq!((report.role(), report.leader()), (Some(Role::Leader), Some("a")));
    assert_eq!(report.assessment.unwrap().failure_tolerance, 1);
    assert_eq!(report.watermark.unwrap().held_logs, 1);
}

#[test]
fn every_field_of_a_release_with_clusters_is_read() {
    let report: Report = serde_json::from_str(IN_CLUSTER).unwrap();
    assert_includes(&json!(report), &serde_json::from_str(IN_CLUSTER).unwrap(), "");
    assert_eq!((report.shard_name.as_deref(), report.ready), (Some("shard0"), Some(true)));
    assert_eq!(report.replica.unwrap().level, Some(9));
    let cluster = report.cluster.unwrap();
    assert_eq!((cluster.shards, cluster.epoch, cluster.watermark), (2, 3, 405));
}

#[test]
fn every_field_of_a_release_with_host_formats_is_read() {
    let report: Report = serde_json::from_str(WITH_HOST_FORMAT).unwrap();
    assert_includes(&json!(report), &serde_json::from_str(WITH_HOST_FORMAT).unwrap(), "");
    assert_eq!(report.replica.unwrap().level, Some(10));
    assert_eq!(report.assessment.unwrap().missing_links, Some(Vec::new()));
    let format = report.host_format.unwrap();
    assert_eq!((format.declared, format.writable), (1, 1));
}

#[test]
fn every_field_of_a_release_with_published_texts_is_read() {
    let report: Report = serde_json::from_str(WITH_PUBLISHED_TEXTS).unwrap();
    assert_includes(&json!(report), &serde_json::from_str(WITH_PUBLISHED_TEXTS).unwrap(), "");
    assert_eq!(report.published["p1"], "127.125.198.2:16379");
    assert_eq!(report.mixed_durability.unwrap().in_memory, ["p2"]);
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
