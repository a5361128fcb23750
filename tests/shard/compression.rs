//! `raft.compression` and `raft.link_bytes_per_s` on real replicas.

use std::time::{Duration, Instant};

use harness::shard::{Layout, NAMES};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::backup::{Item, Reader};
use mako_raft::config::Builder;
use mako_raft::replica::payload::is_compressed;
use mako_raft::Execution;
use serde_json::Value;

use super::fixture::{shut_down_all, start_voters, Replica};

fn builder(layout: &Layout, name: &str, codec: &str) -> Builder {
    layout
        .builder(name)
        .set("log_disk_bytes", "1GiB")
        .set("fragment_bytes", "64KiB")
        .set("compression", codec)
}

fn start(builder: impl Fn(&str) -> Builder) -> [Replica; 3] {
    let replicas = start_voters(|name| Replica::start(&builder(name), Execution::AfterCommit));
    replicas[0].wait_until_leading();
    replicas
}

/// Short ones, ones with a chunk of their own, and fragmented ones.
fn logs() -> Vec<String> {
    (0..60)
        .map(|number| format!("{number:05}").repeat([1, 1_000, 4_000, 40_000][number % 4]))
        .collect()
}

fn write_all(leader: &Replica, logs: &[String]) {
    let receipts: Vec<_> =
        logs.iter().map(|log| leader.shard.submit(0, log.as_bytes()).unwrap()).collect();
    for receipt in receipts {
        receipt.wait_timeout(SOON).unwrap();
    }
}

fn sent_to_c(leader: &Replica) -> u64 {
    let status: Value = serde_json::from_str(&leader.shard.status_json()).unwrap();
    status["processes"][1]["link"]["sent_bytes"].as_u64().unwrap()
}

/// A backup, and whether it has a compressed entry.
fn backup(replica: &Replica) -> (Vec<u8>, bool) {
    let (mut bytes, mut has_compressed) = (Vec::new(), false);
    replica.shard.backup_to(&mut bytes, SOON).unwrap();
    let mut reader = Reader::new(&bytes[..]).unwrap();
    while let Some(item) = reader.next_item().unwrap() {
        has_compressed |=
            matches!(item, Item::Entries(it) if it.iter().any(|it| is_compressed(&it.data)));
    }
    (bytes, has_compressed)
}

#[test]
fn logs_stay_compressed_in_a_followers_backup_and_are_replayed_without_the_setting() {
    for codec in ["lz4", "zstd"] {
        let (layout, logs) = (Layout::new(), logs());
        let replicas =
            start(|name| builder(&layout, name, if name == "a" { codec } else { "off" }));
        write_all(&replicas[0], &logs);
        assert!(replicas.iter().all(|replica| replica.read(0) == logs), "{codec}");
        let ((bytes, has_compressed), submitted) = (backup(&replicas[2]), logs.concat().len());
        assert!(
            has_compressed && bytes.len() < submitted / 10,
            "{} of {submitted} bytes",
            bytes.len()
        );
        assert!(bytes.starts_with(b"mako-raft backup 3\n"));
        shut_down_all(&replicas);

        let replicas = NAMES
            .map(|name| Replica::start(&builder(&layout, name, "off"), Execution::AfterCommit));
        assert!(replicas.iter().all(|replica| replica.read(0) == logs), "{codec}");
        shut_down_all(&replicas);
    }
}

#[test]
fn a_transfer_commits_the_logs_that_are_being_compressed() {
    let (layout, logs) = (Layout::new(), logs());
    let replicas = start(|name| builder(&layout, name, "zstd"));
    let receipts: Vec<_> =
        logs.iter().map(|log| replicas[0].shard.submit(0, log.as_bytes()).unwrap()).collect();
    eventually(|| replicas[0].shard.transfer_leadership("b", SOON));
    assert!(receipts.into_iter().all(|receipt| receipt.wait_timeout(SOON).is_ok()));
    assert!(replicas[1].read(0) == logs);
    shut_down_all(&replicas);
}

#[test]
fn a_link_sends_no_more_than_its_limit() {
    let layout = Layout::new();
    let replicas = start(|name| layout.in_memory(name).set("link_bytes_per_s", "4MiB"));
    for length in [1_000, 250_000] {
        let (logs, began) = (vec!["x".repeat(length); 3_000_000 / length], Instant::now());
        write_all(&replicas[0], &logs);
        // The first burst and the last frame are free.
        assert!(began.elapsed() > Duration::from_millis(400), "{:?}", began.elapsed());
    }
    shut_down_all(&replicas);
}

#[test]
fn a_link_that_cannot_keep_up_compresses_short_logs() {
    let layout = Layout::new();
    let replicas = start(|name| builder(&layout, name, "lz4").set("link_bytes_per_s", "1MiB"));
    let logs = vec!["x".repeat(200); 20_000];
    write_all(&replicas[0], &logs);
    assert!(replicas[2].read(0) == logs);
    let sent = sent_to_c(&replicas[0]);
    assert!(sent < 2_000_000, "{sent} bytes");
    shut_down_all(&replicas);
}
