//! The pages of the status endpoint, as monitoring and people ask for them.

use std::io::{Read, Write};
use std::net::TcpStream;

use harness::address::own_address;
use harness::library::{
    shut_down_after_a_loss, start_and_lead, with_library, Shard, SHOWS_STATUS, STATUS_PORT,
};
use mako_raft::helper;
use serde_json::Value;

/// What comes back for these bytes on a connection of their own.
fn answer(shard: &Shard, request: &str) -> String {
    let mut client = TcpStream::connect((shard.host.as_str(), STATUS_PORT)).expect("it listens");
    client.write_all(request.as_bytes()).unwrap();
    let mut text = String::new();
    client.read_to_string(&mut text).expect("text");
    text
}

/// Status and body.
pub fn get(shard: &Shard, path: &str) -> (u16, String) {
    let text = answer(shard, &format!("GET {path} HTTP/1.1\r\nHost: {}\r\n\r\n", shard.host));
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no HTTP: {text}"));
    assert!(head.contains(&format!("\r\nContent-Length: {}\r\n", body.len())), "{head}");
    let status = head.strip_prefix("HTTP/1.1 ").and_then(|rest| rest.get(..3)).unwrap();
    (status.parse().unwrap(), body.to_owned())
}

#[test]
fn a_shard_that_serves_is_healthy_and_each_page_says_so() {
    with_library(|| {
        let shard = Shard::new(2, SHOWS_STATUS);
        let calls = shard.lead();
        helper::submit(b"log", 1).unwrap();
        calls.recv().unwrap();
        assert_eq!(helper::wait_for_submit(1), Ok(()));

        assert_eq!(get(&shard, "/live"), (200, "ok\n".into()));
        assert_eq!(get(&shard, "/health?verbose"), (200, "ok\n".into()));

        let (status, json) = get(&shard, "/status");
        let json: Value = serde_json::from_str(&json).unwrap();
        assert_eq!(
            (status, &json["process"], &json["reason"]),
            (200, &"localhost".into(), &Value::Null)
        );
        assert_eq!(
            (&json["replica"]["role"], &json["replica"]["leader"]),
            (&"leader".into(), &"localhost".into())
        );
        assert_eq!(
            (&json["partitions"][1]["submitted"], &json["partitions"][1]["delivered_slot"]),
            (&1.into(), &1.into())
        );

        let (status, page) = get(&shard, "/");
        assert!(
            status == 200 && page.contains("The shard accepts logs. localhost leads."),
            "{page}"
        );
        assert_eq!(json["health"], "healthy", "{json}");
        let assessment = &json["assessment"];
        assert_eq!(
            (&assessment["failure_tolerance"], &assessment["quorum"]),
            (&0.into(), &1.into())
        );
        assert_eq!(assessment["voters"][0]["counts"], true, "a speculative database is usable");
        assert!(page.contains("Failure tolerance: 0 replicas."), "{page}");
        let shard_id = json["shard"].as_str().unwrap();
        assert!(shard_id.len() == 16 && u64::from_str_radix(shard_id, 16).is_ok(), "{shard_id}");
        assert_eq!(json["database_state"], "speculative");
        assert!(page.contains("<dd>speculative: "), "{page}");
        let (_, metrics) = get(&shard, "/metrics");
        for line in [
            "# TYPE mako_raft_has_leader gauge\nmako_raft_has_leader 1\n",
            "# TYPE mako_raft_leader_changes_total counter\nmako_raft_leader_changes_total 0\n",
            "\nmako_raft_submitted_logs_total{partition=\"1\"} 1\n",
        ] {
            assert!(metrics.contains(line), "no {line:?} in\n{metrics}");
        }
        assert!(metrics.contains("\nmako_raft_delivery_duration_seconds_count 1\n"), "{metrics}");
        // Each line is a comment, or a name with labels and a number.
        let samples = metrics.lines().filter(|line| !line.starts_with("# "));
        for sample in samples {
            let (name, value) = sample.rsplit_once(' ').unwrap();
            assert!(name.starts_with("mako_raft_") && value.parse::<f64>().is_ok(), "{sample}");
        }
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn a_replica_that_stopped_itself_is_neither_live_nor_healthy_and_says_why() {
    with_library(|| {
        let shard = Shard::new(2, SHOWS_STATUS);
        shard.lead_and_fail();
        for path in ["/live", "/health"] {
            let (status, reason) = get(&shard, path);
            assert!(
                status == 503 && reason.starts_with("stopped itself: "),
                "{path}: {status} {reason}"
            );
        }
        let (_, json) = get(&shard, "/status");
        let json: Value = serde_json::from_str(&json).unwrap();
        assert_eq!((&json["live"], &json["shard_accepts_logs"]), (&false.into(), &false.into()));
        assert_eq!(json["health"], "unavailable");
        shut_down_after_a_loss();
    });
}

#[test]
fn the_endpoint_listens_where_its_own_setting_says_or_nowhere() {
    with_library(|| {
        let host = own_address();
        let elsewhere = format!("{host}:31009");
        for (setting, answers) in [("off", false), (elsewhere.as_str(), true)] {
            let raft = format!("{SHOWS_STATUS}, status_listen: \"{setting}\"");
            let shard = Shard::at(host.clone(), 1, &raft);
            shard.set_up();
            start_and_lead();
            assert!(TcpStream::connect((shard.host.as_str(), STATUS_PORT)).is_err(), "{setting}");
            assert_eq!(TcpStream::connect(&elsewhere).is_ok(), answers, "{setting}");
            assert_eq!(helper::shutdown(), Ok(()));
        }
    });
}

#[test]
fn a_wrong_request_gets_its_http_status() {
    with_library(|| {
        let shard = Shard::new(1, SHOWS_STATUS);
        shard.set_up();
        start_and_lead();
        assert!(answer(&shard, "status\n").starts_with("HTTP/1.1 400 "));
        let (status, pages) = get(&shard, "/metrix");
        assert!(status == 404 && pages.contains("/metrics"), "{pages}");
        assert!(answer(&shard, "POST / HTTP/1.1\r\n\r\n").starts_with("HTTP/1.1 405 "));
        let head = answer(&shard, "HEAD /live HTTP/1.1\r\n\r\n");
        assert!(head.starts_with("HTTP/1.1 200 OK\r\n") && head.ends_with("\r\n\r\n"), "{head}");
        assert_eq!(helper::shutdown(), Ok(()));
    });
}
